//! What InnoDB's records for pages say, by name.

use innodb_log::{Body, Malformed, Operation, Records, number};
use innodb_page::rows::Format;

use crate::rows::{NewRow, Place};

/// What people call the kinds of records.
pub const KINDS: [&str; 17] = [
    "INIT_ROW_FORMAT_REDUNDANT",
    "INIT_ROW_FORMAT_DYNAMIC",
    "UNDO_INIT",
    "UNDO_APPEND",
    "INSERT_HEAP_REDUNDANT",
    "INSERT_REUSE_REDUNDANT",
    "INSERT_HEAP_DYNAMIC",
    "INSERT_REUSE_DYNAMIC",
    "DELETE_ROW_FORMAT_REDUNDANT",
    "DELETE_ROW_FORMAT_DYNAMIC",
    "TRIM_PAGES",
    "FREE_PAGE",
    "INIT_PAGE",
    "WRITE",
    "MEMSET",
    "MEMMOVE",
    "OPTION",
];
/// The first of [`KINDS`] are the extended ones, by their numbers.
const EXTENDED_COUNT: usize = 11;

/// A record's place in [`KINDS`].
pub(crate) fn kind(operation: Operation, payload: &[u8]) -> usize {
    match operation {
        Operation::Extended => usize::from(payload.first().copied().unwrap_or(0)).min(EXTENDED_COUNT - 1),
        Operation::Free => EXTENDED_COUNT,
        Operation::Initialise => EXTENDED_COUNT + 1,
        Operation::Write => EXTENDED_COUNT + 2,
        Operation::Fill => EXTENDED_COUNT + 3,
        Operation::Move => EXTENDED_COUNT + 4,
        Operation::Option => EXTENDED_COUNT + 5,
    }
}

/// The place in [`KINDS`] of each of these records that is for a page.
pub fn kinds(records: &[u8]) -> impl Iterator<Item = usize> {
    Records::of(records).filter_map(|record| match record.ok()?.body {
        Body::Page { operation, payload, .. } => Some(kind(operation, payload)),
        Body::File(..) => None,
    })
}

/// One change of a page. A `gap` counts from where the change before it ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change<'a> {
    Nothing,
    Initialise,
    Write {
        gap: usize,
        bytes: &'a [u8],
    },
    Fill {
        gap: usize,
        length: usize,
        pattern: &'a [u8],
    },
    Move {
        gap: usize,
        length: usize,
        from: isize,
    },
    BeginIndexPage(Format),
    BeginUndoPage,
    AppendUndo(&'a [u8]),
    /// `after` counts from the infimum, here and below.
    Insert {
        format: Format,
        after: usize,
        place: Place,
        row: NewRow<'a>,
    },
    /// A compact row does not tell its own size: that of its header beyond the fixed part, and of its fields.
    Delete {
        after: usize,
        compact_size: Option<(usize, usize)>,
    },
    Trim,
}

impl<'a> Change<'a> {
    #[inline]
    pub(crate) fn decode(operation: Operation, mut payload: &'a [u8]) -> Result<Change<'a>, Malformed> {
        let mut next = || take(&mut payload);
        Ok(match operation {
            Operation::Free | Operation::Option => Change::Nothing,
            Operation::Initialise => Change::Initialise,
            Operation::Write => Change::Write {
                gap: next()?,
                bytes: payload,
            },
            Operation::Fill => Change::Fill {
                gap: next()?,
                length: next()?,
                pattern: Some(payload).filter(|pattern| !pattern.is_empty()).ok_or(SHORT)?,
            },
            Operation::Move => {
                let (gap, length, from) = (next()?, next()?, next()?);
                // No distance is zero.
                let from = signed(from + 2);
                Change::Move { gap, length, from }
            }
            Operation::Extended => Change::extended(payload)?,
        })
    }

    #[inline]
    fn extended(payload: &'a [u8]) -> Result<Change<'a>, Malformed> {
        let (&kind, mut payload) = payload.split_first().ok_or(SHORT)?;
        let mut next = || take(&mut payload);
        Ok(match kind {
            0 => Change::BeginIndexPage(Format::Redundant),
            1 => Change::BeginIndexPage(Format::Compact),
            2 => Change::BeginUndoPage,
            3 => Change::AppendUndo(payload),
            4..=7 => Change::Insert {
                format: if kind < 6 { Format::Redundant } else { Format::Compact },
                after: next()?,
                place: match kind {
                    5 => Place::Freed { shift: 0 },
                    7 => Place::Freed { shift: signed(next()?) },
                    _ => Place::HeapTop,
                },
                row: NewRow {
                    description: next()?,
                    shared_header_bytes: next()?,
                    shared_field_bytes: next()?,
                    own: payload,
                },
            },
            8 => Change::Delete {
                after: next()?,
                compact_size: None,
            },
            9 => Change::Delete {
                after: next()?,
                compact_size: Some((next()?, next()?)),
            },
            10 => Change::Trim,
            _ => return Err(Malformed("a type of record that does not exist")),
        })
    }
}

const SHORT: Malformed = Malformed("a record is cut short");

#[inline]
fn take(payload: &mut &[u8]) -> Result<usize, Malformed> {
    number::take(payload).map(|number| number as usize).ok_or(SHORT)
}

/// The lowest bit is the sign.
fn signed(number: usize) -> isize {
    let magnitude = (number >> 1) as isize;
    if number & 1 == 0 { magnitude } else { -magnitude }
}
