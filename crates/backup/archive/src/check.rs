//! The integrity check: it compares the store with what the archiver believes to be there.
//!
//! Invariants:
//! - An object counts as lost only after a read of it has shown that. A listing only selects what to read.
//! - A lost object counts as intact again only after its digest has matched.

use std::collections::{BTreeMap, BTreeSet};

use object_store::Store;

use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::format::{Increment, Manifest, ObjectName, Plan};
use crate::limits::Limits;
use crate::manifests::{self, Newest};
use crate::objects::{self, read_each, tolerate_loss};
use crate::plan::Wanted;

/// Objects that [`Scope::Sample`] probes, and that [`Scope::Routine`] reads in full.
const SAMPLE_COUNT: usize = 64;
/// Bytes that [`Scope::Newest`] reads in full.
const NEWEST_BYTES_MAX: u64 = 256 << 20;

/// Which data objects a check examines. Every check reads the manifests and the plans of the snapshots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scope {
    /// All objects must be listed, and the next few in rotation are read in full.
    Routine,
    /// A sample of the objects of the newest state must have their length.
    Sample,
    /// All objects of the newest state must have their length, and the first 256 MiB are read in full.
    Newest,
    /// The objects with these names are read in full.
    Objects(BTreeSet<String>),
}

/// One check, with a copy of everything that it needs from the archiver.
pub(crate) struct Check {
    pub(crate) scope: Scope,
    pub(crate) catalog: Catalog,
    pub(crate) damage_report: u64,
    /// The rotation continues above the object with this random number.
    pub(crate) cursor: u64,
    pub(crate) limits: Limits,
}

/// The result of a check. The archiver may have written further manifests since it began.
pub(crate) struct Findings {
    /// The check, with its cursor advanced.
    pub(crate) check: Check,
    /// What a restore would find.
    pub(crate) stored: Catalog,
    /// The store has a later manifest than the one that was checked.
    pub(crate) has_later_manifest: bool,
    /// The random numbers of the objects that each snapshot needs, by that of its plan.
    snapshots: BTreeMap<u64, Vec<u64>>,
    named: BTreeMap<u64, ObjectName>,
    lost: Vec<ArchiveError>,
    intact: BTreeSet<String>,
}

/// The objects to examine.
#[derive(Default)]
struct Selection {
    probe: Vec<ObjectName>,
    read: Vec<ObjectName>,
}

