//! What PostgreSQL's redo of a record does on a standby, besides changing the pages that the record refers to.
//!
//! A reader that has none of those pages skips the record, but must not skip that.

use crate::marks::FIRST_TRANSACTION;
use crate::resource_manager::{BRIN, BTREE, GENERIC, GIN, GIST, HASH, HEAP, HEAP2, SEQUENCE, SPGIST, XLOG};

/// `VISIBILITYMAP_ALL_FROZEN`, and that with `VISIBILITYMAP_ALL_VISIBLE`.
const FROZEN: u8 = 0b10;
const BOTH: u8 = 0b11;

/// See the module.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SideEffect {
    /// Nothing.
    None,
    /// It ends queries to which this transaction may still be running (`ResolveRecoveryConflictWithSnapshot`).
    Conflict(u32),
    /// It clears these bits of the visibility map: for its first block, and for its last one.
    ClearsVisibility([u8; 2]),
    /// Something else, or it is not known.
    Other,
}

impl SideEffect {
    /// Of a record that refers to pages, by its header's resource manager and `info`, and its main data.
    pub fn of(resource_manager: u8, info: u8, data: &[u8]) -> SideEffect {
        let transaction_at = |at: usize| Some(u32::from_le_bytes(*data.get(at..)?.first_chunk()?));
        let conflict = |transaction: Option<u32>| transaction.map_or(SideEffect::Other, SideEffect::Conflict);
        // The byte at `at` has a flag for the first block, and perhaps one for the last.
        let clearing = |at: usize, flags: [u8; 2], bits: u8| match data
            .get(at)
            .map(|byte| flags.map(|flag| if byte & flag == 0 { 0 } else { bits }))
        {
            Some([0, 0]) => SideEffect::None,
            Some(cleared) => SideEffect::ClearsVisibility(cleared),
            None => SideEffect::Other,
        };
        let before = |cutoff: u32| {
            if cutoff <= FIRST_TRANSACTION {
                u32::MAX
            } else {
                cutoff - 1
            }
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
            // PRUNE and VISIBLE, DELETE, VACUUM_ONE_PAGE, DELETE; FREEZE_PAGE; VACUUM_REDIRECT.
            (HEAP2, 0x10 | 0x40) | (BTREE, 0x70) | (HASH, 0xC0) | (GIST, 0x10) => conflict(transaction_at(0)),
            (HEAP2, 0x30) => conflict(transaction_at(0).map(before)),
            (SPGIST, 0x80) => conflict(transaction_at(4)),
            // FPI, CONFIRM, VACUUM.
            (XLOG, 0xB0) | (HEAP, 0x50) | (HEAP2, 0x20) => SideEffect::None,
            (BTREE | HASH | GIN | GIST | SEQUENCE | SPGIST | BRIN | GENERIC, _) => SideEffect::None,
            _ => SideEffect::Other,
        }
    }
}
