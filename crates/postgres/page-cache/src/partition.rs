//! One partition of a tier: sets of a few places each, of which a page may use two.
//!
//! The caller holds the partition's lock.
//!
//! Invariants:
//! - A place with a tag has an entry whose key leads to its set and to its tag.
//! - While something changes, `changing` says so: a partition that is found like that is forgotten.

mod resizing;

use std::io;
use std::sync::atomic::{AtomicU32, Ordering, compiler_fence};

use units::{PAGE_BYTES, PageKey};

use crate::cuts::Cuts;
use crate::entry::{Entry, Facts, PartitionHeader, Usage};
use crate::geometry::Geometry;
use crate::hash::Hashed;
use crate::header::Life;
use crate::history::Noted;

/// The tag of a place without a page. Those of pages are odd.
const FREE: u32 = 0;
/// The tag of a place whose page the last life left, but which the log has changed since: only its name is still of use.
const OUTDATED: u32 = 2;

/// The bytes of a page.
pub type PageBytes = [u8; PAGE_BYTES];

/// Where the pages of a partition are.
pub trait Pages {
    /// Whether another program could damage them.
    const ARE_CHECKED: bool;
    /// Copies one out. The error `InvalidData` means that only this page is damaged.
    fn read(&self, at: usize, page: &mut PageBytes) -> io::Result<()>;
    /// Puts one in.
    fn write(&mut self, at: usize, page: &PageBytes) -> io::Result<()>;
}

impl Pages for &mut [PageBytes] {
    const ARE_CHECKED: bool = false;

    fn read(&self, at: usize, page: &mut PageBytes) -> io::Result<()> {
        page.copy_from_slice(&self[at]);
        Ok(())
    }

    fn write(&mut self, at: usize, page: &PageBytes) -> io::Result<()> {
        self[at].copy_from_slice(page);
        Ok(())
    }
}

/// A partition, borrowed from its memory.
pub struct Partition<'a, P> {
    /// Its header.
    pub header: &'a mut PartitionHeader,
    /// A tag for each place, set by set.
    pub tags: &'a mut [u32],
    /// An entry for each place, set by set.
    pub entries: &'a mut [Entry],
    /// The pages, way by way, so that a limit leaves the memory at the end unused.
    pub pages: P,
}

/// A change of a partition that a kill may interrupt.
struct Change<'a>(&'a AtomicU32);

