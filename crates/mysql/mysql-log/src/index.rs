//! The description of an index, which every record for rows carries. Redo therefore needs no dictionary.
//!
//! The log lists the fields in their *logical* order, that of the table's definition. A row stores them in their *physical* order, in
//! which an instantly added column comes last, and an instantly dropped one keeps its place.

use innodb_page::Malformed;
use innodb_page::rows::Format;

use crate::input::{DecodeError, Decoded, Input};

const DESCRIPTION_VERSION: u8 = 1;
const IS_COMPACT: u8 = 1;
const HAS_ROW_VERSIONS: u8 = 2;
const FIELDS_MAX: usize = 1023;

/// In the entry of a compact field.
const IS_NOT_NULL: u16 = 0x8000;
const SHORT_VARIABLE: u16 = 0;
const LONG_VARIABLE: u16 = 0x7fff;

/// Beside the physical position of a moved field.
const WAS_ADDED: usize = 0x8000;
const WAS_DROPPED: usize = 0x4000;

/// A description, as the log has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Index<'a> {
    /// That of its rows.
    pub format: Format,
    /// For compact rows: how many fields precede the number of the page below, in a row above the leaves.
    pub key_fields_count: usize,
    fields_count: usize,
    entries: &'a [[u8; 2]],
    moved: Input<'a>,
}

/// One field of an index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Field {
    /// Its position in the logical order, by which updates name it.
    pub number: usize,
    /// Not known for redundant rows, which say it themselves.
    pub length: Length,
    /// Whether a compact row has a bit that says if the field is NULL.
    pub is_nullable: bool,
    /// The first row version that has it.
    added_in: u8,
    /// The first later row version that lacks it.
    dropped_in: Option<u8>,
}

/// How a compact row says how long a field is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Length {
    /// It need not.
    Fixed(usize),
    /// In one byte.
    Short,
    /// In one byte below 128, and otherwise in two.
    Long,
}

/// A field whose physical position is given.
struct Moved {
    number: usize,
    position: usize,
    added_in: u8,
    dropped_in: Option<u8>,
}

impl Field {
    /// Whether a row of this version stores it. Rows from before the first instant change have version 0.
    #[inline]
    pub fn is_in(&self, version: u8) -> bool {
        self.added_in <= version && self.dropped_in.is_none_or(|dropped_in| version < dropped_in)
    }
}

impl<'a> Index<'a> {
    #[inline]
    pub(crate) fn decode(input: &mut Input<'a>) -> Decoded<Index<'a>> {
        let [DESCRIPTION_VERSION, flags @ 0..=3] = input.array()? else {
            return Err(DecodeError::Malformed(
                "an index has an unknown layout, or instant columns from before MySQL 8.0.29",
            ));
        };
        let mut index = Index {
            format: Format::Redundant,
            key_fields_count: 0,
            fields_count: 0,
            entries: &[],
            moved: Input(&[]),
        };
        if flags != 0 {
            index.fields_count = input.short()?;
        }
        if FIELDS_MAX < index.fields_count {
            return Err(DecodeError::Malformed("an index has too many fields"));
        }
        if flags & IS_COMPACT != 0 {
            (index.format, index.key_fields_count) = (Format::Compact, input.short()?);
            index.entries = input.bytes(2 * index.fields_count)?.as_chunks().0;
        }
        if flags & HAS_ROW_VERSIONS != 0 {
            let count = input.short()?;
            index.moved =
                input.span(|input| (0..count).try_for_each(|_| Moved::decode(input, index.fields_count).map(drop)))?;
        }
        Ok(index)
    }

    /// Its fields in their physical order. An index with redundant rows that has never changed lists none.
    pub fn fields(&self) -> Result<Vec<Field>, Malformed> {
        let logical = (0..self.fields_count).map(|number| self.field(number));
        if self.moved.0.is_empty() {
            return Ok(logical.collect());
        }
        let conflict = Malformed("the positions of an index's fields contradict each other");
        let mut unplaced = Vec::from_iter(logical.map(Some));
        let (mut physical, mut input) = (vec![None; self.fields_count], self.moved);
        while let Ok(moved) = Moved::decode(&mut input, self.fields_count) {
            let field = Field {
                added_in: moved.added_in,
                dropped_in: moved.dropped_in,
                ..unplaced[moved.number].take().ok_or(conflict)?
            };
            physical[moved.position] = Some(field);
        }
        // The other fields keep their order.
        let mut others = unplaced.into_iter().flatten();
        physical
            .into_iter()
            .map(|field| field.or_else(|| others.next()).ok_or(conflict))
            .collect()
    }

    #[inline]
    fn field(&self, number: usize) -> Field {
        let entry = self.entries.get(number).copied().map_or(0, u16::from_be_bytes);
        let length = match entry & !IS_NOT_NULL {
            SHORT_VARIABLE => Length::Short,
            LONG_VARIABLE => Length::Long,
            bytes_count => Length::Fixed(bytes_count.into()),
        };
        Field {
            number,
            length,
            is_nullable: entry & IS_NOT_NULL == 0,
            added_in: 0,
            dropped_in: None,
        }
    }
}

impl Moved {
    fn decode(input: &mut Input<'_>, fields_count: usize) -> Decoded<Moved> {
        let (number, bits) = (input.short()?, input.short()?);
        let position = bits & !(WAS_ADDED | WAS_DROPPED);
        if fields_count <= number.max(position) {
            return Err(DecodeError::Malformed("a field lies outside its index"));
        }
        let mut version = |flag| (bits & flag != 0).then(|| input.u8()).transpose();
        Ok(Moved {
            number,
            position,
            added_in: version(WAS_ADDED)?.unwrap_or(0),
            dropped_in: version(WAS_DROPPED)?,
        })
    }
}
