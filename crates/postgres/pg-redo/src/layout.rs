//! Checks that a record has a layout that redo understands, without reading a page.
//!
//! Minor releases of PostgreSQL have changed records without changing the WAL's magic number. The storage applies a record only after
//! it has acknowledged it, so the writer's instance checks each one before it ships it.
//!
//! Invariants:
//! - Each rule follows the code that writes the record, and accepts all that this code can write.
//! - Padding is never examined, because PostgreSQL does not initialize it. Nor is the main data of a record that only PostgreSQL reads.
//! - The check does not allocate.

mod heap;
mod indexes;
mod rules;
mod state;

use pg_wal::resource_manager::{BRIN, BTREE, GENERIC, GIN, GIST, HASH, HEAP, HEAP2, SEQUENCE, SPGIST};
use pg_wal::{DecodedRecord, Kind, RecordError};

pub use rules::Deviation;
use rules::{Checked, Content, NEW, PAGE, blocks, blocks_by_id, flags, main_bytes, main_bytes_min};

/// `XLR_RMGR_INFO_MASK`, `XLR_SPECIAL_REL_UPDATE` and `XLR_CHECK_CONSISTENCY`.
const KNOWN_INFO: u8 = 0xF3;

/// Why a record must not be stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum UnknownLayout {
    /// Its kind is unknown.
    #[error(transparent)]
    Kind(#[from] RecordError),
    /// It differs from the known records of its kind.
    #[error("{0} {1}")]
    Deviation(Kind, Deviation),
}

/// Checks a record's kind, flags, block references and data lengths against the version that it names.
pub fn check_layout(record: &DecodedRecord<'_>) -> Result<(), UnknownLayout> {
    let kind = record.kind()?;
    check(record).map_err(|deviation| UnknownLayout::Deviation(kind, deviation))
}

fn check(record: &DecodedRecord<'_>) -> Checked {
    flags(record.header.info, KNOWN_INFO)?;
    match record.header.resource_manager {
        HEAP | HEAP2 => heap::check(record),
        BTREE => indexes::btree(record),
        HASH => indexes::hash(record),
        GIN => indexes::gin(record),
        GIST => indexes::gist(record),
        SPGIST => indexes::spgist(record),
        BRIN => indexes::brin(record),
        SEQUENCE => {
            // The relation, and a row with its header.
            main_bytes_min(record, 12 + crate::heap_tuple::HEADER_BYTES)?;
            blocks(record, &[NEW])
        }
        GENERIC => {
            main_bytes(record, 0)?;
            blocks_by_id(record, 0, |_| PAGE.optional().with(Content::Overwrites))
        }
        _ => state::check(record),
    }
}
