//! How a storage node and its segments are: the answer to [`Request::Status`](crate::Request::Status).

use units::{Epoch, GroupId, Position, SegmentId, SegmentKind, VolumeId};

/// Health of one segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SegmentStatus {
    /// The segment.
    pub segment: SegmentId,
    /// Its volume.
    pub volume: VolumeId,
    /// Its group.
    pub group: GroupId,
    /// What it keeps.
    pub kind: SegmentKind,
    /// What it promised.
    pub promised: Epoch,
    /// Up to where it is complete.
    pub complete: Position,
    /// The durable position it knows.
    pub durable: Position,
    /// The announced floor under which it may fold versions: one that it remembers after a restart.
    pub floor: Position,
    /// Bytes in its layers.
    pub layer_bytes: u64,
    /// False once something that it held is lost or damaged. A segment that is only copying has lost nothing.
    pub vouches: bool,
    /// It lacks log that its peers no longer have, and takes what is missing from their layers.
    pub stranded: bool,
    /// It was born as a copy of others and is not whole yet: `complete` is [`Position::ZERO`], and it has no vote.
    pub copying: bool,
    /// Up to where it holds everything, whether that counts or not.
    pub copied_through: Position,
    /// Bytes taken from the layers of peers since it last began to, and about how many there are.
    pub copied_bytes: u64,
    /// See `copied_bytes`.
    pub copied_bytes_expected: u64,
    /// What it lost is being taken from its peers, or will be: it vouches again after that.
    pub mending: bool,
    /// Of `layer_bytes` those that are still to be fetched from an archive.
    pub unfetched_bytes: u64,
}

/// In one word how a segment is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SegmentHealth {
    /// It has everything that is durable.
    Complete,
    /// It lacks something that is on its way.
    CatchingUp,
    /// It was born as a copy of others and is not whole yet.
    Copying,
    /// It lacks log that its peers no longer have, and takes what is missing from their layers.
    Stranded,
    /// Something that it held is lost, and is being taken from its peers.
    Repairing,
    /// Something that it acknowledged is lost: it waits for a new segment to take its place.
    Damaged,
}

impl SegmentStatus {
    /// In one word.
    pub fn health(&self) -> SegmentHealth {
        match self {
            SegmentStatus {
                vouches: false,
                mending: true,
                ..
            } => SegmentHealth::Repairing,
            SegmentStatus { vouches: false, .. } => SegmentHealth::Damaged,
            SegmentStatus { copying: true, .. } => SegmentHealth::Copying,
            SegmentStatus { stranded: true, .. } => SegmentHealth::Stranded,
            status if status.complete.lsn < status.durable.lsn => SegmentHealth::CatchingUp,
            _ => SegmentHealth::Complete,
        }
    }
}

/// What a node has read again of what it has at rest. Passes are numbered from one since it was started.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ScrubStatus {
    /// The last pass that was asked for, or begun by itself.
    pub asked: u64,
    /// The last pass that was done. A later one that was asked for ends one that is under way: it has no end of its own.
    pub ended: u64,
    /// When that was, in seconds since 1970; zero: there was none yet.
    pub ended_at: u64,
    /// A pass is under way.
    pub is_under_way: bool,
    /// Bytes read by the pass that is under way, or by the last one.
    pub bytes: u64,
    /// Bytes that there were to read when it began, about.
    pub bytes_expected: u64,
    /// Files found damaged, by whatever read them.
    pub damaged: u64,
    /// Of these, files whose content is whole again.
    pub mended: u64,
    /// Why the last pass could not read everything: the disk does not answer.
    pub failed: Option<String>,
}

/// Health of a node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// Its segments.
    pub segments: Vec<SegmentStatus>,
    /// Bytes in its journal.
    pub journal_bytes: u64,
    /// Bytes that its memory tables held at its last look, a second or a merge ago.
    pub memory_table_bytes: u64,
    /// Pages served since the start.
    pub pages_read: u64,
    /// Why it takes no more log, if so: disk full, a failed sync.
    pub stopped: Option<String>,
    /// What became of what it has at rest.
    pub scrub: ScrubStatus,
    /// Why it cannot fetch from an archive just now.
    pub fetch_error: Option<String>,
}
