//! A segment's part in the read lease. Nothing here is journaled, so no answer waits for a sync.

use std::time::Duration;

use units::Epoch;
use wire_format::Refusal;
use wire_format::lease::{Grant, LeaseStatus};

use crate::segment::{Segment, malformed};

impl Segment {
    /// Grants the lease unless a later epoch was promised. `now` counts from the start of the node.
    pub fn renew_lease(
        &mut self,
        now: Duration,
        node_time_us: u64,
        epoch: Epoch,
        volume_time_us: Option<u64>,
    ) -> Result<Grant, Refusal> {
        self.refuse_older(epoch)?;
        // A damaged segment may have lost a promise.
        self.require_vouching()?;
        if !self.grants.renew(now, epoch) {
            return Err(malformed("the lease of this epoch was released"));
        }
        Ok(Grant {
            is_exclusive: epoch <= self.promised_synced && self.grants.have_expired_before(now, epoch),
            node_time_us,
            volume_time_us: self.grants.volume_time_us(now, volume_time_us),
        })
    }

    /// The writer of this epoch answers no more reads.
    pub fn release_lease(&mut self, epoch: Epoch) {
        self.grants.release(epoch);
    }

    /// When the segment last heard the writer. One without a vote grants nothing, and therefore reports nothing.
    pub fn lease_status(&mut self, now: Duration) -> Option<LeaseStatus> {
        self.counts().then(|| LeaseStatus {
            segment: self.state.segment,
            promised: self.state.promised,
            silent_ms: self.grants.silence(now, self.state.promised).as_millis() as u64,
        })
    }
}
