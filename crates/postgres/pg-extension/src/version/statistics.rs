//! Cumulative statistics, the status of backends, and wait events.

use std::ffi::{CStr, c_int};

use crate::binding::pg_sys::{self, PgBackendStatus, PgStat_StatDBEntry, PgStat_TableStatus};

/// Adds to a table's `seq_tup_read`, and to its pages, of which `hits` were in shared buffers.
pub fn count_reads(table: &mut PgStat_TableStatus, rows: i64, pages: i64, hits: i64) {
    #[cfg(not(since_16))]
    let (returned, fetched, hit) = (
        &mut table.t_counts.t_tuples_returned,
        &mut table.t_counts.t_blocks_fetched,
        &mut table.t_counts.t_blocks_hit,
    );
    #[cfg(since_16)]
    let (returned, fetched, hit) = (
        &mut table.counts.tuples_returned,
        &mut table.counts.blocks_fetched,
        &mut table.counts.blocks_hit,
    );
    *returned += rows;
    *fetched += pages;
    *hit += hits;
}

/// Commits, rollbacks, deadlocks, buffer hits and buffer misses.
pub fn totals(entry: &PgStat_StatDBEntry) -> [i64; 5] {
    #[cfg(not(since_16))]
    return [
        entry.n_xact_commit,
        entry.n_xact_rollback,
        entry.n_deadlocks,
        entry.n_blocks_hit,
        entry.n_blocks_fetched - entry.n_blocks_hit,
    ];
    #[cfg(since_16)]
    [
        entry.xact_commit,
        entry.xact_rollback,
        entry.deadlocks,
        entry.blocks_hit,
        entry.blocks_fetched - entry.blocks_hit,
    ]
}

/// The oldest `datfrozenxid`.
pub fn oldest_transaction() -> u32 {
    // SAFETY: shared memory exists, and an aligned word is read at once.
    unsafe {
        #[cfg(not(since_17))]
        let variables = pg_sys::ShmemVariableCache;
        #[cfg(since_17)]
        let variables = pg_sys::TransamVariables;
        (&raw const (*variables).oldestXid).read_volatile().into_inner()
    }
}

/// An entry of this process's snapshot of all backends, counted from 1. Its strings belong to the snapshot.
pub fn backend(index: c_int) -> Option<PgBackendStatus> {
    // SAFETY: the result is null if the index is out of range.
    unsafe {
        #[cfg(not(since_16))]
        let entry = pg_sys::pgstat_fetch_stat_local_beentry(index);
        #[cfg(since_16)]
        let entry = pg_sys::pgstat_get_local_beentry_by_index(index);
        entry.as_ref().map(|entry| entry.backendStatus)
    }
}

/// The number of a wait event of the library. Before 17 any number will do, and is shown as `Extension`.
#[cfg(not(since_17))]
pub fn new_wait_event(_name: &CStr, own_number: u32) -> u32 {
    pg_sys::PG_WAIT_EXTENSION | own_number
}

/// The number of a wait event of the library. `pg_stat_activity` would raise an error for one that is not registered.
#[cfg(since_17)]
pub fn new_wait_event(name: &CStr, _own_number: u32) -> u32 {
    // SAFETY: shared memory exists, and PostgreSQL copies the name.
    unsafe { pg_sys::WaitEventExtensionNew(name.as_ptr()) }
}
