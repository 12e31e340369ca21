//! The record that a cluster's writers share, and its transitions. Each is stored by compare-and-swap.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A place for one volume in the metadata store. Except for [`Slot::CLUSTER`], no slot is used twice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Slot(pub u64);

impl Slot {
    /// The slot that every cluster has. It belongs to the first writer, and keeps the timelines that backtracks abandon.
    pub const CLUSTER: Slot = Slot(0);
}

/// The end of a flush, where a fork can begin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Point {
    /// The ID of the volume.
    pub volume: String,
    /// The epoch that wrote the flush.
    pub epoch: u64,
    /// Its end.
    pub lsn: u64,
}

/// A volume that may have the only copy of an acknowledged commit.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The instance that writes to it.
    pub name: String,
    /// The ID of the volume.
    pub volume: String,
    /// The epoch of its server, once one may start.
    pub epoch: Option<u64>,
}

/// A request for a backtrack, which the next recovery carries out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Backtrack {
    /// The state to return to.
    pub to: Point,
    /// The volume that an undo returns to, once that is the only member.
    pub abandons: Option<String>,
}

/// Why a procedure has stopped. The writer looks at the group again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Conflict {
    /// A condition of a transition does not hold any more.
    #[error("another writer has changed the group")]
    Changed,
    /// The state that was to replace a volume lacks some of its commits.
    #[error("a fenced volume has later commits")]
    Behind,
}

/// See the module.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    /// Raised by each recovery. Positions can be compared only within one term.
    pub term: u64,
    /// The instance that has begun this term's recovery, until that is complete.
    pub recoverer: Option<String>,
    /// The volumes that count. There is always one.
    pub members: BTreeMap<Slot, Member>,
    /// The slot that each joining instance is filling.
    pub planned: BTreeMap<String, Slot>,
    /// The pending backtrack.
    pub backtrack: Option<Backtrack>,
    /// The job that has requested the last backtrack.
    pub backtrack_job: Option<String>,
    /// Why the last backtrack was refused.
    pub refusal: Option<String>,
}

/// A cluster that has had one writer so far.
impl Default for Group {
    fn default() -> Group {
        Group {
            term: 0,
            recoverer: None,
            members: BTreeMap::from([(Slot::CLUSTER, Member::default())]),
            planned: BTreeMap::new(),
            backtrack: None,
            backtrack_job: None,
            refusal: None,
        }
    }
}

fn require(condition: bool) -> Result<(), Conflict> {
    condition.then_some(()).ok_or(Conflict::Changed)
}

impl Group {
    /// Whether the volume in a slot has to be kept. The slot must have existed before the record was read.
    pub fn needs(&self, slot: Slot) -> bool {
        let is_planned = self.planned.values().any(|planned| *planned == slot);
        slot == Slot::CLUSTER || self.members.contains_key(&slot) || is_planned || self.backtrack.is_some()
    }

    /// The slot of the member whose server has this epoch.
    pub fn slot_of(&self, epoch: u64) -> Option<Slot> {
        let mut members = self.members.iter();
        members.find_map(|(slot, member)| (member.epoch == Some(epoch)).then_some(*slot))
    }

    /// Requests a backtrack, unless one is pending.
    pub fn request_backtrack(&mut self, job: &str, to: Point) -> Result<(), Conflict> {
        require(self.backtrack.is_none())?;
        self.backtrack_job = Some(job.to_owned());
        (self.backtrack, self.refusal) = (Some(Backtrack { to, abandons: None }), None);
        Ok(())
    }

    /// Permits a server to start on a volume that was opened in `epoch`. Any later recovery or release then fences that epoch.
    pub fn confirm(&mut self, term: u64, volume: &str, epoch: u64) -> Result<(), Conflict> {
        self.require_established(term)?;
        let mut members = self.members.values_mut();
        let member = members.find(|member| member.volume == volume && member.epoch.is_none());
        member.ok_or(Conflict::Changed)?.epoch = Some(epoch);
        Ok(())
    }

    /// Begins the term after `seen`. Until it is established, no server starts and no member leaves.
    pub(super) fn claim(&mut self, seen: u64, name: &str) -> Result<(), Conflict> {
        self.require_term(seen)?;
        (self.term, self.recoverer) = (seen + 1, Some(name.to_owned()));
        self.planned.clear();
        Ok(())
    }

    /// Completes a recovery with the only member.
    pub(super) fn establish(&mut self, term: u64, slot: Slot, member: Member) -> Result<(), Conflict> {
        self.require_term(term)?;
        assert!(self.needs(slot), "the volume of a recovery is never collected");
        (self.recoverer, self.members) = (None, BTreeMap::from([(slot, member)]));
        self.planned.clear();
        Ok(())
    }

    pub(super) fn plan(&mut self, term: u64, name: &str, slot: Slot) -> Result<(), Conflict> {
        self.require_term(term)?;
        self.planned.insert(name.to_owned(), slot);
        Ok(())
    }

    /// Adds the fork of a joining instance.
    pub(super) fn admit(&mut self, term: u64, slot: Slot, member: Member) -> Result<(), Conflict> {
        self.require_established(term)?;
        require(slot == Slot::CLUSTER || self.planned.remove(&member.name) == Some(slot))?;
        require(self.members.insert(slot, member).is_none())
    }

    /// Removes a member that is as it was before it was fenced.
    pub(super) fn remove(&mut self, slot: Slot, fenced: &Member) -> Result<(), Conflict> {
        require(self.members.remove(&slot).as_ref() == Some(fenced))
    }

    pub(super) fn require_term(&self, term: u64) -> Result<(), Conflict> {
        require(self.term == term)
    }

    pub(super) fn require_established(&self, term: u64) -> Result<(), Conflict> {
        require(self.term == term && self.recoverer.is_none())
    }

    /// The record after a transition.
    pub fn after(&self, change: impl FnOnce(&mut Group) -> Result<(), Conflict>) -> Result<Group, Conflict> {
        let mut next = self.clone();
        change(&mut next)?;
        assert!(self.term <= next.term, "no term is used twice");
        assert!(!next.members.is_empty(), "a volume has the acknowledged commits");
        Ok(next)
    }
}
