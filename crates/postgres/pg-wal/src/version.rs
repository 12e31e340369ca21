//! How the WAL differs between major versions. No other module of this crate compares versions.

mod pruning;

use pg_version::Major::{self, V15, V16, V17, V18};

use crate::resource_manager::{BTREE, GIST, HASH, HEAP2, SPGIST, XLOG};
use crate::unaligned::{Data, TooShort};

pub use pruning::{Compaction, FreezePlan, Pruning};

/// The sizes and offsets that depend on the version, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Format {
    /// `XLOG_PAGE_MAGIC`.
    pub page_magic: u16,
    /// The version byte of a stored record.
    pub(crate) version_byte: u8,
    /// The number of a transaction status page.
    pub status_page_bytes: usize,
    /// `xl_xact_stats_item`.
    pub(crate) statistics_item_bytes: usize,
    /// `xl_end_of_recovery`.
    pub end_of_recovery_bytes: usize,
    /// `SizeOfBtreeDelete`.
    pub btree_delete_bytes: usize,
    /// `SizeOfGistxlogDelete`.
    pub gist_delete_bytes: usize,
    /// `SizeOfSpgxlogVacuumRedirect`.
    pub spgist_redirect_bytes: usize,
    /// The flags that `xl_heap_visible` may have.
    pub visible_flags: u8,
    /// Whether a checkpoint records `wal_level`.
    pub(crate) checkpoint_has_wal_level: bool,
    /// Whether `xl_heap_inplace` carries invalidation messages.
    pub inplace_has_invalidations: bool,
}

const FORMAT_15: Format = Format {
    page_magic: 0xD110,
    version_byte: 0,
    status_page_bytes: 4,
    statistics_item_bytes: 12,
    end_of_recovery_bytes: 16,
    btree_delete_bytes: 8,
    gist_delete_bytes: 6,
    spgist_redirect_bytes: 8,
    visible_flags: 0b011,
    checkpoint_has_wal_level: false,
    inplace_has_invalidations: false,
};
/// Each record that can conflict with a query says whether its relation is a catalog.
const FORMAT_16: Format = Format {
    page_magic: 0xD113,
    version_byte: 16,
    btree_delete_bytes: 9,
    gist_delete_bytes: 8,
    spgist_redirect_bytes: 10,
    visible_flags: 0b111,
    ..FORMAT_15
};
const FORMAT_17: Format = Format {
    page_magic: 0xD116,
    version_byte: 17,
    status_page_bytes: 8,
    end_of_recovery_bytes: 24,
    checkpoint_has_wal_level: true,
    ..FORMAT_16
};
const FORMAT_18: Format = Format {
    page_magic: 0xD118,
    version_byte: 18,
    statistics_item_bytes: 16,
    inplace_has_invalidations: true,
    ..FORMAT_17
};

impl Format {
    /// The format that this version writes.
    #[inline]
    pub const fn of(major: Major) -> &'static Format {
        match major {
            V15 => &FORMAT_15,
            V16 => &FORMAT_16,
            V17 => &FORMAT_17,
            V18 => &FORMAT_18,
        }
    }
}

/// The version whose format satisfies `is_it`.
#[inline]
pub(crate) fn find(is_it: impl Fn(&Format) -> bool) -> Option<Major> {
    Major::ALL.into_iter().find(|major| is_it(Format::of(*major)))
}

/// The codes and names of a resource manager's operations that not every version has.
pub(crate) fn own_operations(major: Major, manager: u8) -> &'static [(u8, &'static str)] {
    match (manager, major) {
        (XLOG, V17 | V18) => &[(0xE0, "CHECKPOINT_REDO")],
        (HEAP2, V15 | V16) => &[(0x10, "PRUNE"), (0x20, "VACUUM"), (0x30, "FREEZE_PAGE")],
        (HEAP2, V17 | V18) => &[
            (0x10, "PRUNE_ON_ACCESS"),
            (0x20, "PRUNE_VACUUM_SCAN"),
            (0x30, "PRUNE_VACUUM_CLEANUP"),
        ],
        _ => &[],
    }
}

/// The number of tuples in `xl_hash_vacuum_one_page`.
pub(crate) fn hash_vacuum_count(major: Major, data: Data<'_>) -> Result<i32, TooShort> {
    match major {
        V15 => data.i32(4),
        V16 | V17 | V18 => data.u16(4).map(i32::from),
    }
}

/// The snapshot conflict horizon of a record that refers to pages, if it has one, and whether the relation is a catalog.
pub(crate) fn conflict(
    major: Major,
    manager: u8,
    operation: u8,
    data: Data<'_>,
) -> Result<Option<(u32, bool)>, TooShort> {
    // The offset of the horizon, and the offset and bit of the flag.
    let (horizon_at, flag_at, bit) = match (manager, operation, major) {
        (HEAP2, 0x10..=0x30, V17 | V18) if data.u8(1)? & pruning::HAS_HORIZON == 0 => return Ok(None),
        (HEAP2, 0x10..=0x30, V17 | V18) => (2, 1, 1),
        // FREEZE_PAGE has the cutoff, which follows the horizon (`TransactionIdRetreat`).
        (HEAP2, 0x30, V15) => {
            let horizon = match data.u32(0)? {
                ..=3 => u32::MAX,
                cutoff => cutoff - 1,
            };
            return Ok(Some((horizon, false)));
        }
        // PRUNE and DELETE; FREEZE_PAGE, VACUUM_ONE_PAGE and DELETE; VISIBLE; VACUUM_REDIRECT.
        (HEAP2, 0x10, _) | (BTREE, 0x70, _) => (0, 8, 0),
        (HEAP2, 0x30, _) | (HASH, 0xC0, _) | (GIST, 0x10, _) => (0, 6, 0),
        (HEAP2, 0x40, _) => (0, 4, 2),
        (SPGIST, 0x80, _) => (4, 8, 0),
        _ => return Ok(None),
    };
    Ok(Some((data.u32(horizon_at)?, V16 <= major && data.bit(flag_at, bit)?)))
}
