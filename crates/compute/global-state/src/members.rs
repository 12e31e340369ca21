//! What all regions of a global database know in common.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::history::{History, Term};

/// One region's cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The name of its region.
    pub region: String,
    /// Its name in that region.
    pub cluster: String,
    /// It has left for good. Absence cannot say so, because a region may have missed an admission.
    #[serde(default)]
    pub is_removed: bool,
}

/// What operators set for the whole database. Only the primary changes it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Counts the changes.
    pub version: u64,
    /// The name of the global database.
    pub name: String,
    /// Commits wait while every secondary is further behind than this.
    pub rpo_ms: Option<u64>,
    /// The global database cannot be deleted.
    pub has_deletion_protection: bool,
}

/// The part of a record that the regions exchange.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Shared {
    /// The permanent ID of the global database.
    pub id: String,
    /// The highest-ranking history that is known.
    pub history: History,
    /// The members, by an ID that each admission draws at random.
    pub members: BTreeMap<String, Member>,
    /// The settings that came with that history.
    pub settings: Settings,
}

impl Shared {
    /// The region that writes.
    pub fn primary(&self) -> &str {
        &self.history.current().primary
    }

    /// The members that have not been removed.
    pub fn active_members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| !member.is_removed)
    }

    /// Whether a region has a member that has not been removed.
    pub fn has_region(&self, region: &str) -> bool {
        self.member_of(region).is_some()
    }

    pub(crate) fn member_of(&self, region: &str) -> Option<&String> {
        let mut active = self.members.iter().filter(|(_, member)| !member.is_removed);
        active.find(|(_, member)| member.region == region).map(|(id, _)| id)
    }

    /// Whether the primary of a term has been removed.
    pub(crate) fn is_vacant(&self, term: &Term) -> bool {
        let mut removed = self.members.iter().filter(|(_, member)| member.is_removed);
        removed.any(|(id, member)| term.belongs_to(&member.region, id))
    }

    pub(crate) fn merge(&mut self, other: &Shared) {
        if self.id != other.id {
            return;
        }
        let version = |shared: &Shared| (shared.history.rank(), shared.settings.version);
        if version(self) < version(other) {
            self.history = other.history.clone();
            self.settings = other.settings.clone();
        }
        for (id, member) in &other.members {
            let known = self.members.entry(id.clone()).or_insert_with(|| member.clone());
            known.is_removed |= member.is_removed;
        }
    }
}
