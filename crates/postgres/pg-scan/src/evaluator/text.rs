//! Text and UUIDs in a vector. A value is a span of the page, or of the constants and computed texts of its formula.

use std::ops::Range;

use units::PAGE_BYTES;

use crate::config::PAGE_GROUPS_BYTES_MAX;
use crate::datum::word_at;
use crate::outcome::HandBack;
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

/// The texts that one step computes. Its formula then appends them to its constants, until the next page.
#[derive(Default)]
pub(super) struct NewTexts {
    /// The size of the constants, and of what earlier steps have computed.
    pub base: usize,
    /// The size of the constants.
    pub constants_bytes: usize,
    pub bytes: Vec<u8>,
}

impl NewTexts {
    /// The span of the text that `write` appends.
    #[inline]
    pub fn add(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> Result<i64, HandBack> {
        let start = self.bytes.len();
        write(&mut self.bytes);
        if self.constants_bytes + PAGE_GROUPS_BYTES_MAX < self.base + self.bytes.len() {
            return Err(HandBack::Memory);
        }
        Ok(span(PAGE_BYTES + self.base + start, self.bytes.len() - start))
    }
}

/// A part of a text.
#[inline]
pub(super) fn within(text: i64, part: Range<usize>) -> i64 {
    // The end of a page would pass for the beginning of the constants, which is just as empty.
    span(offset(text) + part.start, part.len())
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
