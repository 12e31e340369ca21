//! The heap. Follows `heap_redo` and `heap2_redo` in `access/heap/heapam.c`.

use std::ops::Range;

use pg_wal::data::heap::{Delete, HeapRecord, Insert, Lock, MultiInsert, NewRow, NewVersion, Update};
use pg_wal::data::{Numbers, TooShort};
use pg_wal::version::{Compaction, FreezePlan, Pruning};
use pg_wal::{BlockReference, DecodedRecord};
use units::{Lsn, fork};

use crate::bufpage::{DEAD, PageMut, Pointer, State, UNUSED};
use crate::fault::{Applied, Fault};
use crate::heap_tuple::{HEADER_BYTES, NewHeader, Tuple, TupleId};
use crate::maps;

/// `FrozenTransactionId`.
const FROZEN: u32 = 2;

pub(crate) fn redo(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match HeapRecord::decode(record)? {
        HeapRecord::Visible { bits } => return visible(record, bits, end, block, page),
        _ if block.key.fork.fork == fork::VISIBILITY => {
            return maps::clear_visibility(record, block.key, Some(end), page);
        }
        HeapRecord::Insert(inserted) => insert(record, inserted, block, page)?,
        HeapRecord::MultiInsert(inserted) => multi_insert(record, inserted, block, page)?,
        HeapRecord::Delete(deleted) => delete(record, deleted, block, page)?,
        HeapRecord::Update(updated) => update(record, &updated, block, page)?,
        HeapRecord::Confirm { number } => confirm(number, block, page)?,
        HeapRecord::Lock(locked) => lock(locked, block, page)?,
        HeapRecord::Inplace { number } => inplace(number, block, page)?,
        HeapRecord::Prune => prune(record, block, page)?,
        HeapRecord::Other => return Err(Fault::Unsupported),
    }
    page.set_lsn(end);
    Ok(())
}

/// Puts a new row on the page, under this number.
#[inline]
fn add_row(record: &DecodedRecord<'_>, row: NewRow<'_>, block: u32, number: u16, page: &mut PageMut<'_>) -> Applied {
    let (xmin, xmax, ctid) = (record.header.transaction, 0, TupleId { block, number });
    NewHeader { row, xmin, xmax, ctid }.add_to(page, row.data)
}

/// `heap_xlog_insert`.
fn insert(record: &DecodedRecord<'_>, inserted: Insert, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let number = inserted.number;
    if block.will_init {
        page.init(0);
    }
    add_row(record, NewRow::decode(block.data)?, block.key.block, number, page)?;
    if inserted.clears_all_visible {
        page.set_all_visible(false);
    }
    Ok(())
}

/// `heap_xlog_multi_insert`.
fn multi_insert(
    record: &DecodedRecord<'_>,
    inserted: MultiInsert<'_>,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    if block.will_init {
        page.init(0);
    }
    let (mut rest, mut numbers) = (block.data, inserted.numbers.iter());
    for place in 1..=inserted.count {
        let number = if block.will_init { Some(place) } else { numbers.next() };
        let row = NewRow::take(&mut rest)?;
        add_row(record, row, block.key.block, number.ok_or(TooShort)?, page)?;
    }
    if !rest.is_empty() {
        return Err(Fault::Mismatch("its tuples are not as long as its data"));
    }
    if inserted.clears_all_visible {
        page.set_all_visible(false);
    }
    if inserted.sets_all_frozen {
        page.set_all_visible(true);
    }
    Ok(())
}

/// `heap_xlog_delete`.
fn delete(record: &DecodedRecord<'_>, deleted: Delete, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let number = deleted.number;
    let mut tuple = Tuple::of(page, number)?;
    tuple.set_hot_updated(false);
    tuple.set_xmax_bits(deleted.xmax_bits);
    if !deleted.was_speculative {
        tuple.set_xmax(deleted.xmax);
    } else {
        tuple.set_xmin(0);
    }
    tuple.clear_command();
    tuple.set_ctid(if deleted.moves_partition {
        TupleId::MOVED_PARTITIONS
    } else {
        TupleId {
            block: block.key.block,
            number,
        }
    });
    page.set_prunable(record.header.transaction);
    if deleted.clears_all_visible {
        page.set_all_visible(false);
    }
    Ok(())
}

