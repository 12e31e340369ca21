//! The library's part of PostgreSQL's shared memory: what is where, and the locks.
//!
//! Everything is laid out once, in the postmaster; children inherit the addresses. Each partition of a table has one
//! lock (`LWLock`), and is only reachable with it held.
//!
//! Invariant: nothing that may raise an error runs while a partition is locked. If it did, memory could be half changed, so
//! that ends the server.

use std::mem::MaybeUninit;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64};

use async_commit::Window;
use early_release::Marks;
use load_sample::{QueryTable, SharedText};
use pg_scan::placement::PushedTables;
use units::{ForkKey, PageKey};

use crate::binding::pg_sys;
use crate::configuration::settings;
use crate::memory::client_states::{ClientState, PauseState};
use crate::memory::counters::Counters;
use crate::memory::fixed_table::{FixedTable, Place, TableHeader};
use crate::server::errors;
use crate::storage::overlay_partition::{Kept, Partition, PartitionHeader, Slot};
use crate::storage::page::PageBytes;
use crate::storage::size_entry::{SizeEntry, SizesTable};
use crate::version::flush_wakeup;

/// Slots for last-written LSNs: 8 MiB, of which memory is taken where pages were written.
const LAST_WRITTEN_SLOTS: usize = 1 << 20;
/// Partitions of the size table.
const SIZES_PARTITIONS: usize = 64;
const OVERLAY_PARTITIONS_MAX: usize = 128;
const OVERLAY_PARTITIONS_MIN: usize = 4;
/// The transactions that are committing at one time rarely share a slot.
const CONTENTION_SLOTS: usize = 1024;
const SLOTS_PER_PARTITION_WANTED: usize = 64;
const TRANCHE: &std::ffi::CStr = c"borealis";

static SHARED: OnceLock<Shared> = OnceLock::new();

struct Shared {
    counters: *mut Counters,
    last_written: *mut [AtomicU64],
    unnoted_truncation: *mut AtomicU64,
    sizes_version: *const AtomicU64,
    replayed: *mut AtomicU64,
    cache_adopted_at: *mut AtomicU64,
    cache_limit: *mut AtomicU32,
    withdrawn_buffers: *mut [AtomicBool],
    held_since: *mut AtomicI64,
    direct_clients: *mut AtomicU32,
    loss_window: *mut Window,
    early_commits: *mut Marks,
    contention_slots: *mut [AtomicU64],
    walsender_substitute: *mut u8,
    queries: *mut QueryTable,
    pushed_tables: *mut PushedTables,
    logins: *mut [Login],
    pause_state: *mut PauseState,
    client_states: *mut [ClientState],
    sizes: Vec<SizesMemory>,
    overlay: Vec<OverlayMemory>,
    locks: *mut pg_sys::LWLockPadded,
}

// SAFETY: the pointers are to shared memory that lives as long as any process of the server, and every access goes
// through a lock or an atomic.
unsafe impl Send for Shared {}
// SAFETY: as above.
unsafe impl Sync for Shared {}

/// The names with which a backend's client has logged in.
pub struct Login {
    pub user: SharedText<{ pg_sys::NAMEDATALEN as usize }>,
    pub database: SharedText<{ pg_sys::NAMEDATALEN as usize }>,
}

struct SizesMemory {
    header: *mut TableHeader,
    buckets: *mut [u32],
    places: *mut [MaybeUninit<Place<ForkKey, SizeEntry>>],
}

struct OverlayMemory {
    header: *mut PartitionHeader,
    table: *mut TableHeader,
    buckets: *mut [u32],
    places: *mut [MaybeUninit<Place<PageKey, Kept>>],
    slots: *mut [Slot],
    pages: *mut [PageBytes],
    spill_free: *mut [u32],
}

/// Gives out memory; without a start it only measures.
struct Arena {
    start: Option<*mut u8>,
    used: usize,
}

impl Arena {
    fn slice<T: Copy>(&mut self, count: usize, value: T) -> *mut [T] {
        let pointer: *mut T = self.take(count);
        if self.start.is_some() {
            for index in 0..count {
                // SAFETY: `take` gave room for `count` values, and no other process runs yet.
                unsafe { pointer.add(index).write(value) };
            }
        }
        std::ptr::slice_from_raw_parts_mut(pointer, count)
    }

    fn one<T: Copy>(&mut self, value: T) -> *mut T {
        self.slice(1, value).cast()
    }

