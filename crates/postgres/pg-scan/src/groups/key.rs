//! A list of values as words: a tag byte for each value, then a word for each value, and then the texts that exceed their word.

use super::{Word, ZERO};
use crate::config::SCALE_MAX;
use crate::datum::word_at;
use crate::value::{Decimal, Type, Value};

pub(super) const NULL: u8 = 0;
/// The scale is added to it.
pub(super) const NUMBER: u8 = 1;
/// The length is added to it.
const SHORT_BYTES: u8 = 64;
/// The value's word is its length.
pub(super) const LONG_BYTES: u8 = 128;

/// One value of a key or of a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Field<'a> {
    /// NULL.
    Null,
    /// An integer, the bits of an `f64`, or the digits of a `numeric`.
    Number {
        /// The value.
        bits: i64,
        /// Zero unless it is a `numeric`.
        scale: u8,
    },
    /// A text, a UUID, or the contents of any other varlena.
    Bytes(&'a [u8]),
}

impl<'a> Field<'a> {
    /// A number without a scale.
    pub fn integer(bits: i64) -> Field<'a> {
        Field::Number { bits, scale: 0 }
    }

    /// A stored `numeric`. One that the evaluator cannot represent stays as it is, and so differs from all that it can.
    pub fn numeric(contents: &'a [u8]) -> Field<'a> {
        let number = |Decimal { unscaled, scale }| i64::try_from(unscaled).map(|bits| Field::Number { bits, scale });
        let number = crate::numeric::decode(contents).and_then(|decimal| number(decimal).ok());
        number.unwrap_or(Field::Bytes(contents))
    }

    /// A copy, as a value of this type.
    pub fn to_value(self, of: Type) -> Value {
        match (self, of) {
            (Field::Null, _) => Value::Null,
            (Field::Bytes(bytes), _) => Value::Bytes(bytes.to_vec()),
            (Field::Number { bits, .. }, Type::Float4 | Type::Float8) => Value::Float(f64::from_bits(bits as u64)),
            (Field::Number { bits, scale }, Type::Numeric) => Value::Numeric(Decimal {
                unscaled: bits.into(),
                scale,
            }),
            (Field::Number { bits, .. }, _) => Value::Integer(bits),
        }
    }

    /// Whether the evaluator can have made it for an expression of this type.
    pub(super) fn has_type(self, of: Type) -> bool {
        match (self, of) {
            (Field::Null, _) | (Field::Bytes(_), Type::Text) => true,
            (Field::Bytes(bytes), _) => of == Type::Uuid && bytes.len() == 16,
            (Field::Number { .. }, Type::Text | Type::Uuid) => false,
            (Field::Number { scale, .. }, _) => scale == 0 || of == Type::Numeric && scale <= SCALE_MAX,
        }
    }
}

/// The words of a key without its long texts.
#[inline]
pub(crate) fn fixed_words(fields_count: usize) -> usize {
    fields_count + fields_count.div_ceil(8)
}

/// The further words that a text of this length takes.
#[inline]
pub(crate) fn text_words(bytes_count: usize) -> usize {
    if bytes_count <= 8 { 0 } else { bytes_count.div_ceil(8) }
}

/// Sets one field of a key whose words are zero so far. `end` is the key's length with the texts of the earlier fields.
#[inline(always)]
pub(crate) fn put(key: &mut [Word], (index, count): (usize, usize), field: Field<'_>, end: &mut usize) {
    let (tag, word) = match field {
        Field::Null => return,
        Field::Number { bits, scale } => (NUMBER + scale, bits.cast_unsigned()),
        Field::Bytes(bytes) if bytes.len() <= 8 => {
            let word = bytes.iter().rfold(0, |word, &byte| word << 8 | u64::from(byte));
            (SHORT_BYTES + bytes.len() as u8, word)
        }
        Field::Bytes(bytes) => {
            key[*end..].as_flattened_mut()[..bytes.len()].copy_from_slice(bytes);
            *end += text_words(bytes.len());
            (LONG_BYTES, bytes.len() as u64)
        }
    };
    let tags = &mut key[index / 8];
    *tags = (u64::from_le_bytes(*tags) | u64::from(tag) << (index % 8 * 8)).to_le_bytes();
    key[count.div_ceil(8) + index] = word.to_le_bytes();
}

/// Appends a key of this many fields.
pub(super) fn encode<'a>(count: usize, fields: impl IntoIterator<Item = Field<'a>>, words: &mut Vec<Word>) {
    let (start, mut end) = (words.len(), fixed_words(count));
    words.resize(start + end, ZERO);
    for (index, field) in (0..count).zip(fields) {
        if let Field::Bytes(bytes) = field {
            words.resize(start + end + text_words(bytes.len()), ZERO);
        }
        put(&mut words[start..], (index, count), field, &mut end);
    }
}

/// The fields of a key that has this many. They end early if it is malformed.
#[inline]
pub(super) fn decode(key: &[Word], count: usize) -> impl Iterator<Item = Field<'_>> + Clone {
    let (fixed, mut texts) = key.split_at_checked(fixed_words(count)).unwrap_or_default();
    let (tags, values) = fixed.split_at_checked(count.div_ceil(8)).unwrap_or_default();
    tags.as_flattened().iter().zip(values).map_while(move |(&tag, word)| {
        Some(match tag {
            NULL => Field::Null,
            NUMBER..SHORT_BYTES => Field::Number {
                bits: i64::from_le_bytes(*word),
                scale: tag - NUMBER,
            },
            LONG_BYTES => Field::Bytes(take_text(&mut texts, *word)?),
            _ => Field::Bytes(word.get(..usize::from(tag - SHORT_BYTES))?),
        })
    })
}

/// Removes a text of this length, with its padding.
#[inline]
pub(super) fn take_text<'a>(words: &mut &'a [Word], length: Word) -> Option<&'a [u8]> {
    let length = usize::try_from(u64::from_le_bytes(length)).ok()?;
    Some(&words.split_off(..length.div_ceil(8))?.as_flattened()[..length])
}

/// Appends a text, with its padding.
pub(super) fn push_text(words: &mut Vec<Word>, text: &[u8]) {
    let (whole, rest) = text.as_chunks();
    words.extend_from_slice(whole);
    words.extend((!rest.is_empty()).then(|| word_at(rest, 0).to_le_bytes()));
}

/// The hash of a key, which is the same in every process.
#[inline]
pub(crate) fn hash(key: &[Word]) -> u32 {
    key.iter().fold(0, |hash, word| mix(hash, u64::from_le_bytes(*word))) as u32
}

/// Folds a 128-bit product. The seed keeps 0 and -1 from mapping to themselves.
#[inline]
pub(crate) fn mix(hash: u64, word: u64) -> u64 {
    const SEED: u64 = 0x243F_6A88_85A3_08D3;
    const MULTIPLIER: u64 = 0x9E37_79B9_7F4A_7C15;
    let product = u128::from(hash ^ word ^ SEED).wrapping_mul(MULTIPLIER.into());
    product as u64 ^ (product >> 64) as u64
}
