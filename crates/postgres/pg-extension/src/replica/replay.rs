//! Replay on a reader: a record none of whose pages is here is skipped, since the volume makes those pages.
//!
//! A backend puts a page's name into the table of buffers before it reads the page, and looks only then at how new the page has to be.
//! Replay decides with that table locked. So either it finds the name, waits for the read and redoes the record, or the backend finds
//! the record's end as the page's last-written LSN.
//!
//! Invariants:
//! - A record is redone for all of its pages or for none, with PostgreSQL's own locks.
//! - No page is asked for as of a record that is being redone: it could be newer than its neighbours.
//! - What a skipped record does besides is done: its conflict with queries, bits of the visibility map, the growth of forks.

use std::sync::OnceLock;

use pg_wal::{SideEffect, resource_manager};
use units::{Lsn, PageKey, fork};

use crate::binding::guarded;
use crate::binding::pg_sys::{self, BufferTag, DecodedBkpBlock, LWLock, LWLockMode, RmgrData, XLogReaderState};
use crate::memory::counters::count;
use crate::memory::shared_memory;
use crate::server::log_position;
use crate::storage::database_directory::DatabaseDirectory;
use crate::storage::{cache, last_written, overlay, storage_manager, tablespaces};
use crate::version::current::MAJOR;
use crate::version::{relations, replay};

type Redo = unsafe extern "C-unwind" fn(*mut XLogReaderState);

const MANAGERS_COUNT: usize = resource_manager::LOGICAL_MESSAGE as usize + 1;
const DATABASE_DROP: u8 = pg_sys::XLOG_DBASE_DROP as u8;
/// `XLOG_TBLSPC_CREATE`.
const TABLESPACE_CREATE: u8 = 0x00;

/// PostgreSQL's own functions, by resource manager.
static STOCK: OnceLock<[Option<Redo>; MANAGERS_COUNT]> = OnceLock::new();

/// Puts our function before each resource manager's redo; in the postmaster.
pub fn install() {
    // SAFETY: PostgreSQL's own table, which is writable, and this is the postmaster with its one thread.
    let table = unsafe { &mut *(&raw mut pg_sys::RmgrTable).cast::<[RmgrData; MANAGERS_COUNT]>() };
    STOCK.get_or_init(|| table.each_mut().map(|manager| manager.rm_redo.replace(redo)));
}

/// The record at hand, as PostgreSQL has decoded it.
struct Record<'a> {
    end: Lsn,
    resource_manager: u8,
    info: u8,
    data: &'a mut [u8],
    blocks: &'a [DecodedBkpBlock],
    effect: SideEffect,
}

impl Record<'_> {
    /// # Safety
    /// The reader must stand on a record, at which PostgreSQL does not look while the result lives.
    unsafe fn of<'a>(reader: *mut XLogReaderState) -> Record<'a> {
        // SAFETY: see above; the record says how much data and how many blocks it has.
        unsafe {
            let record = &*(*reader).record;
            let (resource_manager, info) = (record.header.xl_rmid, record.header.xl_info);
            let data = match record.main_data_len {
                0 => &mut [],
                bytes => std::slice::from_raw_parts_mut(record.main_data.cast(), bytes as usize),
            };
            Record {
                end: Lsn::from_raw((*reader).EndRecPtr),
                resource_manager,
                info,
                effect: SideEffect::of(MAJOR, resource_manager, info, data),
                data,
                blocks: record.blocks.as_slice((record.max_block_id + 1) as usize),
            }
        }
    }

    /// Its pages, except those of the visibility map in which it clears bits. Recent minor releases name those, too. They are nearly
    /// always buffered, which is no reason to read the heap page.
    fn pages(&self) -> impl Iterator<Item = PageKey> {
        let clears = matches!(self.effect, SideEffect::ClearsVisibility(_));
        let named = self.blocks.iter().filter(|block| block.in_use).map(replay::page_of);
        named.filter(move |page| !clears || page.fork.fork != fork::VISIBILITY)
    }

    fn tags(&self) -> impl Iterator<Item = BufferTag> {
        self.pages().map(relations::tag)
    }

    /// The object id that its data begins with, and the rest of that, if it is of this kind.
    fn about(&mut self, resource_manager: u8, operation: u8) -> Option<(u32, &mut [u8])> {
        let is_of_kind = (self.resource_manager, self.info & 0xF0) == (resource_manager, operation);
        let (object, rest) = self.data.split_first_chunk_mut().filter(|_| is_of_kind)?;
        Some((u32::from_le_bytes(*object), rest))
    }
}

/// An error of PostgreSQL's redo passes over this frame as it was raised, so nothing here has a destructor.
unsafe extern "C-unwind" fn redo(reader: *mut XLogReaderState) {
    // SAFETY: called by the startup process, with its reader.
    unsafe {
        if let Some(stock) = guarded(|| before(Record::of(reader))) {
            stock(reader);
            guarded(|| after(Record::of(reader)));
        }
    }
}

