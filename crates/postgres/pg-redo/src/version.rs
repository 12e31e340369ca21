//! Where redo treats the same record differently by major version. The formats of records are in [`pg_wal::version`].

use pg_wal::Major;

/// Whether `btree_xlog_vacuum` resets the vacuum cycle of its page.
pub(crate) fn btree_vacuum_resets_cycle(major: Major) -> bool {
    Major::V18 <= major
}

/// Whether `hash_xlog_squeeze_page` sets the LSN of the receiving page even if nothing on it changes.
pub(crate) fn hash_squeeze_always_sets_lsn(major: Major) -> bool {
    major <= Major::V16
}
