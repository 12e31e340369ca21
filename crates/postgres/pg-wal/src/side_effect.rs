//! What PostgreSQL's redo of a record does on a standby, besides changing the pages that the record refers to.
//!
//! A reader that has none of those pages skips the record, but must not skip that.

use pg_version::Major;

use crate::resource_manager::{BRIN, BTREE, GENERIC, GIN, GIST, HASH, HEAP, HEAP2, SEQUENCE, SPGIST, XLOG};
use crate::unaligned::{Data, TooShort};
use crate::version;

/// `VISIBILITYMAP_ALL_FROZEN`, and that with `VISIBILITYMAP_ALL_VISIBLE`.
const FROZEN: u8 = 0b10;
const BOTH: u8 = 0b11;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SideEffect {
    /// Nothing.
    None,
    /// It ends queries (`ResolveRecoveryConflictWithSnapshot`).
    Conflict {
        /// The queries are those to which this transaction may still be running.
        transaction: u32,
        /// Logical decoding reads the relation. Always false in PostgreSQL 15.
        is_catalog: bool,
    },
    /// It clears these bits of the visibility map: for its first block, and for its last one of the main fork.
    ClearsVisibility([u8; 2]),
    /// Something else, or it is not known.
    Other,
}

impl SideEffect {
    /// Of a record that refers to pages, by its header's resource manager and `info`, and its main data.
    pub fn of(major: Major, resource_manager: u8, info: u8, data: &[u8]) -> SideEffect {
        // The byte at `at` has a flag for the first block, and perhaps one for the last.
        let clearing = |at: usize, flags: [u8; 2], bits: u8| match data
            .get(at)
            .map(|byte| flags.map(|flag| if byte & flag == 0 { 0 } else { bits }))
        {
            Some([0, 0]) => SideEffect::None,
            Some(cleared) => SideEffect::ClearsVisibility(cleared),
            None => SideEffect::Other,
        };
        let operation = info
            & if matches!(resource_manager, HEAP | HEAP2) {
                0x70
            } else {
                0xF0
            };
        match (resource_manager, operation) {
            // INSERT; MULTI_INSERT; DELETE; LOCK and LOCK_UPDATED; UPDATE and HOT_UPDATE, whose new page is the first.
            (HEAP, 0x00) => clearing(2, [0b01, 0], BOTH),
            (HEAP2, 0x50) => clearing(0, [0b01, 0], BOTH),
            (HEAP, 0x10) => clearing(7, [0b01, 0], BOTH),
            (HEAP | HEAP2, 0x60) => clearing(7, [0b01, 0], FROZEN),
            (HEAP, 0x20 | 0x40) => clearing(7, [0b10, 0b01], BOTH),
            // FPI and CONFIRM.
            (XLOG, 0xB0) | (HEAP, 0x50) => SideEffect::None,
            (HEAP2, 0x10..=0x40) | (BTREE | HASH | GIN | GIST | SEQUENCE | SPGIST | BRIN | GENERIC, _) => {
                match version::conflict(major, resource_manager, operation, Data(data)) {
                    Ok(Some((transaction, is_catalog))) => SideEffect::Conflict {
                        transaction,
                        is_catalog,
                    },
                    Ok(None) => SideEffect::None,
                    Err(TooShort) => SideEffect::Other,
                }
            }
            _ => SideEffect::Other,
        }
    }
}
