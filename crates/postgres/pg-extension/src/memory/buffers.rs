//! Withdraws shared buffers from use, releases their memory, and puts them back.
//!
//! A withdrawn buffer has no page, and one pin that belongs to no process. The clock sweep, the free list and the ring strategies skip
//! it because of the pin, and everything else because it has no tag.
//!
//! Invariants:
//! - Only a clean buffer without a pin is withdrawn. Nothing here waits for a pin or a content lock.
//! - A buffer's flag in `shared_memory::withdrawn_buffers` changes together with that pin, under the resize lock. There is no other
//!   state, so a process that ends between two buffers leaves a resize that any other can finish or undo.
//!
//! Source: bufmgr.c (`InvalidateBuffer`, `SyncOneBuffer`), freelist.c (`StrategyGetBuffer`) of PostgreSQL 15.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use units::{PAGE_BYTES, PageKey};

use crate::binding::pg_sys::{
    self, BM_DIRTY, BM_LOCKED, BM_TAG_VALID, BM_VALID, BUF_REFCOUNT_MASK, BUF_REFCOUNT_ONE, BufferDesc, BufferTag,
    LWLockMode,
};
use crate::memory::buffer_runs::{self, Run};
use crate::memory::shared_memory;
use crate::server::memory_access::{self, HUGE_PAGE_BYTES};
use crate::version::relations::{self, page_of};

/// Moves towards using `limit` buffers, as long as that `is_wanted`. Returns whether it got there. It needs a transaction, unless
/// no buffer has a page yet.
pub fn resize(limit: usize, is_wanted: impl Fn() -> bool) -> bool {
    let runs = Vec::from_iter(huge_pages().map(|page| survey(&page)));
    let plan = buffer_runs::plan(&runs, limit);
    let (kept, released): (Vec<_>, Vec<_>) = huge_pages().zip(runs).zip(plan.keeps).partition(|(_, keeps)| *keeps);
    // The free list is a stack, so this order makes PostgreSQL fill the buffers from the first one on.
    for ((page, _), _) in kept.iter().rev().filter(|((_, run), _)| run.withdrawn != 0) {
        shared_memory::while_resizing(|| beginning_in(page).rev().for_each(Buffer::restore));
    }
    let mut is_complete = !plan.exceeds_limit;
    for ((page, _), _) in released.iter().filter(|((_, run), _)| run.withdrawn < run.buffers) {
        pg_sys::check_for_interrupts();
        if !is_wanted() {
            return false;
        }
        shared_memory::while_resizing(|| {
            beginning_in(page).for_each(|buffer| is_complete &= buffer.withdraw());
            release_withdrawn(page);
        });
    }
    is_complete
}

/// The pages that were used repeatedly. They are read without locks, so they are only a hint.
pub fn hot_pages() -> impl Iterator<Item = PageKey> {
    let hot = (0..count())
        .map(Buffer)
        .filter(|buffer| 1 < usage_count(buffer.state().load(Ordering::Relaxed)));
    hot.map(|buffer| page_of(buffer.tag()))
}

fn count() -> usize {
    shared_memory::withdrawn_buffers().len()
}

fn address_of(index: usize) -> usize {
    // SAFETY: a plain variable that is fixed once shared memory exists.
    unsafe { pg_sys::BufferBlocks as usize + index * PAGE_BYTES }
}

/// The addresses of the huge pages in which buffers begin. A buffer may span two of them.
fn huge_pages() -> impl Iterator<Item = Range<usize>> {
    let numbers = address_of(0) / HUGE_PAGE_BYTES..=address_of(count() - 1) / HUGE_PAGE_BYTES;
    numbers.map(|number| number * HUGE_PAGE_BYTES..(number + 1) * HUGE_PAGE_BYTES)
}

fn beginning_in(addresses: &Range<usize>) -> impl DoubleEndedIterator<Item = Buffer> {
    let index = |address: usize| address.saturating_sub(address_of(0)).div_ceil(PAGE_BYTES).min(count());
    (index(addresses.start)..index(addresses.end)).map(Buffer)
}

fn survey(page: &Range<usize>) -> Run {
    let mut run = Run::default();
    for buffer in beginning_in(page) {
        let state = buffer.state().load(Ordering::Relaxed);
        run.buffers += 1;
        match buffer.is_withdrawn() {
            true => run.withdrawn += 1,
            false => run.pinned += usize::from(state & BUF_REFCOUNT_MASK != 0),
        }
        run.usage += usize::from(state & BM_VALID != 0) + usage_count(state);
    }
    run
}

