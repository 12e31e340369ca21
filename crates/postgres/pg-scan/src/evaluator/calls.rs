//! The functions of one operand: those of time, of text and of `jsonb`, conversions from text, and the values of an enum.

use std::io::Write;
use std::ops::Range;

use memchr::memmem;

use super::arithmetic::integer_range;
use super::text::{self, NewTexts, Texts};
use super::vector::{Scalar, Vector, from_float};
use crate::jsonb::{self, Member};
use crate::numeric;
use crate::outcome::HandBack;
use crate::program::{Call, Encoding, TextFunction};
use crate::time::{Calendar, TimeFunction};
use crate::value::{Decimal, Type};

/// A longer number might not fit in 64 bits.
const PARSED_DIGITS_MAX: usize = 18;

/// The types of a function's operand and result, if the evaluator has the function.
pub(super) fn signature(call: &Call) -> Option<(Type, Type)> {
    Some(match call {
        Call::Time { zone, .. } if !zone.is_valid() => return None,
        Call::Time {
            function: TimeFunction::Extract(_),
            ..
        } => (Type::Timestamp, Type::Int8),
        Call::Time { .. } => (Type::Timestamp, Type::Timestamp),
        Call::Text {
            function: TextFunction::Length | TextFunction::Position(_),
            ..
        } => (Type::Text, Type::Int4),
        Call::Text { .. } | Call::JsonText(_) => (Type::Text, Type::Text),
        Call::Parse(of @ (Type::Bool | Type::Int2 | Type::Int4 | Type::Int8 | Type::Float8 | Type::Numeric)) => {
            (Type::Text, *of)
        }
        Call::Parse(_) => return None,
    })
}

pub(super) fn run(
    call: &Call,
    input: &Vector,
    texts: Texts<'_>,
    new: &mut NewTexts,
    result: &mut Vector,
) -> Result<(), HandBack> {
    match call {
        Call::Time { function, zone } => {
            let mut calendar = Calendar::new(*function, zone);
            result
                .try_combine(input, input, |time, _| calendar.apply(time))
                .ok_or(HandBack::Function)
        }
        Call::Text { function, encoding } => strict(input, result, |text| {
            text_function(function, *encoding, text, texts, new).map(Scalar::new)
        }),
        Call::JsonText(path) => strict(input, result, |document| json_text(document, path, texts, new)),
        Call::Parse(of) => strict(input, result, |text| {
            parse(texts.get(text), *of).ok_or(HandBack::Function)
        }),
    }
}

/// Replaces each value by its counterpart in a sorted list.
pub(super) fn look_up(pairs: &[(i64, Scalar)], input: &Vector, result: &mut Vector) -> Result<(), HandBack> {
    strict(input, result, |value| {
        let index = pairs.binary_search_by_key(&value, |(known, _)| *known);
        Ok(pairs[index.or(Err(HandBack::Function))?].1)
    })
}

fn strict(
    input: &Vector,
    result: &mut Vector,
    mut function: impl FnMut(i64) -> Result<Scalar, HandBack>,
) -> Result<(), HandBack> {
    result.try_fill(|position| match input.get(position) {
        Scalar { is_null: true, .. } => Ok(Scalar::NULL),
        Scalar { bits, .. } => function(bits),
    })
}

#[inline]
fn text_function(
    function: &TextFunction,
    encoding: Encoding,
    span: i64,
    texts: Texts<'_>,
    new: &mut NewTexts,
) -> Result<i64, HandBack> {
    let bytes = texts.get(span);
    let after = |from: usize, count: u32| from + encoding.prefix_bytes(&bytes[from..], count as usize);
    let place = match function {
        TextFunction::Length => return Ok(encoding.characters_count(bytes) as i64),
        TextFunction::Position(part) => {
            return Ok(memmem::find(bytes, part).map_or(0, |at| encoding.characters_count(&bytes[..at]) as i64 + 1));
        }
        TextFunction::Lower | TextFunction::Upper if !bytes.is_ascii() => return Err(HandBack::Function),
        TextFunction::Lower => return new.add(|text| text.extend(bytes.iter().map(u8::to_ascii_lowercase))),
        TextFunction::Upper => return new.add(|text| text.extend(bytes.iter().map(u8::to_ascii_uppercase))),
        TextFunction::Slice { skipped, taken } => {
            let start = after(0, *skipped);
            start..after(start, *taken)
        }
        TextFunction::Suffix(count) => {
            after(0, (encoding.characters_count(bytes) as u32).saturating_sub(*count))..bytes.len()
        }
        TextFunction::TrimStart => bytes.iter().take_while(|byte| **byte == b' ').count()..bytes.len(),
        TextFunction::Part { delimiter, skipped } => part(bytes, delimiter, *skipped).unwrap_or_default(),
    };
    Ok(text::within(span, place))
}

