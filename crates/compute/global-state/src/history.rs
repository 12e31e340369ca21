//! Which regions have written the log, and from where on.

use serde::{Deserialize, Serialize};
use units::{Epoch, Lsn};

use crate::config::TERMS_MAX;
use crate::serialization::{epoch, text};

/// The period in which one region is the primary. It can span many writer epochs of that region.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Term {
    /// The epoch in which the term was decided. It identifies the term, because no two regions take the same epoch.
    #[serde(with = "epoch")]
    pub epoch: Epoch,
    /// The epoch of the latest failover up to and including this term, or zero.
    #[serde(with = "epoch")]
    pub failover_epoch: Epoch,
    /// The region that writes.
    pub primary: String,
    /// Its member ID, because a region can be removed and admitted again. `None` stands for the region's first member.
    pub member: Option<String>,
    /// The term keeps the earlier log up to here, which is the end of a flush and of a record.
    #[serde(with = "text")]
    pub start: Lsn,
    /// When the flush that ends at `start` was written, by its writer's clock. No decision depends on it.
    pub start_written_at_us: u64,
}

impl Term {
    pub(crate) fn belongs_to(&self, region: &str, member: &str) -> bool {
        self.primary == region && self.member.as_ref().is_none_or(|own| own == member)
    }
}

/// The terms that have produced one log, oldest first. It is never empty, and its epochs rise.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "Vec<Term>")]
pub struct History(Vec<Term>);

impl TryFrom<Vec<Term>> for History {
    type Error = &'static str;

    fn try_from(terms: Vec<Term>) -> Result<History, Self::Error> {
        let is_valid = !terms.is_empty()
            && terms.is_sorted_by(|earlier, later| earlier.epoch < later.epoch)
            && terms.iter().all(|term| term.failover_epoch <= term.epoch);
        is_valid
            .then_some(History(terms))
            .ok_or("a history needs at least one term, and rising epochs")
    }
}

impl History {
    /// The history of a cluster that has just become a global database.
    pub fn new(primary: String) -> History {
        History(vec![Term {
            epoch: Epoch::ZERO,
            failover_epoch: Epoch::ZERO,
            primary,
            member: None,
            start: Lsn::ZERO,
            start_written_at_us: 0,
        }])
    }

    /// The latest term.
    pub fn current(&self) -> &Term {
        self.0.last().expect("a history is never empty")
    }

    /// Of two histories, the one with the higher rank prevails. A failover outranks every switchover that did not know of it.
    pub fn rank(&self) -> (Epoch, Epoch) {
        (self.current().failover_epoch, self.current().epoch)
    }

    /// The LSN up to which the logs of both histories are equal.
    pub fn common_end(&self, other: &History) -> Lsn {
        let Some(common) = self.0.iter().rfind(|term| other.contains(term.epoch)) else {
            return Lsn::ZERO;
        };
        // A lagging region's failover can start below the start of the term before it.
        let later = self.0.iter().chain(&other.0).filter(|term| common.epoch < term.epoch);
        later.map(|term| term.start).min().unwrap_or(Lsn::MAX)
    }

    pub(crate) fn previous(&self) -> Option<&Term> {
        self.0.iter().nth_back(1)
    }

    pub(crate) fn contains(&self, term: Epoch) -> bool {
        self.0.binary_search_by_key(&term, |known| known.epoch).is_ok()
    }

    pub(crate) fn extended(&self, term: Term) -> History {
        assert!(self.current().epoch < term.epoch, "the epochs of a history rise");
        let kept = &self.0[self.0.len().saturating_sub(TERMS_MAX - 1)..];
        History(kept.iter().cloned().chain([term]).collect())
    }
}
