//! What a page tells about itself, read from its bytes (PostgreSQL's bufpage.h, htup_details.h, nbtree.h, sequence.c).
//!
//! Invariant: total. Any 8192 bytes give an answer.

use std::ops::Range;

use units::{Lsn, PAGE_BYTES};

/// The bytes of a page.
pub type PageBytes = [u8; PAGE_BYTES];

/// No record ends below this: the log begins with its second file, and the smallest file is 1 MiB. What stands lower on a page
/// of a permanent relation is the mark of one that nobody logged yet (0, `GistBuildLSN`, `initdb`'s 0/28).
pub const LOWEST_REAL_LSN: Lsn = Lsn::from_raw(0x10_0000);

const PD_ALL_VISIBLE: u16 = 0x0004;
const SEQUENCE_MAGIC: u32 = 0x1717;
const CYCLE_ID_MAX: u16 = 0xFF7F;
const PAGE_HEADER_BYTES: usize = 24;
/// `pd_prune_xid`, the last field of the header.
const PRUNE_HINT_AT: usize = 20;
const TUPLE_HEADER_BYTES: usize = 23;
const LINE_POINTER_NORMAL: u32 = 1;
const COMBO_COMMAND: u16 = 0x0020;
const XMAX_LOCK_ONLY: u16 = 0x0080;
const XMIN_KNOWN: u16 = 0x0300;
const XMAX_KNOWN: u16 = 0x0C00;
const XMAX_IS_MULTI: u16 = 0x1000;
const SPECULATIVE_OFFSET: u16 = 0xFFFE;

fn u16_at(page: &PageBytes, at: usize) -> u16 {
    u16::from_le_bytes([page[at], page[at + 1]])
}

fn u32_at(page: &PageBytes, at: usize) -> u32 {
    u32::from_le_bytes([page[at], page[at + 1], page[at + 2], page[at + 3]])
}

/// The end of the last record that changed it.
pub fn lsn(page: &PageBytes) -> Lsn {
    Lsn::from_raw(u64::from(u32_at(page, 0)) << 32 | u64::from(u32_at(page, 4)))
}

/// Whether nothing was ever written to it.
pub fn is_zeroed(page: &PageBytes) -> bool {
    static ZEROS: PageBytes = [0; size_of::<PageBytes>()];
    *page == ZEROS
}

/// Whether it claims that everybody sees all its rows.
pub fn is_all_visible(page: &PageBytes) -> bool {
    u16_at(page, 10) & PD_ALL_VISIBLE != 0
}

/// Takes from a heap's page the hint that it has rows to prune, if everybody sees all of them. Redo leaves that hint (`heap_xlog_prune`),
/// so a scan of a table that was vacuumed would prune each page in vain, and write it.
pub fn clear_spent_prune_hint(page: &mut PageBytes) {
    if is_heap(page) && is_all_visible(page) {
        page[PRUNE_HINT_AT..PAGE_HEADER_BYTES].fill(0);
    }
}

fn special_bytes(page: &PageBytes) -> usize {
    PAGE_BYTES.saturating_sub(usize::from(u16_at(page, 16)))
}

/// Whether it is a page of a sequence that is behind its log: a record holds the sequence as it will be after 32 further
/// values (`SEQ_LOG_VALS`), of which `log_cnt` are left. Redo would skip those.
pub fn has_logged_values_left(page: &PageBytes) -> bool {
    // What is no tuple counts as behind.
    is_sequence(page) && logged_values_field(page).is_none_or(|field| page[field].iter().any(|byte| *byte != 0))
}

/// Sets `log_cnt` on the page of a sequence to zero.
pub fn clear_logged_values(page: &mut PageBytes) {
    if let Some(field) = logged_values_field(page) {
        page[field].fill(0);
    }
}

/// Where a sequence has `log_cnt`, which follows `last_value`.
fn logged_values_field(page: &PageBytes) -> Option<Range<usize>> {
    let tuple = (u32_at(page, PAGE_HEADER_BYTES) & 0x7FFF) as usize;
    let data = tuple + usize::from(*page.get(tuple + 22)?);
    (data + 16 <= PAGE_BYTES).then_some(data + 8..data + 16)
}

/// Whether it is the one page of a sequence (`SEQ_MAGIC`).
pub fn is_sequence(page: &PageBytes) -> bool {
    special_bytes(page) == 8 && u32_at(page, PAGE_BYTES - 8) == SEQUENCE_MAGIC
}

/// Whether it could be a page of a heap: it has no special space.
pub fn is_heap(page: &PageBytes) -> bool {
    !is_zeroed(page) && special_bytes(page) == 0
}

/// Whether it is a page of a btree; other indexes put numbers above the largest cycle id at the same place.
pub fn is_btree(page: &PageBytes) -> bool {
    special_bytes(page) == 16 && u16_at(page, PAGE_BYTES - 2) <= CYCLE_ID_MAX
}

/// Whether the parts of the page follow each other.
fn has_sound_header(page: &PageBytes) -> bool {
    let [lower, upper, special] = [12, 14, 16].map(|at| usize::from(u16_at(page, at)));
    PAGE_HEADER_BYTES <= lower && lower <= upper && upper <= special && special <= PAGE_BYTES
}

