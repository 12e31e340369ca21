//! A new reader logs in to its databases once, so that no client has to be the first.
//!
//! The first session of a database reads the catalogs from the volume, and writes the file from which all later ones fill their
//! relation caches. After a promotion every client of the old writer would wait for that.
//!
//! Invariant: nobody needs it. Without a place for a worker, the first client does the work.
//!
//! Source: relcache.c (`RelationCacheInitializePhase3`) of PostgreSQL 15.

use crate::binding::bgworkers::{self, Worker};
use crate::binding::pg_guard;
use crate::binding::pg_sys::Datum;
use crate::server::shared_catalogs::databases;
use crate::storage::warm_start::{self, connect, is_told_to_end};

/// Of more databases, most have no clients at any one time.
const DATABASES_MAX: usize = 8;

/// Has the first worker start as soon as the reader takes queries; in the startup process.
pub fn start() {
    // The postmaster tells only backends of a worker's end.
    let _ = worker(0).notifying(0).start();
}

fn worker(database: u32) -> Worker {
    warm_start::worker("borealis_log_in_first", database.into()).also_in_recovery()
}

/// What a worker does. That for no database starts the others, one after the other.
#[pg_guard]
#[unsafe(no_mangle)]
pub extern "C-unwind" fn borealis_log_in_first(database: Datum) {
    connect(database.value() as u32);
    if database.value() != 0 {
        return;
    }
    let open = bgworkers::transaction(|| {
        let mut open = Vec::new();
        databases(|row| open.extend((row.datallowconn && !row.datistemplate).then_some(row.oid.to_u32())));
        open
    });
    for database in open.into_iter().take(DATABASES_MAX).take_while(|_| !is_told_to_end()) {
        worker(database).run();
    }
}
