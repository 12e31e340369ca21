//! One cluster's entries in the store: its volume, its writer, and the volumes that backtracks have left.
//!
//! Invariants:
//! - Epochs come from one counter for all clusters: no position means two things in a layer that two volumes share.
//! - A volume is the cluster's, planned, left or discarded, and moves from one to the next in one change. Only the segments of
//!   discarded ones are ever removed: what the store has never heard of may be somebody's only copy.

use crate::message::{
    AbandonedVolume, Abandonment, Backtrack, BackupHold, DesiredNodeState, Discarded, Histories, Instance, StoredVolume,
};
use crate::store::{Change, Store, StoreError, json, parsed};

/// Volumes that a cluster keeps after it has left them; beyond it the oldest is discarded.
pub const ABANDONED_VOLUMES_MAX: usize = 32;

// Of all clusters.
const EPOCHS_GIVEN: &str = "epochs_given";
const NUMBERS_GIVEN: &str = "numbers_given";
const DISCARDED: &str = "discarded/";
// Of each. Those of the first cluster have no prefix.
const EXISTS: &str = "exists";
const REVISION: &str = "revision";
const EPOCH: &str = "epoch";
const DESCRIPTOR: &str = "record";
const PLAN: &str = "plan";
const FORK: &str = "fork";
const BACKTRACK: &str = "backtrack";
const REFUSAL: &str = "refusal";
const LEFT: &str = "left/";
const WISH: &str = "wish/";
const WRITER_NAME: &str = "writer_name";
const WRITER_ADDRESS: &str = "writer_address";
const BACKUP_HOLD: &str = "backup_hold";
const RETENTION_SECONDS: &str = "retention_seconds";

/// The store as one cluster sees it. Where a change answers `false`, it came too late and nothing was done.
pub(crate) struct Cluster<'a> {
    store: &'a Store,
    prefix: String,
}

/// The outcome of a request for an epoch or for the writer's role.
#[derive(Debug)]
pub(crate) enum Claim {
    Granted,
    /// Another epoch was taken since the request was made.
    Outdated,
    OtherWriter(String),
}

/// A name that sorts by its number.
fn numbered(prefix: &str, number: u64) -> String {
    format!("{prefix}{number:020}")
}

fn discard(change: &mut Change<'_>, descriptor: Option<String>) -> Result<(), StoreError> {
    let Some(descriptor) = descriptor else { return Ok(()) };
    let number = change.count(NUMBERS_GIVEN)?;
    let discarded = json(&Discarded { number, descriptor });
    change.replace_text(&numbered(DISCARDED, number), &discarded).map(drop)
}

impl Store {
    /// The cluster that the directory was made for.
    pub(crate) fn first_cluster(&self) -> Cluster<'_> {
        let prefix = String::new();
        Cluster { store: self, prefix }
    }

    /// A further one, whether it exists or not.
    pub(crate) fn cluster(&self, key: &str) -> Cluster<'_> {
        let prefix = format!("cluster/{key}/");
        Cluster { store: self, prefix }
    }

    /// The volumes whose segments are to be removed.
    pub(crate) fn discarded(&self) -> Result<Vec<Discarded>, StoreError> {
        let entries = self.texts_under(DISCARDED)?;
        entries.iter().map(|text| parsed(DISCARDED, text)).collect()
    }

    pub(crate) fn forget_discarded(&self, number: u64) -> Result<(), StoreError> {
        self.change(|change| change.take_text(&numbered(DISCARDED, number)).map(drop))
    }

    /// No epoch up to this one is given any more.
    pub(crate) fn skip_epochs(&self, through: u64) -> Result<(), StoreError> {
        self.change(|change| change.set_number(EPOCHS_GIVEN, through.max(change.number(EPOCHS_GIVEN)?)))
    }
}

