//! The members of a stored `jsonb` object (PostgreSQL 15, `jsonb.h`).
//!
//! A container is a header, an entry for each key, an entry for each value, and their data. The keys are sorted by length and bytes.

use std::ops::Range;

use crate::datum::plain_header_bytes;
use crate::outcome::HandBack;

const COUNT_MASK: u32 = 0x0FFF_FFFF;
const IS_OBJECT: u32 = 0x2000_0000;
/// The entry has the end of its data, instead of the length.
const HAS_OFFSET: u32 = 0x8000_0000;

/// A value, with the place of its data in the document.
#[derive(PartialEq, Debug)]
pub(crate) enum Member {
    Null,
    Bool(bool),
    String(Range<usize>),
    /// The contents of a `numeric`.
    Number(Range<usize>),
    Container(Range<usize>),
}

/// The value at a path of keys. One that does not exist is [`Member::Null`].
pub(crate) fn find(document: &[u8], path: &[impl AsRef<[u8]>]) -> Result<Member, HandBack> {
    path.iter()
        .try_fold(Member::Container(0..document.len()), |outer, key| match outer {
            Member::Container(place) => {
                member(&document[..place.end], place.start, key.as_ref()).ok_or(HandBack::Layout)
            }
            _ => Ok(Member::Null),
        })
}

fn member(document: &[u8], start: usize, key: &[u8]) -> Option<Member> {
    let (header, rest) = document.get(start..)?.split_first_chunk()?;
    let header = u32::from_le_bytes(*header);
    if header & IS_OBJECT == 0 {
        return Some(Member::Null);
    }
    let count = (header & COUNT_MASK) as usize;
    let (entries, data) = rest.split_at_checked(8 * count)?;
    let mut places = entries.as_chunks().0.iter().scan(0, |end: &mut usize, entry| {
        let (entry, start) = (u32::from_le_bytes(*entry), *end);
        *end = (entry & COUNT_MASK) as usize + if entry & HAS_OFFSET == 0 { start } else { 0 };
        Some((entry >> 28 & 7, start..*end))
    });
    if !places
        .by_ref()
        .take(count)
        .any(|(_, place)| data.get(place) == Some(key))
    {
        return Some(Member::Null);
    }
    let (kind, place) = places.nth(count - 1)?;
    // Numbers and containers begin with their padding.
    let padded = if matches!(kind, 1 | 5) {
        place.start.next_multiple_of(4)
    } else {
        place.start
    };
    let (value, base) = (data.get(padded..place.end)?, document.len() - data.len());
    let place = base + padded..base + place.end;
    Some(match kind {
        0 => Member::String(place),
        1 => {
            let header_bytes = usize::from(plain_header_bytes(*value.first()?)?);
            value.get(header_bytes..)?;
            Member::Number(place.start + header_bytes..place.end)
        }
        2 | 3 => Member::Bool(kind == 3),
        4 => Member::Null,
        5 => Member::Container(place),
        _ => return None,
    })
}