    fn zeros<T>(&mut self, count: usize) -> *mut [T] {
        std::ptr::slice_from_raw_parts_mut(self.take(count), count)
    }

    /// Room for values that are fine as zeros, which is what shared memory begins with.
    fn take<T>(&mut self, count: usize) -> *mut T {
        // Pages on their own cache lines, and everything else aligned in passing.
        self.used = self.used.next_multiple_of(align_of::<T>().max(64));
        let at = self.used;
        self.used += count * size_of::<T>();
        match self.start {
            // SAFETY: the block has as many bytes as a measuring round used, and this round takes the same.
            Some(start) => unsafe { start.add(at).cast() },
            None => std::ptr::null_mut(),
        }
    }
}

fn overlay_partitions() -> usize {
    let wanted = (settings::overlay_pages() / SLOTS_PER_PARTITION_WANTED).next_power_of_two();
    wanted.clamp(OVERLAY_PARTITIONS_MIN, OVERLAY_PARTITIONS_MAX)
}

fn lay_out(arena: &mut Arena, locks: *mut pg_sys::LWLockPadded) -> Shared {
    let partitions = overlay_partitions();
    let slots = settings::overlay_pages() / partitions;
    let spill = (settings::spill_pages_max() / partitions).max(1);
    let sizes = settings::relation_sizes().div_ceil(SIZES_PARTITIONS);
    Shared {
        counters: arena.take(1),
        last_written: arena.zeros(LAST_WRITTEN_SLOTS),
        unnoted_truncation: arena.take(1),
        // The words that every statement reads are adjacent, so that they need one TLB entry.
        sizes_version: arena.take(1),
        replayed: arena.take(1),
        cache_adopted_at: arena.take(1),
        cache_limit: arena.take(1),
        pause_state: arena.take(1),
        held_since: arena.take(1),
        direct_clients: arena.take(1),
        loss_window: arena.one(Window::default()),
        early_commits: arena.take(1),
        contention_slots: arena.zeros(CONTENTION_SLOTS),
        walsender_substitute: arena.take(flush_wakeup::SHARED_BYTES),
        queries: arena.take(1),
        pushed_tables: arena.take(1),
        // SAFETY: a plain variable that is fixed when the server starts.
        logins: arena.zeros(unsafe { pg_sys::MaxConnections } as usize),
        // SAFETY: as above.
        withdrawn_buffers: arena.zeros(unsafe { pg_sys::NBuffers } as usize),
        // SAFETY: as above.
        client_states: arena.zeros(unsafe { pg_sys::MaxConnections } as usize),
        sizes: (0..SIZES_PARTITIONS)
            .map(|_| SizesMemory {
                header: arena.one(SizesTable::HEADER),
                buckets: arena.zeros(sizes),
                places: arena.zeros(sizes),
            })
            .collect(),
        overlay: (0..partitions)
            .map(|_| OverlayMemory {
                header: arena.one(Partition::HEADER),
                table: arena.one(FixedTable::<PageKey, Kept>::HEADER),
                buckets: arena.zeros(slots + spill),
                places: arena.zeros(slots + spill),
                slots: arena.slice(slots, Partition::SLOT),
                pages: arena.zeros(slots),
                spill_free: arena.zeros(spill),
            })
            .collect(),
        locks,
    }
}

/// How many locks there are: the size table's first, then the overlay's, one each for moving a fork, for resizing and for the loss window,
/// then the page cache's.
fn locks_count() -> i32 {
    (SIZES_PARTITIONS + overlay_partitions() + 3 + settings::cache_layout().partitions()) as i32
}

/// Asks for memory and locks; called when PostgreSQL collects such wishes.
pub fn request() {
    let mut arena = Arena { start: None, used: 0 };
    lay_out(&mut arena, std::ptr::null_mut());
    // SAFETY: called from `shmem_request_hook`, where both are allowed; the name is static.
    unsafe {
        pg_sys::RequestAddinShmemSpace(arena.used);
        pg_sys::RequestNamedLWLockTranche(TRANCHE.as_ptr(), locks_count());
    }
}

