//! The successive stores of one set of hosts. The move to etcd and every recovery begin a new incarnation.
//!
//! Invariant: all revisions of an incarnation are above those of earlier ones, so a revision that a client still holds matches nothing.

use serde::{Deserialize, Serialize};

/// The bits of a revision that count commits. The others are the incarnation.
const COMMIT_BITS: u32 = 40;
/// Each recovery moves to the next multiple of this.
const RECOVERY_STEP: u64 = 1000;

/// Identifies one store. Even numbers are redb files and odd ones are etcd clusters. The highest one supersedes all others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// The incarnation that assigned a revision.
    pub fn of_revision(revision: u64) -> Incarnation {
        Incarnation(revision >> COMMIT_BITS)
    }

    /// The incarnation that a recovery on this host begins. Two hosts that recover without knowing of each other get different ones.
    pub fn recovered_on(self, host: &str) -> Incarnation {
        let number = host
            .rsplit('-')
            .next()
            .and_then(|number| number.parse().ok())
            .unwrap_or(0_u64);
        Incarnation((self.recoveries_count() + 1) * RECOVERY_STEP + 2 * (number % (RECOVERY_STEP / 2)))
    }

    /// How many recoveries have led to it.
    pub fn recoveries_count(self) -> u64 {
        self.0 / RECOVERY_STEP
    }

    pub(crate) fn base_revision(self) -> u64 {
        self.0 << COMMIT_BITS
    }

    /// The etcd cluster that takes over from this file.
    pub(crate) fn in_etcd(self) -> Incarnation {
        Incarnation(self.0 | 1)
    }
}
