//! Hash indexes. Follows `hash_redo` in `access/hash/hash_xlog.c`; the pages themselves are `hashpage.rs`.
//!
//! Some records name a bucket's primary page as block 0 only so that a replica waits for its readers there. Redo leaves
//! that page as it is, its LSN included.

use pg_wal::data::Numbers;
use pg_wal::data::hash::{BeginSplit, HashRecord, SplitMeta, Squeeze, carried_number};
use pg_wal::{BlockReference, DecodedRecord};
use units::Lsn;

use crate::bufpage::PageMut;
use crate::fault::{Applied, Fault};
use crate::hashpage::{HAS_DEAD_TUPLES, NEEDS_SPLIT_CLEANUP, NEXT_AT, NONE, OVERFLOW, PREVIOUS_AT, UNUSED};
use crate::itup::{Spacing, index_tuples};
use crate::numbers::ItemNumbers;
use crate::version;

pub(crate) fn redo(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match (HashRecord::decode(record)?, block.id) {
        (HashRecord::InitMeta { tuples, function, fill }, 0) => page.init_hash_meta(tuples, function, fill)?,
        (HashRecord::InitBitmap { bitmap_bytes }, 0) | (HashRecord::AddOverflow { bitmap_bytes, .. }, 3) => {
            page.init_hash_bitmap(bitmap_bytes)?
        }
        (HashRecord::InitBitmap { .. }, 1) => page.add_first_hash_bitmap()?,
        (HashRecord::Insert { number }, 0) => insert(number, block, page)?,
        (HashRecord::Insert { .. }, 1) => page.change_hash_tuples(|tuples| tuples + 1.0)?,
        (HashRecord::AddOverflow { .. }, 0) => {
            page.init_hash(block_of(record, 1)?, carried_number(block.data)?, OVERFLOW)
        }
        (HashRecord::AddOverflow { .. }, 1) => page.set_hash_link(NEXT_AT, block_of(record, 0)?)?,
        (HashRecord::AddOverflow { .. }, 2) => page.set_hash_bit(carried_number(block.data)?, true)?,
        (HashRecord::AddOverflow { is_recycled, .. }, 4) => count_overflow_page(record, is_recycled, block, page)?,
        (HashRecord::BeginSplit(split), 0) => {
            // While the split goes on, the old bucket says up to which bucket the index reached.
            page.set_hash_link(PREVIOUS_AT, split.new_bucket)?;
            page.set_hash_flags(split.old_flags)?;
        }
        (HashRecord::BeginSplit(split), 1) => page.init_hash(split.new_bucket, split.new_bucket, split.new_flags),
        (HashRecord::BeginSplit(split), 2) => count_bucket(split, block, page)?,
        (HashRecord::SplitPage, 0) => return Err(Fault::Mismatch("a record that is all image comes without it")),
        (HashRecord::CompleteSplit { old_flags, .. }, 0) => page.set_hash_flags(old_flags)?,
        (HashRecord::CompleteSplit { new_flags, .. }, 1) => page.set_hash_flags(new_flags)?,
        (HashRecord::MoveContents { .. } | HashRecord::Squeeze(_) | HashRecord::Delete { .. }, 0) => return Ok(()),
        (HashRecord::MoveContents { count }, 1) => insert_many(block, page, count)?,
        (HashRecord::MoveContents { .. }, 2) => delete(page, block.data)?,
        (HashRecord::Squeeze(squeezed), 1)
            if squeezed.count == 0
                && !squeezed.written_is_previous
                && !version::hash_squeeze_always_sets_lsn(record.header.major) =>
        {
            return Ok(());
        }
        (HashRecord::Squeeze(squeezed), _) => squeeze(squeezed, block, page)?,
        (HashRecord::Delete { clears_dead_mark }, 1) => {
            delete(page, block.data)?;
            if clears_dead_mark {
                page.clear_hash_flags(HAS_DEAD_TUPLES)?;
            }
        }
        (HashRecord::SplitCleanup, 0) => page.clear_hash_flags(NEEDS_SPLIT_CLEANUP)?,
        (HashRecord::UpdateMeta { tuples }, 0) => page.change_hash_tuples(|_| tuples)?,
        (HashRecord::VacuumPage { count, numbers }, 0) => {
            vacuum_one_page(count.cast_unsigned() as usize, numbers, page)?
        }
        (HashRecord::VacuumPage { count, .. }, 1) => page.change_hash_tuples(|tuples| tuples - f64::from(count))?,
        _ => return Err(Fault::Unsupported),
    }
    page.set_lsn(end);
    Ok(())
}