/// Where on the page the old version lies, from which a new one may take its ends; nowhere if it takes nothing.
#[derive(Default)]
struct OldVersion {
    /// The whole tuple.
    whole: Range<usize>,
    /// What follows its header.
    data_at: usize,
}

/// `heap_xlog_update`: the page is the new version's, the old one's, or both.
fn update(record: &DecodedRecord<'_>, updated: &Update, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let new_block = record.block(0).ok_or(Fault::Mismatch("the record names no new page"))?;
    let new_id = TupleId {
        block: new_block.key.block,
        number: updated.new_number,
    };
    let same_page = record.block(1).is_none();
    let old = if same_page || block.id == 1 {
        update_old_version(record, updated, page, new_id)?
    } else {
        OldVersion::default()
    };
    if block.id != 0 {
        return Ok(());
    }
    if new_block.will_init && !same_page {
        page.init(0);
    }
    add_new_version(record, updated, new_block.data, page, &old, new_id)
}

/// The old version ends and leads to the new one.
fn update_old_version(
    record: &DecodedRecord<'_>,
    updated: &Update,
    page: &mut PageMut<'_>,
    new_id: TupleId,
) -> Result<OldVersion, Fault> {
    let mut tuple = Tuple::of(page, updated.old_number)?;
    tuple.set_hot_updated(updated.is_hot);
    tuple.set_xmax_bits(updated.old_xmax_bits);
    tuple.set_xmax(updated.old_xmax);
    tuple.clear_command();
    tuple.set_ctid(new_id);
    let mut old = OldVersion::default();
    if updated.shares_prefix || updated.shares_suffix {
        (old.whole, old.data_at) = tuple.place()?;
    }
    page.set_prunable(record.header.transaction);
    if updated.clears_old_all_visible {
        page.set_all_visible(false);
    }
    Ok(old)
}

/// The new version: what the record says of it, between what it shares with the old one.
fn add_new_version(
    record: &DecodedRecord<'_>,
    updated: &Update,
    logged: &[u8],
    page: &mut PageMut<'_>,
    old: &OldVersion,
    new_id: TupleId,
) -> Applied {
    let NewVersion { prefix, suffix, row } = NewVersion::decode(updated, logged)?;
    let own = row.data;
    let header = NewHeader {
        row,
        xmin: record.header.transaction,
        xmax: updated.new_xmax,
        ctid: new_id,
    };
    // The null bitmap and what fills it up come from the record; the prefix stands behind them.
    let bitmap = if prefix == 0 {
        own.len()
    } else {
        usize::from(row.header_bytes)
            .checked_sub(HEADER_BYTES)
            .filter(|bitmap| *bitmap <= own.len())
            .ok_or(Fault::Mismatch("the record's tuple is too short"))?
    };
    let (bitmap, own) = own.split_at(bitmap);
    let prefix = old.data_at..old.data_at + prefix;
    let suffix = old.whole.end.checked_sub(suffix).filter(|at| old.whole.start <= *at);
    let (Some(suffix_at), true) = (suffix, prefix.end <= old.whole.end) else {
        return Err(Fault::Mismatch(
            "the old version is shorter than what the new one takes from it",
        ));
    };
    let suffix = suffix_at..old.whole.end;
    let bytes = HEADER_BYTES + bitmap.len() + prefix.len() + own.len() + suffix.len();
    let at = page.add_room(bytes, new_id.number, true)?;
    let page_bytes = page.bytes_mut();
    let mut at = at;
    let mut add = |part: Part<'_>| {
        let end = match part {
            Part::New(bytes) => {
                page_bytes[at..at + bytes.len()].copy_from_slice(bytes);
                at + bytes.len()
            }
            Part::Old(from) => {
                let end = at + from.len();
                page_bytes.copy_within(from, at);
                end
            }
        };
        at = end;
    };
    add(Part::New(&header.encode()));
    add(Part::New(bitmap));
    add(Part::Old(prefix));
    add(Part::New(own));
    add(Part::Old(suffix));
    if updated.clears_new_all_visible {
        page.set_all_visible(false);
    }
    Ok(())
}