/// Releases what belongs to withdrawn buffers within one huge page, so that no huge page of a run in use is split.
fn release_withdrawn(page: &Range<usize>) {
    let overlapping = page.start - PAGE_BYTES..page.end;
    let withdrawn = Vec::from_iter(beginning_in(&overlapping).filter(|buffer| buffer.is_withdrawn()));
    for adjacent in withdrawn.chunk_by(|one, next| one.0 + 1 == next.0) {
        let start = address_of(adjacent[0].0);
        let end = start + adjacent.len() * PAGE_BYTES;
        // SAFETY: these buffers have no pages, and the resize lock keeps them withdrawn.
        unsafe { memory_access::release(start.max(page.start)..end.min(page.end)) };
    }
}

fn usage_count(state: u32) -> usize {
    ((state & pg_sys::BUF_USAGECOUNT_MASK) >> pg_sys::BUF_USAGECOUNT_SHIFT) as usize
}

/// The index of a shared buffer. It is below `NBuffers`.
#[derive(Clone, Copy)]
struct Buffer(usize);

impl Buffer {
    fn of(number: pg_sys::Buffer) -> Option<Buffer> {
        usize::try_from(number - 1)
            .ok()
            .filter(|index| *index < count())
            .map(Buffer)
    }

    fn descriptor(self) -> *mut BufferDesc {
        // SAFETY: PostgreSQL's array has a descriptor for each buffer.
        unsafe { pg_sys::BufferDescriptors.add(self.0).cast() }
    }

    fn state(self) -> &'static AtomicU32 {
        // SAFETY: an aligned word of shared memory, which PostgreSQL also accesses atomically.
        unsafe { AtomicU32::from_ptr(&raw mut (*self.descriptor()).state.value) }
    }

    /// It is consistent only while the header is locked.
    fn tag(self) -> BufferTag {
        // SAFETY: plain numbers in shared memory.
        unsafe { (&raw const (*self.descriptor()).tag).read_volatile() }
    }

    fn flag(self) -> &'static AtomicBool {
        &shared_memory::withdrawn_buffers()[self.0]
    }

    fn is_withdrawn(self) -> bool {
        self.flag().load(Ordering::Relaxed)
    }

    /// Runs `body` on the state while it holds the header's spinlock.
    fn with_header<R>(self, body: impl FnOnce(&mut u32) -> R) -> R {
        // SAFETY: the descriptor is valid, and the store below is `UnlockBufHdr`.
        let mut state = unsafe { pg_sys::LockBufHdr(self.descriptor()) };
        let result = body(&mut state);
        self.state().store(state & !BM_LOCKED, Ordering::Release);
        result
    }

    /// Returns whether the buffer is withdrawn afterwards.
    fn withdraw(self) -> bool {
        if self.is_withdrawn() || self.claim(None) {
            return true;
        }
        let (state, mut tag) = self.with_header(|state| (*state, self.tag()));
        if state & (BUF_REFCOUNT_MASK | BM_TAG_VALID) != BM_TAG_VALID {
            return false;
        }
        if state & BM_DIRTY != 0 {
            self.write(tag);
        }
        // SAFETY: as in `InvalidateBuffer`. While the tag's partition is locked, no process can find the buffer and pin it.
        unsafe {
            let hash = pg_sys::BufTableHashCode(&raw mut tag);
            let lock = mapping_lock(hash);
            pg_sys::LWLockAcquire(lock, LWLockMode::LW_EXCLUSIVE);
            let is_claimed = self.claim(Some(page_of(tag)));
            if is_claimed {
                pg_sys::BufTableDelete(&raw mut tag, hash);
            }
            pg_sys::LWLockRelease(lock);
            is_claimed
        }
    }

    /// Marks the buffer as withdrawn if it is clean, has no pin, and has the `expected` page.
    fn claim(self, expected: Option<PageKey>) -> bool {
        self.with_header(|state| {
            let page = (*state & BM_TAG_VALID != 0).then(|| page_of(self.tag()));
            let is_unused = page == expected && *state & (BUF_REFCOUNT_MASK | BM_DIRTY) == 0;
            if is_unused {
                let cleared = BufferTag {
                    forkNum: pg_sys::ForkNumber::InvalidForkNumber,
                    blockNum: pg_sys::InvalidBlockNumber,
                    ..BufferTag::default()
                };
                // SAFETY: this is `CLEAR_BUFFERTAG`, with the header locked and no pin.
                unsafe { (*self.descriptor()).tag = cleared };
                *state = BUF_REFCOUNT_ONE;
                self.flag().store(true, Ordering::Relaxed);
            }
            is_unused
        })
    }

    /// Writes the page as an eviction does, which flushes its WAL first. It skips a page that is being changed.
    fn write(self, tag: BufferTag) {
        let number = self.0 as pg_sys::Buffer + 1;
        let locator = relations::locator(page_of(tag).fork.relation);
        // SAFETY: the buffer is pinned only if it still has this page, and is written under its content lock. After an error, the
        // transaction releases both.
        unsafe {
            if pg_sys::ReadRecentBuffer(locator, tag.forkNum, tag.blockNum, number) {
                let lock = &raw mut (*self.descriptor()).content_lock;
                if pg_sys::LWLockConditionalAcquire(lock, LWLockMode::LW_SHARED) {
                    pg_sys::FlushOneBuffer(number);
                    pg_sys::LWLockRelease(lock);
                }
                pg_sys::ReleaseBuffer(number);
            }
        }
    }

    fn restore(self) {
        if self.flag().swap(false, Ordering::Relaxed) {
            self.with_header(|state| *state -= BUF_REFCOUNT_ONE);
            // SAFETY: PostgreSQL ignores a buffer that is on the free list already, and checks each one that it takes from there.
            unsafe { pg_sys::StrategyFreeBuffer(self.descriptor()) };
        }
    }
}

