//! What a record does to a page. A row is named by the offset between its header and its fields.

use innodb_page::PAGE_BYTES;
use innodb_page::index::{INDEX_PAGE_TYPE, SPATIAL_PAGE_TYPE};
use innodb_page::rows::Format;

use crate::index::Index;
use crate::input::{DecodeError, Decoded, Input};
use crate::record_type::RecordType;

const DICTIONARY_PAGE_TYPE: usize = 17853;
/// Among the options of an update or a delete mark.
const KEEPS_SYSTEM_FIELDS: u8 = 4;
/// The length of a NULL.
const NULL_LENGTH: u32 = u32::MAX;
/// This is added to the number of an updated field that belongs to a virtual column.
const VIRTUAL_FIELDS: u32 = 1023;

/// The body of a record for a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change<'a> {
    /// The page loses all content.
    Initialise,
    /// At the offset, so many of the number's low bytes are written.
    WriteNumber(usize, usize, u64),
    /// At the offset, the bytes are written.
    WriteString(usize, &'a [u8]),
    /// It becomes an empty bitmap page.
    BeginBitmapPage,
    /// It becomes an empty undo page, for inserts (1) or for updates (2).
    BeginUndoPage(u32),
    /// The transaction with this ID begins an undo log behind the earlier ones.
    BeginUndoLog(u64),
    /// The transaction with this ID begins an undo log in place of the earlier one.
    ReuseUndoLog(u64),
    /// An undo record is appended.
    AppendUndo(&'a [u8]),
    /// The bytes behind the last undo record are erased.
    EraseUndoEnd,
    /// It becomes an empty index page of this type.
    BeginIndexPage(Format, usize),
    /// This row above the leaves becomes the first of its level.
    MarkFirstRow(usize),
    /// The delete mark of this row is set or cleared.
    MarkSecondaryRow(usize, bool),
    /// A change for which the fields of the index must be known.
    Rows(Index<'a>, RowChange<'a>),
}

/// A change of the rows on an index page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RowChange<'a> {
    /// A new row follows this one.
    Insert(usize, NewRow<'a>),
    /// An empty page gets these rows.
    Fill(NewRows<'a>),
    /// This row is removed.
    Delete(usize),
    /// The rows before this one are removed.
    DeleteBefore(usize),
    /// The rows from this one on are removed.
    DeleteFrom(usize),
    /// The rows are rewritten in their order, without gaps.
    Reorganize,
    /// A row of a clustered index gets or loses its delete mark.
    Mark {
        /// The row.
        row: usize,
        /// Whether it has the mark afterwards.
        is_deleted: bool,
        /// Who has changed it.
        system_fields: Option<SystemFields>,
    },
    /// Fields of a row are overwritten.
    Update {
        /// The row.
        row: usize,
        /// Its flags afterwards.
        flags: u8,
        /// Who has changed it.
        system_fields: Option<SystemFields>,
        /// The new values.
        fields: UpdatedFields<'a>,
    },
}

/// A row without the first bytes, which it shares with its predecessor. Those begin with the header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewRow<'a> {
    /// Its flags and kind in one byte, the length of its header, and the number of shared bytes. `None` if the first two and the
    /// length of the whole row are those of the predecessor.
    pub shape: Option<(u8, usize, usize)>,
    /// The remaining bytes.
    pub own: &'a [u8],
}

/// Rows, each the successor of the one before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NewRows<'a>(Input<'a>);

/// The two fields that follow the key of a clustered index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SystemFields {
    /// The number of the first.
    pub number: usize,
    /// Its value, of which six bytes are stored.
    pub transaction: u64,
    /// The value of the second.
    pub roll_pointer: [u8; 7],
}

/// The fields that an update overwrites.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UpdatedFields<'a> {
    input: Input<'a>,
    /// A clustered index does not store virtual columns, although its updates list them.
    stores_virtual_columns: bool,
}

/// One of them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UpdatedField<'a> {
    /// Its position in the logical order.
    pub number: usize,
    /// `None` is NULL.
    pub value: Option<&'a [u8]>,
}

