//! Text and UUIDs in a vector. They are never copied: a value is a span of the page or of a formula's constants.

use units::PAGE_BYTES;

use crate::datum::word_at;
use crate::page::Page;

/// The length up to which a prefix identifies its text.
pub(super) const PREFIX_BYTES: usize = 7;

/// The bytes that spans refer to. The offsets of the constants follow those of the page.
#[derive(Clone, Copy)]
pub(super) struct Texts<'a> {
    pub page: &'a Page,
    pub constants: &'a [u8],
}

impl<'a> Texts<'a> {
    #[inline]
    pub fn get(self, text: i64) -> &'a [u8] {
        let (source, start) = self.source(text);
        &source[start..start + length(text)]
    }

    /// The first bytes and the length in one word. Equal texts have equal prefixes.
    #[inline]
    pub fn prefix(self, text: i64) -> u64 {
        let (source, start) = self.source(text);
        prefix(word_at(source, start), length(text))
    }

    /// Removes trailing spaces, eight at a time (`bcTruelen`).
    #[inline]
    pub fn trim(self, text: i64) -> i64 {
        const SPACES: u64 = u64::from_le_bytes([b' '; 8]);
        let (source, start) = self.source(text);
        let mut end = start + length(text);
        while start < end {
            let Some(last) = source[..end].last_chunk() else {
                end = source[..end]
                    .iter()
                    .rposition(|&byte| byte != b' ')
                    .map_or(0, |last| last + 1);
                break;
            };
            let others = u64::from_le_bytes(*last) ^ SPACES;
            if others != 0 {
                end -= others.leading_zeros() as usize / 8;
                break;
            }
            end -= 8;
        }
        span(offset(text), end.saturating_sub(start))
    }

    #[inline]
    fn source(self, text: i64) -> (&'a [u8], usize) {
        match offset(text).checked_sub(PAGE_BYTES) {
            None => (self.page, offset(text)),
            Some(start) => (self.constants, start),
        }
    }
}

#[inline]
pub(super) fn span(offset: usize, length: usize) -> i64 {
    (length as i64) << 32 | offset as i64
}

#[inline]
pub(super) fn length(text: i64) -> usize {
    (text.cast_unsigned() >> 32) as usize
}

/// The prefix of a text of this length that starts with `word`.
#[inline]
pub(super) fn prefix(word: u64, length: usize) -> u64 {
    const MASKS: [u64; PREFIX_BYTES + 1] = [0, !0 >> 56, !0 >> 48, !0 >> 40, !0 >> 32, !0 >> 24, !0 >> 16, !0 >> 8];
    match MASKS.get(length) {
        Some(mask) => word & mask | (length as u64) << 56,
        None => word & MASKS[PREFIX_BYTES] | (length as u64 | 0x80) << 56,
    }
}

#[inline]
fn offset(text: i64) -> usize {
    text as u32 as usize
}