/// Whether a shared buffer has this page, or is reading it.
pub fn has(page: PageKey) -> bool {
    index_of(page).is_some()
}

/// The index of that buffer.
pub fn index_of(page: PageKey) -> Option<usize> {
    let mut tag = relations::tag(page);
    // SAFETY: as in `PrefetchSharedBuffer`. The lookup has its partition locked.
    unsafe {
        let hash = pg_sys::BufTableHashCode(&raw mut tag);
        pg_sys::LWLockAcquire(mapping_lock(hash), LWLockMode::LW_SHARED);
        let index = pg_sys::BufTableLookup(&raw mut tag, hash);
        pg_sys::LWLockRelease(mapping_lock(hash));
        usize::try_from(index).ok()
    }
}

/// Pins a page without a lookup if it is in this buffer. Its usage count must already be as high as a read would make it, with or
/// without a ring, so that the same pages are evicted as after a read.
///
/// # Safety
/// A transaction must be open, and must keep the page from being removed.
#[inline]
pub unsafe fn pin_if_in(number: pg_sys::Buffer, key: PageKey, has_ring: bool) -> bool {
    let usage_min = if has_ring {
        1
    } else {
        pg_sys::BM_MAX_USAGE_COUNT as usize
    };
    let is_likely = |buffer: Buffer| {
        usage_min <= usage_count(buffer.state().load(Ordering::Relaxed)) && page_of(buffer.tag()) == key
    };
    let locator = relations::locator(key.fork.relation);
    // SAFETY: `ReadRecentBuffer` checks the tag again, with the header locked.
    Buffer::of(number).is_some_and(is_likely)
        && unsafe { pg_sys::ReadRecentBuffer(locator, key.fork.fork.into(), key.block, number) }
}

/// The address of a buffer, if it seems to have this page. Without a pin, that can change at any time.
#[inline]
pub fn address_if_in(number: pg_sys::Buffer, key: PageKey) -> Option<*const u8> {
    let buffer = Buffer::of(number).filter(|buffer| page_of(buffer.tag()) == key)?;
    Some(address_of(buffer.0) as *const u8)
}

/// Pins a page that is in the volume, without opening its relation.
///
/// # Safety
/// A transaction must be open, and must keep the page from being removed.
pub unsafe fn pin(key: PageKey, mode: pg_sys::ReadBufferMode::Type) -> pg_sys::Buffer {
    let (locator, fork) = (relations::locator(key.fork.relation), key.fork.fork.into());
    // SAFETY: see above.
    unsafe { pg_sys::ReadBufferWithoutRelcache(locator, fork, key.block, mode, std::ptr::null_mut(), true) }
}

/// Changes a page in a critical section, and logs all its bytes.
///
/// # Safety
/// The buffer must be pinned and locked exclusively, and `change` must not fail.
pub unsafe fn change_and_log(buffer: pg_sys::Buffer, change: impl FnOnce()) {
    // SAFETY: see above.
    unsafe {
        pg_sys::CritSectionCount += 1;
        change();
        pg_sys::MarkBufferDirty(buffer);
        pg_sys::log_newpage_buffer(buffer, false);
        pg_sys::CritSectionCount -= 1;
    }
}

/// `BufMappingPartitionLock`.
fn mapping_lock(hash: u32) -> *mut pg_sys::LWLock {
    let index = pg_sys::BUFFER_MAPPING_LWLOCK_OFFSET + hash % pg_sys::NUM_BUFFER_PARTITIONS;
    // SAFETY: PostgreSQL's array has a lock for each partition.
    unsafe { &raw mut (*pg_sys::MainLWLockArray.add(index as usize)).lock }
}
