//! Which pages the log changed, as the instance process notes it in the cache's memory before it sends the log anywhere.
//!
//! A table indexed by a hash of the name: names that share a slot only make each other's pages look stale. What the log cuts or drops
//! needs no note: such blocks are behind their fork's end, and the backend that makes a fork longer removes what is here of the new part.
//!
//! Invariant: within a writer epoch no slot goes back.

use std::cmp::Reverse;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use units::{Epoch, Lsn, PageKey, Position, VolumeId};

use crate::entry::{Facts, PartitionHeader, Usage};
use crate::hash::Hashed;
use crate::header::{Before, MAGIC, WORDS, Word};
use crate::layout::{CHANGES, CHANGES_AT, Layout};
use crate::memory::Memory;

fn word_bytes(words: &[u64]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_le_bytes()).collect()
}

fn layout_in(words: &[u64; WORDS]) -> Option<Layout> {
    let word = |word: Word| words[word as usize];
    Layout::reported(word(Word::Partitions), word(Word::Pages), word(Word::DiskPages))
}

fn slot_of(key: &PageKey) -> usize {
    key.hashed() as usize % CHANGES
}

/// The instance process's hand in the cache.
pub struct History<M> {
    memory: M,
}

impl<M: Memory> History<M> {
    /// Goes on in this memory, or begins in it if it is all zeros.
    pub fn new(memory: M) -> History<M> {
        History { memory }
    }

    /// The memory.
    pub fn memory(&self) -> &M {
        &self.memory
    }

    fn words(&self) -> io::Result<[u64; WORDS]> {
        let mut bytes = [0; WORDS * 8];
        self.memory.read_at(0, &mut bytes)?;
        let (words, _) = bytes.as_chunks::<8>();
        Ok(std::array::from_fn(|at| u64::from_le_bytes(words[at])))
    }

    /// The last writer epoch that has used the memory, if any has.
    pub fn epoch(&self) -> io::Result<Option<Epoch>> {
        let words = self.words()?;
        Ok((words[Word::Magic as usize] == MAGIC).then(|| Epoch::from_raw(words[Word::Epoch as usize])))
    }

    /// A writer epoch begins behind `base`, before anything of its own log exists. Says whether it may take pages over: only if they
    /// are those of the very writer epoch whose log it goes on with.
    pub fn begin(&mut self, volume: VolumeId, epoch: Epoch, base: Position) -> io::Result<bool> {
        let mut words = self.words()?;
        let volume = u128::from_be_bytes(volume.bytes());
        let whose = [
            (Word::Magic, MAGIC),
            (Word::VolumeHigh, (volume >> 64) as u64),
            (Word::VolumeLow, volume as u64),
        ];
        let word = |word: Word| words[word as usize];
        let is_its_own =
            whose.iter().all(|(name, value)| word(*name) == *value) && word(Word::Epoch) == base.epoch.raw();
        // Otherwise nobody used the cache since the last writer epoch began: what was said of the life before is still to be heeded, and
        // the log since then, which no PostgreSQL wrote, is noted like any other.
        let has_run = word(Word::Started) == word(Word::Life);
        let takes_over = is_its_own && (has_run || word(Word::TakesOver) == 1);
        let (life, redo) = (word(Word::Life), word(Word::NextRedo));
        let mut set = |word: Word, value: u64| words[word as usize] = value;
        whose.into_iter().for_each(|(word, value)| set(word, value));
        set(Word::Epoch, epoch.raw());
        set(Word::TakesOver, u64::from(takes_over));
        set(Word::Error, 0);
        if has_run {
            let end = base.lsn.raw();
            set(Word::Life, life + 1);
            set(Word::End, end);
            set(Word::Redo, redo.min(end));
            // Whatever is taken over is right as of the end.
            set(Word::NextRedo, end);
        }
        self.memory.write_at(0, &word_bytes(&words))?;
        Ok(takes_over)
    }

    /// Records with these ends change these pages. They come in any order, but behind all that were noted before.
    pub fn changed(&mut self, changes: &[(PageKey, Lsn)]) -> io::Result<()> {
        let mut notes = Vec::from_iter(changes.iter().map(|(key, end)| (slot_of(key), Reverse(*end))));
        // Of pages that share a slot the last change counts.
        notes.sort_unstable();
        notes.dedup_by_key(|(slot, _)| *slot);
        let mut ends = Vec::new();
        for run in notes.chunk_by(|(slot, _), (next, _)| slot + 1 == *next) {
            ends.clear();
            ends.extend(run.iter().flat_map(|(_, Reverse(end))| end.raw().to_le_bytes()));
            self.memory.write_at((CHANGES_AT + run[0].0 * 8) as u64, &ends)?;
        }
        Ok(())
    }

