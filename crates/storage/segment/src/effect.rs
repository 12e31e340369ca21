//! What a segment asks of its shell.

use bytes::Bytes;
use timeline::{Branch, Path};
use units::{Lsn, PageKey, Position, SegmentId};
use wire_format::log::LogAsked;
use wire_format::message::{Member, Outline, Request, Response, VersionCursor, Versions, VersionsAsked};
use wire_format::{CatalogKey, EncodedBatch};

/// What the shell has to do, in this order.
#[derive(Clone, PartialEq, Debug)]
pub enum Effect {
    /// Journal the segment's state; it replaces the one before.
    KeepState(Bytes),
    /// Journal this batch.
    KeepBatch(EncodedBatch),
    /// Answer the request of this step, once everything journaled so far is synced.
    Answer(Response),
    /// Carry out this read, for the request of this step.
    Read(Read),
    /// The segment is not wanted any more: journal that, and remove it with everything it holds.
    Remove,
    /// Ask a peer for versions, and write what it gives; what became of it comes back through
    /// [`Segment::taken`](crate::segment::Segment::taken).
    Take {
        /// Who is asked.
        peer: Member,
        /// What: a [`Request::FetchVersions`].
        request: Request,
        /// Which part of which pass it belongs to.
        part: PartId,
    },
    /// Ask a peer; its answer comes back through [`Segment::fetched`](crate::segment::Segment::fetched).
    Fetch {
        /// Who is asked.
        peer: Member,
        /// What.
        request: Request,
    },
}

/// A read that was found permissible: every version it needs is here.
#[derive(Clone, PartialEq, Debug)]
pub enum Read {
    /// Pages of one fork, as of a read point.
    Pages {
        /// The history to read along.
        path: Path,
        /// As of where.
        read_point: Lsn,
        /// The first page.
        first: PageKey,
        /// How many.
        count: u32,
    },
    /// Scattered pages, as of a read point.
    PageList {
        /// The history to read along.
        path: Path,
        /// As of where.
        read_point: Lsn,
        /// The pages, in the order of the answer.
        pages: Vec<PageKey>,
    },
    /// Catalog entries, as of a read point.
    Catalog {
        /// The history to read along.
        path: Path,
        /// As of where.
        read_point: Lsn,
        /// Only keys after this one.
        after: Option<CatalogKey>,
        /// At most so many.
        entries_max: u32,
    },
    /// The header of the last flush at or below a position.
    FlushHeader {
        /// The history to look along.
        path: Path,
        /// The position.
        at: Lsn,
    },
    /// Versions of every key, in the order of keys.
    Versions(VersionsAsked),
    /// The same for another region, on this timeline of its volume.
    Export(VersionsAsked, Branch),
    /// The segment's share of the log.
    Log(LogAsked),
    /// Every layer, for another segment of the node to name.
    Layers {
        /// That one.
        heir: SegmentId,
        /// Versions that only reads below this need may be missing, whatever was materialized since the node's start.
        floor: Lsn,
    },
    /// Flush headers, whatever keys and bytes are named.
    Flushes(VersionsAsked),
    /// No read, but as long a piece of work: an unborn segment keeps versions of an archive, from this cursor on.
    Fill(VersionCursor, Box<Versions>),
    /// The same, with blocks that stay in the archive for now.
    Outline(Box<Outline>),
    /// These batches, oldest first, up to about so many bytes, at least one.
    Batches {
        /// Their names.
        positions: Vec<Position>,
        /// The limit.
        bytes_max: u32,
    },
}

/// Where a segment stands on its timeline: what the page store may materialize, collect and recycle.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reach {
    /// The installed path of timelines.
    pub path: Path,
    /// Announced as durable: nothing above is materialized.
    pub durable: Position,
    /// The announced floor, as far as a synced state remembers it: older versions may be collapsed.
    pub floor: Position,
    /// Every copy is complete up to here: no peer asks for batches below.
    pub all_complete: Position,
    /// Of a tail: what lies at or below is to be dropped, and everything above is kept as it came.
    pub discarded: Option<Position>,
}

/// A part of a pass, as the shell names it when it writes what came.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartId {
    /// Number of the pass: they rise for as long as the process lives.
    pub pass: u64,
    /// Number of the part in it.
    pub part: u32,
    /// How many parts it has; one until the first answer has divided it.
    pub parts: u32,
}
