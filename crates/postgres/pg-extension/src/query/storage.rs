//! The part of a scan that runs in the storage nodes.
//!
//! Invariant: no failure of the storage is an error here. Its blocks are declined, and the ordinary read of those pages then
//! succeeds or reports what is wrong.

mod connection;
mod needed;
mod status_pages;
mod transactions;

use std::io;
use std::ops::Range;

use pg_scan::answer::Answer;
use pg_scan::bloom::BloomFilter;
use pg_scan::program::Program;
use pg_scan::pushdown::Pushdown;
use units::fork;

use crate::binding::{self, pg_sys};
use crate::load::accounting;
use crate::version::{heap_scans, relations};
use connection::Connection;
use transactions::ServerTransactions;

/// One process's requests for one scan. Dropping it cancels them, and raises no error.
pub struct StorageScan {
    pushdown: Pushdown<ServerTransactions>,
    /// `None` once it is lost.
    connection: Option<Connection>,
    received_bytes: u64,
}

impl StorageScan {
    /// Returns `None` if the storage cannot run this scan, or not now. It may wait for the transaction's WAL to become durable.
    ///
    /// # Safety
    /// `relation` must be an open and locked heap table. `snapshot` must stay registered while methods of the result are called.
    pub unsafe fn open(
        relation: pg_sys::Relation,
        snapshot: pg_sys::Snapshot,
        program: &Program,
    ) -> Option<StorageScan> {
        // SAFETY: the caller vouches for both pointers, and an open relation has its catalog row. The settings are plain variables.
        let (fork, (snapshot, transactions)) = unsafe {
            let class = &*(*relation).rd_rel;
            // Only PostgreSQL's own scan detects serialization conflicts and snapshots that are too old.
            let is_allowed = class.relpersistence as u8 == pg_sys::RELPERSISTENCE_PERMANENT
                && (*snapshot).snapshot_type == pg_sys::SnapshotType::SNAPSHOT_MVCC
                && pg_sys::XactIsoLevel != pg_sys::XACT_SERIALIZABLE as i32
                && !heap_scans::snapshots_expire();
            if !is_allowed {
                return None;
            }
            (
                relations::key_of(&*relation).fork(fork::MAIN),
                transactions::describe(snapshot, class.relfrozenxid),
            )
        };
        let needed = needed::for_scan()?;
        Some(StorageScan {
            connection: Some(Connection::open().inspect_err(report).ok()?),
            pushdown: Pushdown::new(fork, needed, program, snapshot, transactions)?,
            received_bytes: 0,
        })
    }

    /// Whether another run may be submitted.
    pub fn has_room(&self) -> bool {
        self.pushdown.has_room()
    }

    /// Whether all further blocks would be declined.
    pub fn is_declining(&self) -> bool {
        self.connection.is_none()
    }

    /// Requests a run of blocks.
    pub fn submit(&mut self, blocks: Range<u32>) {
        self.pushdown.submit(blocks);
        self.send();
    }

    /// Applies a join's filter from the next run on.
    pub fn set_bloom_filter(&mut self, index: usize, filter: &BloomFilter) {
        self.pushdown.set_bloom_filter(index, filter);
    }

    /// Waits for the answer to the oldest run, and processes interrupts meanwhile. Returns `None` if there is no run.
    pub fn next(&mut self) -> Option<Answer> {
        while !self.pushdown.is_idle() {
            if let Some(answer) = self.pushdown.take_answer() {
                return Some(answer);
            }
            if let Err(error) = self.receive() {
                self.disconnect(&error);
            }
            self.send();
        }
        None
    }

    /// The size of the answers since the last call.
    pub fn take_received_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.received_bytes)
    }

    fn send(&mut self) {
        let commands = self.pushdown.take_commands();
        match self.connection.as_mut().map(|connection| connection.send(&commands)) {
            Some(Ok(())) => {}
            Some(Err(error)) => self.disconnect(&error),
            None => self.pushdown.decline_awaited(),
        }
    }

    fn receive(&mut self) -> io::Result<()> {
        let reply = self.connection.as_mut().ok_or(io::ErrorKind::NotConnected)?.receive()?;
        if let Some(answer) = &reply.answer {
            self.received_bytes += answer.len() as u64;
            accounting::note_reads(reply.count.into());
        }
        self.pushdown.receive(reply).map_err(connection::invalid)
    }

    fn disconnect(&mut self, error: &io::Error) {
        self.connection = None;
        self.pushdown.decline_awaited();
        report(error);
    }
}

/// The instance process closes a connection at its limits, so only a malformed reply deserves attention.
fn report(error: &io::Error) {
    let message = format!("borealis: a parallel query continues without the storage nodes: {error}");
    if error.kind() == io::ErrorKind::InvalidData {
        binding::log!("{message}");
    } else {
        binding::debug1!("{message}");
    }
}
