//! The read lease, which the segments of group 0 grant to the writer (`docs/internals/protocol.md`).

use std::time::Duration;

use units::{Epoch, SegmentId};

use crate::layout;

/// How long a writer may rely on a grant, counted from the moment at which it sent the request.
pub const LEASE_TERM: Duration = Duration::from_millis(1500);
/// How long a segment honours a grant, counted from the request's arrival. The extra tenth covers clocks of different speeds.
pub const GRANT_TERM: Duration = Duration::from_millis(1650);
/// How often a writer renews its lease.
pub const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);

/// A segment's answer to a renewal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Grant {
    /// The segment has durably promised to refuse earlier epochs, and all its grants to them have expired or were released.
    pub is_exclusive: bool,
    /// The node's wall clock, in microseconds since 1970.
    pub node_time_us: u64,
    /// The volume's time as a writer last reported it, advanced by the node's monotonic clock.
    pub volume_time_us: Option<u64>,
}

/// What a failure detector learns from one segment of group 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseStatus {
    /// The segment.
    pub segment: SegmentId,
    /// The epoch that it has promised.
    pub promised: Epoch,
    /// How long ago it heard a renewal, by the node's monotonic clock. If it has heard none since it started or made this
    /// promise, the time counts from the first request for this status.
    pub silent_ms: u64,
}

layout! { struct Grant { is_exclusive, node_time_us, volume_time_us } }
layout! { struct LeaseStatus { segment, promised, silent_ms } }
