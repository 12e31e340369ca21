//! The server's counters, from PostgreSQL's cumulative statistics.

use std::collections::BTreeMap;

use load_sample::Counters;

use crate::binding::pg_sys::{self, Oid};
use crate::server::unguarded;
use crate::version::statistics;

/// Commits, rollbacks, deadlocks, buffer hits and buffer misses.
type Totals = [u64; 5];

/// Sums over all databases, which do not decrease when a database is dropped or its statistics are reset.
#[derive(Default)]
pub(super) struct Statistics {
    databases: BTreeMap<u32, Totals>,
    sums: Totals,
}

impl Statistics {
    /// Reads the counters. The databases are those of the default tablespace, and those that were ever seen `in_use`.
    pub(super) fn read(&mut self, in_use: impl Iterator<Item = u32>) -> std::io::Result<Counters> {
        let folders = std::fs::read_dir("base")?.filter_map(|folder| folder.ok()?.file_name().to_str()?.parse().ok());
        for database in in_use.chain(folders) {
            self.databases
                .entry(database)
                .or_insert_with(|| totals(database).unwrap_or_default());
        }
        self.databases.retain(|database, before| {
            let Some(now) = totals(*database) else { return false };
            for ((sum, now), before) in self.sums.iter_mut().zip(now).zip(*before) {
                *sum += now.saturating_sub(before);
            }
            *before = now;
            true
        });
        let [commits, rollbacks, deadlocks, buffer_hits, buffer_misses] = self.sums;
        // SAFETY: the worker has shared memory, and `oldestXid` is an aligned word in it. It is read first, so that it is the older ID.
        let (uptime_us, oldest, next) = unsafe {
            let oldest = statistics::oldest_transaction();
            (
                unguarded::GetCurrentTimestamp() - pg_sys::PgStartTime,
                oldest,
                pg_sys::ReadNextFullTransactionId().value as u32,
            )
        };
        Ok(Counters {
            uptime_seconds: uptime_us.max(0) as u64 / 1_000_000,
            commits,
            rollbacks,
            deadlocks,
            buffer_hits,
            buffer_misses,
            transaction_id_age: Some(next.wrapping_sub(oldest).into()),
            ..Counters::default()
        })
    }
}

fn totals(database: u32) -> Option<Totals> {
    // SAFETY: every worker is attached to the statistics (`BaseInit`). The result is null or a copy in this process's snapshot.
    let entry = unsafe { pg_sys::pgstat_fetch_stat_dbentry(Oid::from_u32(database)).as_ref() }?;
    Some(statistics::totals(entry).map(|count| count.max(0) as u64))
}
