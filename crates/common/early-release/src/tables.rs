//! A set of tables, which may contain more than was added to it.

use crate::config::TABLE_CLASSES_COUNT;

const WORD_BITS: usize = u64::BITS as usize;
const WORDS_COUNT: usize = TABLE_CLASSES_COUNT / WORD_BITS;

/// A set of tables, by the classes of their numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tables([u64; WORDS_COUNT]);

impl Tables {
    /// No table.
    pub const NONE: Tables = Tables([0; WORDS_COUNT]);
    /// Every table.
    pub const ALL: Tables = Tables([u64::MAX; WORDS_COUNT]);

    /// Adds the table with this number or hash. Consecutive numbers have different classes.
    #[inline]
    pub fn add(&mut self, table: u64) {
        let class = (table % TABLE_CLASSES_COUNT as u64) as usize;
        self.0[class / WORD_BITS] |= 1 << (class % WORD_BITS);
    }

    /// Adds all tables of another set.
    pub fn add_all(&mut self, other: &Tables) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    pub(crate) fn overlaps(&self, other: &Tables) -> bool {
        self.0.iter().zip(other.0).any(|(own, other)| own & other != 0)
    }

    pub(crate) fn classes(&self) -> impl Iterator<Item = usize> {
        self.0.iter().enumerate().flat_map(|(index, word)| {
            let rests = std::iter::successors(Some(*word), |rest| Some(rest & rest.wrapping_sub(1)));
            let rests = rests.take_while(|rest| *rest != 0);
            rests.map(move |rest| index * WORD_BITS + rest.trailing_zeros() as usize)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_lists_each_class_once() {
        let mut tables = Tables::NONE;
        assert_eq!(tables.classes().count(), 0);
        [1023, 64, 0, 1024, 63].into_iter().for_each(|table| tables.add(table));
        assert_eq!(Vec::from_iter(tables.classes()), [0, 63, 64, 1023]);
        assert!(Tables::ALL.classes().eq(0..TABLE_CLASSES_COUNT));
    }
}
