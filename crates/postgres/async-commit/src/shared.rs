//! The small unnamed file with the permits and the server's report. The server maps it, and the instance process uses it as a file.
//!
//! Invariant: a backend publishes its commit before it reads the permit, and the instance process withdraws the permit before it reads
//! the report. So a commit either appears in that report, or waits for its quorum.

use std::fs::File;
use std::io;
use std::mem::offset_of;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, fence};

use lease_deadline::Deadline;
use units::Lsn;

use crate::Deadlines;

/// The variable of the server's environment that names the file.
pub const VARIABLE: &str = "BOREALIS_ASYNC_COMMITS";
/// A login of the instance process with this user name flushes the WAL of all asynchronous commits.
pub const FLUSH_LOGIN: &str = "borealis_flush";
const READ_ATTEMPTS_MAX: usize = 100;

/// The file as the server maps it. Any bytes are a valid instance, and zeros permit nothing.
#[repr(C)]
pub struct Shared {
    committed: AtomicU64,
    /// See [`Report::window_ms`].
    pub window_ms: AtomicU64,
    /// See [`Report::commits_count`].
    pub commits_count: AtomicU64,
    /// See [`Report::waits_count`].
    pub waits_count: AtomicU64,
    /// See [`Report::early_commits_count`].
    pub early_commits_count: AtomicU64,
    /// See [`Report::early_waits_count`].
    pub early_waits_count: AtomicU64,
    /// The commits that may be visible although `committed` does not cover them yet.
    in_progress_count: AtomicU64,
    /// Commits may be asynchronous until then.
    pub permit: Deadline,
    /// Commits may release their locks early until then.
    pub early_permit: Deadline,
}

/// What the server reports.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// The end of the last commit that became visible without waiting for its quorum.
    pub committed: Lsn,
    /// The value of `borealis.async_commit_window`.
    pub window_ms: u64,
    /// The commits that were acknowledged without waiting.
    pub commits_count: u64,
    /// The commits that had to wait because the window was full, or there was no permit.
    pub waits_count: u64,
    /// The commits that have released their locks before they were durable.
    pub early_commits_count: u64,
    /// The times that a session has waited for such a commit of another one.
    pub early_waits_count: u64,
}

impl Shared {
    /// A commit is about to become visible without waiting for its quorum.
    pub fn begin_commit(&self) {
        self.in_progress_count.fetch_add(1, SeqCst);
    }

    /// That commit's record ends at `end`. It has none if it was aborted.
    pub fn end_commit(&self, end: Option<Lsn>) {
        self.committed.fetch_max(end.map_or(0, Lsn::raw), SeqCst);
        self.in_progress_count.fetch_sub(1, SeqCst);
        fence(SeqCst);
    }

    /// An LSN that covers every asynchronous commit that is visible by now, given the end of the `inserted` WAL.
    #[inline]
    pub fn visible_end(&self, inserted: impl FnOnce() -> Lsn) -> Lsn {
        match self.in_progress_count.load(SeqCst) {
            0 => Lsn::from_raw(self.committed.load(SeqCst)),
            _ => inserted(),
        }
    }
}

impl Report {
    /// Reads the file until two reads agree on the LSN, because the kernel need not copy a word atomically.
    pub fn read(file: &File) -> io::Result<Report> {
        let (mut words, mut previous) = ([[0; 8]; 6], None);
        for _ in 0..READ_ATTEMPTS_MAX {
            file.read_exact_at(words.as_flattened_mut(), 0)?;
            let [
                committed,
                window_ms,
                commits_count,
                waits_count,
                early_commits_count,
                early_waits_count,
            ] = words.map(u64::from_ne_bytes);
            if previous.replace(committed) == Some(committed) {
                return Ok(Report {
                    committed: Lsn::from_raw(committed),
                    window_ms,
                    commits_count,
                    waits_count,
                    early_commits_count,
                    early_waits_count,
                });
            }
        }
        Err(io::Error::other(
            "the report of asynchronous commits changes with every read",
        ))
    }
}

/// Gives or withdraws both permits.
pub fn write_permits(file: &File, deadlines: Deadlines) -> io::Result<()> {
    let words =
        [deadlines.asynchronous, deadlines.early].map(|deadline| Deadline::encode(deadline.unwrap_or_default()));
    file.write_all_at(words.as_flattened().as_flattened(), offset_of!(Shared, permit) as u64)?;
    fence(SeqCst);
    Ok(())
}
