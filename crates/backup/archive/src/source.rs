//! What an archiver asks of the cluster that it works for.

use std::collections::BTreeMap;

use timeline::Path;
use units::{GroupId, Lsn, Position, VolumeId};
use wire_format::log::Flushes;
use wire_format::message::{VersionCursor, Versions};

use crate::error::ArchiveError;
use crate::format::{Settings, Shape};
use crate::keys::Keys;
use crate::ownership::Ownership;

/// How the volume stands.
#[derive(Clone, Debug)]
pub struct Look {
    /// Another one after each backtrack.
    pub volume: VolumeId,
    /// What it is like; it has every group that has a part in a durable flush.
    pub shape: Shape,
    /// Its history.
    pub path: Path,
    /// Up to where that is durable.
    pub durable: Lsn,
    /// No copy of group 0 has all flush headers below this.
    pub floor: Lsn,
    /// Nothing above `durable` was acknowledged before this look began.
    pub is_quiet: bool,
}

/// A volume that a backtrack has left, and that is still kept.
#[derive(Clone, Copy, Debug)]
pub struct Left {
    /// Which.
    pub volume: VolumeId,
    /// The end of its log.
    pub end: Lsn,
    /// Where the next volume's own log begins.
    pub next_from: Lsn,
}

/// The cluster, and the world beside the store. Its errors are [`ArchiveError::Source`], and any question may be asked again.
pub trait Source {
    /// The wall clock, in microseconds since 1970.
    fn now_us(&self) -> u64;

    /// A number that nobody has drawn before.
    fn random(&mut self) -> Result<u64, ArchiveError>;

    /// How the volume stands now. The questions that follow are about this volume.
    fn look(&mut self) -> Result<Look, ArchiveError>;

    /// In the order in which the cluster had them.
    fn left(&mut self) -> Result<Vec<Left>, ArchiveError>;

    /// Whether the present volume has had the same commits, from this time on, as the one that was read then. That holds for the
    /// volumes of several writers, unless the cluster was backtracked since.
    fn is_parallel_since(&mut self, _at_us: u64) -> Result<bool, ArchiveError> {
        Ok(false)
    }

    /// How one of them stands; it is never quiet. The questions that follow are about that one.
    fn look_back(&mut self, left: &Left) -> Result<Look, ArchiveError>;

    /// Some of the flush headers above `after` that lead to `through`.
    fn flushes(&mut self, after: Lsn, through: Position) -> Result<Flushes, ArchiveError>;

    /// Of each group the end of its last batch at or below a durable cut, as a read quorum of its copies tells it.
    fn ends(&mut self, cut: Lsn) -> Result<BTreeMap<GroupId, Lsn>, ArchiveError>;

    /// Some of the versions of a group that lead from the first position to the second.
    fn versions(
        &mut self,
        group: GroupId,
        between: (Position, Position),
        from: &VersionCursor,
    ) -> Result<Versions, ArchiveError>;

    /// A volume that is to begin at `cut` needs the log above this.
    fn log_needed_from(&self, cut: Lsn) -> Lsn;

    /// The writer's floor is to wait here, as long as the backlog permits.
    fn hold(&mut self, position: Position) -> Result<(), ArchiveError>;

    /// The cluster's settings.
    fn settings(&mut self) -> Result<Settings, ArchiveError>;

    /// The cluster's present keys; `None` if it is not encrypted. Every step asks. Its error is [`ArchiveError::KeysUnavailable`].
    fn keys(&mut self) -> Result<Option<Keys>, ArchiveError>;

    /// What [`Source::keep_ownership`] has stored last.
    fn ownership(&mut self) -> Result<Ownership, ArchiveError>;

    /// Stores it durably in the cluster's directory.
    fn keep_ownership(&mut self, ownership: &Ownership) -> Result<(), ArchiveError>;
}
