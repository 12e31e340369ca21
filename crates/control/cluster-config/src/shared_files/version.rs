//! The versions of one file, and the three-way decision between the local file, its last synchronized version and the store's.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// Versions that are further apart than this are ordered by their numbers alone.
const ANCESTRY_MAX: usize = 16;

/// Identifies the content of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Digest(u64);

/// One version of a file.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Version {
    /// Counted from 1.
    pub(super) number: u64,
    /// `None` if this version has deleted the file.
    pub(super) digest: Option<Digest>,
    /// A hash chain over this version and its predecessors, newest first. A store that went back in time uses numbers twice.
    ancestry: Vec<Digest>,
}

/// What a host does about one file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Action {
    /// The local file is the store's version.
    Keep,
    /// The local file is newer.
    Publish,
    /// The store's version is newer.
    Download,
    /// Each has a change that the other lacks.
    Conflict,
}

impl Digest {
    pub(super) fn of(bytes: &[u8]) -> Digest {
        let hash = Sha256::digest(bytes);
        Digest(u64::from_le_bytes(std::array::from_fn(|index| hash[index])))
    }
}

impl Version {
    /// The version that a file with this content has if it was derived from `base`.
    pub(super) fn derived(base: Option<&Version>, digest: Option<Digest>) -> Version {
        let mut version = base.cloned().unwrap_or_default();
        if version.digest != digest {
            let link =
                [version.ancestry.first().copied(), digest].map(|part| part.map_or(0, |part| part.0).to_le_bytes());
            version.ancestry.insert(0, Digest::of(link.as_flattened()));
            version.ancestry.truncate(ANCESTRY_MAX);
            (version.number, version.digest) = (version.number + 1, digest);
        }
        version
    }

    /// Whether this is `other`, or was derived from it.
    fn includes(&self, other: &Version) -> bool {
        self.number.checked_sub(other.number).is_some_and(|distance| {
            let ancestor = self.ancestry.get(distance as usize);
            ancestor.is_none() || ancestor == other.ancestry.first()
        })
    }
}

/// `base` is the version that this host has last synchronized. A `local` of `None` means that the file does not exist.
pub(super) fn decide(local: Option<Digest>, base: Option<&Version>, stored: Option<&Version>) -> Action {
    match (base, stored) {
        (_, None) if local.is_none() => Action::Keep,
        (_, None) => Action::Publish,
        (Some(base), Some(stored)) if base.includes(stored) && (base != stored || local != base.digest) => {
            Action::Publish
        }
        (_, Some(stored)) if local == stored.digest => Action::Keep,
        (Some(base), Some(stored)) if stored.includes(base) && local == base.digest => Action::Download,
        (None, Some(_)) if local.is_none() => Action::Download,
        _ => Action::Conflict,
    }
}