impl Check {
    pub(crate) fn run(mut self, store: &dyn Store) -> Result<Findings, ArchiveError> {
        let (manifest, damage_report) = (self.catalog.manifest.number, self.damage_report);
        let stored = Catalog::load_at(
            store,
            Newest {
                manifest,
                damage_report,
            },
        )?;
        let keyed = |object: &ObjectName| (object.random, object.clone());
        let mut named: BTreeMap<_, _> = self
            .catalog
            .increments()
            .iter()
            .flat_map(Increment::objects)
            .map(keyed)
            .collect();
        let (mut snapshots, mut lost, mut intact) = (BTreeMap::new(), Vec::new(), BTreeSet::new());
        for snapshot in &self.catalog.manifest.snapshots {
            let plan = tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))?;
            let needed = || plan.iter().flat_map(Plan::objects).chain([&snapshot.plan]);
            named.extend(needed().map(keyed));
            snapshots.insert(snapshot.plan.random, needed().map(|object| object.random).collect());
            intact.extend(plan.is_ok().then(|| snapshot.plan.text()));
            lost.extend(plan.err());
        }
        let Selection { probe, mut read } = match &self.scope {
            Scope::Routine => self.select_routine(store, &named)?,
            Scope::Sample | Scope::Newest => self.select_newest(store)?,
            Scope::Objects(names) => Selection {
                probe: Vec::new(),
                read: named
                    .values()
                    .filter(|object| names.contains(&object.text()))
                    .cloned()
                    .collect(),
            },
        };
        for batch in probe.chunks(self.limits.check_reads_max) {
            for (object, has_length) in read_each(batch, |object| has_length(store, object)) {
                read.extend((!has_length?).then(|| object.clone()));
            }
        }
        for batch in read.chunks(self.limits.check_reads_max) {
            for (object, result) in read_each(batch, |object| objects::content(store, object).map(drop)) {
                match tolerate_loss(result)? {
                    Ok(()) => drop(intact.insert(object.text())),
                    Err(error) => lost.push(error),
                }
            }
        }
        let has_later_manifest = store.get(&Manifest::name(manifest + 1))?.is_some();
        Ok(Findings {
            check: self,
            stored,
            has_later_manifest,
            snapshots,
            named,
            lost,
            intact,
        })
    }

    fn select_routine(
        &mut self,
        store: &dyn Store,
        named: &BTreeMap<u64, ObjectName>,
    ) -> Result<Selection, ArchiveError> {
        let listed: BTreeSet<String> = store.list(ObjectName::FOLDER)?.into_iter().collect();
        let (mut selection, mut bytes, mut count) = (Selection::default(), 0, 0);
        let start = self.cursor.wrapping_add(1);
        for (random, object) in named.range(start..).chain(named.range(..start)) {
            let name = object.text();
            let was_missing = self
                .catalog
                .damage
                .fault(&name)
                .is_some_and(|fault| fault.corruption.is_none());
            match (listed.contains(&name), was_missing) {
                (false, false) => selection.probe.push(object.clone()),
                (true, true) => selection.read.push(object.clone()),
                (true, false) if bytes < self.limits.check_bytes && count < SAMPLE_COUNT => {
                    (self.cursor, bytes, count) = (*random, object.bytes.saturating_add(bytes), count + 1);
                    selection.read.push(object.clone());
                }
                _ => {}
            }
        }
        Ok(selection)
    }

    fn select_newest(&self, store: &dyn Store) -> Result<Selection, ArchiveError> {
        if self.catalog.last().is_none() || self.catalog.needs_base() {
            return Ok(Selection::default());
        }
        let plan = self.catalog.plan(store, &Wanted::Newest)?;
        if self.scope == Scope::Sample {
            // The sample includes the oldest object, which a lifecycle rule deletes first.
            let sample = plan.data.iter().step_by(1 + plan.data.len() / SAMPLE_COUNT);
            let probe = sample.chain([&plan.settings]).cloned().collect();
            return Ok(Selection {
                probe,
                read: Vec::new(),
            });
        }
        let mut bytes = 0;
        let (read, probe) = plan.objects().cloned().partition(|object| {
            bytes = object.bytes.saturating_add(bytes);
            bytes <= NEWEST_BYTES_MAX
        });
        Ok(Selection { probe, read })
    }
}

/// Reads only the last byte.
fn has_length(store: &dyn Store, object: &ObjectName) -> Result<bool, ArchiveError> {
    let end = store.get_range(
        &object.text(),
        object.bytes.saturating_sub(1)..object.bytes.saturating_add(1),
    )?;
    Ok(end.is_some_and(|end| end.len() == 1))
}

impl Findings {
    /// Updates the archiver's catalog. What has expired since the check began is no loss.
    pub(crate) fn apply(self, catalog: &mut Catalog) {
        let first = catalog.manifest.first;
        let numbers = |of: &Catalog| -> BTreeSet<u64> {
            let numbers = of.increments().iter().map(|increment| increment.number);
            numbers.filter(|number| first <= *number).collect()
        };
        catalog.unreachable = &numbers(&self.check.catalog) - &numbers(&self.stored);
        // These are in manifests that were lost when the archiver started, and have been put back.
        let returned = &numbers(&self.stored) - &numbers(catalog);
        let increments = &mut catalog.manifest.increments;
        increments.extend(
            self.stored
                .manifest
                .increments
                .into_iter()
                .filter(|increment| returned.contains(&increment.number)),
        );
        increments.sort_by_key(|increment| increment.number);
        catalog.unread = self.stored.unread;
        catalog
            .unread
            .retain(|lost| Some(first) <= manifests::number_of_lost(lost));

        let plans = || catalog.manifest.snapshots.iter().map(|snapshot| &snapshot.plan);
        let objects_of = |plan: &ObjectName| {
            let randoms = self.snapshots.get(&plan.random).into_iter().flatten();
            randoms.map(|random| &self.named[random])
        };
        let needed = catalog
            .manifest
            .increments
            .iter()
            .flat_map(Increment::objects)
            .chain(plans().flat_map(objects_of));
        let damage = &mut catalog.damage;
        damage.faults.retain(|fault| !self.intact.contains(&fault.name));
        damage.add(&self.lost);
        let needed: BTreeSet<String> = needed
            .filter(|object| damage.includes(object))
            .map(ObjectName::text)
            .collect();
        damage.faults.retain(|fault| needed.contains(&fault.name));
        damage.add(&catalog.unread);
        let affected = plans().filter(|plan| objects_of(plan).any(|object| damage.includes(object)));
        damage.plans = affected.cloned().collect();
        catalog.check();
    }
}
