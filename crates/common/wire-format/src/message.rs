//! What is asked of a storage node, and what it answers.
//!
//! Every message names the segment it is for. A node answers each request once, except [`Request::Append`], which is
//! acknowledged by position: one [`Response::Appended`] may answer many.

#![allow(
    missing_docs,
    reason = "a message's fields are named after what they carry; the message's text explains them"
)]

use bytes::Bytes;
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, PageKey, Position, SegmentId, SegmentKind, VolumeId, Zone};

use crate::lease::{Grant, LeaseStatus};
use crate::log::{Flushes, LogAsked, LogPart};
use crate::scan::ScanContext;
pub use crate::status::{NodeStatus, ScrubStatus, SegmentHealth, SegmentStatus};
use crate::usage::{Usage, UsageAsked};
pub use crate::versions::{Outline, VersionCursor, Versions, VersionsAsked};
use crate::{CatalogEntry, CatalogKey, EncodedBatch, SentPage};

/// One of the six: a segment and where it lives.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The copy.
    pub segment: SegmentId,
    /// Name of the storage node that holds it, such as `storage-1`.
    pub node: String,
    /// Where that node listens, such as `127.0.0.1:7001`.
    pub address: String,
    /// The failure domain the node stands in.
    pub zone: Zone,
    /// What it keeps.
    pub kind: SegmentKind,
}

/// A caller's first message on every connection. Nothing in it depends on the cluster's secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// Version of this protocol; a peer with another one is refused.
    pub version: u32,
    /// Random bytes that no other connection has.
    pub nonce: [u8; 32],
    /// Who is calling: `instance-1`, `storage-3`.
    pub name: String,
}

/// What the called node says to a [`Hello`], and then to the caller's [`HelloProof`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloAnswer {
    /// The node knows the secret, and asks whether the caller does.
    Proof {
        nonce: [u8; 32],
        name: String,
        proof: [u8; 32],
    },
    /// The caller knows it, too: requests may follow.
    Welcome,
    /// The connection is closed after this. The same bytes in every version of the protocol.
    Refused { reason: String },
}

/// That the caller knows the secret: what it says once the node has proved the same.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HelloProof {
    /// See `node-link/src/proof.rs`.
    pub proof: [u8; 32],
}

/// How far a segment is, and what it was told by the holder of the epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Standing {
    /// The segment.
    pub segment: SegmentId,
    /// The installed path of timelines.
    pub path: Path,
    /// Up to where it is complete; [`Position::ZERO`] if it does not count.
    pub complete: Position,
    /// The highest durable position it was told.
    pub durable: Position,
    /// The floor it was told.
    pub floor: Position,
    /// Where it was told that all copies are complete.
    pub all_complete: Position,
    /// Where it was told that all full copies are complete.
    pub on_every_full: Position,
}

