//! GiST. Follows `gist_redo` in `access/gist/gistxlog.c`, and of `gistutil.c` what makes and fills pages.
//!
//! `PAGE_REUSE` and `ASSIGN_LSN` touch no page.
//!
//! Releases up to 15.18 and 18.6 mark pages that lost items (`F_TUPLES_DELETED`), in redo more often than before it; 15.20 does
//! not, and no version looks at the mark. Here it stays as it is.

use pg_wal::data::Numbers;
use pg_wal::data::gist::{GistRecord, Split, SplitPage};
use pg_wal::{BlockReference, DecodedRecord};
use units::{Lsn, PAGE_BYTES};

use crate::bufpage::{HEADER_BYTES, PageMut};
use crate::fault::{Applied, Fault};
use crate::itup::{Spacing, index_tuples};
use crate::numbers::ItemNumbers;

/// `sizeof(GISTPageOpaqueData)`, and what stands in it.
const OPAQUE_BYTES: usize = 16;
const NSN_AT: usize = 0;
const RIGHT_AT: usize = 8;
const FLAGS_AT: usize = 12;
const PAGE_ID_AT: usize = 14;
/// `GIST_PAGE_ID`.
const PAGE_ID: u16 = 0xFF81;

const LEAF: u16 = 1 << 0;
const DELETED: u16 = 1 << 1;
/// Never looked at.
const TUPLES_DELETED: u16 = 1 << 2;
/// The page to the right has no downlink yet.
const FOLLOW_RIGHT: u16 = 1 << 3;
/// A hint.
const HAS_GARBAGE: u16 = 1 << 4;

/// `GIST_ROOT_BLKNO`.
const ROOT: u32 = 0;
/// `InvalidBlockNumber`.
const NONE: u32 = u32::MAX;

const COUNT_DIFFERS: Fault = Fault::Mismatch("the record has not as many tuples as it says");

impl PageMut<'_> {
    /// Where a field of the special space stands.
    fn gist_opaque(&self, at: usize) -> Result<usize, Fault> {
        self.check()?;
        let special = PAGE_BYTES - OPAQUE_BYTES;
        if self.special() != special || self.u16(special + PAGE_ID_AT) != PAGE_ID {
            return Err(Fault::Mismatch("the page is no page of a GiST index"));
        }
        Ok(special + at)
    }

    /// `gistinitpage`.
    fn init_gist(&mut self, flags: u16, nsn: Lsn, right: u32) {
        self.init(OPAQUE_BYTES);
        let special = self.special();
        self.set_u16(special + FLAGS_AT, flags);
        self.set_u16(special + PAGE_ID_AT, PAGE_ID);
        self.set_u32(special + RIGHT_AT, right);
        self.put_lsn(special + NSN_AT, nsn);
    }

    fn change_gist_flags(&mut self, clear: u16, set: u16) -> Applied {
        let at = self.gist_opaque(FLAGS_AT)?;
        let flags = self.u16(at);
        self.set_u16(at, flags & !clear | set);
        Ok(())
    }
}

pub(crate) fn redo(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match (GistRecord::decode(record)?, block.id) {
        (GistRecord::Update { deleted, inserted }, 0) => update(deleted, inserted, block, page)?,
        (GistRecord::Update { .. }, 1) | (GistRecord::Split(_), 0) => clear_follow_right(end, page)?,
        (GistRecord::Delete { count, numbers }, 0) => delete(count.into(), numbers, page)?,
        (GistRecord::Split(original), _) => split(record, original, block, page)?,
        (GistRecord::DeletePage { transaction, .. }, 0) => delete_page(&transaction.to_le_bytes(), page)?,
        (GistRecord::DeletePage { downlink, .. }, 1) => {
            page.gist_opaque(0)?;
            page.delete_index_tuple(downlink)?;
        }
        _ => return Err(Fault::Unsupported),
    }
    page.set_lsn(end);
    Ok(())
}

/// A left child is logged before it loses its mark.
pub(crate) fn complete_image(
    record: &DecodedRecord<'_>,
    end: Lsn,
    block: &BlockReference<'_>,
    page: &mut PageMut<'_>,
) -> Applied {
    match (GistRecord::decode(record)?, block.id) {
        (GistRecord::Update { .. }, 1) | (GistRecord::Split(_), 0) => redo(record, end, block, page),
        _ => Ok(()),
    }
}

