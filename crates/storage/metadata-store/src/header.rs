//! Properties of the whole store, through which later releases can extend format 2 without another migration.

use serde::Deserialize;

use crate::error::StoreError;

/// The value of the key `header`. An absent key or field has its default, and unknown fields are ignored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// The epochs that this store may assign.
    pub(crate) epoch_share: EpochShare,
    /// Features without which a build must not use the store. This build has none.
    required_features: Vec<String>,
}

impl Header {
    /// Fails if the store needs something that this build lacks.
    pub(crate) fn require_supported(self) -> Result<(), StoreError> {
        match self.required_features.is_empty() {
            true => Ok(()),
            false => Err(StoreError::Features(self.required_features)),
        }
    }
}

/// One region's share of the epochs: those that leave the remainder `index` when divided by `count`. Shares interleave
/// because the epochs of a volume must rise even when it moves to another region and back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
pub(crate) struct EpochShare {
    index: u64,
    count: u64,
}

impl Default for EpochShare {
    fn default() -> EpochShare {
        EpochShare { index: 0, count: 1 }
    }
}

impl EpochShare {
    /// The lowest epoch of the share above `last`; `None` if the share is invalid or has no such epoch.
    pub(crate) fn next_after(self, last: u64) -> Option<u64> {
        if self.count <= self.index {
            return None;
        }
        let candidate = (last - last % self.count).checked_add(self.index)?;
        match last < candidate {
            true => Some(candidate),
            false => candidate.checked_add(self.count),
        }
    }
}