/// Follows `split_part`, for which an empty delimiter leaves the text in one piece.
fn part(text: &[u8], delimiter: &[u8], skipped: u32) -> Option<Range<usize>> {
    let mut ends = memmem::find_iter(text, delimiter).take_while(|_| !delimiter.is_empty());
    let start = match skipped.checked_sub(1) {
        Some(before) => ends.nth(before as usize)? + delimiter.len(),
        None => 0,
    };
    Some(start..ends.next().unwrap_or(text.len()))
}

/// Follows `JsonbValueAsText`, except for objects and arrays.
fn json_text(span: i64, path: &[bytes::Bytes], texts: Texts<'_>, new: &mut NewTexts) -> Result<Scalar, HandBack> {
    let document = texts.get(span);
    Ok(Scalar::new(match jsonb::find(document, path)? {
        Member::Null => return Ok(Scalar::NULL),
        Member::String(place) => text::within(span, place),
        Member::Bool(value) => new.add(|text| text.extend_from_slice(if value { b"true" } else { b"false" }))?,
        Member::Number(place) => {
            let number = numeric::decode(&document[place]).ok_or(HandBack::Numeric)?;
            new.add(|text| print(number, text))?
        }
        Member::Container(_) => return Err(HandBack::Function),
    }))
}

/// Follows `numeric_out`.
fn print(Decimal { unscaled, scale }: Decimal, text: &mut Vec<u8>) {
    let (sign, scale) = (if unscaled < 0 { "-" } else { "" }, usize::from(scale));
    write!(text, "{sign}{:01$}", unscaled.unsigned_abs(), scale + 1).expect("a vector takes any bytes");
    if scale != 0 {
        text.insert(text.len() - scale, b'.');
    }
}

/// Reads the forms that [`json_text`] prints. The input functions know many more.
fn parse(text: &[u8], of: Type) -> Option<Scalar> {
    if of == Type::Bool {
        return [&b"false"[..], b"true"]
            .iter()
            .position(|word| *word == text)
            .map(|value| Scalar::new(value as i64));
    }
    let (sign, digits) = text.strip_prefix(b"-").map_or((1, text), |digits| (-1, digits));
    let mut parts = digits.splitn(2, |byte| *byte == b'.');
    let (whole, fraction) = (parts.next()?, parts.next());
    let digits = whole.iter().chain(fraction.unwrap_or_default());
    if whole.is_empty() || PARSED_DIGITS_MAX < digits.clone().count() || !digits.clone().all(u8::is_ascii_digit) {
        return None;
    }
    let bits = sign * digits.fold(0, |number, digit| 10 * number + i64::from(digit - b'0'));
    match of {
        Type::Float8 => Some(Scalar::new(from_float(str::from_utf8(text).ok()?.parse().ok()?))),
        Type::Numeric => Some(Scalar {
            scale: fraction.map_or(0, <[u8]>::len) as u8,
            ..Scalar::new(bits)
        }),
        _ => (fraction.is_none() && integer_range(of).contains(&bits)).then_some(Scalar::new(bits)),
    }
}

impl Encoding {
    #[inline]
    fn characters_count(self, text: &[u8]) -> usize {
        match self {
            Encoding::SingleByte => text.len(),
            // Sums of single bytes take the fewest vector instructions.
            Encoding::Utf8 => (text.chunks(usize::from(u8::MAX)))
                .map(|chunk| {
                    usize::from(
                        chunk
                            .iter()
                            .fold(0_u8, |sum, &byte| sum.wrapping_add(begins_character(byte).into())),
                    )
                })
                .sum(),
        }
    }

    /// The size of the first characters.
    #[inline]
    fn prefix_bytes(self, text: &[u8], characters_count: usize) -> usize {
        if self == Encoding::SingleByte || text.len() <= characters_count {
            return text.len().min(characters_count);
        }
        let mut starts = (0..text.len()).filter(|&at| begins_character(text[at]));
        starts.nth(characters_count).unwrap_or(text.len())
    }
}

#[inline]
fn begins_character(byte: u8) -> bool {
    byte & 0xC0 != 0x80
}
