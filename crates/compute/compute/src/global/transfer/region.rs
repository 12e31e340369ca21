//! What a transfer needs from the receiver that runs it.

use global_state::Record;
use global_state::report::Transfer;
use metadata_store::message::Abandonment;
use units::Lsn;
use volume::VolumeDescriptor;

use crate::ended::Ended;
use crate::global::source::Source;
use crate::system::now_us;

/// This region's knowledge of the global database.
pub(crate) trait Region {
    /// The primary's latest source, and a durable LSN of it. The descriptor has every group with log up to that LSN.
    fn source(&self) -> Option<(Source, Lsn)>;

    /// Publishes the progress, and what prevents any.
    fn report(&self, transfer: Option<Transfer>, problem: Option<String>);

    /// The record as it was last read.
    fn record(&self) -> Record;

    /// Changes the stored record.
    async fn update(&self, change: impl Fn(&mut Record)) -> Result<(), Ended>;
}

/// The region's volume, to which nothing is appended meanwhile.
#[derive(Clone, Copy)]
pub(crate) struct Own<'a> {
    pub(crate) descriptor: &'a VolumeDescriptor,
    /// The end of its durable log.
    pub(crate) end: Lsn,
}

impl Own<'_> {
    /// Describes the volume when it is replaced by one that has inherited its log up to `to`.
    pub(super) fn superseded(self, to: Lsn) -> Abandonment {
        Abandonment {
            at_us: now_us().unsigned_abs(),
            end: self.end.raw(),
            to: to.raw(),
            is_superseded: true,
            upgrade_epoch: None,
        }
    }
}