/// `gistRedoClearFollowRight`: the left part of a split, whose right part has its downlink now. Scans that came from the
/// parent before that see the split by its NSN.
fn clear_follow_right(end: Lsn, page: &mut PageMut<'_>) -> Applied {
    let at = page.gist_opaque(NSN_AT)?;
    page.put_lsn(at, end);
    page.change_gist_flags(FOLLOW_RIGHT, 0)
}

/// `gistRedoPageUpdateRecord`: the page itself.
fn update(deleted: u16, inserted: u16, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    page.gist_opaque(0)?;
    let mut rest = block.data;
    let gone = ItemNumbers::of(Numbers::take(&mut rest, deleted)?.iter())?;
    let mut tuples = index_tuples(rest, Spacing::Exact);
    if (deleted, inserted) == (1, 1) {
        let tuple = tuples.next().ok_or(COUNT_DIFFERS)??;
        page.overwrite_index_tuple(gone[0], tuple)?;
        return match tuples.next() {
            None => Ok(()),
            Some(_) => Err(COUNT_DIFFERS),
        };
    }
    page.delete_index_tuples(&gone)?;
    append(page, tuples, u32::from(inserted))
}

/// `gistfillbuffer`: behind what is there.
fn append<'a>(
    page: &mut PageMut<'_>,
    tuples: impl Iterator<Item = Result<&'a [u8], Fault>>,
    count_expected: u32,
) -> Applied {
    let mut count = 0;
    for tuple in tuples {
        let last = page.pointers();
        page.add_item(tuple?, last + 1, false)?;
        count += 1;
    }
    if count == count_expected {
        Ok(())
    } else {
        Err(COUNT_DIFFERS)
    }
}

/// `gistRedoDeleteRecord`.
fn delete(count: usize, mut numbers: &[u8], page: &mut PageMut<'_>) -> Applied {
    page.gist_opaque(0)?;
    if !numbers.is_empty() {
        page.delete_index_tuples(&ItemNumbers::of(Numbers::take(&mut numbers, count)?.iter())?)?;
    }
    page.change_gist_flags(HAS_GARBAGE, 0)
}

/// `gistRedoPageSplitRecord`: one of the pages that a page became. If that was the root, it comes first and is no part of
/// the chain that the others are.
fn split(record: &DecodedRecord<'_>, original: Split, block: &BlockReference<'_>, page: &mut PageMut<'_>) -> Applied {
    let (mut flags, mut right) = (if original.is_leaf { LEAF } else { 0 }, original.right);
    if block.key.block == ROOT {
        (flags, right) = (0, NONE);
    } else if u16::from(block.id) < original.pages_count {
        let next = record.block(block.id + 1);
        right = next.ok_or(Fault::Mismatch("the record names too few pages"))?.key.block;
        let is_root_split = record.block(1).is_some_and(|first| first.key.block == ROOT);
        if original.marks_follow_right && !is_root_split {
            flags |= FOLLOW_RIGHT;
        }
    }
    page.init_gist(flags, Lsn::from_raw(original.nsn), right);
    let SplitPage { count, tuples } = SplitPage::decode(block.data)?;
    append(page, index_tuples(tuples, Spacing::Exact), count)
}

/// `gistRedoPageDelete`: an empty leaf keeps nothing but the last transaction that could see it (`GistPageSetDeleted`).
fn delete_page(transaction: &[u8], page: &mut PageMut<'_>) -> Applied {
    page.change_gist_flags(0, DELETED)?;
    if page.pointers() != 0 {
        return Err(Fault::Mismatch("the page to delete is not empty"));
    }
    let end = HEADER_BYTES + transaction.len();
    if page.upper() < end {
        return Err(Fault::Mismatch("the page has no room"));
    }
    page.set_lower(end);
    page.bytes_mut()[HEADER_BYTES..end].copy_from_slice(transaction);
    Ok(())
}

/// `GistPageIsLeaf`; a deleted leaf has no items.
pub(crate) fn is_leaf_with_items(page: &PageMut<'_>) -> bool {
    let flags = page.gist_opaque(FLAGS_AT).map(|at| page.u16(at));
    flags.is_ok_and(|flags| flags & (LEAF | DELETED) == LEAF)
}

/// Redo never says that there is garbage, and not every version that there was some.
pub(crate) fn mask_opaque(page: &mut PageMut<'_>) {
    // A page that is none of GiST's has no flags to hide.
    let _ = page.change_gist_flags(HAS_GARBAGE | TUPLES_DELETED, 0);
}
