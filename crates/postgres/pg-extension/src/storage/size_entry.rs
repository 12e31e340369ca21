//! What is known of a fork's size.

use units::{ForkKey, Lsn};

use crate::memory::fixed_table::FixedTable;

/// A partition of the table.
pub type SizesTable<'a> = FixedTable<'a, ForkKey, SizeEntry>;

/// What is known about a fork.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SizeEntry {
    /// How many blocks it has; `None` if there is no such fork.
    pub blocks: Option<u32>,
    /// Whether it belongs to an unlogged relation, and lies in a file of the cluster: then `blocks` means nothing.
    pub local: bool,
    /// Whether this instance changed it, and the volume may not know that yet.
    pub changed: bool,
    /// Where the log ended at the last change.
    pub changed_at: Lsn,
    /// For `borealis.compare`: whether md's file has the same pages.
    pub in_files: bool,
}

impl SizeEntry {
    /// What the volume says about a fork.
    pub fn from_volume(blocks: Option<u32>, local: bool) -> SizeEntry {
        SizeEntry {
            blocks,
            local,
            changed: false,
            changed_at: Lsn::ZERO,
            in_files: false,
        }
    }

    /// Whether the volume says the same.
    pub(crate) fn is(&self, volume: SizeEntry) -> bool {
        self.local == volume.local && (self.local || self.blocks == volume.blocks)
    }
}