    /// Something that the log changes could not be noted: the next writer epoch takes nothing over from this memory.
    pub fn disown(&mut self) -> io::Result<()> {
        self.memory.write_at(Word::Magic as u64 * 8, &[0; 8])
    }

    /// How many pages there is room for in memory and on disk, and how full that is; `None`: no PostgreSQL uses it now.
    pub fn usage(&self) -> io::Result<Option<[(usize, Usage); 2]>> {
        let words = self.words()?;
        let word = |word: Word| words[word as usize];
        let Some(layout) = layout_in(&words).filter(|_| word(Word::Life) == word(Word::Started)) else {
            return Ok(None);
        };
        let mut tiers = [
            (layout.pages(), Usage::default()),
            (layout.disk_pages(), Usage::default()),
        ];
        for ((_, total), headers) in tiers.iter_mut().zip([layout.headers(), layout.disk_headers()]) {
            let mut bytes = vec![0; headers.count * size_of::<PartitionHeader>()];
            self.memory.read_at(headers.offset as u64, &mut bytes)?;
            for header in bytes.as_chunks().0 {
                *total += PartitionHeader::usage_in(header, word(Word::Life));
            }
        }
        Ok(Some(tiers))
    }

    /// Why PostgreSQL uses no memory, and why no disk, if it should.
    pub fn errors(&self) -> io::Result<[Option<io::Error>; 2]> {
        let words = self.words()?;
        let error = |word: Word| match words[word as usize] {
            0 => None,
            number => Some(io::Error::from_raw_os_error(number as i32)),
        };
        Ok([Word::Error, Word::DiskError].map(error))
    }

    /// How the last server has laid the memory out, if one has.
    pub fn layout(&self) -> io::Result<Option<Layout>> {
        Ok(layout_in(&self.words()?))
    }

    /// A checkpoint that began at `redo` is in the log: whatever changed before was written.
    pub fn checkpoint(&mut self, redo: Lsn) -> io::Result<()> {
        let offset = (Word::NextRedo as usize * 8) as u64;
        self.memory.write_at(offset, &redo.raw().to_le_bytes())
    }
}

/// What [`History`] noted, as PostgreSQL's processes see it.
#[derive(Clone, Copy)]
pub struct Noted<'a>(&'a [AtomicU64]);

impl<'a> Noted<'a> {
    /// The notes in this memory, as [`crate::Layout::changes`] says.
    pub fn new(changes: &'a [AtomicU64]) -> Noted<'a> {
        assert_eq!(changes.len(), CHANGES);
        Noted(changes)
    }

    /// Whether a page that was stored in the life before is still right.
    pub(crate) fn still_holds(self, before: Before, key: &PageKey, facts: Facts) -> bool {
        let changed = self.0[slot_of(key)].load(Ordering::Relaxed);
        facts.through <= before.end && (changed <= before.redo.raw() || changed <= facts.complete.raw())
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use units::RelationKey;

    use super::*;

    #[test]
    fn a_slot_has_the_last_change_of_the_pages_that_share_it() -> io::Result<()> {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation: 16384,
        };
        let page = |block| relation.fork(0).page(block);
        let twin = (8..).map(page).find(|key| slot_of(key) == slot_of(&page(3)));
        let mut changes = Vec::from_iter((0..8).map(|block| (page(block), Lsn::from_raw(100 + u64::from(block)))));
        let expected = changes.clone();
        changes.extend([twin.expect("there are more pages than slots"), page(5)].map(|key| (key, Lsn::from_raw(50))));
        let path = std::env::temp_dir().join(format!("borealis-history-{}", std::process::id()));
        for _ in 0..changes.len() {
            let mut history = History::new(File::create_new(&path)?);
            std::fs::remove_file(&path)?;
            changes.rotate_left(1);
            history.changed(&changes)?;
            for (key, end) in &expected {
                let mut noted = [0; 8];
                (history.memory).read_at((CHANGES_AT + slot_of(key) * 8) as u64, &mut noted)?;
                assert_eq!(u64::from_le_bytes(noted), end.raw(), "{key}");
            }
        }
        Ok(())
    }
}
