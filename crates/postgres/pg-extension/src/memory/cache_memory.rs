//! The memory of the page cache, mapped into every process of the server.
//!
//! It is a file in memory that the instance process keeps, so it outlives PostgreSQL; the locks are PostgreSQL's own, and do not.
//!
//! A reader has memory of its own, and maps the writer's beside it. It leaves that alone until it is promoted.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use encryption::DataKey;
use page_cache::{Cuts, DiskPages, Header, Layout, Noted, Part, Partition, PartitionHeader, PartitionParts};
use units::{Lsn, PageKey};

use crate::configuration::settings;
use crate::memory::{shared_memory, sizing};
use crate::server::errors;
use crate::server::memory_access::{map_shared, release};
use crate::storage::page::PageBytes;

static OWN: OnceLock<Mapped> = OnceLock::new();
/// Of a server that began as a reader. It has as many partitions as the other.
static WRITERS: OnceLock<(Mapped, File)> = OnceLock::new();

fn mapped() -> Option<&'static Mapped> {
    match WRITERS.get() {
        Some((writers, _)) if adopted_at() != Lsn::ZERO => Some(writers),
        _ => OWN.get(),
    }
}

/// The memory, laid out.
struct Mapped {
    start: *mut u8,
    layout: Layout,
    disk: Option<io::Result<File>>,
    /// Each process reads it from the header when it first uses the disk.
    disk_key: OnceLock<DataKey>,
}

type Tiers<'a> = page_cache::Tiers<'a, DiskPages<'a>>;

// SAFETY: the memory is shared between processes and lives as long as any of them; every access goes through a lock or an atomic.
unsafe impl Send for Mapped {}
// SAFETY: as above.
unsafe impl Sync for Mapped {}

/// Maps the memory; called in the postmaster, before any child runs. Without it the server works as well, and slower. A reader is told
/// where the `writers` is, or nothing by an empty text.
pub fn create(writers: Option<&str>) {
    let mut layout = settings::cache_layout();
    if let Some(path) = writers {
        match open(path).and_then(|file| Ok((Mapped::new(Some(&file), layout)?, file))) {
            Ok(writers) => drop(WRITERS.set(writers)),
            Err(_) if path.is_empty() => {}
            Err(error) => errors::warn(format!(
                "cannot map the writer's page cache, so a promotion will be a restart: {error}"
            )),
        }
        layout = Layout::new(settings::cache_pages(), 0);
    }
    let own = || -> io::Result<Mapped> {
        let file = Some(settings::cache_memory())
            .filter(|path| !path.is_empty())
            .map(open)
            .transpose()?;
        let mapped = Mapped::new(file.as_ref(), layout)?;
        mapped.begin(file.as_ref())?;
        std::mem::forget(file);
        Ok(mapped)
    };
    match own() {
        Ok(mapped) => drop(OWN.set(mapped)),
        Err(error) => {
            errors::warn(format!(
                "no page cache: cannot map {} MiB of memory for it: {error}",
                layout.bytes() >> 20
            ));
            if let Err(error) = open(settings::cache_memory()).and_then(|file| page_cache::note_failure(&file, &error))
            {
                errors::warn(format!("the instance process will not know that: {error}"));
            }
        }
    }
}

/// A reader goes on with what the last writer left, as a new server would. Its replay has ended at `end`, where that is right, too.
pub fn adopt_writers(end: Lsn) -> io::Result<()> {
    let (writers, file) = WRITERS.get().ok_or(io::ErrorKind::NotFound)?;
    writers.begin(Some(file))?;
    // The limit that it had as one of several readers would discard the writer's pages.
    set_limit(sizing::limits().cache_pages);
    shared_memory::cache_adopted_at().store(end.raw(), Ordering::SeqCst);
    // No process is in the reader's own memory after this, and the instance process gives that back.
    (0..writers.layout.partitions()).for_each(|index| shared_memory::while_alone_in_cache(index, || ()));
    Ok(())
}

/// Where that was; zero if it was not. The next life believes that the cache has no page as it was before.
pub fn adopted_at() -> Lsn {
    Lsn::from_raw(shared_memory::cache_adopted_at().load(Ordering::SeqCst))
}

/// Takes the memory out of this process, whose mapping keeps the lock on it as an open file does. The thread for huge pages finds
/// zeros in its place.
///
/// # Safety
/// The process must never write to the cache again.
pub unsafe fn give_up() {
    if let Some(Mapped { start, layout, .. }) = mapped() {
        let flags = libc::MAP_FIXED | libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        // SAFETY: in the place of the whole mapping; see above. If the kernel refuses, the lock goes with the process.
        unsafe { libc::mmap(start.cast(), layout.bytes(), libc::PROT_READ, flags, -1, 0) };
    }
}

fn open(path: &str) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}

fn map(file: Option<&File>, bytes: usize) -> io::Result<*mut u8> {
    let flags = libc::MAP_SHARED | libc::MAP_NORESERVE;
    match file {
        Some(file) => map_shared(bytes, flags, file.as_raw_fd()),
        None => map_shared(bytes, flags | libc::MAP_ANONYMOUS, -1),
    }
}

impl Mapped {
    /// Touches nothing of it.
    fn new(file: Option<&File>, layout: Layout) -> io::Result<Mapped> {
        Ok(Mapped {
            start: map(file, layout.bytes())?,
            layout,
            disk: (layout.disk_pages() != 0).then(|| open(settings::cache_disk())),
            disk_key: OnceLock::new(),
        })
    }

