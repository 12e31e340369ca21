//! Shared memory that is in use moves into huge pages, without any that an administrator has reserved.
//!
//! Each backend otherwise maps buffers and page cache anew, fault by fault, misses the processor's table of addresses at nearly every
//! page, and takes milliseconds to end. Linux gives shared memory no huge pages by itself, but makes one of a full stretch when it is
//! asked to (`MADV_COLLAPSE`, since 6.1). A thread of the background writer asks, for that takes no place among the users' workers.
//!
//! Invariants:
//! - The thread calls nothing of PostgreSQL's, takes none of its signals, and changes no byte of the memory.
//! - Memory is taken for a stretch only when most of it is taken already.
//!
//! Source: sysv_shmem.c (`CreateAnonymousSegment`), bgwriter.c (`BackgroundWriterMain`) of PostgreSQL 15.

use std::collections::BTreeSet;
use std::ffi::{c_int, c_void};
use std::ops::Range;
use std::ptr;
use std::sync::atomic::Ordering;
use std::sync::{Once, OnceLock};
use std::time::{Duration, Instant};

use supervision::is_every_processor_taken;

use crate::binding::{self, pg_sys};
use crate::memory::{cache_memory, sizing};
use crate::replica::promotion;
use crate::server::memory_access::{HUGE_PAGE_BYTES, map_shared};
use crate::server::{process, self_check};
use crate::session::client_places;

const SMALL_PAGE_BYTES: usize = 4 << 10;
const SMALL_PAGES: usize = HUGE_PAGE_BYTES / SMALL_PAGE_BYTES;
/// So many small pages of a stretch are in use before it becomes a huge one.
const USED_PAGES_MIN: usize = SMALL_PAGES * 3 / 4;
/// While others wait for a processor, or the server is a reader without clients, the thread rests so many times as long as a huge page took.
const RESTS: u32 = 49;
/// Between two looks at whether they still wait.
const REST: Duration = Duration::from_millis(100);
/// Between two rounds. The pause doubles while they find nothing.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// Stretches that the kernel refuses before a round is given up.
const FAILURES_MAX: usize = 8;
/// `HUGE_PAGES_OFF` (pg_shmem.h).
const OFF: c_int = 0;

unsafe extern "C" {
    #[link_name = "huge_pages"]
    static SETTING: c_int;
}

/// The addresses of PostgreSQL's shared memory, unless it has got reserved huge pages.
static SEGMENT: OnceLock<Range<usize>> = OnceLock::new();

/// In the postmaster, before it makes its shared memory.
pub fn install() {
    self_check::replace_import("mmap", libc::mmap as _, map_aligned as _);
    self_check::replace_import("sigprocmask", libc::sigprocmask as _, mask_signals as _);
}

/// Whether PostgreSQL's shared memory is an anonymous mapping without reserved huge pages.
pub fn is_ordinary_memory() -> bool {
    SEGMENT.get().is_some()
}

/// The server's `mmap`. Its one call with these flags makes its shared memory.
unsafe extern "C" fn map_aligned(
    address: *mut c_void,
    bytes: usize,
    access: c_int,
    flags: c_int,
    file: c_int,
    offset: libc::off_t,
) -> *mut c_void {
    let is_segment = flags == libc::MAP_SHARED | libc::MAP_ANONYMOUS && address.is_null() && SEGMENT.get().is_none();
    match is_segment.then(|| map_shared(bytes, flags, file)) {
        Some(Ok(start)) => {
            SEGMENT.get_or_init(|| start.addr()..start.addr() + bytes);
            start.cast()
        }
        // SAFETY: the server's own arguments. It hears why there is no memory from its own call.
        None | Some(Err(_)) => unsafe { libc::mmap(address, bytes, access, flags, file, offset) },
    }
}