/// Lays the memory out; called when PostgreSQL has it, before any child runs.
pub fn create() {
    let mut measure = Arena { start: None, used: 0 };
    lay_out(&mut measure, std::ptr::null_mut());
    let mut found = false;
    // SAFETY: called from `shmem_startup_hook` in the postmaster, after `request`; the name is static.
    let (start, locks) = unsafe {
        let start = pg_sys::ShmemInitStruct(TRANCHE.as_ptr(), measure.used, &raw mut found);
        (start, pg_sys::GetNamedLWLockTranche(TRANCHE.as_ptr()))
    };
    let mut arena = Arena {
        start: Some(start.cast()),
        used: 0,
    };
    let shared = lay_out(&mut arena, locks);
    if found || SHARED.set(shared).is_err() {
        errors::die(
            "the server restarts in place, and its pages would be older than its log".to_owned(),
            "Restart the instance.",
        );
    }
    for index in 0..SIZES_PARTITIONS {
        with_sizes_at(index, false, |table| table.clear());
    }
    let spill = (settings::spill_pages_max() / overlay_partitions()).max(1) as u32;
    for index in 0..overlay_partitions() {
        with_overlay_at(index, false, |partition| partition.clear(index as u32 * spill));
    }
}

fn shared() -> &'static Shared {
    SHARED
        .get()
        .expect("PostgreSQL creates shared memory before anything uses relations")
}

/// Whether there is shared memory already.
pub fn exists() -> bool {
    SHARED.get().is_some()
}

/// What happened so far.
pub fn counters() -> &'static Counters {
    // SAFETY: laid out by `create`, lives as long as the process, and consists of atomics only.
    unsafe { &*shared().counters }
}

/// The work of the queries since the previous load sample.
pub fn queries() -> &'static QueryTable {
    // SAFETY: as in `counters`.
    unsafe { &*shared().queries }
}

/// The tables that parallel query has recently scanned in storage.
pub fn pushed_tables() -> &'static PushedTables {
    // SAFETY: as in `counters`.
    unsafe { &*shared().pushed_tables }
}

/// The logins of the client backends, by the number of their `PGPROC`.
pub fn logins() -> &'static [Login] {
    // SAFETY: as in `counters`.
    unsafe { &*shared().logins }
}

/// The server's last activity, and the hold before a pause.
pub fn pause_state() -> &'static PauseState {
    // SAFETY: as in `counters`.
    unsafe { &*shared().pause_state }
}

/// The states of the client backends, by the number of their `PGPROC`.
pub fn client_states() -> &'static [ClientState] {
    // SAFETY: as in `counters`.
    unsafe { &*shared().client_states }
}

/// The commits that have released their locks early.
#[inline]
pub fn early_commits() -> &'static Marks {
    // SAFETY: as in `counters`.
    unsafe { &*shared().early_commits }
}

/// Where commits and the transactions that wait for them find each other.
pub fn contention_slots() -> &'static [AtomicU64] {
    // SAFETY: as in `counters`.
    unsafe { &*shared().contention_slots }
}

/// The memory for `version/flush_wakeup.rs`.
pub fn walsender_substitute() -> *mut u8 {
    shared().walsender_substitute
}

/// The last-written LSNs.
pub fn last_written() -> &'static [AtomicU64] {
    // SAFETY: as in `counters`.
    unsafe { &*shared().last_written }
}

/// The log position of the last truncation that the size table had no room for.
pub fn unnoted_truncation() -> &'static AtomicU64 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().unnoted_truncation }
}

/// Rises whenever an entry of the size table changes or leaves it.
pub fn sizes_version() -> &'static AtomicU64 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().sizes_version }
}

/// The end of the last record that was redone or skipped; zero in a server that never was a reader.
pub fn replayed() -> &'static AtomicU64 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().replayed }
}

/// Where a promoted reader took the writer's page cache over; zero if it did not.
pub fn cache_adopted_at() -> &'static AtomicU64 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().cache_adopted_at }
}

/// How many pages the page cache may hold in memory.
pub fn cache_limit() -> &'static AtomicU32 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().cache_limit }
}

/// For each shared buffer, whether it is withdrawn from use.
pub fn withdrawn_buffers() -> &'static [AtomicBool] {
    // SAFETY: as in `counters`.
    unsafe { &*shared().withdrawn_buffers }
}

/// When new transactions last began to wait for a failover, by PostgreSQL's clock; zero if they never did.
pub fn held_since() -> &'static AtomicI64 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().held_since }
}

/// How many backends have a client that was not attached.
pub fn direct_clients() -> &'static AtomicU32 {
    // SAFETY: as in `counters`.
    unsafe { &*shared().direct_clients }
}

