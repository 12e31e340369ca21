//! Whether a page belongs to an unlogged relation: known when it is written, from who writes it.
//!
//! Pages of unlogged relations stand in files of the cluster, from the first one on; the volume has none of them. An LSN on a
//! page does not tell: unlogged indexes begin as copies of pages that were logged, and unlogged GiST indexes count LSNs of
//! their own. What tells:
//!
//! 1. of a page in shared buffers, the flag of its buffer (`BM_PERMANENT`), set before the page is read or extended;
//! 2. of a page in its writer's own memory (index builds, CLUSTER, maps), the relation that the writer has open;
//! 3. of a copy to another tablespace, which nobody has open yet, the log: a backend that makes a file for a permanent relation logs
//!    that right behind it, before the first page (`RelationCreateStorage`).

use std::cell::Cell;
use std::ffi::c_char;
use std::mem::offset_of;

use pgrx::pg_sys::{self, RelationData, SMgrRelation};
use units::{PAGE_BYTES, RelationKey, fork};

use crate::server::log_position;
use crate::storage::broker_client;

/// What PostgreSQL calls the persistence of a relation; temporary ones are never asked about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Persistence {
    /// Its changes are in the log.
    Permanent,
    /// They are not, but for its INIT fork.
    Unlogged,
}

thread_local! {
    /// The copy that this process wrote last, of which the log told.
    static COPY: Cell<Option<(RelationKey, Persistence)>> = const { Cell::new(None) };
}

/// What the backend that reads or writes `page` says of its relation; `None` for pages of copies.
pub fn told(relation: SMgrRelation, page: *const c_char) -> Option<Persistence> {
    of_buffer(page).or_else(|| of_owner(relation))
}

/// Whether the page lies in shared buffers.
pub fn is_shared(page: *const c_char) -> bool {
    of_buffer(page).is_some()
}

/// What the flag of the page's buffer says. It stays as it is while the page is pinned.
fn of_buffer(page: *const c_char) -> Option<Persistence> {
    // SAFETY: the buffers were allocated before any relation was used; the index is checked; the state is one aligned word
    // that others change atomically.
    let state = unsafe {
        let distance = (page as usize).checked_sub(pg_sys::BufferBlocks as usize)?;
        let index = distance / PAGE_BYTES;
        if index >= pg_sys::NBuffers as usize {
            return None;
        }
        (&raw const (*pg_sys::BufferDescriptors.add(index)).bufferdesc.state.value).read_volatile()
    };
    Some(match state & pg_sys::BM_PERMANENT {
        0 => Persistence::Unlogged,
        _ => Persistence::Permanent,
    })
}

/// What the relation cache says of the relation that the handle was opened for.
pub fn of_owner(relation: SMgrRelation) -> Option<Persistence> {
    // SAFETY: PostgreSQL gives its open handle. Only `RelationGetSmgr` makes an owner, which is the field of an entry of the
    // relation cache; an entry has its catalog row, and gives the handle back before it goes.
    let persistence = unsafe {
        let owner = (*relation).smgr_owner;
        if owner.is_null() {
            return None;
        }
        let entry = owner.byte_sub(offset_of!(RelationData, rd_smgr)).cast::<RelationData>();
        (*(*entry).rd_rel).relpersistence as u8
    };
    Some(match persistence {
        pg_sys::RELPERSISTENCE_UNLOGGED => Persistence::Unlogged,
        _ => Persistence::Permanent,
    })
}

/// What the log says of a relation that nobody has open: the first page of a copy waits until the volume has its log so far.
pub fn of_copy(relation: RelationKey) -> Persistence {
    if let Some((copy, persistence)) = COPY.get()
        && copy == relation
    {
        return persistence;
    }
    let inserted = log_position::inserted();
    log_position::flush(inserted);
    let persistence = match broker_client::fork_blocks(relation.fork(fork::MAIN), inserted).blocks {
        Some(_) => Persistence::Permanent,
        None => Persistence::Unlogged,
    };
    COPY.set(Some((relation, persistence)));
    persistence
}

/// Notes that a file is being made for a relation: what was known of an earlier one of that name is over.
pub fn forget_copy() {
    COPY.set(None);
}
