//! What a writer does next, given the group's record and what the other writers report.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::group::{Group, Slot};

/// How long the other writers leave a recovery to the first one, which often needs no fork for it.
const FIRST_WRITER_GRACE: Duration = Duration::from_secs(1);
/// How long a silent member may turn out to be serving, before a recovery fences it.
const SILENCE_GRACE: Duration = Duration::from_secs(3);
/// How long a server without a majority tries to continue.
const ISOLATION_MAX: Duration = Duration::from_secs(20);
/// How long a server may take to catch up.
const JOIN_MAX: Duration = Duration::from_secs(120);
/// How long a writer without a write quorum may delay those that have one.
const QUORUM_LOSS_MAX: Duration = Duration::from_secs(3);
/// How long the volume of an absent writer stays a member.
pub const ABSENCE_MAX: Duration = Duration::from_secs(10);

/// How far a writer is.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// It has no server.
    #[default]
    Waiting,
    /// It fences the members, or starts the first server of a term.
    Recovering,
    /// It forks a volume, or catches up.
    Joining,
    /// Its server is part of the majority.
    Serving,
    /// Its server has lost the majority.
    Isolated,
    /// It, or its server, does not answer in time.
    Silent,
    /// Its process does not run.
    Absent,
}

/// What a writer says about itself.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// Its name.
    pub name: String,
    /// How far it is.
    pub phase: Phase,
    /// The term of its server.
    pub term: u64,
    /// The epoch of its server.
    pub epoch: Option<u64>,
    /// Whether its volume has a write quorum.
    pub has_quorum: bool,
}

/// The next step of a writer without a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Entry {
    /// It looks again.
    Wait,
    /// It forks the volume of this writer.
    Join(String),
    /// It begins a term.
    Recover,
}

/// The next step of a writer with a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Duty {
    /// It looks again.
    Continue,
    /// It kills its server, for this reason.
    Leave(&'static str),
    /// It fences the other members, and becomes the majority.
    ContinueAlone,
}

/// The group as one writer sees it.
pub struct View {
    /// The record.
    pub group: Group,
    /// The other writers.
    pub peers: Vec<Report>,
}

impl View {
    /// `waited` is the time since another writer was last seen to make progress.
    pub fn entry(&self, is_first: bool, waited: Duration) -> Entry {
        let is_running = self.group.recoverer.is_none() && self.group.backtrack.is_none();
        if let Some(donor) = self.senior().filter(|_| is_running) {
            return Entry::Join(donor.name.clone());
        }
        let may_be_serving = is_running && self.members_in(Phase::Silent).next().is_some();
        let grace = if may_be_serving { SILENCE_GRACE } else { Duration::ZERO }
            + if is_first { Duration::ZERO } else { FIRST_WRITER_GRACE };
        if self.has_progress() || waited < grace {
            Entry::Wait
        } else {
            Entry::Recover
        }
    }

    /// Whether another writer is restoring the service.
    pub fn has_progress(&self) -> bool {
        let is_recoverer = |peer: &Report| {
            let has_claimed = self.group.recoverer.as_ref() == Some(&peer.name);
            peer.phase == Phase::Recovering && (has_claimed || peer.term == self.group.term)
        };
        let may_continue = |peer: &Report| peer.term == self.group.term;
        self.peers.iter().any(is_recoverer) || self.members_in(Phase::Isolated).any(may_continue)
    }

    /// `lasted` is the time for which `own` has had its phase and its quorum.
    pub fn duty(&self, own: &Report, lasted: Duration) -> Duty {
        let is_member = own.epoch.and_then(|epoch| self.group.slot_of(epoch)).is_some();
        let may_have_majority = self.senior().is_some() || 1 < self.members_in(Phase::Silent).count();
        match own.phase {
            _ if self.group.backtrack.is_some() => Duty::Leave("the cluster is being backtracked"),
            _ if self.group.term != own.term || !is_member => Duty::Leave("another writer has fenced this one"),
            Phase::Joining if JOIN_MAX < lasted => Duty::Leave("it has not caught up with the other writers"),
            Phase::Isolated if may_have_majority && lasted < SILENCE_GRACE => Duty::Continue,
            Phase::Isolated if self.senior().is_some() || ISOLATION_MAX < lasted => {
                Duty::Leave("it has lost its connection to the other writers")
            }
            Phase::Isolated => Duty::ContinueAlone,
            _ if !own.has_quorum
                && QUORUM_LOSS_MAX < lasted
                && self.members_in(Phase::Serving).any(|peer| peer.has_quorum) =>
            {
                Duty::Leave("it has lost its write quorum, and would delay the other writers")
            }
            _ => Duty::Continue,
        }
    }