/// The function that redoes the record; `None` if it was skipped.
fn before(mut record: Record<'_>) -> Option<Redo> {
    if may_skip(&record) && skip_unless_buffered(&record) {
        count(&shared_memory::counters().records_skipped);
        return None;
    }
    if let Some((tablespace, location)) = record.about(resource_manager::TABLESPACE, TABLESPACE_CREATE) {
        tablespaces::replay_in_place(tablespace, location);
    }
    if let Some((database, _)) = record.about(resource_manager::DATABASE, DATABASE_DROP) {
        // Redo discards all buffers of the database, even if it has only left one tablespace. A write notes how new each page is.
        // SAFETY: in the startup process, which holds no lock.
        unsafe { pg_sys::FlushDatabaseBuffers(database.into()) };
    }
    let stock = STOCK
        .get()
        .and_then(|stock| stock[usize::from(record.resource_manager)]);
    Some(stock.expect("only functions that were there are replaced"))
}

fn after(mut record: Record<'_>) {
    if let Some((database, rest)) = record.about(resource_manager::DATABASE, DATABASE_DROP) {
        // The tablespaces follow their count.
        for tablespace in rest.as_chunks().0.iter().skip(1).copied().map(u32::from_le_bytes) {
            DatabaseDirectory { tablespace, database }.forget();
        }
    }
    count(&shared_memory::counters().records_redone);
    log_position::note_replayed(record.end);
}

/// Whether only the buffers could speak against it. If so, all that the record does beside its pages is done, which redo may do again.
fn may_skip(record: &Record<'_>) -> bool {
    let Some(first) = record.pages().next() else {
        return false;
    };
    let effect = record.effect;
    let is_checked = u32::from(record.info) & pg_sys::XLR_CHECK_CONSISTENCY != 0;
    if effect == SideEffect::Other || is_checked || record.pages().any(|page| cache::has(&page)) {
        return false;
    }
    if let SideEffect::Conflict {
        transaction,
        is_catalog,
    } = effect
    {
        // SAFETY: in the startup process of a hot standby, which holds no lock.
        unsafe { replay::resolve_conflict(transaction, is_catalog, first.fork.relation) };
    }
    if let SideEffect::ClearsVisibility(bits) = effect {
        let pages = [first, record.pages().last().unwrap_or(first)];
        pages
            .into_iter()
            .zip(bits)
            .filter(|(_, bits)| *bits != 0)
            .for_each(clear_visibility);
    }
    record.pages().for_each(storage_manager::grow_to);
    true
}

/// As the heap's redo does it before it looks at its page. One page of the map stands for 256 MB of the table.
fn clear_visibility((page, bits): (PageKey, u8)) {
    // SAFETY: in the startup process, which holds no lock; the pin and the entry are given back.
    unsafe {
        let (relation, mut map) = (
            pg_sys::CreateFakeRelcacheEntry(relations::locator(page.fork.relation)),
            pg_sys::InvalidBuffer as pg_sys::Buffer,
        );
        pg_sys::visibilitymap_pin(relation, page.block, &raw mut map);
        pg_sys::visibilitymap_clear(relation, page.block, map, bits);
        pg_sys::ReleaseBuffer(map);
        pg_sys::FreeFakeRelcacheEntry(relation);
    }
}

/// Leaves the record's pages to the volume, unless a buffer has one of them.
fn skip_unless_buffered(record: &Record<'_>) -> bool {
    const _: () = assert!(pg_sys::NUM_BUFFER_PARTITIONS <= u128::BITS);
    // SAFETY: a hash of the tag's bytes.
    let hash = |mut tag: BufferTag| unsafe { pg_sys::BufTableHashCode(&raw mut tag) };
    let partitions = record
        .tags()
        .fold(0, |all, tag| all | 1 << (hash(tag) % pg_sys::NUM_BUFFER_PARTITIONS));
    // SAFETY: the locks are taken in rising order, as `BufferAlloc` takes them, and each lookup has its partition locked. A process
    // that holds one of this library's locks takes none of these.
    unsafe {
        for lock in mapping_locks(partitions) {
            pg_sys::LWLockAcquire(lock, LWLockMode::LW_SHARED);
        }
        let is_buffered = record
            .tags()
            .any(|mut tag| 0 <= pg_sys::BufTableLookup(&raw mut tag, hash(tag)));
        if !is_buffered {
            for page in record.pages() {
                // Noted first: a backend that stores a page which was read ahead looks at that.
                last_written::note_page(&page, record.end);
                cache::remove(&page);
                overlay::remove(&page);
            }
            log_position::note_replayed(record.end);
        }
        mapping_locks(partitions).for_each(|lock| pg_sys::LWLockRelease(lock));
        !is_buffered
    }
}

/// `BufMappingPartitionLockByIndex` of each bit that is set, lowest first.
fn mapping_locks(mut partitions: u128) -> impl Iterator<Item = *mut LWLock> {
    std::iter::from_fn(move || {
        let index = pg_sys::BUFFER_MAPPING_LWLOCK_OFFSET + partitions.trailing_zeros();
        partitions &= partitions.checked_sub(1)?;
        // SAFETY: PostgreSQL's array has a lock for each partition.
        Some(unsafe { &raw mut (*pg_sys::MainLWLockArray.add(index as usize)).lock })
    })
}
