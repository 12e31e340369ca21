//! A hash table of groups. Its entries are records, in the order of their first rows.

use std::collections::BTreeMap;

use super::record::{self, Record, Records, Shape};
use super::state::{self, Fold, State, Texts};
use super::{Word, ZERO, key};

/// A group has between two and four slots.
const SLOT_BYTES_PER_GROUP: usize = 3 * size_of::<u64>();
const SLOTS_MIN: usize = 64;

pub(crate) struct Table {
    shape: Shape,
    /// Unlike in other records, the word that stands for a text is its position in `texts`.
    words: Vec<Word>,
    /// The hash of a key above the position of its entry plus one, or zero. Probing is linear, and the length is a power of two.
    slots: Vec<u64>,
    count: usize,
    texts: Texts,
    /// The records that could not be added to their entry, by its position.
    extras: BTreeMap<u32, Records>,
    extras_bytes: usize,
}

/// Where a group lies in its table.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct Entry {
    start: u32,
    states: u32,
}

impl Table {
    pub fn new(shape: Shape) -> Table {
        Table {
            shape,
            words: Vec::new(),
            slots: vec![0; SLOTS_MIN],
            count: 0,
            texts: Texts::default(),
            extras: BTreeMap::new(),
            extras_bytes: 0,
        }
    }

    pub fn shape(&self) -> &Shape {
        &self.shape
    }

    pub fn groups_count(&self) -> usize {
        self.count
    }

    #[inline]
    pub fn bytes_count(&self) -> usize {
        size_of_val(self.words.as_slice())
            + self.count * SLOT_BYTES_PER_GROUP
            + self.texts.bytes_count
            + self.extras_bytes
    }

    /// Finds or creates a group.
    #[inline(always)]
    pub fn entry(&mut self, hash: u32, key: &[Word]) -> Entry {
        let (mask, header) = (self.slots.len().wrapping_sub(1), record::header(hash, key.len()));
        let mut index = hash as usize;
        loop {
            let slot = self.slots[index & mask];
            if slot == 0 {
                return self.insert(index & mask, hash, key);
            }
            if (slot >> 32) as u32 == hash {
                let start = (slot as u32).wrapping_sub(1);
                let found = &self.words[start as usize..];
                if found[0] == header && found[1..].iter().zip(key).all(|(found, word)| found == word) {
                    let states = start.wrapping_add(1).wrapping_add(key.len() as u32);
                    return Entry { start, states };
                }
            }
            index = index.wrapping_add(1);
        }
    }

    /// Adds to the state at this position of a group.
    #[inline(always)]
    pub fn add_state(&mut self, entry: Entry, (fold, at): (Fold, usize), state: State<'_>) {
        let words = &mut self.words[(entry.states as usize).wrapping_add(at)..];
        if !fold.add(words, state, &mut self.texts) {
            self.add_apart(entry, at, state);
        }
    }

    /// Adds a record of the table's shape.
    #[inline]
    pub fn add(&mut self, record: Record<'_>) {
        let entry = self.entry(record.hash(), record.key());
        if record.is_foreign() {
            return self.add_extra(entry, record.words);
        }
        for (state, &fold) in record.states().zip(record.shape.folds()) {
            self.add_state(entry, fold, state);
        }
    }

    /// Removes all groups. The records of one are passed in sequence, each with whether it is the only one.
    pub fn drain(&mut self, mut emit: impl FnMut(Record<'_>, bool)) {
        let (shape, mut extras) = (&self.shape, std::mem::take(&mut self.extras).into_iter().peekable());
        let (mut start, mut with_texts) = (0, Vec::new());
        while let Some(header) = self.words.get(start) {
            let states = 1 + record::key_words(u64::from_le_bytes(*header));
            let mut words = &self.words[start..][..states + shape.state_words()];
            let further = extras.next_if(|(entry, _)| *entry as usize == start);
            start += words.len();
            if !shape.text_positions().is_empty() {
                words.clone_into(&mut with_texts);
                for at in shape.text_positions().iter().map(|at| states + at) {
                    if words[at - 1] != ZERO {
                        let text = &self.texts.all[u64::from_le_bytes(words[at]) as usize];
                        with_texts[at] = (text.len() as u64).to_le_bytes();
                        key::push_text(&mut with_texts, text);
                    }
                }
                words = &with_texts;
            }
            emit(Record { words, shape }, further.is_none());
            if let Some((_, further)) = further {
                further.iter(shape).for_each(|record| emit(record, false));
            }
        }
        if self.count != 0 {
            self.slots.fill(0);
        }
        self.words.clear();
        (self.count, self.texts, self.extras_bytes) = (0, Texts::default(), 0);
    }

    /// Removes all groups, and returns the records that `keep` accepts.
    pub fn take(&mut self, mut keep: impl FnMut(Record<'_>, bool) -> bool) -> Records {
        let mut records = Records::default();
        self.drain(|record, is_whole| {
            if keep(record, is_whole) {
                records.0.extend_from_slice(record.words);
            }
        });
        records
    }

    fn insert(&mut self, slot: usize, hash: u32, key: &[Word]) -> Entry {
        let start = self.words.len();
        let states = start + 1 + key.len();
        self.words.push(record::header(hash, key.len()));
        self.words.extend_from_slice(key);
        self.words.resize(states + self.shape.state_words(), ZERO);
        assert!(
            u32::try_from(self.words.len()).is_ok(),
            "a table is smaller than 32 GiB"
        );
        self.slots[slot] = u64::from(hash) << 32 | (start as u64 + 1);
        self.count += 1;
        if self.slots.len() < 2 * self.count {
            self.grow();
        }
        Entry {
            start: start as u32,
            states: states as u32,
        }
    }

    #[cold]
    fn grow(&mut self) {
        let mut slots = vec![0; 2 * self.slots.len()];
        let mask = slots.len() - 1;
        for &slot in self.slots.iter().filter(|slot| **slot != 0) {
            let mut index = (slot >> 32) as usize & mask;
            while slots[index] != 0 {
                index = (index + 1) & mask;
            }
            slots[index] = slot;
        }
        self.slots = slots;
    }

    #[cold]
    fn add_apart(&mut self, entry: Entry, at: usize, state: State<'_>) {
        let State::Sum(count, sum) = state else {
            unreachable!("only an exact sum refuses a value")
        };
        let mut words = self.words[entry.start as usize..entry.states as usize].to_vec();
        let at = words.len() + at;
        words.resize(words.len() + self.shape.state_words(), ZERO);
        state::write_sum(&mut words[at..], count, sum);
        self.add_extra(entry, &words);
    }

    fn add_extra(&mut self, entry: Entry, words: &[Word]) {
        self.extras.entry(entry.start).or_default().0.extend_from_slice(words);
        self.extras_bytes += size_of::<(u32, Records)>() + size_of_val(words);
    }
}
