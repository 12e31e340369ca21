//! Lets a reader without a lease continue while re-encryption replaces the objects of its plan.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use object_store::Store;

use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::format::{Increment, ObjectName, Plan};
use crate::objects::{self, tolerate_loss};

/// The present references of the objects of one plan.
pub struct Replacements {
    /// By their identities.
    present: Mutex<BTreeMap<u64, ObjectName>>,
}

impl Replacements {
    /// For a plan that was just made.
    pub fn of(plan: &Plan) -> Replacements {
        let present = plan.objects().map(|name| (name.identity(), name.clone()));
        Replacements {
            present: Mutex::new(present.collect()),
        }
    }

    /// Calls `read` with an object of the plan, or with its replacement if it has been deleted.
    pub fn read<T>(
        &self,
        store: &dyn Store,
        name: &ObjectName,
        read: impl Fn(&ObjectName) -> Result<T, ArchiveError>,
    ) -> Result<T, ArchiveError> {
        let lock = || self.present.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let tried = lock()[&name.identity()].clone();
            let missing = match read(&tried) {
                Err(missing @ ArchiveError::Missing(_)) => missing,
                Err(ArchiveError::MissingKey(_)) if tried != *name => return Err(ArchiveError::Reencrypted),
                result => return result,
            };
            let mut present = lock();
            // Another thread may have looked meanwhile. A store that cannot be listed, such as a share link, has no replacements.
            if present[&name.identity()] == tried
                && let Ok(found) = find(store, present.values())
            {
                present.extend(found);
            }
            if present[&name.identity()] == tried {
                return Err(missing);
            }
        }
    }
}

/// The references that the newest manifest has to these objects or to their replacements, by their identities.
pub(crate) fn find<'a>(
    store: &dyn Store,
    names: impl Iterator<Item = &'a ObjectName>,
) -> Result<BTreeMap<u64, ObjectName>, ArchiveError> {
    let catalog = Catalog::load(store)?;
    let mut found: BTreeMap<u64, Option<ObjectName>> = names.map(|name| (name.identity(), None)).collect();
    let note = |found: &mut BTreeMap<u64, Option<ObjectName>>, name: &ObjectName| {
        found
            .entry(name.identity())
            .and_modify(|slot| *slot = Some(name.clone()));
    };
    catalog
        .increments()
        .iter()
        .flat_map(Increment::objects)
        .for_each(|name| note(&mut found, name));
    for snapshot in &catalog.manifest.snapshots {
        if found.values().all(Option::is_some) {
            break;
        }
        let plan = tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))?;
        plan.iter()
            .flat_map(Plan::objects)
            .for_each(|name| note(&mut found, name));
    }
    Ok(found
        .into_iter()
        .filter_map(|(identity, name)| Some((identity, name?)))
        .collect())
}