impl Cluster<'_> {
    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    pub(crate) fn is_first(&self) -> bool {
        self.prefix.is_empty()
    }

    pub(crate) fn exists(&self) -> Result<bool, StoreError> {
        Ok(self.is_first() || self.store.number(&self.key(EXISTS))?.is_some())
    }

    pub(crate) fn add(&self) -> Result<(), StoreError> {
        self.store.change(|change| change.set_number(&self.key(EXISTS), 1))
    }

    /// Discards all its volumes. Never those of the first cluster.
    pub(crate) fn remove(&self) -> Result<bool, StoreError> {
        if self.is_first() {
            return Ok(false);
        }
        let left = self.left()?;
        self.store.change(|change| {
            for name in [DESCRIPTOR, PLAN, FORK] {
                let descriptor = change.take_text(&self.key(name))?;
                discard(change, descriptor)?;
            }
            for volume in left {
                discard(change, Some(volume.descriptor))?;
            }
            change.remove_under(&self.prefix).map(|()| true)
        })
    }

    pub(crate) fn read(&self) -> Result<StoredVolume, StoreError> {
        Ok(StoredVolume {
            revision: self.store.number(&self.key(REVISION))?.unwrap_or(0),
            epoch: self.store.number(&self.key(EPOCH))?.unwrap_or(0),
            descriptor: self.store.text(&self.key(DESCRIPTOR))?,
            plan: self.store.text(&self.key(PLAN))?,
            backtrack: self.backtrack()?,
        })
    }

    /// `false`: there is a volume already. A plan that is there stays.
    pub(crate) fn plan(&self, plan: &str) -> Result<bool, StoreError> {
        self.store.change(|change| {
            if change.has_text(&self.key(DESCRIPTOR))? {
                return Ok(false);
            }
            if !change.has_text(&self.key(PLAN))? {
                change.replace_text(&self.key(PLAN), plan)?;
            }
            Ok(true)
        })
    }

    /// `false`: there is a volume already, or another epoch is taken.
    pub(crate) fn create(&self, epoch: u64, descriptor: &str) -> Result<bool, StoreError> {
        self.change_as_holder(epoch, |change| {
            if change.has_text(&self.key(DESCRIPTOR))? {
                return Ok(false);
            }
            change.take_text(&self.key(PLAN))?;
            self.set_descriptor(change, descriptor).map(|_| true)
        })
    }

    fn change_as_holder(
        &self,
        epoch: u64,
        act: impl FnOnce(&mut Change<'_>) -> Result<bool, StoreError>,
    ) -> Result<bool, StoreError> {
        self.store
            .change(|change| Ok(change.number(&self.key(EPOCH))? == epoch && act(change)?))
    }

    /// Answers with the descriptor before it.
    fn set_descriptor(&self, change: &mut Change<'_>, descriptor: &str) -> Result<Option<String>, StoreError> {
        change.count(&self.key(REVISION))?;
        change.replace_text(&self.key(DESCRIPTOR), descriptor)
    }

    /// Takes the epoch that follows `after`, unless an instance other than `writer` is named.
    pub(crate) fn take_epoch(&self, writer: Option<&str>, after: u64) -> Result<Claim, StoreError> {
        self.store.change(|change| {
            if let Some(named) = change.text(&self.key(WRITER_NAME))?
                && writer != Some(&named)
            {
                return Ok(Claim::OtherWriter(named));
            }
            if change.number(&self.key(EPOCH))? != after {
                return Ok(Claim::Outdated);
            }
            // Earlier builds counted in the first cluster's entry.
            let epoch = change.number(EPOCHS_GIVEN)?.max(change.number(EPOCH)?) + 1;
            change.set_number(EPOCHS_GIVEN, epoch)?;
            change.set_number(&self.key(EPOCH), epoch)?;
            change.count(&self.key(REVISION)).map(|_| Claim::Granted)
        })
    }

    /// `false`: it is not at this revision any more, or another epoch is taken.
    pub(crate) fn compare_and_swap(&self, epoch: u64, revision: u64, descriptor: &str) -> Result<bool, StoreError> {
        self.change_as_holder(epoch, |change| {
            if change.number(&self.key(REVISION))? != revision {
                return Ok(false);
            }
            self.set_descriptor(change, descriptor).map(|_| true)
        })
    }

    /// A fork that an earlier attempt has planned is discarded.
    pub(crate) fn plan_fork(&self, epoch: u64, plan: &str) -> Result<bool, StoreError> {
        self.change_as_holder(epoch, |change| {
            let earlier = change.replace_text(&self.key(FORK), plan)?;
            discard(change, earlier.filter(|earlier| earlier != plan)).map(|()| true)
        })
    }

    /// The planned fork becomes the cluster's volume, and fulfils the order for a backtrack. `leaving` tells of the volume before it.
    pub(crate) fn adopt_fork(
        &self,
        epoch: u64,
        descriptor: &str,
        leaving: Option<Abandonment>,
    ) -> Result<bool, StoreError> {
        let left = self.left()?;
        self.change_as_holder(epoch, |change| {
            let is_told = change.has_text(&self.key(DESCRIPTOR))? == leaving.is_some();
            if !is_told || change.take_text(&self.key(FORK))?.is_none() {
                return Ok(false);
            }
            change.take_text(&self.key(BACKTRACK))?;
            if let Some((descriptor, leaving)) = self.set_descriptor(change, descriptor)?.zip(leaving) {
                let number = change.count(NUMBERS_GIVEN)?;
                let volume = AbandonedVolume {
                    number,
                    descriptor,
                    leaving,
                };
                change.replace_text(&numbered(&self.key(LEFT), number), &json(&volume))?;
                for oldest in left.iter().rev().skip(ABANDONED_VOLUMES_MAX - 1) {
                    self.discard_left_within(change, oldest.number)?;
                }
            }
            Ok(true)
        })
    }

    /// The planned fork is discarded, and the order for a backtrack refused.
    pub(crate) fn abandon_fork(&self, epoch: u64, why: &str) -> Result<bool, StoreError> {
        self.change_as_holder(epoch, |change| {
            let plan = change.take_text(&self.key(FORK))?;
            discard(change, plan)?;
            if change.take_text(&self.key(BACKTRACK))?.is_some() {
                change.replace_text(&self.key(REFUSAL), why)?;
            }
            Ok(true)
        })
    }

    /// `false`: another order is still to be carried out.
    pub(crate) fn order_backtrack(&self, order: Backtrack) -> Result<bool, StoreError> {
        self.store.change(|change| {
            if change.has_text(&self.key(BACKTRACK))? {
                return Ok(false);
            }
            let number = change.count(NUMBERS_GIVEN)?;
            change.take_text(&self.key(REFUSAL))?;
            change.replace_text(&self.key(BACKTRACK), &json(&Backtrack { number, ..order }))?;
            Ok(true)
        })
    }

    pub(crate) fn backtrack(&self) -> Result<Option<Backtrack>, StoreError> {
        let text = self.store.text(&self.key(BACKTRACK))?;
        text.map(|text| parsed(BACKTRACK, &text)).transpose()
    }

    fn left(&self) -> Result<Vec<AbandonedVolume>, StoreError> {
        let entries = self.store.texts_under(&self.key(LEFT))?;
        entries.iter().map(|text| parsed(LEFT, text)).collect()
    }

    pub(crate) fn histories(&self) -> Result<Histories, StoreError> {
        Ok(Histories {
            present: self.read()?,
            left: self.left()?,
            refusal: self.store.text(&self.key(REFUSAL))?,
        })
    }

    /// `false`: it is discarded or not as `before`, or a backtrack is under way, which may need the copies that it has read of.
    pub(crate) fn change_left(&self, number: u64, before: &str, descriptor: String) -> Result<bool, StoreError> {
        let is_meant = |left: &AbandonedVolume| left.number == number && left.descriptor == before;
        let Some(left) = self.left()?.into_iter().find(is_meant) else {
            return Ok(false);
        };
        let (name, changed) = (
            numbered(&self.key(LEFT), number),
            json(&AbandonedVolume { descriptor, ..left }),
        );
        self.store
            .change(|change| match change.has_text(&self.key(BACKTRACK))? {
                true => Ok(false),
                false => change.replace_text(&name, &changed).map(|_| true),
            })
    }

    /// `false`: a backtrack is under way, which may need it.
    pub(crate) fn discard_left(&self, number: u64) -> Result<bool, StoreError> {
        self.store
            .change(|change| match change.has_text(&self.key(BACKTRACK))? {
                true => Ok(false),
                false => self.discard_left_within(change, number).map(|()| true),
            })
    }

    fn discard_left_within(&self, change: &mut Change<'_>, number: u64) -> Result<(), StoreError> {
        let text = change.take_text(&numbered(&self.key(LEFT), number))?;
        let left: Option<AbandonedVolume> = text.map(|text| parsed(LEFT, &text)).transpose()?;
        discard(change, left.map(|left| left.descriptor))
    }

    pub(crate) fn writer(&self) -> Result<Option<Instance>, StoreError> {
        let name = self.store.text(&self.key(WRITER_NAME))?;
        let address = self.store.text(&self.key(WRITER_ADDRESS))?;
        Ok(name.zip(address).map(|(name, address)| Instance { name, address }))
    }

    /// Names the writer, unless an instance other than itself and the one that it `replaces` is named.
    pub(crate) fn set_writer(&self, name: &str, address: &str, replaces: Option<&str>) -> Result<Claim, StoreError> {
        // Every start of a writer repeats its claim, which needs no sync.
        if self
            .writer()?
            .is_some_and(|named| named.name == name && named.address == address)
        {
            return Ok(Claim::Granted);
        }
        self.store.change(|change| {
            if let Some(named) = change.text(&self.key(WRITER_NAME))?
                && named != name
                && replaces != Some(&named)
            {
                return Ok(Claim::OtherWriter(named));
            }
            change.replace_text(&self.key(WRITER_NAME), name)?;
            change
                .replace_text(&self.key(WRITER_ADDRESS), address)
                .map(|_| Claim::Granted)
        })
    }

    /// For how long an operator wants old versions to be kept.
    pub(crate) fn retention_seconds(&self) -> Result<Option<u64>, StoreError> {
        self.store.number(&self.key(RETENTION_SECONDS))
    }

    pub(crate) fn set_retention_seconds(&self, seconds: u64) -> Result<(), StoreError> {
        self.store
            .change(|change| change.set_number(&self.key(RETENTION_SECONDS), seconds))
    }

    pub(crate) fn backup_hold(&self) -> Result<Option<BackupHold>, StoreError> {
        let text = self.store.text(&self.key(BACKUP_HOLD))?;
        text.map_or(Ok(None), |text| parsed(BACKUP_HOLD, &text))
    }

    pub(crate) fn set_backup_hold(&self, hold: Option<BackupHold>) -> Result<(), StoreError> {
        self.store
            .change(|change| change.replace_text(&self.key(BACKUP_HOLD), &json(&hold)).map(drop))
    }

    /// What an operator wants of a further cluster's copies on a node. The registry has the first cluster's wishes.
    pub(crate) fn wish(&self, node: &str) -> Result<DesiredNodeState, StoreError> {
        let text = self.store.text(&(self.key(WISH) + node))?;
        text.map_or(Ok(DesiredNodeState::Keep), |text| parsed(WISH, &text))
    }

    pub(crate) fn set_wish(&self, node: &str, wish: &DesiredNodeState) -> Result<(), StoreError> {
        self.store
            .change(|change| change.replace_text(&(self.key(WISH) + node), &json(wish)).map(drop))
    }
}