/// What redo changes on a page that an image restored, too: flags of buckets that begin or end a split.
pub(crate) fn complete_image(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match (HashRecord::decode(record)?, block.id) {
        (HashRecord::BeginSplit(_) | HashRecord::CompleteSplit { .. }, 0 | 1) => redo(record, end, block, page),
        _ => Ok(()),
    }
}

/// The number of another page of the record.
fn block_of(record: &DecodedRecord<'_>, id: u8) -> Result<u32, Fault> {
    let block = record.block(id);
    Ok(block
        .ok_or(Fault::Mismatch("the record names too few pages"))?
        .key
        .block)
}

/// `hash_xlog_insert`: the bucket's page.
fn insert(number: u16, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    page.check_bucket()?;
    page.add_item(block.data, number, false)
}

/// `hash_xlog_add_ovfl_page`: the meta page. A new bitmap is an overflow page, too.
fn count_overflow_page(
    record: &DecodedRecord<'_>,
    is_recycled: bool,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    page.set_hash_first_free(carried_number(block.data)?)?;
    if is_recycled {
        return Ok(());
    }
    page.add_hash_spare()?;
    if let Some(bitmap) = record.block(3) {
        page.add_hash_bitmap(bitmap.key.block)?;
        page.add_hash_spare()?;
    }
    Ok(())
}

/// `hash_xlog_split_allocate_page`: the meta page.
fn count_bucket(split: BeginSplit, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    page.set_hash_max_bucket(split.new_bucket)?;
    let meta = SplitMeta::decode(split, block.data)?;
    if let Some((low, high)) = meta.masks {
        page.set_hash_masks(low, high)?;
    }
    if let Some((point, spares)) = meta.split_point {
        page.set_hash_split_point(point, spares)?;
    }
    Ok(())
}

/// Where each of `count` tuples goes, then the tuples.
fn insert_many(block: &BlockReference<'_>, page: &mut PageMut<'_>, count: u16) -> Applied {
    const COUNT_DIFFERS: Fault = Fault::Mismatch("the record has not as many tuples as it says");
    page.check_bucket()?;
    if count == 0 {
        return Ok(());
    }
    let mut rest = block.data;
    let mut numbers = Numbers::take(&mut rest, count)?.iter();
    for tuple in index_tuples(rest, Spacing::Aligned) {
        page.add_item(tuple?, numbers.next().ok_or(COUNT_DIFFERS)?, false)?;
    }
    match numbers.next() {
        None => Ok(()),
        Some(_) => Err(COUNT_DIFFERS),
    }
}

/// The items with these numbers go.
fn delete(page: &mut PageMut<'_>, numbers: &[u8]) -> Applied {
    page.check_bucket()?;
    page.delete_index_tuples(&ItemNumbers::of(Numbers::all(numbers).iter())?)
}

/// `hash_xlog_squeeze_page`: what was on an overflow page moves to an earlier one, and the overflow page is free.
fn squeeze(squeezed: Squeeze, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    match block.id {
        1 => {
            insert_many(block, page, squeezed.count)?;
            if squeezed.written_is_previous {
                page.set_hash_link(NEXT_AT, squeezed.next)?;
            }
            Ok(())
        }
        2 => {
            page.init_hash(NONE, NONE, UNUSED);
            Ok(())
        }
        3 => page.set_hash_link(NEXT_AT, squeezed.next),
        4 => page.set_hash_link(PREVIOUS_AT, squeezed.previous),
        5 => page.set_hash_bit(carried_number(block.data)?, false),
        6 => page.set_hash_first_free(carried_number(block.data)?),
        _ => Err(Fault::Unsupported),
    }
}

/// `hash_xlog_vacuum_one_page`: the bucket's page.
fn vacuum_one_page(count: usize, mut numbers: &[u8], page: &mut PageMut<'_>) -> Applied {
    page.check_bucket()?;
    if !numbers.is_empty() {
        page.delete_index_tuples(&ItemNumbers::of(Numbers::take(&mut numbers, count)?.iter())?)?;
    }
    page.clear_hash_flags(HAS_DEAD_TUPLES)
}
