//! Whether a page belongs to an unlogged relation: known when it is written, from who writes it.
//!
//! Pages of unlogged relations stand in files of the cluster, from the first one on; the volume has none of them. An LSN on a
//! page does not tell: unlogged indexes begin as copies of pages that were logged, and unlogged GiST indexes count LSNs of
//! their own. What tells:
//!
//! 1. of a page in shared buffers, the flag of its buffer (`BM_PERMANENT`), set before the page is read or extended;
//! 2. of a page in its writer's own memory (index builds, CLUSTER, maps), the relation that the writer has open. From PostgreSQL 17 on
//!    the handle does not lead there, but such a page of a permanent relation is logged right before it is written (bulk_write.c);
//! 3. of any other page, such as a copy to another tablespace, the volume: a backend that makes a file for a permanent relation logs
//!    that before the first page (`RelationCreateStorage`).

use std::cell::Cell;
use std::ffi::c_char;

use units::{PAGE_BYTES, PageKey, RelationKey, fork};

use crate::binding::pg_sys::{self, SMgrRelation};
use crate::memory::buffers;
use crate::server::log_position;
use crate::storage::broker_client;
use crate::storage::page::{self, PageBytes};
use crate::version::relations;

/// What PostgreSQL calls the persistence of a relation; temporary ones are never asked about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Persistence {
    /// Its changes are in the log.
    Permanent,
    /// They are not, but for its INIT fork.
    Unlogged,
}

thread_local! {
    /// The relation about which this process has last asked the volume.
    static ANSWER: Cell<Option<(RelationKey, Persistence)>> = const { Cell::new(None) };
}

/// What the backend that reads or writes `page` says of its relation, if anything.
pub fn told(relation: SMgrRelation, page: *const c_char) -> Option<Persistence> {
    of_buffer(page).or_else(|| of_owner(relation))
}

/// Whether the page lies in shared buffers.
pub fn is_shared(page: *const c_char) -> bool {
    of_buffer(page).is_some()
}

fn of_buffer(page: *const c_char) -> Option<Persistence> {
    // SAFETY: the buffers were allocated before any relation was used.
    let distance = page.addr().checked_sub(unsafe { pg_sys::BufferBlocks }.addr())?;
    of_buffer_at(distance / PAGE_BYTES)
}

/// What the page's buffer says, if it has one. PostgreSQL pins the buffers of new blocks before it extends their fork.
pub fn of_buffered(page: PageKey) -> Option<Persistence> {
    of_buffer_at(buffers::index_of(page)?)
}

/// What a buffer's flag says. It does not change while the buffer is pinned.
fn of_buffer_at(index: usize) -> Option<Persistence> {
    // SAFETY: the index is checked, and the state is one aligned word that others change atomically.
    let state = unsafe {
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
    // SAFETY: PostgreSQL gives its open handle.
    Some(match relations::owner_persistence(unsafe { &*relation })? {
        pg_sys::RELPERSISTENCE_UNLOGGED => Persistence::Unlogged,
        _ => Persistence::Permanent,
    })
}

/// What the log says of a page that this process writes from its own memory. The LSN of a copied page says nothing.
pub fn from_log(handle: SMgrRelation, relation: RelationKey, page: &PageBytes) -> Persistence {
    // SAFETY: PostgreSQL gives its open handle, and the position is a plain variable of this process.
    let (is_built, last_record) = unsafe { (relations::is_in_relation_cache(&*handle), pg_sys::XactLastRecEnd) };
    match is_built && last_record != 0 && page::lsn(page).raw() == last_record {
        true => Persistence::Permanent,
        false => from_volume(relation),
    }
}

/// The first question about a relation waits until the volume has the log so far.
fn from_volume(relation: RelationKey) -> Persistence {
    if let Some((asked, persistence)) = ANSWER.get()
        && asked == relation
    {
        return persistence;
    }
    let inserted = log_position::inserted();
    log_position::flush(inserted);
    let persistence = match broker_client::fork_blocks(relation.fork(fork::MAIN), inserted).blocks {
        Some(_) => Persistence::Permanent,
        None => Persistence::Unlogged,
    };
    ANSWER.set(Some((relation, persistence)));
    persistence
}

/// Notes that a file is being made for a relation: what was known of an earlier one of that name is over.
pub fn forget_answer() {
    ANSWER.set(None);
}
