//! The types of records that Borealis accepts. The oracle requires each of them from a stock server.

use crate::input::{DecodeError, Decoded};

macro_rules! record_types {
    ($(#[$doc:meta] $name:ident = $number:literal,)*) => {
        /// The low seven bits of a record's first byte.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum RecordType {
            $(#[$doc] $name = $number,)*
        }

        impl RecordType {
            /// In the order of their numbers.
            pub const ALL: &[RecordType] = &[$(RecordType::$name),*];

            /// What errors call it.
            pub fn name(self) -> &'static str {
                match self {
                    $(RecordType::$name => stringify!($name),)*
                }
            }

            #[inline]
            pub(crate) fn decode(number: u8) -> Decoded<RecordType> {
                match number {
                    $($number => Ok(RecordType::$name),)*
                    _ => Err(DecodeError::UnsupportedType(number)),
                }
            }
        }
    };
}

record_types! {
    /// Writes a number of one byte.
    Write1 = 1,
    /// Writes a number of two bytes.
    Write2 = 2,
    /// Writes a number of four bytes.
    Write4 = 4,
    /// Writes a number of eight bytes.
    Write8 = 8,
    /// Sets or clears the delete mark of a row in a secondary index.
    MarkSecondaryRow = 11,
    /// Makes an empty B-tree page for redundant rows.
    BeginRedundantPage = 19,
    /// Appends an undo record.
    AppendUndo = 20,
    /// Erases the unused end of an undo page.
    EraseUndoEnd = 21,
    /// Makes an empty undo page.
    BeginUndoPage = 22,
    /// Replaces the only undo log of a segment.
    ReuseUndoLog = 24,
    /// Adds an undo log to a segment.
    BeginUndoLog = 25,
    /// Marks a redundant row as the first of its level.
    MarkFirstRedundantRow = 26,
    /// Makes an empty bitmap page of the change buffer.
    BeginBitmapPage = 27,
    /// Writes bytes.
    WriteString = 30,
    /// A tablespace was created.
    CreateFile = 33,
    /// A tablespace is renamed.
    RenameFile = 34,
    /// A tablespace is removed.
    DeleteFile = 35,
    /// Marks a compact row as the first of its level.
    MarkFirstCompactRow = 36,
    /// Makes an empty B-tree page for compact rows.
    BeginCompactPage = 37,
    /// Makes an empty R-tree page for redundant rows.
    BeginRedundantSpatialPage = 57,
    /// Makes an empty R-tree page for compact rows.
    BeginCompactSpatialPage = 58,
    /// Clears a page that was just allocated.
    InitialisePage = 59,
    /// The unlogged pages of an index were written.
    IndexBuilt = 61,
    /// A table's auto-increment counter, or its corrupt indexes.
    TableMetadata = 62,
    /// Makes an empty page of a tablespace's serialized dictionary.
    BeginDictionaryPage = 64,
    /// A tablespace grows.
    ExtendFile = 65,
    /// Inserts a row.
    InsertRow = 67,
    /// Sets or clears the delete mark of a row in a clustered index.
    MarkClusteredRow = 68,
    /// Removes a row.
    DeleteRow = 69,
    /// Overwrites fields with values of the same length.
    UpdateRow = 70,
    /// Inserts rows into an empty page.
    FillPage = 71,
    /// Rewrites a page without its freed rows.
    ReorganizePage = 72,
    /// Removes the rows from one on.
    DeleteLastRows = 75,
    /// Removes the rows before one.
    DeleteFirstRows = 76,
}
