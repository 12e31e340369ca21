//! Block range indexes (BRIN): summaries on regular pages, found by the range map on the pages behind the metapage.
//! Follows `brin_redo` in `access/brin/brin_xlog.c`, and `brin_pageops.c` and `brin_revmap.c` for what it calls.

use pg_wal::data::brin::{BrinRecord, Range, Summary};
use pg_wal::{BlockReference, DecodedRecord};
use units::{Lsn, PAGE_BYTES};

use crate::bufpage::{HEADER_BYTES, PageMut, mask_header};
use crate::fault::{Applied, Fault};
use crate::heap_tuple::{TUPLE_ID_BYTES, TupleId};

/// `sizeof(BrinSpecialSpace)`: flags and the kind of the page are the last things on it.
const SPECIAL_BYTES: usize = 8;
const FLAGS_AT: usize = PAGE_BYTES - 4;
const KIND_AT: usize = PAGE_BYTES - 2;
/// `BRIN_EVACUATE_PAGE`.
const EVACUATED: u16 = 1 << 0;
const META: u16 = 0xF091;
const REVMAP: u16 = 0xF092;
const REGULAR: u16 = 0xF093;

/// `BrinMetaPageData`: magic, version, pages in a range, last page of the range map.
const META_BYTES: usize = 16;
const META_MAGIC: u32 = 0xA810_9CFA;
const LAST_REVMAP_PAGE_AT: usize = HEADER_BYTES + 12;
/// `REVMAP_PAGE_MAXITEMS`.
const REVMAP_ITEMS: u32 = ((PAGE_BYTES - HEADER_BYTES - SPECIAL_BYTES) / TUPLE_ID_BYTES) as u32;

impl PageMut<'_> {
    /// `brin_page_init`.
    fn init_brin(&mut self, kind: u16) {
        self.init(SPECIAL_BYTES);
        self.set_u16(KIND_AT, kind);
    }

    fn brin_kind(&self) -> Option<u16> {
        (self.special() == PAGE_BYTES - SPECIAL_BYTES).then(|| self.u16(KIND_AT))
    }

    fn expect_brin(&self, kind: u16) -> Applied {
        if self.brin_kind() == Some(kind) {
            Ok(())
        } else {
            Err(Fault::Mismatch(
                "the page is another kind of page than a BRIN index has there",
            ))
        }
    }
}

/// `brinSetHeapBlockItemptr`.
fn map_range(range: Range, page: &mut PageMut<'_>, to: TupleId) -> Applied {
    page.expect_brin(REVMAP)?;
    let range = range.heap_block.checked_div(range.pages_per_range);
    let range = range.ok_or(Fault::Mismatch("the record's ranges have no pages"))?;
    let at = HEADER_BYTES + TUPLE_ID_BYTES * (range % REVMAP_ITEMS) as usize;
    page.bytes_mut()[at..at + TUPLE_ID_BYTES].copy_from_slice(&to.encode());
    Ok(())
}

pub(crate) fn redo(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match (BrinRecord::decode(record)?, block.id) {
        (
            BrinRecord::CreateIndex {
                pages_per_range,
                version,
            },
            0,
        ) => create_index(pages_per_range, version, page),
        (BrinRecord::Insert { new } | BrinRecord::Update { new, .. }, 0) => insert(block, page, new)?,
        (BrinRecord::Insert { new } | BrinRecord::Update { new, .. }, 1) => map_insertion(record, new, page)?,
        (BrinRecord::Update { old_number, .. }, 2) => delete(page, old_number)?,
        (BrinRecord::SamePageUpdate { number }, 0) => {
            page.expect_brin(REGULAR)?;
            page.overwrite_index_tuple(number, block.data)?;
        }
        (BrinRecord::ExtendMap { last_block }, 0) => {
            page.expect_brin(META)?;
            page.set_u32(LAST_REVMAP_PAGE_AT, last_block);
            page.set_lower(HEADER_BYTES + META_BYTES);
        }
        (BrinRecord::ExtendMap { .. }, 1) => page.init_brin(REVMAP),
        (BrinRecord::Desummarize { range, .. }, 0) => map_range(range, page, TupleId::INVALID)?,
        (BrinRecord::Desummarize { number, .. }, 1) => delete(page, number)?,
        _ => return Err(Fault::Unsupported),
    }
    page.set_lsn(end);
    Ok(())
}

/// `brin_xlog_createidx`: the metapage. That zero is the last page of the range map means that there is none yet.
fn create_index(pages_per_range: u32, version: u16, page: &mut PageMut<'_>) {
    page.init_brin(META);
    let fields = [META_MAGIC, u32::from(version), pages_per_range, 0];
    for (at, field) in (HEADER_BYTES..).step_by(4).zip(fields) {
        page.set_u32(at, field);
    }
    page.set_lower(HEADER_BYTES + META_BYTES);
}

/// `brin_xlog_insert_update`: the summary.
fn insert(block: &BlockReference<'_>, page: &mut PageMut<'_>, new: Summary) -> Applied {
    if new.is_on_new_page {
        page.init_brin(REGULAR);
    }
    page.expect_brin(REGULAR)?;
    page.add_item(block.data, new.number, true)
}

/// `brin_xlog_insert_update`: the range map leads to the summary.
fn map_insertion(record: &DecodedRecord<'_>, new: Summary, page: &mut PageMut<'_>) -> Applied {
    let summary = record
        .block(0)
        .ok_or(Fault::Mismatch("the record names no regular page"))?;
    let (block, number) = (summary.key.block, new.number);
    map_range(new.range, page, TupleId { block, number })
}

/// What `brin_xlog_update` and `brin_xlog_desummarize_page` do to the page of a summary that goes.
fn delete(page: &mut PageMut<'_>, number: u16) -> Applied {
    page.expect_brin(REGULAR)?;
    page.delete_index_tuple_in_place(number)
}

/// `brin_mask`. A page of the range map is full of items, whatever its header says.
pub(crate) fn mask(page: &mut PageMut<'_>) {
    let Some(kind) = page.brin_kind() else {
        return;
    };
    mask_header(page);
    let (lower, upper, special) = (page.lower(), page.upper(), page.special());
    let has_hole = kind == REGULAR || (kind == META && HEADER_BYTES < lower);
    if has_hole && HEADER_BYTES <= lower && lower <= upper && upper <= special {
        page.bytes_mut()[lower..upper].fill(0);
    }
    let flags = page.u16(FLAGS_AT);
    page.set_u16(FLAGS_AT, flags & !EVACUATED);
}
