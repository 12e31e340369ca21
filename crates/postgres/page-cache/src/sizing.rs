//! The sizes that the instance process requests for shared buffers and the page cache, and what the server reports back.
//!
//! Both are words of a small unnamed file. The server maps it, and the instance process reads and writes it as a file. Every size
//! has 32 bits, so no report of an untrusted server makes a size in bytes overflow.

use std::io;
use std::mem::offset_of;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use crate::memory::Memory;
use crate::scan_counters::{ScanCounters, ScanCounts};

/// The variable of the server's environment that names the file.
pub const VARIABLE: &str = "BOREALIS_SIZING";
/// A login of the instance process with this user name applies the latest request.
pub const LOGIN: &str = "borealis_resize";
/// The whole page cache, in the unit of [`Request::cache_parts`].
pub const CACHE_PARTS: u32 = 16;

/// A size for both caches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// The number of shared buffers.
    pub buffer_pages: u32,
    /// The number of pages in the page cache's memory.
    pub cache_pages: u32,
}

impl Sizes {
    /// As much as the server has.
    pub const UNLIMITED: Sizes = Sizes {
        buffer_pages: u32::MAX,
        cache_pages: u32::MAX,
    };

    /// What a server uses that has started with `max`. The page cache makes up for buffers that it lacks.
    #[must_use]
    pub fn within(self, max: Sizes) -> Sizes {
        let missing = self.buffer_pages.saturating_sub(max.buffer_pages);
        Sizes {
            buffer_pages: self.buffer_pages - missing,
            cache_pages: self.cache_pages.saturating_add(missing).min(max.cache_pages),
        }
    }
}

/// What the instance process wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    /// The sizes for the instance's capacity.
    pub sizes: Sizes,
    /// The usable share of that page cache. It is smaller while the host is short of memory, and for one of several readers.
    pub cache_parts: u32,
}

impl Request {
    /// The server uses all that it has started with.
    pub const UNLIMITED: Request = Request {
        sizes: Sizes::UNLIMITED,
        cache_parts: CACHE_PARTS,
    };

    /// The limits of a server that has started with `max`.
    pub fn limits(self, max: Sizes) -> Sizes {
        let sizes = self.sizes.within(max);
        let parts = u64::from(self.cache_parts.min(CACHE_PARTS));
        let cache_pages = (u64::from(sizes.cache_pages) * parts / u64::from(CACHE_PARTS)) as u32;
        Sizes { cache_pages, ..sizes }
    }

    /// Publishes the request. Its number comes last, so a server that has read a mixture of two requests reads again.
    pub fn write(self, number: u32, file: &impl Memory) -> io::Result<()> {
        let words = [self.sizes.buffer_pages, self.sizes.cache_pages, self.cache_parts];
        file.write_at(
            offset_of!(Shared, request) as u64,
            words.map(u32::to_ne_bytes).as_flattened(),
        )?;
        file.write_at(offset_of!(Shared, requested) as u64, &number.to_ne_bytes())
    }
}

/// What the server reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Report {
    /// The sizes with which it has started.
    pub max: Sizes,
    /// See [`Shared::completed`].
    pub completed: u32,
    /// See [`Shared::backends`].
    pub backends: u32,
    /// See [`Shared::scans`].
    pub scans: ScanCounts,
}

impl Report {
    /// The report in the file, once the server has created its shared memory.
    pub fn read(file: &impl Memory) -> io::Result<Option<Report>> {
        let mut words = [[0; 4]; 4];
        file.read_at(offset_of!(Shared, max) as u64, words.as_flattened_mut())?;
        let [buffer_pages, cache_pages, completed, backends] = words.map(u32::from_ne_bytes);
        let max = Sizes {
            buffer_pages,
            cache_pages,
        };
        Ok((buffer_pages != 0).then_some(Report {
            max,
            completed,
            backends,
            scans: ScanCounts::read(file, offset_of!(Shared, scans) as u64)?,
        }))
    }
}

/// The file as the server maps it. Any bytes are a valid instance.
#[repr(C)]
pub struct Shared {
    /// The number of the latest request.
    pub requested: AtomicU32,
    request: [AtomicU32; 3],
    max: [AtomicU32; 2],
    /// The number of the last request that is fully applied.
    pub completed: AtomicU32,
    /// The number of processes that serve clients.
    pub backends: AtomicU32,
    /// The work of parallel query.
    pub scans: ScanCounters,
}

impl Shared {
    /// The latest request.
    pub fn request(&self) -> Request {
        let [buffer_pages, cache_pages, cache_parts] = self.request.each_ref().map(|word| word.load(SeqCst));
        Request {
            sizes: Sizes {
                buffer_pages,
                cache_pages,
            },
            cache_parts,
        }
    }

    /// Reports the sizes with which the server has started.
    pub fn note_start(&self, max: Sizes) {
        self.max[1].store(max.cache_pages, SeqCst);
        self.max[0].store(max.buffer_pages, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(buffer_pages: u32, cache_pages: u32) -> Sizes {
        Sizes {
            buffer_pages,
            cache_pages,
        }
    }

    #[test]
    fn the_starting_sizes_are_ceilings_and_the_cache_makes_up_for_buffers() {
        let max = sizes(100, 1600);
        assert_eq!(Request::UNLIMITED.limits(max), max);
        assert_eq!(sizes(50, 200).within(max), sizes(50, 200));
        assert_eq!(sizes(200, 800).within(max), sizes(100, 900));
        assert_eq!(sizes(400, 1600).within(max), max);
        let quarter = Request {
            sizes: sizes(50, 200),
            cache_parts: 4,
        };
        assert_eq!(quarter.limits(max), sizes(50, 50));
    }
}