/// A piece of a new version: from the record, or from the old version on the same page.
enum Part<'a> {
    New(&'a [u8]),
    Old(Range<usize>),
}

/// `heap_xlog_confirm`.
fn confirm(number: u16, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    Tuple::of(page, number)?.set_ctid(TupleId {
        block: block.key.block,
        number,
    });
    Ok(())
}

/// `heap_xlog_lock` and `heap_xlog_lock_updated`.
fn lock(locked: Lock, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let number = locked.number;
    let mut tuple = Tuple::of(page, number)?;
    tuple.set_xmax_bits(locked.xmax_bits);
    tuple.set_xmax(locked.xmax);
    if locked.is_later_version {
        return Ok(());
    }
    if tuple.is_locked_only() {
        tuple.set_hot_updated(false);
        tuple.set_ctid(TupleId {
            block: block.key.block,
            number,
        });
    }
    tuple.clear_command();
    Ok(())
}

/// `heap_xlog_inplace`.
fn inplace(number: u16, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let mut tuple = Tuple::of(page, number)?;
    let data = tuple.data_mut()?;
    if data.len() != block.data.len() {
        return Err(Fault::Mismatch("the tuple's length is another"));
    }
    data.copy_from_slice(block.data);
    Ok(())
}

/// PostgreSQL 17, `heap_xlog_prune_freeze` and `heap_page_prune_execute`.
fn prune(record: &DecodedRecord<'_>, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    page.check()?;
    let mut pruning = Pruning::decode(record.header.major, record.operation(), record.data, block.data)?;
    for [number, target] in pruning.redirected.pairs() {
        page.pointer(number)?;
        let redirect = Pointer {
            offset: usize::from(target) & 0x7FFF,
            state: State::Redirect,
            bytes: 0,
        };
        page.set_pointer(number, redirect);
    }
    set_pointers(page, pruning.dead, DEAD)?;
    set_pointers(page, pruning.unused, UNUSED)?;
    match pruning.compaction {
        Compaction::None => {}
        Compaction::Pointers => page.truncate_pointers()?,
        Compaction::Rows => page.repair_fragmentation()?,
    }
    while let Some(plan) = pruning.next_plan()? {
        freeze(&plan, page)?;
    }
    Ok(())
}

fn set_pointers(page: &mut PageMut<'_>, numbers: Numbers<'_>, pointer: Pointer) -> Applied {
    for number in numbers.iter() {
        page.pointer(number)?;
        page.set_pointer(number, pointer);
    }
    Ok(())
}

/// `heap_execute_freeze_tuple`.
fn freeze(plan: &FreezePlan<'_>, page: &mut PageMut<'_>) -> Applied {
    for number in plan.rows.iter() {
        let mut tuple = Tuple::of(page, number)?;
        tuple.set_xmax(plan.xmax);
        if plan.flags & FreezePlan::FREEZES_XVAC != 0 {
            tuple.set_xvac(FROZEN);
        }
        if plan.flags & FreezePlan::CLEARS_XVAC != 0 {
            tuple.set_xvac(0);
        }
        tuple.set_infomask2(plan.infomask2);
        tuple.set_infomask(plan.infomask);
    }
    Ok(())
}

/// `heap_xlog_visible`: block 0 is the map's page, block 1 the heap's, whose LSN stays (no checksums, no logged hints).
fn visible(
    record: &DecodedRecord<'_>,
    bits: u8,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    if block.id == 1 {
        page.check()?;
        page.set_all_visible(true);
        return Ok(());
    }
    let heap = record
        .block(1)
        .ok_or(Fault::Mismatch("the record names no heap page"))?;
    maps::set_visibility(page, heap.key.block, bits, end);
    Ok(())
}
