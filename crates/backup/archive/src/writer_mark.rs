//! An object that says that a backup process is writing the repository, so that no other directory prunes it.
//!
//! The process renews it every hour, and removes it when it ends. That of a process which was killed expires.

use bytes::Bytes;
use object_store::Store;

use crate::error::ArchiveError;
use crate::expiring::{self, WRITERS};
use crate::leases::{self, Leased};

const HOUR_SECONDS: u64 = 3600;

/// Makes the mark last for more than an hour from now on. Returns the time, in microseconds since 1970, when it should be renewed.
pub fn renew(store: &dyn Store, now_us: u64) -> Result<u64, ArchiveError> {
    let next_hour = (now_us / 1_000_000 / HOUR_SECONDS + 1) * HOUR_SECONDS;
    let name = expiring::name(WRITERS, next_hour + HOUR_SECONDS, 0);
    store.create(&name, &Bytes::from("A cluster is backed up to this repository.\n"))?;
    // A store that permits no deletion is still written.
    _ = remove_others(store, &name);
    Ok(next_hour * 1_000_000)
}

/// Removes the mark.
pub fn release(store: &dyn Store) -> Result<(), ArchiveError> {
    remove_others(store, "")
}

/// The mark, unless it has expired.
pub fn find(store: &dyn Store, now_us: u64) -> Result<Option<Leased>, ArchiveError> {
    Ok(leases::longest(&store.list(WRITERS)?, now_us))
}

fn remove_others(store: &dyn Store, kept: &str) -> Result<(), ArchiveError> {
    let names = store.list(WRITERS)?;
    Ok(names
        .iter()
        .filter(|name| *name != kept)
        .try_for_each(|name| store.remove(name))?)
}
