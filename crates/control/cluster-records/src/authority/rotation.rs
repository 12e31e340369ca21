//! The state machine that replaces the certificate authority while the hosts keep talking.
//!
//! Invariant: a phase begins only when all members have installed the previous one, and hosts in adjacent phases trust each other.

use std::collections::BTreeSet;

use host_link::Authority;
use serde::{Deserialize, Serialize};

/// The record in the metadata store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuthorityRecord {
    /// Counts the changes of phase.
    pub generation: u64,
    /// The authority that signs certificates.
    pub signer: Authority,
    /// The progress of a rotation.
    pub phase: Phase,
    /// The hosts and the other regions that have installed this phase of a rotation.
    pub confirmed: BTreeSet<String>,
}

/// The steps of a rotation, in their order.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// No rotation is in progress.
    Stable,
    /// The hosts begin to trust this new authority.
    Trusting(Authority),
    /// The hosts replace their certificates, and still trust this old authority.
    Reissuing(Authority),
    /// The hosts stop trusting the old authority.
    Retiring,
}

impl AuthorityRecord {
    pub(super) fn new(signer: Authority) -> AuthorityRecord {
        AuthorityRecord {
            generation: 1,
            signer,
            phase: Phase::Stable,
            confirmed: BTreeSet::new(),
        }
    }

    /// Whether a rotation is in progress.
    pub fn is_rotating(&self) -> bool {
        self.phase != Phase::Stable
    }

    /// The certificates that other regions have to trust, in PEM format.
    pub fn certificates(&self) -> String {
        [&self.signer]
            .into_iter()
            .chain(self.also_trusted())
            .map(Authority::certificate)
            .collect()
    }

    /// The authority that hosts trust in addition to the signer.
    pub(super) fn also_trusted(&self) -> Option<&Authority> {
        match &self.phase {
            Phase::Trusting(other) | Phase::Reissuing(other) => Some(other),
            Phase::Stable | Phase::Retiring => None,
        }
    }

    /// Begins a rotation, unless one is in progress.
    pub(super) fn begin(&mut self, successor: Authority) {
        if !self.is_rotating() {
            self.enter(Phase::Trusting(successor));
        }
    }

    /// Notes that a host has installed the current phase, and enters the next one if all members have.
    pub(super) fn confirm(&mut self, host: &str, members: &BTreeSet<String>) {
        if !self.is_rotating() {
            return;
        }
        self.confirmed.insert(host.to_owned());
        if members.is_subset(&self.confirmed) {
            let next = match &self.phase {
                Phase::Trusting(new) => Phase::Reissuing(std::mem::replace(&mut self.signer, new.clone())),
                Phase::Reissuing(_) => Phase::Retiring,
                Phase::Retiring | Phase::Stable => Phase::Stable,
            };
            self.enter(next);
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.generation, self.phase) = (self.generation + 1, phase);
        self.confirmed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rotation_waits_for_every_member_and_adjacent_phases_trust_each_other() {
        let [old, new, ignored] = [(); 3].map(|()| Authority::generate("0123").unwrap());
        let members = BTreeSet::from(["host-1", "host-2"].map(str::to_owned));
        let mut record = AuthorityRecord::new(old);
        let mut history = vec![record.clone()];
        record.begin(new.clone());
        while record.is_rotating() {
            history.push(record.clone());
            record.begin(ignored.clone());
            record.confirm("host-1", &members);
            record.confirm("host-1", &members);
            assert_eq!(record.generation, history.len() as u64);
            record.confirm("host-2", &members);
        }
        assert_eq!((&record.signer, record.also_trusted()), (&new, None));
        history.push(record);
        let trusts = |one: &AuthorityRecord, other: &AuthorityRecord| {
            one.signer == other.signer || one.also_trusted() == Some(&other.signer)
        };
        for pair in history.windows(2) {
            assert!(trusts(&pair[0], &pair[1]) && trusts(&pair[1], &pair[0]));
        }
    }
}
