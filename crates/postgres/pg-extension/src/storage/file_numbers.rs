//! Free numbers for the files of new relations, also once object ids have begun anew.
//!
//! PostgreSQL takes the next object id and looks whether there is a file of that name (`GetNewRelFileNode`, `access`). A backend that
//! makes a relation a new file comes this way: CREATE, TRUNCATE, REINDEX, VACUUM FULL, SET TABLESPACE. But relations that an
//! earlier writer made have no files here, and a million empty ones would hold up every start. So the server's call of
//! `access` is answered by us: a file exists, too, if the volume has the relation.
//!
//! - Numbers in use often stand in long rows. A backend that meets one of a row moves the counter of object ids behind its end: the
//!   row costs one look at the volume's list, not one for each number. Numbers left out are no loss; a crash leaves out more.
//! - A number must stay taken until the dropped relation's pages are gone, and its file, at the next checkpoint.
//!   In stock PostgreSQL the file itself sees to that. So relations get their missing files just before the drop is committed.
//!
//! Invariant: no new relation gets the number of one that the volume has, or whose pages are still being dropped.

use std::ffi::{CStr, c_char, c_int};
use std::fs::OpenOptions;
use std::ops::ControlFlow;
use std::os::unix::fs::OpenOptionsExt;
use std::ptr;

use units::{ForkKey, RelationKey};

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Oid, XactEvent};
use crate::memory::shared_memory;
use crate::server::unguarded;
use crate::server::{errors, self_check};
use crate::storage::{broker_client, storage_manager};
use crate::version::relations::{self, Locator};

/// `access` as the server calls it.
type Access = unsafe extern "C-unwind" fn(*const c_char, c_int) -> c_int;

/// Puts our function in place of the server's `access`; in the postmaster, so that every process has it.
pub fn install() {
    self_check::replace_import("access", libc::access as _, access as Access as _);
}

/// `access` (unistd.h). May raise an error where the path is a relation's: `GetNewRelFileNode` allows for interrupts there.
#[pg_guard]
unsafe extern "C-unwind" fn access(path: *const c_char, mode: c_int) -> c_int {
    // SAFETY: PostgreSQL gives a text that ends with zero.
    let relation = unsafe { CStr::from_ptr(path) }.to_str().ok().and_then(relation_at);
    if let Some(relation) = relation
        && shared_memory::exists()
        && storage_manager::has_relation(relations::handle(relation))
    {
        pass_over_row(relation);
        return 0;
    }
    // Last: of a relation that was dropped since, there is a file by now.
    // SAFETY: the arguments of our caller.
    unsafe { libc::access(path, mode) }
}

/// The relation whose MAIN fork begins with this file (`GetRelationPath`).
fn relation_at(path: &str) -> Option<RelationKey> {
    // As PostgreSQL writes it: digits only.
    let number = |text: &str| {
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| text.parse::<u32>().ok()).flatten()
    };
    let parts: Vec<&str> = path.splitn(6, '/').collect();
    let (tablespace, database, relation) = match parts[..] {
        ["global", relation] => (pg_sys::GLOBALTABLESPACE_OID.to_u32(), 0, relation),
        ["base", database, relation] => (pg_sys::DEFAULTTABLESPACE_OID.to_u32(), number(database)?, relation),
        ["pg_tblspc", tablespace, _, database, relation] => (number(tablespace)?, number(database)?, relation),
        _ => return None,
    };
    Some(RelationKey {
        tablespace,
        database,
        relation: number(relation)?,
    })
}

/// Moves the counter of object ids behind the row of numbers in use that `taken` stands in, if it is in there.
fn pass_over_row(taken: RelationKey) {
    let mut last = taken.relation;
    // Not of one database only: the list would be searched to its end for more of it.
    broker_client::for_forks_after(taken.fork(u8::MAX), None, None, |size| {
        let ForkKey { relation, .. } = size.fork;
        let is_next = last.checked_add(1) == Some(relation.relation);
        let is_here = (relation.tablespace, relation.database) == (taken.tablespace, taken.database);
        if !is_here || !(is_next || relation.relation == last) {
            return ControlFlow::Break(());
        }
        last = relation.relation;
        ControlFlow::Continue(())
    });
    advance_counter(taken.relation, last.wrapping_add(1));
}

/// Sets the counter of object ids to `to`, if it stands behind `from` and not behind `to`.
fn advance_counter(from: u32, to: u32) {
    const OID_GEN_LOCK: usize = 2;
    // SAFETY: both live in shared memory; the counter is changed as `GetNewObjectId` does, under its lock. Where no logged
    // numbers are left, or `to` is below the first that users get, that function sees to it next time.
    unsafe {
        let lock = &raw mut (*pg_sys::MainLWLockArray.add(OID_GEN_LOCK)).lock;
        pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_EXCLUSIVE);
        let (counter, logged) = relations::oid_counter();
        let next = (*counter).to_u32();
        let (passed, row) = (next.wrapping_sub(from), to.wrapping_sub(from));
        if passed < row {
            *counter = Oid::from_u32(to);
            *logged = (*logged).saturating_sub(row - passed);
        }
        pg_sys::LWLockRelease(lock);
    }
}

/// Reserves the file numbers of dropped relations before the commit.
pub fn on_transaction_event(event: XactEvent::Type) {
    // A transaction without an ID cannot drop a file (`RecordTransactionCommit`, xact.c).
    let has_written = unguarded::GetTopFullTransactionIdIfAny().value != 0;
    if matches!(
        event,
        XactEvent::XACT_EVENT_PRE_COMMIT | XactEvent::XACT_EVENT_PRE_PREPARE
    ) && has_written
    {
        let mut dropped: *mut Locator = ptr::null_mut();
        // SAFETY: gives an array of as many as it says, in memory of the transaction; none leaves the pointer null.
        let dropped = unsafe {
            match pg_sys::smgrGetPendingDeletes(true, &raw mut dropped) {
                0 => &[],
                count => std::slice::from_raw_parts(dropped, count as usize),
            }
        };
        dropped.iter().for_each(make_file);
    }
}

/// Makes the relation's empty file, if there is none.
#[inline(never)]
fn make_file(locator: &Locator) {
    let path = relations::path(relations::key(*locator));
    let made = OpenOptions::new().append(true).create(true).mode(0o600).open(&path);
    if let Err(error) = made {
        // Without room on the disk, too, a relation can be dropped.
        errors::warn(format!(
            "cannot make {path}, which guards its number while the relation is dropped: {error}"
        ));
    }
}
