//! Databases come and go as a whole: PostgreSQL names none of their relations then.
//!
//! Invariant: of a database that does not exist nothing is kept, neither pages nor sizes.

use std::sync::atomic::{AtomicU32, Ordering};

use units::ForkKey;

use crate::binding::pg_sys::{self, XactEvent};
use crate::storage::{cache, database_copy, overlay, sizes};

const NONE: u32 = 0;

/// The database that this process's transaction creates. One at most: `CREATE DATABASE` runs in no larger transaction.
static CREATED: AtomicU32 = AtomicU32::new(NONE);

/// Notes that this transaction creates a database, of which nothing is copied yet.
pub fn creating(database: u32) {
    CREATED.store(database, Ordering::Relaxed);
}

/// Notes that PostgreSQL asked how long a fork is.
pub fn asked(fork: ForkKey) {
    if CREATED.load(Ordering::Relaxed) != NONE {
        database_copy::asked(fork);
    }
}

/// Notes that a fork got blocks; it may be one of the database that is being created.
pub fn extended(fork: ForkKey) {
    let created = CREATED.load(Ordering::Relaxed);
    if created != NONE && created == fork.relation.database {
        database_copy::extended(fork);
    }
}

/// Forgets what is kept of a database that is gone. Raises nothing.
pub fn forget(database: u32) {
    overlay::remove_relations(|relation| relation.database == database);
    cache::remove_database(database);
    sizes::forget_relations(|relation| relation.database == database);
}

/// Forgets a new database if the transaction that created it aborts.
pub fn on_transaction_event(event: XactEvent::Type) {
    match event {
        XactEvent::XACT_EVENT_COMMIT => CREATED.store(NONE, Ordering::Relaxed),
        XactEvent::XACT_EVENT_ABORT => {
            database_copy::forget();
            let database = CREATED.swap(NONE, Ordering::Relaxed);
            if database != NONE {
                // Or the checkpointer would write pages of it later.
                // SAFETY: nobody else could connect to the database, and this process pins no buffer any more.
                unsafe { pg_sys::DropDatabaseBuffers(pg_sys::Oid::from_u32(database)) };
                forget(database);
            }
        }
        _ => {}
    }
}
