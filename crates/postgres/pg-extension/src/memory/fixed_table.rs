//! A hash table of fixed capacity in memory that the caller owns: shared memory in the server, a vector in tests.
//!
//! Entries keep their index while they live, so that others may refer to them by it. Nothing is ever allocated. A place is first written
//! when it is first needed: most never are, and cost a server's start no time, and its host no memory.
//!
//! Invariant: every place that was ever used is either on the chain of its bucket or on the free chain, never on both.

use std::mem::MaybeUninit;

use page_cache::Hashed;

const NONE: u32 = u32::MAX;

/// What stands in front of a table.
#[derive(Clone, Copy)]
pub struct TableHeader {
    free: u32,
    used_count: u32,
    hand: u32,
    /// Places from here on were never used: they hold nothing, and nobody looks there.
    used_end: u32,
    removals_count: u64,
}

/// One place of a table.
#[derive(Clone, Copy)]
pub struct Place<K, V> {
    next: u32,
    content: Option<(K, V)>,
}

/// A table, borrowed from its memory.
pub struct FixedTable<'a, K, V> {
    header: &'a mut TableHeader,
    buckets: &'a mut [u32],
    places: &'a mut [MaybeUninit<Place<K, V>>],
}

impl<'a, K: Hashed + Copy + Eq, V: Copy> FixedTable<'a, K, V> {
    /// A header to begin with.
    pub const HEADER: TableHeader = TableHeader {
        free: NONE,
        used_count: 0,
        hand: 0,
        used_end: 0,
        removals_count: 0,
    };

    /// The table in this memory. Neither slice may be empty.
    ///
    /// # Safety
    ///
    /// The header is [`FixedTable::HEADER`], or a table has left it with these very places.
    pub unsafe fn new(
        header: &'a mut TableHeader,
        buckets: &'a mut [u32],
        places: &'a mut [MaybeUninit<Place<K, V>>],
    ) -> Self {
        assert!(!buckets.is_empty() && !places.is_empty());
        FixedTable {
            header,
            buckets,
            places,
        }
    }

    /// Makes the memory an empty table.
    pub fn clear(&mut self) {
        self.buckets.fill(NONE);
        *self.header = Self::HEADER;
    }

    fn used(&self) -> &[Place<K, V>] {
        // SAFETY: `insert` has written each of them.
        unsafe { &*(&raw const self.places[..self.header.used_end as usize] as *const _) }
    }

    fn used_at(&mut self, index: u32) -> &mut Place<K, V> {
        assert!(index < self.header.used_end);
        // SAFETY: as in `used`.
        unsafe { self.places[index as usize].assume_init_mut() }
    }

    /// How many entries there are.
    pub fn len(&self) -> usize {
        self.header.used_count as usize
    }

    /// How many entries were ever taken out.
    pub fn removals(&self) -> u64 {
        self.header.removals_count
    }

    /// Where the entry of `key` stands.
    pub fn find(&self, key: &K) -> Option<u32> {
        let mut at = self.buckets[self.bucket(key)];
        while at != NONE {
            let place = &self.used()[at as usize];
            if place.content.as_ref().is_some_and(|(found, _)| found == key) {
                return Some(at);
            }
            at = place.next;
        }
        None
    }

    /// The entry at `index`, which lives.
    pub fn at(&mut self, index: u32) -> (K, &mut V) {
        let (key, value) = self
            .used_at(index)
            .content
            .as_mut()
            .expect("indexes are of living entries");
        (*key, value)
    }

    /// The value of `key`.
    pub fn get(&mut self, key: &K) -> Option<&mut V> {
        self.find(key).map(|index| self.at(index).1)
    }

    /// Adds an entry whose key has none; gives its index, or `None` if the table is full.
    pub fn insert(&mut self, key: K, value: V) -> Option<u32> {
        let index = match self.header.free {
            NONE => self.header.used_end,
            free => {
                self.header.free = self.used_at(free).next;
                free
            }
        };
        let bucket = self.bucket(&key);
        self.places.get_mut(index as usize)?.write(Place {
            next: self.buckets[bucket],
            content: Some((key, value)),
        });
        self.buckets[bucket] = index;
        self.header.used_count += 1;
        self.header.used_end = self.header.used_end.max(index + 1);
        Some(index)
    }

    /// Takes the entry of `key` out.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let bucket = self.bucket(key);
        let (mut before, mut at) = (NONE, self.buckets[bucket]);
        while at != NONE {
            let Place { next, content } = *self.used_at(at);
            match content {
                Some((found, value)) if found == *key => {
                    match before {
                        NONE => self.buckets[bucket] = next,
                        before => self.used_at(before).next = next,
                    }
                    *self.used_at(at) = Place {
                        next: self.header.free,
                        content: None,
                    };
                    self.header.free = at;
                    self.header.used_count -= 1;
                    self.header.removals_count += 1;
                    return Some(value);
                }
                _ => (before, at) = (at, next),
            }
        }
        None
    }

    /// The next entry, from where the last call stopped, that `wanted` accepts; none after one round.
    pub fn sweep(&mut self, mut wanted: impl FnMut(&K, &V) -> bool) -> Option<K> {
        for _ in 0..self.header.used_end {
            let at = self.header.hand as usize;
            self.header.hand = (self.header.hand + 1) % self.header.used_end;
            if let Some((key, value)) = &self.used()[at].content
                && wanted(key, value)
            {
                return Some(*key);
            }
        }
        None
    }

    /// Every entry.
    pub fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.used().iter().filter_map(|place| place.content.as_ref())
    }

    fn bucket(&self, key: &K) -> usize {
        (key.hashed() % self.buckets.len() as u64) as usize
    }
}
