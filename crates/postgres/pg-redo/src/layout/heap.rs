//! The layouts of heap records, as `heapam.c`, `pruneheap.c`, `vacuumlazy.c` and `rewriteheap.c` write them.

use pg_wal::data::heap::{HeapRecord, Update};
use pg_wal::resource_manager::HEAP2;
use pg_wal::version::{Format, Pruning};
use pg_wal::{DecodedRecord, cleared_visibility, visibility_page};
use units::fork;

use super::rules::{
    Checked, Content, Deviation, PAGE, Rule, blocks, flags, flags_at, main_bytes, main_bytes_min, number_at, require,
    shape,
};

/// `SizeOfHeapHeader`.
const ROW_HEADER_BYTES: usize = 5;
/// `XLHL_*`.
const XMAX_BITS: u8 = 0x1F;
const INIT_PAGE: u8 = 0x80;
const REWRITE: u8 = 0x00;

pub(super) fn check(record: &DecodedRecord<'_>) -> Checked {
    let (major, is_new) = (record.header.major, record.operation() & INIT_PAGE != 0);
    let page = PAGE.new_if(is_new);
    match HeapRecord::decode(record)? {
        HeapRecord::Insert(insert) => {
            flags_at(record, 2, 0b1_1101)?;
            shape(
                record,
                3,
                &[
                    page.with(Content::BytesMin(ROW_HEADER_BYTES)),
                    map(insert.clears_all_visible),
                ],
            )?;
        }
        HeapRecord::MultiInsert(insert) => {
            flags_at(record, 0, 0b10_1011)?;
            let numbers_count = if is_new { 0 } else { usize::from(insert.count) };
            shape(
                record,
                4 + 2 * numbers_count,
                &[
                    page.with(Content::HeapRows(insert.count)),
                    map(insert.clears_all_visible),
                ],
            )?;
        }
        HeapRecord::Delete(delete) => {
            flags(delete.xmax_bits, XMAX_BITS)?;
            main_with_old_row(record, 8, flags_at(record, 7, 0b1_1111)? & 0b110 != 0)?;
            blocks(record, &[PAGE, map(delete.clears_all_visible)])?;
        }
        HeapRecord::Update(updated) => return update(record, &updated, is_new),
        HeapRecord::Lock(lock) => {
            flags(lock.xmax_bits, XMAX_BITS)?;
            flags_at(record, 7, 0b1)?;
            shape(record, 8, &[PAGE, map(lock.clears_all_frozen)])?;
        }
        HeapRecord::Confirm { .. } => shape(record, 2, &[PAGE])?,
        HeapRecord::Inplace { .. } => {
            let bytes = match Format::of(major).inplace_has_invalidations {
                true => 20 + 16 * number_at(record, 16)?,
                false => 2,
            };
            shape(record, bytes, &[PAGE.with(Content::BytesMin(0))])?;
        }
        HeapRecord::Prune => {
            require(
                Pruning::is_known(major, record.operation(), record.data),
                Deviation::MainData,
            )?;
            blocks(record, &[PAGE.with(Content::Pruning)])?;
        }
        HeapRecord::Visible { bits } => {
            flags(bits, Format::of(major).visible_flags)?;
            shape(record, 5, &[PAGE, PAGE])?;
            let [map, heap] = [0, 1].map(|id| record.block(id).map(|block| block.key));
            return require(map == heap.map(visibility_page), Deviation::UnexpectedBlock(0));
        }
        HeapRecord::Other if (record.header.resource_manager, record.operation()) == (HEAP2, REWRITE) => {
            shape(record, 40 + 36 * number_at(record, 24)?, &[])?;
        }
        HeapRecord::Other => blocks(record, &[])?,
    }
    forks(record, 1)
}

/// `log_heap_update`.
fn update(record: &DecodedRecord<'_>, update: &Update, is_new: bool) -> Checked {
    flags(update.old_xmax_bits, XMAX_BITS)?;
    main_with_old_row(record, 14, flags_at(record, 7, 0b111_1111)? & 0b1100 != 0)?;
    let shared_count = usize::from(update.shares_prefix) + usize::from(update.shares_suffix);
    let new = PAGE
        .new_if(is_new)
        .with(Content::BytesMin(2 * shared_count + ROW_HEADER_BYTES));
    // Redo has one page at a time, so it could not take bytes from an old version on another.
    let old = PAGE.required_if(is_new).only_if(shared_count == 0);
    let map = map(update.clears_old_all_visible || update.clears_new_all_visible);
    blocks(record, &[new, old, map, map])?;
    forks(record, 2)
}

/// Recent minor releases refer to the page of the visibility map on which they have cleared a bit.
fn map(clears_bits: bool) -> Rule {
    PAGE.optional().only_if(clears_bits)
}

/// For logical decoding, the old row or its key follows the fixed part.
fn main_with_old_row(record: &DecodedRecord<'_>, bytes: usize, has_old_row: bool) -> Checked {
    match has_old_row {
        true => main_bytes_min(record, bytes + ROW_HEADER_BYTES),
        false => main_bytes(record, bytes),
    }
}

/// The references below `first_map` are to the table, and the others to the map's pages whose bits the record clears.
fn forks(record: &DecodedRecord<'_>, first_map: u8) -> Checked {
    record.blocks().try_for_each(|block| {
        let is_expected = if block.id < first_map {
            block.key.fork.fork == fork::MAIN
        } else {
            let cleared = cleared_visibility(record).or(Err(Deviation::MainData))?;
            cleared
                .into_iter()
                .flatten()
                .any(|heap| visibility_page(heap) == block.key)
        };
        require(is_expected, Deviation::UnexpectedBlock(block.id))
    })
}