/// What is asked of a storage node.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Make a new segment, born with the creator's epoch as its promise. Repeating it is harmless. Without `copy_from` it is
    /// empty and whole, as in a new group. With it, it takes the place of a copy that is lost or damaged: it copies everything
    /// from these members, acknowledges [`Position::ZERO`] and does not vouch until it is whole. One that is its own only member
    /// is unborn: it waits for [`Request::BeginSegment`], or for peers to copy.
    CreateSegment {
        volume: VolumeId,
        engine: EngineId,
        group: GroupId,
        segment: SegmentId,
        kind: SegmentKind,
        epoch: Epoch,
        path: Path,
        members: Vec<Member>,
        copy_from: Vec<Member>,
    },
    /// Delete the segment and everything it holds. Only the holder of the epoch asks for it, once a membership without the
    /// segment is recorded. A node that has no such segment says that it is removed: repeating it is harmless.
    RemoveSegment { segment: SegmentId, epoch: Epoch },
    /// Promise to refuse everything older than `epoch` from now on, and tell what the segment holds, in one step.
    /// `path` leads to the last opened timeline, as the volume's descriptor has it: a segment that slept through its opening
    /// learns of it here. `above` is the highest position known to be durable on it: flushes above it are listed.
    Promise {
        segment: SegmentId,
        epoch: Epoch,
        path: Path,
        above: Position,
    },
    /// The path of timelines as the descriptor has it now, and the group's members. Sent by the holder of the epoch at first
    /// contact after the opening was decided; until then a segment takes no batch of the new epoch.
    Install {
        segment: SegmentId,
        epoch: Epoch,
        path: Path,
        members: Vec<Member>,
    },
    /// Keep this batch. `epoch` is the sender's reign (the batch may be an older one, copied); `durable` announces the
    /// volume's durable position.
    Append {
        segment: SegmentId,
        epoch: Epoch,
        durable: Position,
        batch: EncodedBatch,
    },
    /// Announce the durable position and the floor while there is nothing to append. `all_complete` is where
    /// every one of the group's segments is complete: below it no peer will ask for batches. `on_every_full` is where every
    /// full one is: below it nobody needs the log of a tail.
    Announce {
        segment: SegmentId,
        epoch: Epoch,
        durable: Position,
        floor: Position,
        all_complete: Position,
        on_every_full: Position,
    },
    /// Give batches of the path's history, oldest first, that end after `after` and at or before `through`, up to about
    /// `bytes_max` bytes, at least one.
    FetchBatches {
        segment: SegmentId,
        path: Path,
        after: Position,
        through: Position,
        bytes_max: u32,
    },
    /// Give versions of the path's history above `after`, of the keys from `from` on and below `until` (empty: to the last
    /// key), up to about `bytes_max` bytes as layers have them, at least one. This is how a copy catches up when no journal
    /// has the batches any more.
    FetchVersions {
        segment: SegmentId,
        path: Path,
        after: Position,
        from: VersionCursor,
        until: Bytes,
        bytes_max: u32,
    },
    /// Tell how far the segment is and what it was told: for a peer that hears nothing from the writer.
    TellStanding { segment: SegmentId },
    /// Give `count` pages of one fork, from `first` on, as of `read_point` on the timeline of `epoch`. The segment must be
    /// complete up to `needed`.
    ReadPages {
        segment: SegmentId,
        epoch: Epoch,
        read_point: Lsn,
        needed: Position,
        first: PageKey,
        count: u32,
    },
    /// As [`Request::ReadPages`], for scattered pages, which the node reads from its disk concurrently.
    ReadPageList {
        segment: SegmentId,
        epoch: Epoch,
        read_point: Lsn,
        needed: Position,
        pages: Vec<PageKey>,
    },
    /// Evaluate a [scan](crate::scan) on the pages that [`Request::ReadPages`] would give. A node of an earlier release closes the
    /// connection, so scans have a connection of their own.
    ScanPages {
        segment: SegmentId,
        epoch: Epoch,
        read_point: Lsn,
        needed: Position,
        first: PageKey,
        count: u32,
        context: ScanContext,
    },
    /// Give the catalog's entries as of `read_point`, in key order after `after`, at most `entries_max` of them.
    ScanCatalog {
        segment: SegmentId,
        epoch: Epoch,
        read_point: Lsn,
        needed: Position,
        after: Option<CatalogKey>,
        entries_max: u32,
    },
    /// Give the header of the last flush that ends at or below `at` in the history of `epoch`.
    ReadFlushHeader { segment: SegmentId, epoch: Epoch, at: Lsn },
    /// Give the segment's share of the log again, as it came: records, and of group 0 the flush headers. The segment must have all
    /// of it.
    ReadLog { segment: SegmentId, asked: LogAsked },
    /// Tell how the node and its segments are.
    Status,
    /// The same, with the segments of one volume only: each holder of an epoch asks every second.
    VolumeStatus { volume: VolumeId },
    /// Begin to read everything at rest again, from the beginning, even if a pass is under way. Answered like
    /// [`Request::Status`]: [`ScrubStatus::asked`] then names the pass.
    Scrub,
    /// Tell how much the segment has of the history of `path` up to `cut`, where a fork is to leave it.
    TellReach { segment: SegmentId, path: Path, cut: Lsn },
    /// Let `heir`, an unborn segment of a fork on the same node, name every layer of the segment, which has to be complete up to
    /// `needed` along `path`. Repeating it is harmless.
    ShareLayers {
        segment: SegmentId,
        heir: SegmentId,
        path: Path,
        needed: Lsn,
    },
    /// The unborn segment has everything up to where its timeline begins, but for versions below `floor`: it is whole from now on,
    /// and these are its peers. Repeating it is harmless.
    BeginSegment {
        segment: SegmentId,
        epoch: Epoch,
        members: Vec<Member>,
        floor: Lsn,
    },
    /// Give the versions that lead from `after` to `through`, and no others, of the keys from `from` on. The asker knows that
    /// `through` is durable, also where the segment has slept since before that was announced. This is how an archive is fed.
    FetchHistory {
        segment: SegmentId,
        after: Position,
        through: Position,
        from: VersionCursor,
        bytes_max: u32,
    },
    /// As [`Request::FetchHistory`], for a volume in another region: the versions are not encrypted, and lie on its timeline `label`.
    ExportHistory {
        segment: SegmentId,
        after: Position,
        through: Position,
        from: VersionCursor,
        bytes_max: u32,
        label: Branch,
    },
    /// Give the headers of the flushes that end above `after` and lead to `through`, as far as group 0 still has them.
    ReadFlushes {
        segment: SegmentId,
        after: Lsn,
        through: Position,
    },
    /// Let an unborn segment of a fork keep versions that an archive had. A pass begins with an empty `from`, goes on where the last
    /// versions ended, and is durable once those without a next are answered.
    FillSegment {
        segment: SegmentId,
        from: VersionCursor,
        versions: Box<Versions>,
    },
    /// As [`Request::FillSegment`], but the node fetches the blocks by itself, later.
    OutlineSegment { segment: SegmentId, outline: Box<Outline> },
    /// Grant the read lease for another term. The writer reports the volume's time once it knows it.
    RenewLease {
        segment: SegmentId,
        epoch: Epoch,
        volume_time_us: Option<u64>,
    },
    /// Report when the node's segments of group 0 last heard the volume's writer.
    LeaseStatus { volume: VolumeId },
    /// The writer of exactly this epoch answers no more reads. Answered like [`Request::LeaseStatus`].
    ReleaseLease { volume: VolumeId, epoch: Epoch },
    /// List the members of the segment's group. A reader checks a saved descriptor against them.
    ListMembers { segment: SegmentId },
    /// Turn the connection into a [stream](crate::stream) of the volume's batches. It must be the connection's first request.
    OpenStream { volume: VolumeId },
    /// Estimate what a cluster's layer files are needed for.
    MeasureUsage { asked: UsageAsked },
}

