//! Sets `innodb_buffer_pool_size` for a capacity.
//!
//! Since 10.11.12 MariaDB resizes by megabytes, and unmaps what it no longer uses. MySQL and earlier releases round the size up to
//! whole chunks, and 10.11.12 to 10.11.16 by default cut it to the size at the start. So a size is requested once, and the result is accepted.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use innodb_messages::memory::Report;
use innodb_page::PAGE_BYTES;

use super::live_options::{self, BUFFER_POOL, lock_changes};
use super::session::Session;
use crate::config::MemorySource;
use crate::options::{buffer_pool_mib, size};

/// The room for row locks grows in steps of this size.
const LOCK_STEP_BYTES: u64 = 256 << 20;
/// MySQL resizes in the background.
const RESIZING: &str =
    "SHOW GLOBAL STATUS WHERE variable_name = 'Innodb_buffer_pool_resize_status_code' AND value NOT IN ('0', '7')";
const RESIZING_POLL: Duration = Duration::from_millis(20);
const TOTAL_PAGES: &str = "SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_pages_total'";

/// A size that was requested, and what InnoDB has made of it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resized {
    requested_bytes: u64,
    total_pages: u32,
}

/// The buffer pool of one instance.
#[derive(Clone)]
pub(crate) struct BufferPool {
    pub(crate) folder: PathBuf,
    pub(crate) memory: MemorySource,
}

impl BufferPool {
    /// Gives the pool the size for a capacity, or else its configured size. It runs no SQL if the `last` result still holds.
    pub(crate) fn resize(&self, capacity: Option<u64>, report: Report, last: Option<Resized>) -> io::Result<Resized> {
        let _changing = lock_changes();
        let configured = configured_bytes(&self.folder)?;
        let requested_bytes = match capacity {
            Some(capacity) => serverless_bytes(capacity, report).min(configured.unwrap_or(u64::MAX)),
            None => configured.unwrap_or_else(|| buffer_pool_mib(self.memory.default_bytes()) << 20),
        };
        let mut resized = Resized {
            requested_bytes,
            total_pages: report.total_pages,
        };
        if last != Some(resized) {
            // In a strict mode, a size that InnoDB adjusts would be an error.
            let assignment = format!("SET GLOBAL {BUFFER_POOL} = {requested_bytes}");
            let session = Session::of(&self.folder);
            session.run(&["SET sql_mode = ''", &assignment])?;
            while !session.run(&[RESIZING])?.is_empty() {
                std::thread::sleep(RESIZING_POLL);
            }
            let rows = session.run(&[TOTAL_PAGES])?;
            let pages = rows.first().and_then(|row| row.split_once('\t')?.1.parse().ok());
            resized.total_pages =
                pages.ok_or_else(|| io::Error::other("the server does not report its buffer pool's size"))?;
        }
        Ok(resized)
    }
}

/// The size of this many pages.
pub(crate) fn bytes(pages: u32) -> u64 {
    u64::from(pages) * PAGE_BYTES as u64
}

/// The size that the settings or a fixed class name, as of the start or the last reload.
fn configured_bytes(folder: &Path) -> io::Result<Option<u64>> {
    let options = live_options::applied(folder)?;
    Ok(options
        .get(BUFFER_POOL)
        .and_then(|lines| size(lines.trim_end().rsplit_once('=')?.1)))
}

/// InnoDB keeps row locks in the buffer pool. It fails statements when they fill 75% of it, and aborts at 95%, so they get at most half.
fn serverless_bytes(capacity: u64, report: Report) -> u64 {
    let lock_pages = report
        .total_pages
        .saturating_sub(report.data_pages)
        .saturating_sub(report.free_pages);
    let for_locks = (2 * bytes(lock_pages)).next_multiple_of(LOCK_STEP_BYTES);
    (buffer_pool_mib(capacity) << 20).max(for_locks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_locks_never_take_more_than_half_of_the_pool() {
        let mib = |capacity_gib: u64, data_pages| {
            let report = Report {
                total_pages: 64_000,
                data_pages,
                free_pages: 1000,
                ..Report::default()
            };
            serverless_bytes(capacity_gib << 30, report) >> 20
        };
        assert_eq!([mib(1, 62_990), mib(3, 62_990), mib(1, u32::MAX)], [256, 768, 256]);
        assert_eq!([mib(1, 43_000), mib(8, 43_000)], [768, 2048]);
    }
}
