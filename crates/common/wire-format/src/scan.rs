//! Scans that run in the storage nodes: what an instance sends to a node, and what a backend sends to its instance.
//!
//! A scan's context is an append-only list of parts. Only the engine reads the parts and the answers.
//!
//! A backend opens a connection to the broker for each scan, with [`SCAN_GREETING`] in place of the broker's version. After the
//! broker's usual greeting, [`ScanCommand`] and [`ScanReply`] travel as [frames without a number](crate::frame::encode_fed).

use bytes::Bytes;
use units::{Lsn, PageKey};

use crate::broker::BROKER_VERSION;
use crate::layout;

/// The first four bytes of a backend's scan connection.
pub const SCAN_GREETING: u32 = 1 << 31 | BROKER_VERSION;
/// The most pages in one request.
pub const SCAN_PAGES_MAX: u32 = 256;
/// The most parts in a context.
pub const CONTEXT_PARTS_MAX: usize = 8192;
/// The most bytes in all parts of a context.
pub const CONTEXT_BYTES_MAX: usize = 4 << 20;
/// The longest answer to one request.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
/// The longest frame on a backend's scan connection, in either direction.
pub const SCAN_FRAME_BYTES_MAX: usize = CONTEXT_BYTES_MAX + 64;
const _: () = assert!(ANSWER_BYTES_MAX <= CONTEXT_BYTES_MAX);

/// The context of one request: the first `known_count` parts that the node has under `id`, followed by `parts`.
///
/// The node keeps the parts as soon as the request arrives, even if it then refuses the request. The next request on the connection
/// can therefore omit them without waiting for an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanContext {
    /// Identifies the scan. It is valid on this connection only, and is never used for another scan.
    pub id: u64,
    /// How many parts are omitted because earlier requests had them.
    pub known_count: u32,
    /// The parts that follow those.
    pub parts: Vec<Bytes>,
}

/// What a backend sends on its scan connection. It cancels the scan by closing the connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ScanCommand {
    /// Appends a part to the context. There is no reply.
    Append(Bytes),
    /// Scans a run of pages with at least the parts appended so far. The replies cover each page exactly once.
    Scan {
        /// Repeated in the replies.
        number: u32,
        /// The first page.
        first: PageKey,
        /// How many pages, up to [`SCAN_PAGES_MAX`].
        count: u32,
        /// The pages must include all log up to here.
        needed: Lsn,
    },
}

/// The outcome for consecutive pages of a [`ScanCommand::Scan`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanReply {
    /// The number of the command.
    pub number: u32,
    /// The block of the first page.
    pub first_block: u32,
    /// How many pages.
    pub count: u32,
    /// The node's answer, or `None` if the storage declined, so that the backend reads these pages itself.
    pub answer: Option<Bytes>,
}

layout! { struct ScanContext { id, known_count, parts with bounded_parts } }
layout! { enum ScanCommand { 1 => Append(part), 2 => Scan { number, first, count, needed } } }
layout! { struct ScanReply { number, first_block, count, answer } }

/// An empty part takes one byte in a frame and many in memory, so the count is checked first.
mod bounded_parts {
    use super::{Bytes, CONTEXT_PARTS_MAX};
    use crate::codec::{CodecError, Reader, Writer};

    pub(super) fn write(parts: &[Bytes], out: &mut Writer) {
        out.list(parts, |part, out| out.bytes(part));
    }

    pub(super) fn read(input: &mut Reader, of: &'static str) -> Result<Vec<Bytes>, CodecError> {
        match input.count(1, of)? {
            count @ ..=CONTEXT_PARTS_MAX => (0..count).map(|_| input.bytes(of)).collect(),
            _ => Err(CodecError::Malformed(of)),
        }
    }
}
