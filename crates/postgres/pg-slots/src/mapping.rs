//! Where a rewrite of a catalog, such as `VACUUM FULL pg_class`, has moved the rows that decoding may still need.
//!
//! Source: rewriteheap.c (`heap_xlog_logical_rewrite`) of PostgreSQL 15.

use bytes::{Buf, Bytes};
use units::Lsn;
use wire_format::{CodecError, layout};

/// The size of `xl_heap_rewrite_mapping`.
const HEADER_BYTES: usize = 40;

/// A part of a file in `pg_logical/mappings`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mapping {
    /// Where the rewrite began. A slot that restarts above it does not need the file.
    pub(crate) start: Lsn,
    database: u32,
    relation: u32,
    mapped_transaction: u32,
    rewriting_transaction: u32,
    pub(crate) offset: u64,
    pub(crate) rows: Bytes,
}

layout! { struct Mapping { start, database, relation, mapped_transaction, rewriting_transaction, offset, rows } }

impl Mapping {
    /// Decodes the data of a `Heap2/REWRITE` record that this transaction has written.
    pub fn decode(rewriting_transaction: u32, data: &[u8]) -> Result<Mapping, CodecError> {
        let parts = data.split_at_checked(HEADER_BYTES);
        let (mut header, rows) = parts.ok_or(CodecError::Malformed("rewrite mapping"))?;
        let [mapped_transaction, database, relation, _padding] = [(); 4].map(|()| header.get_u32_le());
        let [offset, _count, start] = [(); 3].map(|()| header.get_u64_le());
        Ok(Mapping {
            start: Lsn::from_raw(start),
            database,
            relation,
            mapped_transaction,
            rewriting_transaction,
            offset,
            rows: Bytes::copy_from_slice(rows),
        })
    }

    /// Where the rewrite began that a file of this name belongs to.
    pub fn start_of(file_name: &str) -> Option<Lsn> {
        file_name.split('-').nth(3)?.replace('_', "/").parse().ok()
    }

    /// `LOGICAL_REWRITE_FORMAT`.
    pub(crate) fn file_name(&self) -> String {
        let (high, low) = (self.start.raw() >> 32, self.start.raw() as u32);
        format!(
            "map-{:x}-{:x}-{high:X}_{low:X}-{:x}-{:x}",
            self.database, self.relation, self.mapped_transaction, self.rewriting_transaction
        )
    }
}
