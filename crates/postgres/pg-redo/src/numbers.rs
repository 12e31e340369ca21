//! Line pointer numbers out of a record, without an allocation.

use std::ops::Deref;

use crate::fault::{Applied, Fault};

/// `MaxIndexTuplesPerPage`.
const NUMBERS_MAX: usize = 408;

/// At most as many numbers as a page of an index has items.
pub(crate) struct ItemNumbers {
    numbers: [u16; NUMBERS_MAX],
    count: usize,
}

impl Default for ItemNumbers {
    fn default() -> ItemNumbers {
        ItemNumbers {
            numbers: [0; NUMBERS_MAX],
            count: 0,
        }
    }
}

impl ItemNumbers {
    /// All of these.
    pub(crate) fn of(numbers: impl Iterator<Item = u16>) -> Result<ItemNumbers, Fault> {
        let mut all = ItemNumbers::default();
        for number in numbers {
            all.push(number)?;
        }
        Ok(all)
    }

    pub(crate) fn sort(&mut self) {
        self.numbers[..self.count].sort_unstable();
    }

    pub(crate) fn push(&mut self, number: u16) -> Applied {
        let place = self.numbers.get_mut(self.count);
        *place.ok_or(Fault::Mismatch("the record names more items than fit a page"))? = number;
        self.count += 1;
        Ok(())
    }
}

impl Deref for ItemNumbers {
    type Target = [u16];

    fn deref(&self) -> &[u16] {
        &self.numbers[..self.count]
    }
}