impl<'a> Change<'a> {
    #[inline]
    pub(crate) fn decode(record_type: RecordType, input: &mut Input<'a>) -> Decoded<Change<'a>> {
        use RecordType as Type;
        Ok(match record_type {
            Type::InitialisePage => Change::Initialise,
            Type::Write1 | Type::Write2 | Type::Write4 => {
                Change::WriteNumber(input.short()?, record_type as usize, input.number()?.into())
            }
            Type::Write8 => Change::WriteNumber(input.short()?, 8, input.long()?),
            Type::WriteString => Change::WriteString(input.short()?, input.string()?),
            Type::BeginBitmapPage => Change::BeginBitmapPage,
            Type::BeginUndoPage => Change::BeginUndoPage(input.number()?),
            Type::BeginUndoLog => Change::BeginUndoLog(input.long()?),
            Type::ReuseUndoLog => Change::ReuseUndoLog(input.long()?),
            Type::AppendUndo => Change::AppendUndo(input.string()?),
            Type::EraseUndoEnd => Change::EraseUndoEnd,
            Type::BeginRedundantPage => Change::BeginIndexPage(Format::Redundant, INDEX_PAGE_TYPE),
            Type::BeginCompactPage => Change::BeginIndexPage(Format::Compact, INDEX_PAGE_TYPE),
            Type::BeginRedundantSpatialPage => Change::BeginIndexPage(Format::Redundant, SPATIAL_PAGE_TYPE),
            Type::BeginCompactSpatialPage => Change::BeginIndexPage(Format::Compact, SPATIAL_PAGE_TYPE),
            Type::BeginDictionaryPage => Change::BeginIndexPage(Format::Compact, DICTIONARY_PAGE_TYPE),
            Type::MarkFirstRedundantRow | Type::MarkFirstCompactRow => Change::MarkFirstRow(input.short()?),
            Type::MarkSecondaryRow => {
                let is_deleted = input.u8()? != 0;
                Change::MarkSecondaryRow(input.short()?, is_deleted)
            }
            _ => Change::Rows(Index::decode(input)?, RowChange::decode(record_type, input)?),
        })
    }
}

impl<'a> RowChange<'a> {
    #[inline]
    fn decode(record_type: RecordType, input: &mut Input<'a>) -> Decoded<RowChange<'a>> {
        Ok(match record_type {
            RecordType::InsertRow => RowChange::Insert(input.short()?, NewRow::decode(input)?),
            RecordType::FillPage => RowChange::Fill(NewRows::decode(input)?),
            RecordType::DeleteRow => RowChange::Delete(input.short()?),
            RecordType::DeleteFirstRows => RowChange::DeleteBefore(input.short()?),
            RecordType::DeleteLastRows => RowChange::DeleteFrom(input.short()?),
            RecordType::ReorganizePage => RowChange::Reorganize,
            RecordType::MarkClusteredRow => {
                let [options, mark] = input.array()?;
                RowChange::Mark {
                    is_deleted: mark != 0,
                    system_fields: SystemFields::decode(input)?.unless_kept(options),
                    row: input.short()?,
                }
            }
            RecordType::UpdateRow => {
                let (options, system_fields) = (input.u8()?, SystemFields::decode(input)?);
                RowChange::Update {
                    row: input.short()?,
                    flags: input.u8()?,
                    system_fields: system_fields.unless_kept(options),
                    fields: UpdatedFields::decode(input, system_fields.are_absent())?,
                }
            }
            _ => return Err(DecodeError::UnsupportedType(record_type as u8)),
        })
    }
}

impl<'a> NewRow<'a> {
    #[inline]
    fn decode(input: &mut Input<'a>) -> Decoded<NewRow<'a>> {
        let bits = input.number()?;
        let shape = match bits & 1 {
            0 => None,
            _ => Some((
                input.u8()?,
                within_page(input.number()?)?,
                within_page(input.number()?)?,
            )),
        };
        Ok(NewRow {
            shape,
            own: input.bytes(within_page(bits >> 1)?)?,
        })
    }
}

impl<'a> NewRows<'a> {
    fn decode(input: &mut Input<'a>) -> Decoded<NewRows<'a>> {
        let length = u32::from_be_bytes(input.array()?);
        // A row takes at most twice its own length here.
        within_page(length / 2)?;
        let rows = Input(input.bytes(length as usize)?);
        let mut rest = rows;
        while !rest.0.is_empty() {
            NewRow::decode(&mut rest).map_err(|_| DecodeError::Malformed("a list of rows ends inside a row"))?;
        }
        Ok(NewRows(rows))
    }
}

impl<'a> Iterator for NewRows<'a> {
    type Item = NewRow<'a>;

    #[inline]
    fn next(&mut self) -> Option<NewRow<'a>> {
        // Every row was decoded before, so only the end gives an error.
        NewRow::decode(&mut self.0).ok()
    }
}

impl SystemFields {
    #[inline]
    fn decode(input: &mut Input<'_>) -> Decoded<SystemFields> {
        Ok(SystemFields {
            number: input.number()? as usize,
            roll_pointer: input.array()?,
            transaction: input.long()?,
        })
    }

    /// A secondary index has none, and its records name field 0, which always belongs to the key.
    fn are_absent(self) -> bool {
        self.number == 0
    }

    fn unless_kept(self, options: u8) -> Option<SystemFields> {
        (options & KEEPS_SYSTEM_FIELDS == 0).then_some(self)
    }
}

impl<'a> UpdatedFields<'a> {
    #[inline]
    fn decode(input: &mut Input<'a>, stores_virtual_columns: bool) -> Decoded<UpdatedFields<'a>> {
        let count = within_page(input.number()?)?;
        let input = input.span(|input| (0..count).try_for_each(|_| UpdatedField::decode(input).map(drop)))?;
        Ok(UpdatedFields {
            input,
            stores_virtual_columns,
        })
    }
}

impl<'a> Iterator for UpdatedFields<'a> {
    type Item = UpdatedField<'a>;

    #[inline]
    fn next(&mut self) -> Option<UpdatedField<'a>> {
        // Every field was decoded before, so only the end gives an error.
        let mut fields = std::iter::from_fn(|| UpdatedField::decode(&mut self.input).ok());
        fields.find_map(|(field, is_virtual)| (!is_virtual || self.stores_virtual_columns).then_some(field))
    }
}

impl<'a> UpdatedField<'a> {
    /// The field, and whether its column is virtual.
    #[inline]
    fn decode(input: &mut Input<'a>) -> Decoded<(UpdatedField<'a>, bool)> {
        let number = input.number()?;
        let value = match input.number()? {
            NULL_LENGTH => None,
            length => Some(input.bytes(length as usize)?),
        };
        let virtual_number = number.checked_sub(VIRTUAL_FIELDS);
        Ok((
            UpdatedField {
                number: virtual_number.unwrap_or(number) as usize,
                value,
            },
            virtual_number.is_some(),
        ))
    }
}

/// A length or count that a page could hold. A larger one would make the decoder wait for bytes that never come.
#[inline]
fn within_page(number: u32) -> Decoded<usize> {
    let number = Some(number as usize).filter(|number| *number <= PAGE_BYTES);
    number.ok_or(DecodeError::Malformed("a record describes more than a page can hold"))
}
