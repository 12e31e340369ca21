//! Finds and reads an archive's manifests.

use std::collections::{BTreeMap, BTreeSet};

use object_store::Store;

use crate::catalog::Catalog;
use crate::damage::{Damage, Fault};
use crate::error::ArchiveError;
use crate::format::Manifest;
use crate::objects::{READS_MAX, damaged, decode, present, read_each, tolerate_loss};
use crate::ownership::Ownership;

/// After this many lost manifests, a reader asks only for those that the store lists.
const PROBES_MAX: usize = 32;

/// The numbers of the newest manifest and the newest damage report in a store; zero where there is none.
#[derive(Clone, Copy)]
pub(crate) struct Newest {
    pub(crate) manifest: u64,
    pub(crate) damage_report: u64,
}

impl Newest {
    /// Finds them by listing the store.
    pub(crate) fn listed(store: &dyn Store, ownership: &Ownership) -> Result<Newest, ArchiveError> {
        let highest = |folder| store.list(folder).map(|names| numbers(&names).max().unwrap_or(0));
        let mut manifest = highest(Manifest::FOLDER)?;
        if manifest < ownership.manifest && store.get(&Manifest::name(ownership.manifest))?.is_some() {
            manifest = ownership.manifest;
        }
        Ok(Newest {
            manifest: count_up(store, Manifest::name, manifest)?,
            damage_report: count_up(store, Damage::name, highest(Damage::FOLDER)?)?,
        })
    }

    /// Finds them without a listing, if the store is as this directory left it.
    pub(crate) fn remembered(store: &dyn Store, ownership: &Ownership) -> Result<Newest, ArchiveError> {
        let (manifest, has) = (ownership.manifest, |number| {
            store.get(&Manifest::name(number)).map(|manifest| manifest.is_some())
        });
        if manifest == 0 || has(manifest + 1)? || !has(manifest)? {
            return Newest::listed(store, ownership);
        }
        let damage_report = count_up(store, Damage::name, ownership.damage_report)?;
        Ok(Newest {
            manifest,
            damage_report,
        })
    }
}

impl Catalog {
    /// The archive in a store. A lost manifest costs its own increment and the increments that depend on it, no more.
    pub fn load(store: &dyn Store) -> Result<Catalog, ArchiveError> {
        let load = || Catalog::load_at(store, Newest::listed(store, &Ownership::default())?);
        let mut catalog = load()?;
        // A new checkpoint may have superseded the manifests while they were being read.
        while !catalog.unread.is_empty() {
            let earlier = std::mem::replace(&mut catalog, load()?);
            if catalog.manifest.checkpoint <= earlier.manifest.checkpoint {
                break;
            }
        }
        match (catalog.manifest.number, catalog.unread.first()) {
            (0, Some(lost)) => Err(lost.clone()),
            _ => Ok(catalog),
        }
    }

    /// The archive, if this directory may continue it.
    pub(crate) fn load_own(store: &dyn Store, newest: Newest, ownership: &Ownership) -> Result<Catalog, ArchiveError> {
        let catalog = Catalog::load_at(store, newest)?;
        // The author of a corrupt manifest can be told only by its number.
        let is_accounted_for = match catalog.manifest.number {
            0 => newest.manifest == 0 || newest.manifest == ownership.manifest,
            _ if !ownership.wrote(&catalog.manifest) => return Err(ArchiveError::Foreign),
            readable => {
                let has_offered_next = ownership.tokens.last() != Some(&catalog.manifest.token);
                newest.manifest <= ownership.manifest.max(readable + u64::from(has_offered_next))
            }
        };
        match catalog.unread.first() {
            Some(lost) if !is_accounted_for => Err(lost.clone()),
            _ => Ok(catalog),
        }
    }