impl Request {
    /// The segment that is asked; `None` for a question to the node.
    pub fn segment(&self) -> Option<SegmentId> {
        match self {
            Request::CreateSegment { segment, .. }
            | Request::Promise { segment, .. }
            | Request::Install { segment, .. }
            | Request::Append { segment, .. }
            | Request::Announce { segment, .. }
            | Request::RemoveSegment { segment, .. }
            | Request::FetchVersions { segment, .. }
            | Request::TellStanding { segment }
            | Request::FetchBatches { segment, .. }
            | Request::ReadPages { segment, .. }
            | Request::ReadPageList { segment, .. }
            | Request::ScanPages { segment, .. }
            | Request::ScanCatalog { segment, .. }
            | Request::ReadLog { segment, .. }
            | Request::TellReach { segment, .. }
            | Request::ShareLayers { segment, .. }
            | Request::BeginSegment { segment, .. }
            | Request::FetchHistory { segment, .. }
            | Request::ExportHistory { segment, .. }
            | Request::ReadFlushes { segment, .. }
            | Request::FillSegment { segment, .. }
            | Request::OutlineSegment { segment, .. }
            | Request::RenewLease { segment, .. }
            | Request::ListMembers { segment }
            | Request::ReadFlushHeader { segment, .. } => Some(*segment),
            Request::Status
            | Request::VolumeStatus { .. }
            | Request::OpenStream { .. }
            | Request::MeasureUsage { .. }
            | Request::Scrub
            | Request::LeaseStatus { .. }
            | Request::ReleaseLease { .. } => None,
        }
    }

    /// Whether the node answers from its segments' memory, without waiting for the disk.
    pub fn is_answered_from_memory(&self) -> bool {
        matches!(
            self,
            Request::RenewLease { .. }
                | Request::LeaseStatus { .. }
                | Request::ReleaseLease { .. }
                | Request::ListMembers { .. }
        )
    }
}

/// One flush in the answer to a promise: a link of the volume's chain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldFlush {
    /// Its end.
    pub end: Position,
    /// The group's batch before it.
    pub previous: Position,
    /// How far the durable LSN may go with it.
    pub boundary: Lsn,
    /// The groups that have a part in it; empty in the answers of groups other than group 0.
    pub groups: Vec<GroupId>,
}

/// What a segment holds, said together with its promise.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Promised {
    /// The segment.
    pub segment: SegmentId,
    /// The epoch promised: the asked one.
    pub epoch: Epoch,
    /// Whether the segment vouches for everything it ever acknowledged. If not, its answer gives data but counts for
    /// nothing.
    pub vouches: bool,
    /// The path of timelines it knows.
    pub path: Path,
    /// Up to where it is complete along that path.
    pub complete: Position,
    /// The highest durable position ever announced to it.
    pub durable: Position,
    /// Every batch above the asked position that it holds, complete or not, oldest first, of any timeline.
    pub held: Vec<HeldFlush>,
}

