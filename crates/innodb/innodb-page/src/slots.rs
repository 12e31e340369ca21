//! The directory of an index page, which grows down from its end. A slot names the last row of a group; that row owns the group,
//! and knows its size. Groups have four to eight rows, but for the first and the last.

use crate::bytes::{HEADER_END, TRAILER, add, before, copy, get, set};
use crate::page::{Malformed, Page};
use crate::rows::Format;

/// In the page's header.
pub(crate) const SLOTS_COUNT: usize = HEADER_END;
const GROUP_ROWS_MIN: u8 = 4;
const GROUP_ROWS_MAX: u8 = 8;
/// Slots that a search compares together.
const STRETCH_SLOTS: usize = 16;

/// Where a slot is.
pub(crate) fn place(slot: usize) -> Result<usize, Malformed> {
    before(TRAILER, 2 * (slot + 1))
}

/// The first slot that names this row; the directory has them last to first. A page of short rows has hundreds.
fn slot_of(slots: &[[u8; 2]], row: [u8; 2]) -> Option<usize> {
    // Without a branch for each slot the compiler compares a whole stretch at once.
    let lacks_row =
        |stretch: &&[[u8; 2]; STRETCH_SLOTS]| stretch.iter().fold(true, |lacks, slot| lacks & (*slot != row));
    let passed = STRETCH_SLOTS * slots.as_rchunks().1.iter().rev().take_while(lacks_row).count();
    Some(passed + slots.iter().rev().skip(passed).position(|slot| *slot == row)?)
}

/// A slot with the rows that it stands for.
pub(crate) struct Group {
    format: Format,
    slot: usize,
    owner: usize,
    rows_count: u8,
}

impl Group {
    /// That of a row behind the infimum.
    pub(crate) fn of(page: &Page, format: Format, row: usize) -> Result<Group, Malformed> {
        let mut owner = row;
        for _ in 1..GROUP_ROWS_MAX {
            if format.owned(page, owner)? != 0 {
                break;
            }
            owner = format.next(page, owner)?;
        }
        let (slots, _) = page[before(TRAILER, 2 * get(page, SLOTS_COUNT)?)?..TRAILER].as_chunks::<2>();
        let slot = slot_of(slots, (owner as u16).to_be_bytes());
        match (slot, format.owned(page, owner)?) {
            (Some(slot @ 1..), rows_count @ 1..=GROUP_ROWS_MAX) => Ok(Group {
                format,
                slot,
                owner,
                rows_count,
            }),
            _ => Err(Malformed("no slot stands for the row")),
        }
    }

    /// The predecessor of one of its rows.
    pub(crate) fn row_before(&self, page: &Page, row: usize) -> Result<usize, Malformed> {
        let mut previous = get(page, place(self.slot - 1)?)?;
        for _ in 0..self.rows_count {
            match self.format.next(page, previous)? {
                next if next == row => return Ok(previous),
                next => previous = next,
            }
        }
        Err(Malformed("the row is not in its slot's group"))
    }

    /// The rows from `first` to the end of the page were linked out of the list. The supremum now owns those of this group that precede them.
    pub(crate) fn end_before(self, page: &mut Page, first: usize) -> Result<(), Malformed> {
        let (mut row, mut rows_count) = (first, self.rows_count);
        while row != self.owner && 1 < rows_count {
            (row, rows_count) = (self.format.next(page, row)?, rows_count - 1);
        }
        set(page, place(self.slot)?, self.format.supremum())?;
        set(page, SLOTS_COUNT, self.slot + 1)?;
        self.format.own(page, self.format.supremum(), rows_count)
    }

    /// A row was linked into it. The first rows of a group that is too large become one of their own.
    pub(crate) fn grow(self, page: &mut Page) -> Result<(), Malformed> {
        let Group { format, slot, .. } = self;
        if self.rows_count < GROUP_ROWS_MAX {
            return format.own(page, self.owner, self.rows_count + 1);
        }
        let before_group = get(page, place(slot - 1)?)?;
        let middle = (0..GROUP_ROWS_MIN).try_fold(before_group, |row, _| format.next(page, row))?;
        let count = get(page, SLOTS_COUNT)?;
        copy(page, place(count - 1)?, place(count)?, 2 * (count - slot))?;
        set(page, place(slot)?, middle)?;
        add(page, SLOTS_COUNT, 1)?;
        format.own(page, middle, GROUP_ROWS_MIN)?;
        format.own(page, self.owner, GROUP_ROWS_MAX + 1 - GROUP_ROWS_MIN)
    }

    /// The row behind `previous` was linked out of it. A group that is too small takes a row of the next one, or joins that.
    pub(crate) fn shrink(self, page: &mut Page, previous: usize, row: usize) -> Result<(), Malformed> {
        let Group { format, slot, .. } = self;
        let (owner, left) = (
            if self.owner == row { previous } else { self.owner },
            self.rows_count - 1,
        );
        let count = get(page, SLOTS_COUNT)?;
        if GROUP_ROWS_MIN <= left || count <= slot + 1 {
            set(page, place(slot)?, owner)?;
            return format.own(page, owner, left);
        }
        let next_owner = get(page, place(slot + 1)?)?;
        let next_count = format.owned(page, next_owner)?;
        format.own(page, owner, 0)?;
        if GROUP_ROWS_MIN < next_count {
            let taken = format.next(page, owner)?;
            set(page, place(slot)?, taken)?;
            format.own(page, taken, left + 1)?;
            return format.own(page, next_owner, next_count - 1);
        }
        copy(page, place(count - 1)?, place(count - 2)?, 2 * (count - 1 - slot))?;
        set(page, place(count - 1)?, 0)?;
        add(page, SLOTS_COUNT, -1)?;
        format.own(page, next_owner, next_count + left)
    }
}

#[cfg(test)]
mod tests {
    use super::slot_of;

    #[test]
    fn every_slot_of_directories_of_any_length_is_found() {
        for count in 0..70_u16 {
            let slots = Vec::from_iter((0..count).rev().map(u16::to_be_bytes));
            for row in 0..=count {
                assert_eq!(slot_of(&slots, row.to_be_bytes()), (row < count).then_some(row.into()));
            }
        }
    }
}
