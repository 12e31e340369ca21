//! What this process will read soon: what follows where it reads a fork from block to block, and what PostgreSQL says itself.
//!
//! Pure: it only counts.

use units::{ForkKey, PageKey};
use wire_format::broker::ANNOUNCED_RUNS_MAX;

/// How many forks are watched at a time: an index, its heap and the visibility map, twice.
const STREAMS: usize = 6;
/// How many blocks may be left out between two that still follow each other: ANALYZE and bitmap scans read most blocks, but
/// not all. A page that is read ahead in vain costs less than one that is waited for alone.
const SKIPS_MAX: u32 = 3;

#[derive(Clone, Copy)]
struct Stream {
    fork: ForkKey,
    next: u32,
    /// How many pages the last question wanted.
    wanted: u16,
}

/// What one process read lately.
pub struct Readahead {
    streams: [Option<Stream>; STREAMS],
    replace_next: usize,
}

impl Readahead {
    /// Nothing read yet.
    pub const fn new() -> Readahead {
        Readahead {
            streams: [None; STREAMS],
            replace_next: 0,
        }
    }

    /// How many pages from `key` on will likely be read, itself included: doubles from 1 to `most` while reads go forward, starts
    /// anew with every jump, and never passes the end of a fork of `blocks`. The further a scan already reads ahead, the more blocks
    /// it may leave out: others may have read them, as the workers of a parallel scan do for each other.
    pub fn wanted_soon(&mut self, key: PageKey, blocks: u32, most: u16) -> u16 {
        let left = u16::try_from(blocks.saturating_sub(key.block))
            .unwrap_or(u16::MAX)
            .max(1);
        let next = key.block.saturating_add(1);
        let known = self.streams.iter_mut().flatten().find(|stream| stream.fork == key.fork);
        let Some(stream) = known else {
            let stream = Stream {
                fork: key.fork,
                next,
                wanted: 1,
            };
            self.streams[self.replace_next] = Some(stream);
            self.replace_next = (self.replace_next + 1) % STREAMS;
            return 1;
        };
        let skips_max = SKIPS_MAX.max(u32::from(stream.wanted));
        stream.wanted = match (stream.next..=stream.next.saturating_add(skips_max)).contains(&key.block) {
            true => stream.wanted.saturating_mul(2).min(most),
            false => 1,
        };
        stream.next = next;
        stream.wanted.min(left)
    }

    /// An answer brought `count` pages in a row, from `key` on: what is asked for next comes after them.
    pub fn given(&mut self, key: PageKey, count: u32) {
        if let Some(stream) = self.streams.iter_mut().flatten().find(|stream| stream.fork == key.fork) {
            stream.next = key.block.saturating_add(count);
        }
    }
}

/// Pages that PostgreSQL says it will read, and that nobody was told of yet.
pub struct Announced {
    /// Each with how many pages from it on.
    runs: Vec<(PageKey, u16)>,
}

impl Announced {
    /// None.
    pub const fn new() -> Announced {
        Announced { runs: Vec::new() }
    }

    /// Adds a page, and says whether there are enough to announce to the broker.
    pub fn add(&mut self, key: PageKey) -> bool {
        match self.runs.last_mut() {
            Some((first, count))
                if first.fork == key.fork && first.block.checked_add(u32::from(*count)) == Some(key.block) =>
            {
                *count = count.saturating_add(1);
            }
            _ => self.runs.push((key, 1)),
        }
        ANNOUNCED_RUNS_MAX <= self.runs.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// All of them, which the caller announces now.
    pub fn take(&mut self) -> impl Iterator<Item = (PageKey, u16)> {
        self.runs.drain(..)
    }
}
