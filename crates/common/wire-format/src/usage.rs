//! What a cluster's layer files on one storage node are needed for: the question and the answer of
//! [`Request::MeasureUsage`](crate::Request::MeasureUsage).

use units::{Lsn, SegmentId, VolumeId};

use crate::layout;

/// The cluster that is measured. On the wire its parts are volumes, which the node replaces with their segments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UsageAsked<Part = VolumeId> {
    /// What the cluster writes to.
    pub current: Vec<Part>,
    /// What its backtracks and upgrades have left.
    pub abandoned: Vec<Part>,
    /// What belongs to older clusters. A layer that is shared with one of these counts there.
    pub older: Vec<Part>,
    /// The GC horizon that the retention period alone would give.
    pub retained_from: Lsn,
    /// The GC horizon that the backup alone would give.
    pub unarchived_from: Lsn,
}

/// Estimated bytes of layer files. Each byte counts in the first field that applies to it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Usage {
    /// A read of the present needs them.
    pub live: u64,
    /// A read within the retention period needs them, or an abandoned timeline does.
    pub history: u64,
    /// The backup has not uploaded them yet.
    pub backup: u64,
    /// A reader, a replication slot or another region holds them.
    pub replication: u64,
    /// Another cluster needs them.
    pub clones: u64,
    /// A compaction would free them.
    pub reclaimable: u64,
}

impl UsageAsked {
    /// Replaces each volume with its segments.
    pub fn with_segments(&self, segments_of: impl Fn(VolumeId) -> Vec<SegmentId>) -> UsageAsked<SegmentId> {
        let segments = |volumes: &[VolumeId]| volumes.iter().copied().flat_map(&segments_of).collect();
        UsageAsked {
            current: segments(&self.current),
            abandoned: segments(&self.abandoned),
            older: segments(&self.older),
            retained_from: self.retained_from,
            unarchived_from: self.unarchived_from,
        }
    }
}

layout! { struct UsageAsked { current, abandoned, older, retained_from, unarchived_from } }
layout! { struct Usage { live, history, backup, replication, clones, reclaimable } }