/// Why a segment does not do what it was asked.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// A later reign was promised: the sender is fenced.
    #[error("epoch {asked} is over: epoch {promised} holds the volume")]
    StaleEpoch { asked: Epoch, promised: Epoch },
    /// The node has no such segment.
    #[error("this node has no segment {segment}")]
    UnknownSegment { segment: SegmentId },
    /// The segment does not know the timeline (not installed yet, or never on its path).
    #[error("the timeline of epoch {epoch} is not known here")]
    UnknownTimeline { epoch: Epoch },
    /// The segment is not complete up to what the request needs; another copy may be.
    #[error("this copy is complete up to {complete}, not up to {needed}")]
    NotComplete { complete: Position, needed: Position },
    /// The read point lies below the floor: the version may be gone.
    #[error("read point {read_point} lies below the floor {floor}")]
    BelowFloor { read_point: Lsn, floor: Position },
    /// A question for pages to a tail, which has none.
    #[error("this copy keeps log only")]
    LogOnly,
    /// The log asked for is no longer kept here.
    #[error("log below {oldest} is no longer kept here")]
    LogCollected { oldest: Position },
    /// The copy cannot be trusted: rot, a failed sync, a lost file.
    #[error("this copy is damaged: {what}")]
    Damaged { what: String },
    /// The node takes no more log for now: disk full, a failed sync.
    #[error("this node takes no more log: {what}")]
    Stopped { what: String },
    /// The engine could not make the page from its records.
    #[error("page cannot be made: {what}")]
    Redo { what: String },
    /// The request contradicts itself or what is known.
    #[error("malformed request: {what}")]
    Malformed { what: String },
    /// The read needs blocks that the node has not fetched from an archive yet.
    #[error("{what}")]
    NotFetched { what: String },
    /// The node has no room or no time for the scan. Another segment may have.
    #[error("this node is too busy to scan")]
    ScanBusy,
    /// The node lacks parts that the request omitted. The caller sends the whole context again.
    #[error("this node does not have the scan's context")]
    ContextForgotten,
    /// The node cannot run this scan, and repeating the request does not help.
    #[error("{what}")]
    ScanUnsupported { what: String },
}

/// What a storage node answers.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// The segment exists.
    SegmentCreated,
    /// The promise, and what is held.
    Promised(Promised),
    /// The path is installed. `vouches` is false if the segment no longer vouches for everything it ever acknowledged; it
    /// then is complete up to nothing.
    Installed {
        segment: SegmentId,
        complete: Position,
        vouches: bool,
    },
    /// Synced: the segment holds everything of its group up to `complete`, on the path of the sender's epoch.
    Appended {
        segment: SegmentId,
        epoch: Epoch,
        complete: Position,
    },
    /// Announcement taken. Also tells where the segment stands, and whether it has a vote: a copy that is whole of a group that
    /// nobody ever wrote is complete up to nothing, like one that is not.
    Announced {
        segment: SegmentId,
        complete: Position,
        vouches: bool,
    },
    /// The segment is gone, or never was.
    SegmentRemoved,
    /// A part of the versions.
    Versions(Versions),
    /// How far a segment is.
    Standing(Standing),
    /// A part of the log.
    Log(LogPart),
    /// Batches, oldest first.
    Batches(Vec<EncodedBatch>),
    /// Pages, in block order.
    Pages(Vec<SentPage>),
    /// Catalog entries with values, in key order; fewer than asked for if they are long. None: the end.
    Catalog(Vec<CatalogEntry>),
    /// A flush header: end of its flush, the flush before it, and the encoded header's parts that recovery needs.
    FlushHeader {
        end: Position,
        previous: Position,
        boundary: Lsn,
        written_at_us: u64,
        marks: Bytes,
    },
    /// How the node is.
    Status(NodeStatus),
    /// Refused.
    Refused(Refusal),
    /// The segment has everything up to `complete`, the cut at most. Its last batch at or below the cut ends at `last`, which is the
    /// cut if it has gone beyond that and forgotten the name.
    Reach { complete: Lsn, last: Lsn },
    /// The heir names the layers, durably. They may lack versions that only reads below `floor` need.
    LayersShared { floor: Lsn },
    /// Flush headers, oldest first.
    Flushes(Flushes),
    /// The versions are written.
    SegmentFilled,
    /// The read lease is granted.
    LeaseGranted(Grant),
    /// One entry for each voting segment of group 0 on the node.
    LeaseStatus(Vec<LeaseStatus>),
    /// The members that the epoch holder last installed.
    Members(Vec<Member>),
    /// Compressed updates follow.
    StreamOpened,
    /// The engine's answer for the first `count` pages of a scan request: at least one, and all unless the time ran out.
    Scanned { count: u32, answer: Bytes },
    /// What a cluster's layer files are needed for.
    Usage(Usage),
}