    /// Whether this writer has been serving for the longest time.
    pub fn is_leading(&self, own: &Report) -> bool {
        own.phase == Phase::Serving && self.senior().is_none_or(|other| own.epoch < other.epoch)
    }

    /// A member whose writer has no server that answers. Only the longest-serving writer gets one, and releases it after [`ABSENCE_MAX`].
    pub fn absent_member(&self, own: &Report) -> Option<Slot> {
        let is_active = |peer: &&Report| !matches!(peer.phase, Phase::Waiting | Phase::Silent | Phase::Absent);
        let is_present = |name: &str| {
            self.peers
                .iter()
                .filter(is_active)
                .chain([own])
                .any(|one| one.name == name)
        };
        let mut members = self.group.members.iter().filter(|_| self.is_leading(own));
        members
            .find(|(_, member)| !is_present(&member.name))
            .map(|(slot, _)| *slot)
    }

    /// The other writer that has been serving for the longest time.
    fn senior(&self) -> Option<&Report> {
        let serving = self
            .members_in(Phase::Serving)
            .filter(|peer| peer.term == self.group.term);
        serving.min_by_key(|peer| peer.epoch)
    }

    fn members_in(&self, phase: Phase) -> impl Iterator<Item = &Report> {
        let is_member = |peer: &&Report| self.group.members.values().any(|member| member.name == peer.name);
        self.peers
            .iter()
            .filter(is_member)
            .filter(move |peer| peer.phase == phase)
    }
}

#[cfg(test)]
mod tests {
    use super::super::group::Member;
    use super::Phase::{Absent, Isolated, Joining, Recovering, Serving, Silent, Waiting};
    use super::*;

    /// The report and the view of the first of these writers.
    fn view(phases: &[Phase]) -> (Report, View) {
        let (mut group, mut peers) = (Group::default(), Vec::new());
        for (number, phase) in (0..).zip(phases) {
            let (name, epoch) = (number.to_string(), Some(number));
            group.members.insert(
                Slot(number),
                Member {
                    name: name.clone(),
                    epoch,
                    ..Member::default()
                },
            );
            peers.push(Report {
                name,
                phase: *phase,
                term: 0,
                epoch,
                has_quorum: true,
            });
        }
        (peers.remove(0), View { group, peers })
    }

    #[test]
    fn a_writer_recovers_only_if_no_other_serves_or_is_about_to() {
        let entry = |phases, seconds| view(phases).1.entry(true, Duration::from_secs(seconds));
        assert_eq!(
            entry(&[Waiting, Absent, Serving, Serving], 0),
            Entry::Join("2".to_owned())
        );
        assert_eq!(entry(&[Waiting, Absent, Joining], 0), Entry::Recover);
        assert_eq!(entry(&[Waiting, Isolated], 60), Entry::Wait);
        assert_eq!(entry(&[Waiting, Recovering], 60), Entry::Wait);
        assert_eq!(entry(&[Waiting, Silent], 0), Entry::Wait);
        assert_eq!(entry(&[Waiting, Silent], 4), Entry::Recover);
    }

    #[test]
    fn a_minority_leaves_unless_there_is_no_majority() {
        let duty = |phases, seconds| {
            let (own, view) = view(phases);
            view.duty(&own, Duration::from_secs(seconds))
        };
        assert_eq!(duty(&[Isolated, Silent], 0), Duty::ContinueAlone);
        assert_eq!(duty(&[Isolated, Isolated], 0), Duty::ContinueAlone);
        assert_eq!(duty(&[Isolated, Silent, Silent], 0), Duty::Continue);
        assert_eq!(duty(&[Isolated, Silent, Silent], 4), Duty::ContinueAlone);
        assert!(matches!(duty(&[Isolated, Serving, Serving], 4), Duty::Leave(_)));
        assert_eq!(duty(&[Serving, Absent, Serving], 60), Duty::Continue);
    }
}
