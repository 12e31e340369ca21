//! Finds the objects that nothing names any more. Names that an archiver does not give are left alone.

use std::collections::BTreeSet;

use object_store::Store;

use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::format::{List, ObjectName, Plan, Round};
use crate::{lists, objects, snapshots};

/// What may go. `under_way` are objects that a later list is to name. `None`: the store has a later list than the catalog.
pub(crate) fn garbage<'a>(
    store: &dyn Store,
    catalog: &'a Catalog,
    under_way: impl Iterator<Item = &'a ObjectName>,
    now_us: u64,
) -> Result<Option<Vec<String>>, ArchiveError> {
    let list = &catalog.list;
    let of_rounds = catalog.rounds().iter().flat_map(Round::objects);
    let mut named: BTreeSet<String> = of_rounds.chain(under_way).map(ObjectName::text).collect();
    for snapshot in &list.snapshots {
        let plan: Plan = objects::read(store, &snapshot.plan)?;
        named.extend(plan.objects().chain([&snapshot.plan]).map(ObjectName::text));
    }
    let mut garbage = store.list(ObjectName::FOLDER)?;
    // An object that was written after the newest list may be another archiver's, whose list is still to come.
    garbage.retain(|name| number_of(name).is_some_and(|number| number <= list.number) && !named.contains(name));
    let is_old = |name: &String| lists::number_of(name).is_some_and(|number| number < list.first);
    garbage.extend(store.list(List::FOLDER)?.into_iter().filter(is_old));
    let is_over = |name: &String| number_of(name).is_some_and(|end| end < now_us / 1_000_000);
    garbage.extend(store.list(snapshots::SHARES)?.into_iter().filter(is_over));
    // Last: an archiver that has slept knows nothing of what later lists name.
    Ok((lists::numbers(store)?.1 == list.number).then_some(garbage))
}

/// The number in a name of twelve digits, a dash, and sixteen of base 16.
fn number_of(name: &str) -> Option<u64> {
    let (number, random) = name.split_once('/')?.1.split_once('-')?;
    u64::from_str_radix(random.get(..16)?, 16).ok()?;
    number.parse().ok().filter(|_| number.len() == 12)
}
