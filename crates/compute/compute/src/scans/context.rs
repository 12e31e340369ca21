//! A scan's context, and how much of it each storage node has been sent.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use wire_format::scan::{CONTEXT_BYTES_MAX, CONTEXT_PARTS_MAX, ScanContext};

use super::memory::{Memory, Reservation};
use crate::metrics::SCAN_SENT_BYTES;

/// What a part takes in memory beside its bytes, approximately.
const PART_OVERHEAD_BYTES: usize = 128;

/// It belongs to the process, because a connection to a node may outlive a server.
static NEXT_ID: AtomicU64 = AtomicU64::new(0);

pub(super) struct Context {
    id: u64,
    parts: Vec<(Bytes, Reservation)>,
    bytes: usize,
    sent_counts: BTreeMap<String, usize>,
    /// The nodes that cannot run this scan.
    pub(super) refused_by: BTreeSet<String>,
}

impl Context {
    pub(super) fn new() -> Context {
        Context {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            parts: Vec::new(),
            bytes: 0,
            sent_counts: BTreeMap::new(),
            refused_by: BTreeSet::new(),
        }
    }

    /// The part is copied, so that it does not keep the connection's buffer alive.
    pub(super) fn append(&mut self, part: &[u8], memory: &Memory) -> io::Result<()> {
        if self.parts.len() == CONTEXT_PARTS_MAX || CONTEXT_BYTES_MAX < self.bytes + part.len() {
            return Err(io::Error::other("the scan's context is too large"));
        }
        let reservation = memory
            .reserve(part.len() + PART_OVERHEAD_BYTES)
            .ok_or(io::ErrorKind::OutOfMemory)?;
        self.parts.push((Bytes::copy_from_slice(part), reservation));
        self.bytes += part.len();
        Ok(())
    }

    /// The parts that the node lacks, which then count as sent.
    pub(super) fn send_to(&mut self, node: &str, has_forgotten: bool) -> ScanContext {
        let sent_count = self.sent_counts.insert(node.to_owned(), self.parts.len());
        let known_count = sent_count.filter(|_| !has_forgotten).unwrap_or(0);
        let parts = Vec::from_iter(self.parts[known_count..].iter().map(|(part, _)| part.clone()));
        SCAN_SENT_BYTES.add(parts.iter().map(|part| part.len() as u64).sum());
        ScanContext {
            id: self.id,
            known_count: known_count as u32,
            parts,
        }
    }
}