/// The size table's partition that `hash` belongs to.
pub fn with_sizes<R>(hash: u64, body: impl FnOnce(&mut SizesTable<'_>) -> R) -> R {
    with_sizes_at((hash >> 48) as usize % SIZES_PARTITIONS, true, body)
}

/// Every partition of the size table, one after the other.
pub fn for_all_sizes(mut body: impl FnMut(&mut SizesTable<'_>)) {
    (0..SIZES_PARTITIONS).for_each(|index| with_sizes_at(index, true, &mut body));
}

/// The overlay's partition that `hash` belongs to.
pub fn with_overlay<R>(hash: u64, body: impl FnOnce(&mut Partition<'_>) -> R) -> R {
    with_overlay_at((hash >> 48) as usize % shared().overlay.len(), true, body)
}

/// Every partition of the overlay, one after the other.
pub fn for_all_overlay(mut body: impl FnMut(&mut Partition<'_>)) {
    (0..shared().overlay.len()).for_each(|index| with_overlay_at(index, true, &mut body));
}

fn with_sizes_at<R>(index: usize, lock: bool, body: impl FnOnce(&mut SizesTable<'_>) -> R) -> R {
    let memory = &shared().sizes[index];
    let _held = lock.then(|| Held::new(index));
    // SAFETY: the slices are disjoint parts of shared memory, initialised, and ours alone: the lock is held, or (while
    // memory is created) no other process exists.
    body(&mut unsafe { FixedTable::new(&mut *memory.header, &mut *memory.buckets, &mut *memory.places) })
}

fn with_overlay_at<R>(index: usize, lock: bool, body: impl FnOnce(&mut Partition<'_>) -> R) -> R {
    let memory = &shared().overlay[index];
    let _held = lock.then(|| Held::new(SIZES_PARTITIONS + index));
    // SAFETY: as in `with_sizes_at`; pages are any bytes.
    body(&mut unsafe {
        Partition {
            header: &mut *memory.header,
            table: FixedTable::new(&mut *memory.table, &mut *memory.buckets, &mut *memory.places),
            slots: &mut *memory.slots,
            pages: &mut *memory.pages,
            spill_free: &mut *memory.spill_free,
        }
    })
}

/// Runs `body`, which raises nothing, with the loss window of asynchronous commits.
pub fn with_loss_window<R>(body: impl FnOnce(&mut Window) -> R) -> R {
    let _held = Held::new(SIZES_PARTITIONS + shared().overlay.len() + 2);
    // SAFETY: initialized by `create`, and only reached with its lock held.
    body(unsafe { &mut *shared().loss_window })
}

/// Runs `body` while nobody else is in this partition of the page cache.
pub fn while_alone_in_cache<R>(partition: usize, body: impl FnOnce() -> R) -> R {
    let _held = Held::new(SIZES_PARTITIONS + shared().overlay.len() + 3 + partition);
    body()
}

/// Runs `body`, which may use partitions, while no other process is in here. It may raise errors: PostgreSQL, which cleans
/// up after one, releases all locks (`LWLockReleaseAll`).
pub fn while_nobody_else_moves<R>(body: impl FnOnce() -> R) -> R {
    while_holding(SIZES_PARTITIONS + shared().overlay.len(), body)
}

/// The same for the resize lock, which is taken before any other lock.
pub fn while_resizing<R>(body: impl FnOnce() -> R) -> R {
    while_holding(SIZES_PARTITIONS + shared().overlay.len() + 1, body)
}

fn while_holding<R>(index: usize, body: impl FnOnce() -> R) -> R {
    // SAFETY: `create` got this many locks, and `body` does not come here again.
    unsafe {
        let lock = &raw mut (*shared().locks.add(index)).lock;
        pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_EXCLUSIVE);
        let result = body();
        pg_sys::LWLockRelease(lock);
        result
    }
}

/// A lock of a partition that is held.
struct Held(*mut pg_sys::LWLock);

impl Held {
    fn new(index: usize) -> Held {
        // SAFETY: `create` got this many locks; a partition's is only held during one of the functions above, which do not nest.
        unsafe {
            let lock = &raw mut (*shared().locks.add(index)).lock;
            pg_sys::LWLockAcquire(lock, pg_sys::LWLockMode::LW_EXCLUSIVE);
            Held(lock)
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if std::thread::panicking() {
            errors::panic_server("a table in shared memory was left half changed".to_owned());
        }
        // SAFETY: acquired in `new`.
        unsafe { pg_sys::LWLockRelease(self.0) };
    }
}
