//! The parts of the shared file. Only the pages in use take memory. docs/internals/formats/mariadb-sessions.md has the table.

use std::ops::Range;

use session_codec::record::SECRETS_BYTES;

/// The version of this layout and of all encodings.
pub const VERSION: u8 = 1;
/// A `u64` that counts the published heads. Its lowest bit selects the slot of the current one.
pub const GENERATION_AT: usize = 0;
/// A byte with which the proxy asks for the session at the end of its transaction.
pub const RECALL_AT: usize = 8;
/// A byte that the proxy sets if the client uses another endpoint than the cluster endpoint.
pub const CUSTOM_ENDPOINT_AT: usize = 9;
/// A slot has a `struct mmsghdr` for receiving, one for sending, and a head.
pub(crate) const SLOT_BYTES: usize = 512;
/// The size of `struct mmsghdr`,
pub const TRANSFER_BYTES: usize = 64;
/// and the place in it where the kernel writes the number of transferred bytes, as a `u32`.
pub const COUNT_AT: usize = 56;
pub(crate) const SECRETS: Range<usize> = 1088..1088 + SECRETS_BYTES;
/// What one proxy notes for the next.
pub const NOTES: Range<usize> = 1280..2048;
/// The bytes from the client, as they came.
pub(crate) const INPUT: Range<usize> = NOTES.end..2 << 20;
/// The bytes to the client, as they leave.
pub(crate) const OUTPUT: Range<usize> = INPUT.end..INPUT.end + (256 << 10);
pub(crate) const JOURNAL_BYTES: usize = 3 << 20;
/// The size of the file.
pub const FILE_BYTES: usize = OUTPUT.end + 2 * JOURNAL_BYTES;

pub(crate) fn slot_at(generation: u64) -> usize {
    64 + (generation % 2) as usize * SLOT_BYTES
}

/// A journal is compacted from one of two areas into the other.
pub(crate) fn journal_at(edition: u32) -> usize {
    OUTPUT.end + (edition % 2) as usize * JOURNAL_BYTES
}