    /// The archive as a reader finds it who starts from these objects.
    pub(crate) fn load_at(store: &dyn Store, newest: Newest) -> Result<Catalog, ArchiveError> {
        let (mut catalog, mut increments, mut number) = (Catalog::default(), BTreeMap::new(), newest.manifest);
        let mut listed: Option<BTreeSet<u64>> = None;
        let mut ahead = BTreeMap::new();
        while catalog.manifest.oldest_needed().max(1) <= number {
            // The newest manifest tells how far back the chain goes.
            if store.is_remote() && catalog.manifest.number != 0 && !ahead.contains_key(&number) {
                ahead = read_chain(store, number, catalog.manifest.oldest_needed().max(1));
            }
            match tolerate_loss(ahead.remove(&number).unwrap_or_else(|| read(store, number)))? {
                Ok(mut manifest) => {
                    increments.extend(manifest.increments.drain(..).map(|one| (one.number, one)));
                    number = match manifest.checkpoint {
                        0 => number - Manifest::reach(number),
                        _ if manifest.is_complete() => 0,
                        checkpoint => (number - Manifest::reach(number)).max(checkpoint + 1),
                    };
                    if catalog.manifest.number == 0 {
                        catalog.manifest = manifest;
                    }
                }
                Err(lost) => {
                    catalog.unread.push(lost);
                    if catalog.unread.len() == PROBES_MAX {
                        listed = Some(numbers(&store.list(Manifest::FOLDER)?).collect());
                    }
                    number = match &listed {
                        Some(listed) => listed.range(..number).next_back().copied().unwrap_or(0),
                        None => number - 1,
                    };
                }
            }
        }
        catalog.manifest.increments = increments.split_off(&catalog.manifest.first).into_values().collect();
        catalog.damage = Damage::read(store, newest.damage_report)?;
        catalog.check();
        Ok(catalog)
    }

    /// The numbers of the manifests that could not be read.
    pub(crate) fn unread_numbers(&self) -> impl Iterator<Item = u64> {
        self.unread.iter().filter_map(number_of_lost)
    }
}

/// The number in the name of a manifest or a damage report, or of an unfinished upload of one.
pub(crate) fn number_of(name: &str) -> Option<u64> {
    name.split_once('/')?.1.get(..12)?.parse().ok()
}

/// The number of the manifest that this error is about.
pub(crate) fn number_of_lost(lost: &ArchiveError) -> Option<u64> {
    number_of(&Fault::of(lost)?.name)
}

/// The numbers in a listing of manifests or damage reports, without unfinished uploads.
pub(crate) fn numbers(names: &[String]) -> impl Iterator<Item = u64> {
    let exact = |name: &String| number_of(name).filter(|number| name.ends_with(&format!("/{number:012}")));
    names.iter().filter_map(exact)
}

/// The last of the consecutive objects after `number`. A store may not list the newest ones yet.
pub(crate) fn count_up(store: &dyn Store, name: fn(u64) -> String, mut number: u64) -> Result<u64, ArchiveError> {
    while store.get(&name(number + 1))?.is_some() {
        number += 1;
    }
    Ok(number)
}

/// Reads a manifest together with the next ones that a reader needs if none of them is lost.
fn read_chain(store: &dyn Store, newest: u64, oldest: u64) -> BTreeMap<u64, Result<Manifest, ArchiveError>> {
    let chain = std::iter::successors(Some(newest), |number| number.checked_sub(Manifest::reach(*number)));
    let numbers = Vec::from_iter(chain.take_while(|number| oldest <= *number).take(READS_MAX));
    let manifests = read_each(&numbers, |number| read(store, *number));
    manifests.map(|(number, manifest)| (*number, manifest)).collect()
}

pub(crate) fn read(store: &dyn Store, number: u64) -> Result<Manifest, ArchiveError> {
    let name = Manifest::name(number);
    let manifest: Manifest = decode(&name, present(store, &name)?)?;
    match manifest.number == number {
        true => Ok(manifest),
        false => Err(damaged(&name, "it has the number of another manifest")),
    }
}