    /// This server's life in it begins.
    fn begin(&self, file: Option<&File>) -> io::Result<()> {
        if let Some(file) = file {
            file.set_len(self.layout.bytes() as u64)?;
            // All processes share the open file, and so the lock: until the last is gone, no other instance takes the memory.
            file.try_lock_shared()?;
        }
        // What another layout has left would be taken for tags and entries.
        if !self.header().has_layout(&self.layout) {
            let index = self.layout.index_bytes();
            // SAFETY: the bytes are within the mapping, no process uses the partitions yet, and zeros are empty ones.
            unsafe {
                if !release(self.addresses(index.clone())) {
                    self.start.add(index.start).write_bytes(0, index.len());
                }
            }
        }
        self.header().start(&self.layout);
        if let Some(Err(error)) = &self.disk {
            self.header().fail_disk(error);
        }
        Ok(())
    }

    fn addresses(&self, bytes: Range<usize>) -> Range<usize> {
        self.start.addr() + bytes.start..self.start.addr() + bytes.end
    }

    /// How many pages each partition may hold.
    fn partition_limit(&self) -> usize {
        limit() as usize / self.layout.partitions()
    }

    fn words(&self, part: Part) -> &'static [AtomicU64] {
        // SAFETY: the layout says that there are as many aligned words, of which every access is atomic; never unmapped.
        unsafe { std::slice::from_raw_parts(self.start.add(part.offset).cast(), part.count) }
    }

    fn header(&self) -> Header<'static> {
        Header::new(self.words(self.layout.header()))
    }

    fn cuts(&self) -> Cuts<'static> {
        Cuts::new(self.header(), self.words(self.layout.cuts()))
    }

    fn part<T>(&self, part: Part) -> *mut [T] {
        // SAFETY: within the mapping, as the layout says.
        let first = unsafe { self.start.add(part.offset) };
        std::ptr::slice_from_raw_parts_mut(first.cast(), part.count)
    }

    /// # Safety
    /// The partition's lock must be held as long as the result lives.
    unsafe fn partition<'a, P>(&self, parts: PartitionParts, pages: P) -> Partition<'a, P> {
        // SAFETY: the parts are disjoint, hold plain numbers, and are the caller's alone.
        unsafe {
            Partition {
                header: &mut *self.part::<PartitionHeader>(parts.header).cast(),
                tags: &mut *self.part(parts.tags),
                entries: &mut *self.part(parts.entries),
                pages,
            }
        }
    }
}

fn with<R>(index: usize, body: impl FnOnce(&mut Tiers<'_>) -> R) -> R {
    shared_memory::while_alone_in_cache(index, || {
        // Chosen under the lock: see `adopt_writers`.
        let mapped = mapped().expect("the caller has seen one");
        let on_disk = mapped.layout.disk(index).zip(mapped.disk.iter().flatten().next());
        // SAFETY: the lock is held while `tiers` lives; pages and authenticators are any bytes.
        let mut tiers = unsafe {
            Tiers {
                memory: mapped.partition(
                    mapped.layout.memory(index),
                    &mut *mapped.part::<PageBytes>(mapped.layout.pages_of(index)),
                ),
                disk: on_disk.map(|(parts, file)| {
                    let pages = DiskPages {
                        file,
                        offset: mapped.layout.disk_offset(index),
                        key: mapped.disk_key.get_or_init(|| mapped.header().disk_key()),
                        authenticators: &mut *mapped.part(mapped.layout.authenticators_of(index)),
                    };
                    mapped.partition(parts, pages)
                }),
                header: mapped.header(),
                cuts: mapped.cuts(),
            }
        };
        let noted = Noted::new(mapped.words(mapped.layout.changes()));
        if let Some(unused) = tiers.enter(noted, mapped.partition_limit()) {
            // SAFETY: whole pages of the mapping, of which no entry is left. A refusal costs memory only.
            unsafe { release(mapped.addresses(mapped.layout.bytes_of(index, unused))) };
        }
        body(&mut tiers)
    })
}

/// Runs `body` on the partition that the page belongs to, if there is a cache. Nothing in it may raise an error.
pub fn with_partition<R>(key: &PageKey, body: impl FnOnce(&mut Tiers<'_>) -> R) -> Option<R> {
    let mapped = mapped()?;
    Some(with(mapped.layout.partition_of(key), body))
}

/// Runs `body` on every partition, one after the other.
pub fn for_all_partitions(mut body: impl FnMut(&mut Tiers<'_>)) {
    if let Some(mapped) = mapped() {
        (0..mapped.layout.partitions()).for_each(|index| with(index, &mut body));
    }
}

/// The cuts, if there is a cache.
pub fn cuts() -> Option<Cuts<'static>> {
    mapped().map(Mapped::cuts)
}

/// Whether what the last server had in the cache may still be here.
pub fn takes_over() -> bool {
    mapped().is_some_and(|mapped| mapped.header().life().before.is_some())
}

/// How many pages it may hold in memory.
pub fn limit() -> u32 {
    shared_memory::cache_limit().load(Ordering::Relaxed)
}

/// Sets that limit.
pub fn set_limit(pages: u32) {
    shared_memory::cache_limit().store(pages, Ordering::Relaxed);
}

/// The addresses that it may use within its limit.
pub fn addresses() -> Vec<Range<usize>> {
    let Some(mapped @ Mapped { layout, .. }) = mapped() else {
        return Vec::new();
    };
    if layout.pages() <= limit() as usize {
        return vec![mapped.addresses(0..layout.bytes())];
    }
    let usable = |index| mapped.addresses(layout.bytes_of(index, 0..mapped.partition_limit()));
    (0..layout.partitions()).map(usable).collect()
}

/// How many pages there is room for: in memory, and on disk.
pub fn pages_max() -> (usize, usize) {
    let layout = mapped().map(|mapped| mapped.layout);
    layout.map_or((0, 0), |layout| (layout.pages(), layout.disk_pages()))
}
