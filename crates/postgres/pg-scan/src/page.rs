//! The layout of a heap page on a little-endian host (PostgreSQL 15, `bufpage.h`, `itemid.h` and `htup_details.h`).
//!
//! Invariant: a [`Tuple`] is aligned and lies wholly within its page.

use units::PAGE_BYTES;

use crate::outcome::HandBack;

/// The line pointers of one page (`MaxHeapTuplesPerPage`).
pub const ITEMS_MAX: usize = 291;

pub(crate) const PAGE_HEADER_BYTES: usize = 24;
pub(crate) const TUPLE_HEADER_BYTES: usize = 23;
pub(crate) const ALIGNMENT_MAX: usize = 8;

const LAYOUT_VERSION: usize = 4;
const PD_ALL_VISIBLE: u16 = 0x0004;
const LP_NORMAL: usize = 1;
const HEAP_HASNULL: u16 = 0x0001;
const HEAP_NATTS_MASK: u16 = 0x07FF;

/// The bytes of a page.
pub type Page = [u8; PAGE_BYTES];

/// A page buffer whose datums PostgreSQL can read in place.
#[derive(Clone)]
#[repr(C, align(8))]
pub struct AlignedPage(pub Page);

impl Default for AlignedPage {
    fn default() -> AlignedPage {
        AlignedPage([0; PAGE_BYTES])
    }
}

/// A page with a valid header.
#[derive(Clone, Copy)]
pub struct HeapPage<'a> {
    bytes: &'a Page,
    line_pointers: &'a [[u8; 4]],
}

impl<'a> HeapPage<'a> {
    /// Checks the header. A page that was never initialized has no items.
    pub fn new(bytes: &'a Page) -> Result<HeapPage<'a>, HandBack> {
        let [lower, upper, special, version] = [12, 14, 16, 18].map(|at| usize::from(u16_at(bytes, at)));
        if upper == 0 && *bytes == [0; PAGE_BYTES] {
            return Ok(HeapPage {
                bytes,
                line_pointers: &[],
            });
        }
        let is_valid = (PAGE_HEADER_BYTES..=PAGE_HEADER_BYTES + 4 * ITEMS_MAX).contains(&lower)
            && (lower..=special).contains(&upper)
            && special == PAGE_BYTES
            && version == PAGE_BYTES | LAYOUT_VERSION;
        if !is_valid {
            return Err(HandBack::Layout);
        }
        let (line_pointers, _) = bytes[PAGE_HEADER_BYTES..lower].as_chunks();
        Ok(HeapPage { bytes, line_pointers })
    }

    /// Whether `PD_ALL_VISIBLE` is set.
    pub fn is_all_visible(&self) -> bool {
        u16_at(self.bytes, 10) & PD_ALL_VISIBLE != 0
    }

    /// The offset numbers of all line pointers.
    #[inline]
    pub fn items(&self) -> std::ops::Range<u16> {
        1..self.line_pointers.len() as u16 + 1
    }

    /// The tuple with this offset number, or `None` if its line pointer is unused, dead or redirected.
    #[inline]
    pub fn tuple(&self, item: u16) -> Result<Option<Tuple<'a>>, HandBack> {
        let pointer = self.line_pointers.get(usize::from(item).wrapping_sub(1));
        let pointer = u32::from_le_bytes(*pointer.ok_or(HandBack::Layout)?) as usize;
        let (start, state, length) = (pointer & 0x7FFF, (pointer >> 15) & 3, pointer >> 17);
        if state != LP_NORMAL {
            return Ok(None);
        }
        Tuple::at(self.bytes, start, start + length).map(Some)
    }
}

/// One version of a row.
#[derive(Clone, Copy)]
pub struct Tuple<'a> {
    header: &'a [u8; TUPLE_HEADER_BYTES],
    /// The offset of its header in the page.
    pub(crate) start: usize,
    /// The offset after its last byte.
    pub(crate) end: usize,
}

impl<'a> Tuple<'a> {
    #[inline]
    pub(crate) fn at(page: &'a Page, start: usize, end: usize) -> Result<Tuple<'a>, HandBack> {
        match page.get(start..end).and_then(<[u8]>::first_chunk) {
            Some(header) if start.is_multiple_of(ALIGNMENT_MAX) => Ok(Tuple { header, start, end }),
            _ => Err(HandBack::Layout),
        }
    }

    /// The raw `t_xmin`, which freezing does not change.
    #[inline]
    pub fn xmin(&self) -> u32 {
        u32_at(self.header, 0)
    }

    /// The raw `t_xmax`, which may be a multixact.
    #[inline]
    pub fn xmax(&self) -> u32 {
        u32_at(self.header, 4)
    }

    /// `t_infomask`.
    #[inline]
    pub fn infomask(&self) -> u16 {
        u16_at(self.header, 20)
    }

    /// Whether a NULL bitmap follows the header.
    #[inline]
    pub(crate) fn has_nulls(&self) -> bool {
        self.infomask() & HEAP_HASNULL != 0
    }

    /// The number of columns that the table had when the tuple was written.
    #[inline]
    pub(crate) fn columns_count(&self) -> u16 {
        u16_at(self.header, 18) & HEAP_NATTS_MASK
    }

    /// `t_hoff`: the size of the header with its bitmap and padding. It has not been checked.
    #[inline]
    pub(crate) fn header_bytes(&self) -> usize {
        usize::from(self.header[22])
    }
}

#[inline]
fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes([bytes[at], bytes[at + 1]])
}

#[inline]
fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}
