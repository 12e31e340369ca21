//! The damage report: what an archive is known to have lost.
//!
//! It is kept in the store, so that it survives a restart and a restore on another host avoids the lost objects.
//!
//! Invariant: a report never causes a deletion. Objects that are put back become usable again.

use object_store::Store;
use wire_format::layout;

use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::{ObjectName, Snapshot};
use crate::objects::{damaged, decode, present, tolerate_loss};

/// What an archive is known to have lost.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Damage {
    /// The missing and corrupt objects, sorted by name.
    pub faults: Vec<Fault>,
    /// The plans of the snapshots that need one of them.
    pub plans: Vec<ObjectName>,
    /// The last time that the store lost its newest manifests.
    pub rollback: Option<Rollback>,
}

/// An object that cannot be read as it was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// Its name in the store.
    pub name: String,
    /// How it is corrupt; `None` if it is missing.
    pub corruption: Option<String>,
}

/// The store went back in time, for example after a switch to a replica that lags.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rollback {
    /// When the archiver noticed it, in microseconds since 1970.
    pub noticed_us: u64,
    /// The newest manifest that the store still had; zero if it had none.
    pub found: u64,
    /// The newest manifest that the store had acknowledged.
    pub written: u64,
}

impl Fault {
    /// `None` if the error does not mean that an object is lost.
    pub fn of(error: &ArchiveError) -> Option<Fault> {
        let (name, corruption) = match error.clone() {
            ArchiveError::Missing(name) => (name, None),
            ArchiveError::Damaged { name, why } => (name, Some(why)),
            _ => return None,
        };
        Some(Fault { name, corruption })
    }

    /// The error that a reader of the object gets.
    pub fn error(&self) -> ArchiveError {
        match &self.corruption {
            Some(why) => damaged(&self.name, why),
            None => ArchiveError::Missing(self.name.clone()),
        }
    }
}

impl Damage {
    pub(crate) const FOLDER: &str = "damage";

    /// The name of the report with this number. The highest number is the current one.
    pub(crate) fn name(number: u64) -> String {
        format!("{}/{number:012}", Damage::FOLDER)
    }

    /// Reads a report. A lost report is an empty one: the integrity check finds the damage again.
    pub(crate) fn read(store: &dyn Store, number: u64) -> Result<Damage, ArchiveError> {
        if number == 0 {
            return Ok(Damage::default());
        }
        let name = Damage::name(number);
        let read = present(store, &name).and_then(|content| decode(&name, content));
        Ok(tolerate_loss(read)?.unwrap_or_default())
    }

    /// What is wrong with the object of this name, if anything is known to be.
    pub fn fault(&self, name: &str) -> Option<&Fault> {
        let index = self.faults.binary_search_by(|fault| fault.name.as_str().cmp(name));
        index.ok().map(|index| &self.faults[index])
    }

    /// Whether the snapshot cannot be restored.
    pub fn affects(&self, snapshot: &Snapshot) -> bool {
        self.plans.contains(&snapshot.plan)
    }

    pub(crate) fn includes(&self, object: &ObjectName) -> bool {
        !self.faults.is_empty() && self.fault(&object.text()).is_some()
    }

    /// Adds lost objects. A new finding replaces an older one about the same object.
    pub(crate) fn add(&mut self, lost: &[ArchiveError]) {
        self.faults.splice(..0, lost.iter().filter_map(Fault::of));
        self.faults.sort_by(|one, other| one.name.cmp(&other.name));
        self.faults.dedup_by(|one, other| one.name == other.name);
    }

    fn is_sound(&self) -> bool {
        self.faults.is_sorted_by(|one, next| one.name < next.name)
    }
}

layout! { struct Fault { name, corruption } }
layout! { struct Rollback { noticed_us, found, written } }
layout! { struct Damage { faults, plans, rollback } if Damage::is_sound }

impl Object for Damage {
    const KIND: u8 = 7;
}
