//! The memory of the page cache, mapped into every process of the server.
//!
//! It is a file in memory that the instance process keeps, so it outlives PostgreSQL; the locks are PostgreSQL's own, and do not.

use std::ffi::c_void;
use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::{io, ptr};

use page_cache::{
    Cuts, DiskPages, Header, Layout, NEIGHBOURS_BYTES, Noted, Part, Partition, PartitionHeader, PartitionParts,
};
use units::PageKey;

use crate::page::PageBytes;
use crate::{errors, settings, shared_memory};

static MAPPED: OnceLock<Mapped> = OnceLock::new();

/// The memory, laid out.
struct Mapped {
    start: *mut u8,
    layout: Layout,
    disk: Option<File>,
}

type Tiers<'a> = page_cache::Tiers<'a, DiskPages<'a>>;

// SAFETY: the memory is shared between processes and lives as long as any of them; every access goes through a lock or an atomic.
unsafe impl Send for Mapped {}
// SAFETY: as above.
unsafe impl Sync for Mapped {}

/// Maps the memory; called in the postmaster, before any child runs. Without it the server works as well, and slower.
pub fn create() {
    let layout = settings::cache_layout();
    match map(layout.bytes()) {
        Ok(start) => {
            let disk = (layout.disk_pages() != 0).then(|| open(settings::cache_disk()));
            let (disk, error) = match disk.transpose() {
                Ok(disk) => (disk, None),
                Err(error) => (None, Some(error)),
            };
            let mapped = MAPPED.get_or_init(|| Mapped { start, layout, disk });
            mapped.header().start(&layout);
            if let Some(error) = error {
                mapped.header().fail_disk(&error);
            }
        }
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

fn open(path: &str) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(path)
}

/// Addresses for so many bytes, of which the first is a multiple of [`NEIGHBOURS_BYTES`]: then Linux maps neighbours together.
fn reserve(bytes: usize) -> io::Result<*mut c_void> {
    let flags = libc::MAP_PRIVATE | libc::MAP_NORESERVE | libc::MAP_ANONYMOUS;
    // SAFETY: a new mapping, at a place that the kernel chooses.
    let start = unsafe { libc::mmap(ptr::null_mut(), bytes + NEIGHBOURS_BYTES, libc::PROT_NONE, flags, -1, 0) };
    if start == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    Ok(start.map_addr(|address| address.next_multiple_of(NEIGHBOURS_BYTES)))
}

fn map(bytes: usize) -> io::Result<*mut u8> {
    let file = match settings::cache_memory() {
        "" => None,
        path => Some(open(path)?),
    };
    if let Some(file) = &file {
        file.set_len(bytes as u64)?;
        file.try_lock_shared()?;
    }
    let flags = match &file {
        Some(_) => libc::MAP_SHARED | libc::MAP_NORESERVE,
        None => libc::MAP_SHARED | libc::MAP_NORESERVE | libc::MAP_ANONYMOUS,
    };
    let descriptor = file.as_ref().map_or(-1, File::as_raw_fd);
    let place = reserve(bytes)?;
    // SAFETY: in place of addresses that are reserved for it; of which the descriptor stays open.
    let start = unsafe {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        libc::mmap(place, bytes, protection, flags | libc::MAP_FIXED, descriptor, 0)
    };
    if start == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // Children inherit the lock: until the last of them is gone, no other instance takes the memory.
    std::mem::forget(file);
    Ok(start.cast())
}

impl Mapped {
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

    fn with<R>(&self, index: usize, body: impl FnOnce(&mut Tiers<'_>) -> R) -> R {
        shared_memory::while_alone_in_cache(index, || {
            let on_disk = self.layout.disk(index).zip(self.disk.as_ref());
            let disk_offset = self.layout.disk_offset(index);
            // SAFETY: the lock is held while `tiers` lives; pages are any bytes.
            let mut tiers = unsafe {
                Tiers {
                    memory: self.partition(
                        self.layout.memory(index),
                        &mut *self.part::<PageBytes>(self.layout.pages_of(index)),
                    ),
                    disk: on_disk.map(|(parts, file)| {
                        let offset = disk_offset;
                        self.partition(parts, DiskPages { file, offset })
                    }),
                    header: self.header(),
                    cuts: self.cuts(),
                }
            };
            if let Some(unused) = tiers.enter(Noted::new(self.words(self.layout.changes()))) {
                let bytes = self.layout.bytes_of(index, unused);
                // SAFETY: whole pages of the mapping, of which no entry is left. A refusal costs memory only.
                unsafe {
                    libc::madvise(
                        self.start.add(bytes.start).cast::<c_void>(),
                        bytes.len(),
                        libc::MADV_REMOVE,
                    )
                };
            }
            body(&mut tiers)
        })
    }
}

/// Runs `body` on the partition that the page belongs to, if there is a cache. Nothing in it may raise an error.
pub fn with_partition<R>(key: &PageKey, body: impl FnOnce(&mut Tiers<'_>) -> R) -> Option<R> {
    let mapped = MAPPED.get()?;
    Some(mapped.with(mapped.layout.partition_of(key), body))
}

/// Runs `body` on every partition, one after the other.
pub fn for_all_partitions(mut body: impl FnMut(&mut Tiers<'_>)) {
    if let Some(mapped) = MAPPED.get() {
        (0..mapped.layout.partitions()).for_each(|index| mapped.with(index, &mut body));
    }
}

/// The cuts, if there is a cache.
pub fn cuts() -> Option<Cuts<'static>> {
    MAPPED.get().map(Mapped::cuts)
}

/// Whether what the last server had in the cache may still be here.
pub fn takes_over() -> bool {
    MAPPED
        .get()
        .is_some_and(|mapped| mapped.header().life().before.is_some())
}

/// Whether some of the memory is not to be used now.
pub fn is_short() -> bool {
    MAPPED
        .get()
        .is_some_and(|mapped| mapped.header().ways() < page_cache::WAYS)
}

/// How many pages there is room for: in memory, and on disk.
pub fn pages_max() -> (usize, usize) {
    let layout = MAPPED.get().map(|mapped| mapped.layout);
    layout.map_or((0, 0), |layout| (layout.pages(), layout.disk_pages()))
}
