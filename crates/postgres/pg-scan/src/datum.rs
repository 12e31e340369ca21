//! The size and alignment of stored values (PostgreSQL 15, `postgres.h` and `tupmacs.h`).

use crate::program::Column;

/// The first byte of a value that is stored out of line.
const EXTERNAL: u8 = 0x01;
const VARTAG_ONDISK: u8 = 18;
const TOAST_POINTER_BYTES: usize = 18;
const COMPRESSED: u8 = 0x02;

/// How the datums of a column are laid out.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub fixed_bytes: Option<u16>,
    alignment_mask: u8,
}

impl Layout {
    pub fn of(column: &Column) -> Layout {
        Layout {
            fixed_bytes: column.fixed_bytes,
            alignment_mask: column.alignment.saturating_sub(1),
        }
    }

    /// Rounds an offset in a page up to the column's alignment.
    #[inline]
    pub fn align(self, offset: u16) -> u16 {
        let mask = u16::from(self.alignment_mask);
        offset.saturating_add(mask) & !mask
    }

    /// Where a datum starts if the previous one ends at `offset`. `first` is its first byte, or padding, which is zero.
    #[inline]
    pub fn start(self, offset: u16, first: u8) -> u16 {
        if self.fixed_bytes.is_none() && has_short_header(first) {
            offset
        } else {
            self.align(offset)
        }
    }

    /// The datum with which `bytes` begin, unless it is malformed or incomplete.
    #[inline]
    pub fn datum(self, bytes: &[u8]) -> Option<&[u8]> {
        bytes.get(..self.fixed_bytes.map(usize::from).or_else(|| varlena_bytes(bytes))?)
    }
}

/// The size of a varlena with this first byte, if it is stored inline with a one-byte header.
#[inline]
pub(crate) fn short_varlena_bytes(first: u8) -> Option<u8> {
    // The rotation moves the inverted flag of a short header to the sign, and `EXTERNAL` becomes zero.
    let size = (first ^ 1).rotate_right(1);
    (0 < size.cast_signed()).then_some(size)
}

/// The size of the header of a varlena with this first byte, unless it is compressed or stored out of line.
#[inline]
pub(crate) fn plain_header_bytes(first: u8) -> Option<u16> {
    if has_short_header(first) {
        (first != EXTERNAL).then_some(1)
    } else {
        (first & COMPRESSED == 0).then_some(4)
    }
}

/// The size of the varlena with which `bytes` begin, including its header (`VARSIZE_ANY`).
#[inline]
pub(crate) fn varlena_bytes(bytes: &[u8]) -> Option<usize> {
    match *bytes.first()? {
        EXTERNAL => (*bytes.get(1)? == VARTAG_ONDISK).then_some(TOAST_POINTER_BYTES),
        first if has_short_header(first) => Some(usize::from(first >> 1)),
        first => {
            let size = (u32::from_le_bytes(*bytes.first_chunk()?) >> 2) as usize;
            let header_bytes = if first & COMPRESSED == 0 { 4 } else { 8 };
            (header_bytes <= size).then_some(size)
        }
    }
}

#[inline]
fn has_short_header(first: u8) -> bool {
    first & 1 == 1
}

/// The bytes from `offset` on, filled up with zeros where `bytes` end. Reading past a datum avoids a branch on its length.
#[inline]
pub(crate) fn bytes_at<const COUNT: usize>(bytes: &[u8], offset: usize) -> [u8; COUNT] {
    #[cold]
    fn filled_up<const COUNT: usize>(bytes: &[u8], offset: usize) -> [u8; COUNT] {
        std::array::from_fn(|index| bytes.get(offset + index).copied().unwrap_or(0))
    }
    match bytes.get(offset..offset + COUNT).and_then(<[u8]>::first_chunk) {
        Some(chunk) => *chunk,
        None => filled_up(bytes, offset),
    }
}

/// Eight bytes, as [`bytes_at`] reads them.
#[inline]
pub(crate) fn word_at(bytes: &[u8], offset: usize) -> u64 {
    u64::from_le_bytes(bytes_at(bytes, offset))
}