/// The server's `sigprocmask`. No hook runs in the background writer, which first calls this right before its loop.
unsafe extern "C" fn mask_signals(how: c_int, new: *const libc::sigset_t, old: *mut libc::sigset_t) -> c_int {
    static STARTED: Once = Once::new();
    // SAFETY: plain variables of this process, and the server's own arguments.
    unsafe {
        if process::backend_type() == pg_sys::BackendType::B_BG_WRITER && SETTING != OFF {
            STARTED.call_once(start);
        }
        libc::sigprocmask(how, new, old)
    }
}

fn start() {
    // SAFETY: valid sets. A new thread inherits the mask, and this one gets its own back.
    let started = unsafe {
        let [mut all, mut own]: [libc::sigset_t; 2] = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, &raw mut own);
        let started = std::thread::Builder::new().name("huge pages".into()).spawn(run);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const own, ptr::null_mut());
        started
    };
    if let Err(error) = started {
        binding::log!("borealis: shared memory stays in small pages: {error}");
    }
}

fn run() {
    let (mut huge, mut pause) = (BTreeSet::new(), PAUSE_MIN);
    let mut known_resize = latest_resize();
    for round in (0..=u32::MAX).cycle() {
        std::thread::sleep(pause);
        // A resize may have released stretches that were huge pages.
        if std::mem::replace(&mut known_resize, latest_resize()) != known_resize {
            huge.clear();
        }
        let memories: Vec<Range<usize>> = SEGMENT
            .get()
            .cloned()
            .into_iter()
            .chain(cache_memory::addresses())
            .collect();
        let (count, mut failures_count) = (huge.len(), 0);
        for start in memories.iter().flat_map(stretches) {
            if latest_resize() != known_resize {
                break;
            }
            if FAILURES_MAX <= failures_count || huge.contains(&start) || !is_used(start, round) {
                continue;
            }
            let began = Instant::now();
            match collapse(start) {
                true => drop(huge.insert(start)),
                false => failures_count += 1,
            }
            let until = Instant::now() + RESTS * began.elapsed();
            while Instant::now() < until && (is_every_processor_taken() || is_unused_reader()) {
                std::thread::sleep(REST.min(until - Instant::now()));
            }
        }
        pause = if count < huge.len() {
            PAUSE_MIN
        } else {
            PAUSE_MAX.min(2 * pause)
        };
    }
}

/// A value that changes when a resize begins or ends.
fn latest_resize() -> Option<[u32; 2]> {
    sizing::shared().map(|shared| [&shared.requested, &shared.completed].map(|number| number.load(Ordering::Relaxed)))
}

/// Where the huge pages would begin that lie wholly within these addresses.
fn stretches(memory: &Range<usize>) -> impl Iterator<Item = usize> {
    (memory.start.div_ceil(HUGE_PAGE_BYTES)..memory.end / HUGE_PAGE_BYTES).map(|number| number * HUGE_PAGE_BYTES)
}

/// Most stretches of a large cache are empty: one page, another in each round, decides whether all are looked at.
fn is_used(start: usize, round: u32) -> bool {
    let used = |start: usize, count: usize| {
        let mut states = [0; SMALL_PAGES];
        // SAFETY: the kernel writes a byte for each page, and nothing if it fails.
        unsafe { libc::mincore(start as *mut c_void, count * SMALL_PAGE_BYTES, states.as_mut_ptr()) };
        states[..count].iter().filter(|state| **state & 1 != 0).count()
    };
    let sample = page_cache::mix(&[round]) as usize % SMALL_PAGES;
    used(start + sample * SMALL_PAGE_BYTES, 1) == 1 && USED_PAGES_MIN <= used(start, SMALL_PAGES)
}

/// Such a one would only take the processor from its writer.
fn is_unused_reader() -> bool {
    promotion::is_reader() && client_places::all().all(|place| place.is_none())
}

/// `false`: the kernel holds a page of it just now, has no huge one free, or makes none at all. That costs speed only.
fn collapse(start: usize) -> bool {
    // SAFETY: the advice changes no byte of the memory, and no address.
    unsafe { libc::madvise(start as *mut c_void, HUGE_PAGE_BYTES, libc::MADV_COLLAPSE) == 0 }
}