impl<'a> Change<'a> {
    fn begin(changing: &'a AtomicU32) -> Change<'a> {
        changing.store(1, Ordering::Relaxed);
        compiler_fence(Ordering::SeqCst);
        Change(changing)
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        compiler_fence(Ordering::SeqCst);
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Of a page and its name: what stands at a page's place may be another one.
fn checksum(key: &PageKey, page: &PageBytes) -> u32 {
    crc32c::crc32c_append(key.hashed() as u32, page)
}

fn tag_of(hash: u64) -> u32 {
    (hash >> 16) as u32 | 1
}

fn has_page(tag: u32) -> bool {
    tag % 2 == 1
}

impl<P: Pages> Partition<'_, P> {
    fn geometry(&self) -> Geometry {
        match self.header.limit {
            0 => Geometry::new(self.tags.len(), usize::MAX),
            limit => Geometry::new(self.tags.len(), limit as usize),
        }
    }

    fn page_of(&self, place: usize) -> usize {
        self.geometry().slot_of(place)
    }

    /// Must be called before anything else, each time: a new life of PostgreSQL takes over what still holds.
    pub fn enter(&mut self, life: Life, noted: Noted<'_>) {
        if self.header.life != life.number {
            self.begin_life(life, noted);
        }
    }

    fn begin_life(&mut self, life: Life, noted: Noted<'_>) {
        let is_whole = self.header.changing.load(Ordering::Relaxed) == 0;
        let before = life.before.filter(|_| is_whole && self.header.life + 1 == life.number);
        let change = Change::begin(&self.header.changing);
        let mut used = 0;
        // Memory that nobody used yet is not looked at, for that would take it.
        let is_new = self.header.life == 0;
        for (tag, entry) in self.tags.iter_mut().zip(self.entries.iter_mut()).skip_while(|_| is_new) {
            if !has_page(*tag) {
                if *tag == OUTDATED {
                    *tag = FREE;
                }
                continue;
            }
            // Behind the end another log begins, of which the page has nothing.
            entry.complete = entry.complete.min(before.map_or(0, |before| before.end.raw()));
            if before.is_some_and(|before| noted.still_holds(before, &entry.key(), entry.facts())) {
                used += 1;
            } else {
                *tag = if before.is_some() { OUTDATED } else { FREE };
            }
        }
        (self.header.used, self.header.life) = (used, life.number);
        (self.header.hits, self.header.misses) = (0, 0);
        drop(change);
    }

    /// Where the page is, whether or not it was cut.
    fn place_of(&self, key: &PageKey, hash: u64) -> Option<usize> {
        let (tag, [one, other]) = (tag_of(hash), self.geometry().places_for(hash));
        one.chain(other)
            .find(|place| self.tags[*place] == tag && self.entries[*place].key() == *key)
    }

    fn find(&mut self, key: &PageKey, cuts: Cuts<'_>) -> Option<usize> {
        let place = self.place_of(key, key.hashed())?;
        if cuts.took(key, self.entries[place].cuts) {
            self.free(place);
            return None;
        }
        Some(place)
    }

    fn free(&mut self, place: usize) {
        let _change = Change::begin(&self.header.changing);
        self.tags[place] = FREE;
        self.header.used -= 1;
    }

    /// Copies the page out, if it is here, with what is known of it. One that is damaged is forgotten.
    pub fn read(&mut self, key: &PageKey, cuts: Cuts<'_>, page: &mut PageBytes) -> io::Result<Option<Facts>> {
        let Some(place) = self.find(key, cuts) else {
            self.header.misses += 1;
            return Ok(None);
        };
        let is_damaged = match self.pages.read(self.page_of(place), page) {
            Ok(()) => P::ARE_CHECKED && self.entries[place].checksum != checksum(key, page),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => true,
            Err(error) => return Err(error),
        };
        if is_damaged {
            self.free(place);
            self.header.misses += 1;
            return Ok(None);
        }
        self.entries[place].used_at = self.header.clock;
        self.header.hits += 1;
        Ok(Some(self.entries[place].facts()))
    }

    /// Makes the page the most recently used one, if it is here.
    pub fn touch(&mut self, key: &PageKey) {
        if let Some(place) = self.place_of(key, key.hashed()) {
            self.header.clock = self.header.clock.wrapping_add(1);
            self.entries[place].used_at = self.header.clock;
        }
    }

    /// What is known of the page, if it is here.
    pub fn facts(&mut self, key: &PageKey, cuts: Cuts<'_>) -> Option<Facts> {
        let place = self.find(key, cuts)?;
        Some(self.entries[place].facts())
    }

    /// The names of all pages that are here.
    pub fn names(&self, cuts: Cuts<'_>) -> impl Iterator<Item = PageKey> {
        self.names_where(cuts, has_page)
    }

    /// The names of pages that were here in the last life, and that the log has changed since. The room of some is taken by now.
    pub fn outdated(&self, cuts: Cuts<'_>) -> impl Iterator<Item = PageKey> {
        self.names_where(cuts, |tag| tag == OUTDATED)
    }

    fn names_where(&self, cuts: Cuts<'_>, is_wanted: impl Fn(u32) -> bool) -> impl Iterator<Item = PageKey> {
        let places = self.tags.iter().zip(self.entries.iter());
        let wanted = places.filter(move |(tag, _)| is_wanted(**tag)).map(|(_, entry)| entry);
        wanted
            .filter(move |entry| !cuts.took(&entry.key(), entry.cuts))
            .map(Entry::key)
    }

    /// The page that leaves if this one is stored now, with what is known of it.
    pub fn victim(&mut self, key: &PageKey, cuts: Cuts<'_>) -> Option<(PageKey, Facts)> {
        let hash = key.hashed();
        if self.place_of(key, hash).is_some() {
            return None;
        }
        let place = self.place_to_use(hash);
        let entry = &self.entries[place];
        let is_there = has_page(self.tags[place]) && !cuts.took(&entry.key(), entry.cuts);
        is_there.then(|| (entry.key(), entry.facts()))
    }

    /// Copies a page out that is here, without using it.
    pub fn copy(&self, key: &PageKey, page: &mut PageBytes) -> io::Result<()> {
        match self.place_of(key, key.hashed()) {
            Some(place) => self.pages.read(self.page_of(place), page),
            None => Err(io::ErrorKind::NotFound.into()),
        }
    }

    /// Stores a page, in place of an older one with its name or of one that was not used for long.
    pub fn store(&mut self, key: PageKey, page: &PageBytes, facts: Facts, cuts: Cuts<'_>) -> io::Result<()> {
        let hash = key.hashed();
        let known = self.place_of(&key, hash);
        let place = known.unwrap_or_else(|| self.place_to_use(hash));
        let clock = self.header.clock.wrapping_add(1);
        // A page that is read only once leaves before those that are read again and again: it begins in the middle of the line.
        let used_at = match known {
            Some(_) => clock,
            None => clock.wrapping_sub(self.geometry().slots as u32 / 2),
        };
        let at = self.page_of(place);
        let _change = Change::begin(&self.header.changing);
        if has_page(self.tags[place]) {
            self.header.used -= 1;
        }
        self.tags[place] = FREE;
        self.header.clock = clock;
        self.pages.write(at, page)?;
        let relation = key.fork.relation;
        self.entries[place] = Entry {
            tablespace: relation.tablespace,
            database: relation.database,
            relation: relation.relation,
            block: key.block,
            fork: key.fork.fork,
            from_volume: u8::from(facts.from_volume),
            cuts: cuts.count(),
            used_at,
            checksum: if P::ARE_CHECKED { checksum(&key, page) } else { 0 },
            complete: facts.complete.raw(),
            through: facts.through.raw(),
            ..Entry::default()
        };
        self.tags[place] = tag_of(hash);
        self.header.used += 1;
        Ok(())
    }

    /// A free place, of the emptier set; else the one that was not used for longest.
    fn place_to_use(&self, hash: u64) -> usize {
        let sets = self.geometry().places_for(hash);
        let free = |set: usize| sets[set].clone().filter(|place| !has_page(self.tags[*place]));
        let emptier = usize::from(free(0).count() < free(1).count());
        free(emptier).next().unwrap_or_else(|| {
            let age = |place: &usize| self.header.clock.wrapping_sub(self.entries[*place].used_at);
            let oldest = sets.iter().cloned().flatten().max_by_key(age);
            oldest.expect("a set has places")
        })
    }

    /// Forgets a page by name.
    pub fn remove(&mut self, key: &PageKey) {
        if let Some(place) = self.place_of(key, key.hashed()) {
            self.free(place);
        }
    }

    /// How full it is, and how often it had a page in this life.
    pub fn usage(&self) -> Usage {
        Usage {
            pages: u64::from(self.header.used),
            hits: self.header.hits,
            misses: self.header.misses,
        }
    }

    /// Panics if an invariant is broken.
    pub fn check(&self) {
        let used: Vec<usize> = (0..self.tags.len())
            .filter(|place| has_page(self.tags[*place]))
            .collect();
        assert_eq!(used.len(), self.header.used as usize);
        for place in used {
            let key = self.entries[place].key();
            let hash = key.hashed();
            assert!(
                self.geometry().places_for(hash).iter().any(|set| set.contains(&place)),
                "{key} is in a set of others"
            );
            assert_eq!(self.tags[place], tag_of(hash));
            assert_eq!(self.place_of(&key, hash), Some(place), "{key} is there twice");
        }
    }
}