/// Whether it has more than zeros between `pd_lower` and `pd_upper`. The image of a standard page omits those bytes.
pub fn has_bytes_in_hole(page: &PageBytes) -> bool {
    let [lower, upper] = [12, 14].map(|at| usize::from(u16_at(page, at)));
    has_sound_header(page) && page[lower..upper].iter().any(|byte| *byte != 0)
}

/// What a page belongs to, as far as its special space tells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A sequence.
    Sequence,
    /// A heap.
    Heap,
    /// A btree.
    Btree,
    /// A hash index.
    Hash,
    /// A GIN index.
    Gin,
    /// A GiST index.
    Gist,
    /// An SP-GiST index.
    Spgist,
    /// A BRIN index.
    Brin,
    /// An index of an extension.
    Generic,
    /// None of these.
    Other,
}

/// What it is a page of: each index marks its pages with a number at their end (`HASHO_PAGE_ID` and the like), but GIN,
/// whose flags stand there.
pub fn kind(page: &PageBytes) -> Kind {
    const HASH: u16 = 0xFF80;
    const GIST: u16 = 0xFF81;
    const SPGIST: u16 = 0xFF82;
    const BRIN: std::ops::RangeInclusive<u16> = 0xF091..=0xF093;
    /// All flags together (ginblock.h).
    const GIN_FLAGS_MAX: u16 = 0x00FF;
    if is_zeroed(page) || !has_sound_header(page) {
        return Kind::Other;
    }
    match (special_bytes(page), u16_at(page, PAGE_BYTES - 2)) {
        (0, _) => Kind::Heap,
        (8, _) if is_sequence(page) => Kind::Sequence,
        (16, ..=CYCLE_ID_MAX) => Kind::Btree,
        (16, HASH) => Kind::Hash,
        (16, GIST) => Kind::Gist,
        (8, SPGIST) => Kind::Spgist,
        (8, id) if BRIN.contains(&id) => Kind::Brin,
        (8, ..=GIN_FLAGS_MAX) => Kind::Gin,
        _ => Kind::Generic,
    }
}

/// Whether it was split while a VACUUM ran, which redo does not note (`btpo_cycleid`).
pub fn has_cycle_id(page: &PageBytes) -> bool {
    is_btree(page) && u16_at(page, PAGE_BYTES - 2) != 0
}

/// The offset number and the place of each tuple on a heap page. Its header is within the page.
pub fn tuples(page: &PageBytes) -> impl Iterator<Item = (u16, Range<usize>)> {
    let lower = usize::from(u16_at(page, 12)).min(PAGE_BYTES);
    let pointers = (PAGE_HEADER_BYTES..lower.saturating_sub(3))
        .step_by(4)
        .map(|at| u32_at(page, at));
    pointers.zip(1..).filter_map(|(pointer, number)| {
        let (start, state, bytes) = ((pointer & 0x7FFF) as usize, pointer >> 15 & 3, (pointer >> 17) as usize);
        let is_tuple = state == LINE_POINTER_NORMAL && start + TUPLE_HEADER_BYTES <= PAGE_BYTES;
        is_tuple.then_some((number, start..start + bytes))
    })
}

/// The latest transaction that may still run and whose command ids redo would lose: the log has neither command ids nor
/// speculative tokens. A transaction's first command has number zero, which is what redo writes.
///
/// `next_xid` stands for a multixact's members, which are not on the page.
pub fn latest_command_xid(page: &PageBytes, next_xid: impl Fn() -> u32) -> Option<u32> {
    if !is_heap(page) {
        return None;
    }
    let mut latest: Option<u32> = None;
    for (_, Range { start: tuple, .. }) in tuples(page) {
        let flags = u16_at(page, tuple + 20);
        let speculative = u16_at(page, tuple + 16) == SPECULATIVE_OFFSET;
        if u32_at(page, tuple + 8) == 0 && flags & COMBO_COMMAND == 0 && !speculative {
            continue;
        }
        let inserter = (flags & XMIN_KNOWN == 0).then(|| u32_at(page, tuple));
        let deletes = flags & (XMAX_KNOWN | XMAX_LOCK_ONLY) == 0;
        let deleter = deletes.then(|| {
            if flags & XMAX_IS_MULTI == 0 {
                u32_at(page, tuple + 4)
            } else {
                next_xid()
            }
        });
        for xid in [inserter, deleter].into_iter().flatten().filter(|xid| *xid != 0) {
            latest = Some(latest.map_or(xid, |latest| if precedes(latest, xid) { xid } else { latest }));
        }
    }
    latest
}

/// Whether transaction `one` is older than `other`, on the circle of transaction ids (`TransactionIdPrecedes`).
pub fn precedes(one: u32, other: u32) -> bool {
    const FIRST_NORMAL: u32 = 3;
    if one < FIRST_NORMAL || other < FIRST_NORMAL {
        return one < other;
    }
    (one.wrapping_sub(other) as i32) < 0
}
