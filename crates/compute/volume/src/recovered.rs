//! What a volume recovery hands to the shipper.

use bytes::Bytes;
use quorum::Membership;
use timeline::Path;
use units::{GroupId, Lsn, Position};
use wire_format::Member;

use crate::descriptor::VolumeDescriptor;

/// An open volume.
#[derive(Clone, PartialEq, Debug)]
pub struct RecoveredVolume {
    /// The descriptor as it is now.
    pub descriptor: VolumeDescriptor,
    /// The path of timelines, this writer epoch last.
    pub path: Path,
    /// Group 0's copies: all of both lists, if its membership is joint.
    pub members: Vec<Member>,
    /// Which of them count.
    pub membership: Membership,
    /// The other groups. Of those that were looked at it is known where they end.
    pub others: Vec<GroupMembers>,
    /// The recovered end: the writer epoch begins here.
    pub branch: Lsn,
    /// The last flush of the history: the first one of this writer epoch links to it.
    pub last: Position,
    /// The engine's marks as of the branch.
    pub marks: Bytes,
}

/// A group that exists when a writer epoch begins.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupMembers {
    /// Its number.
    pub group: GroupId,
    /// Which of its copies count.
    pub membership: Membership,
    /// All of them.
    pub members: Vec<Member>,
    /// Its last batch in this history, to which the next one links, if it is known: as after a volume recovery for the
    /// groups that it had to look at. `None`: its copies will tell when it is first used.
    pub last: Option<Position>,
}
