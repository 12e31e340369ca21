//! Finds the objects that nothing names any more. Names that an archiver does not give are left alone.

use std::collections::BTreeSet;

use object_store::Store;

use crate::catalog::Catalog;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, LEASES, SHARES};
use crate::format::{List, ObjectName, Plan, Round, Share};
use crate::leases::{self, Leased};
use crate::{lists, objects};

/// What a sweep finds.
pub(crate) enum Found {
    /// These may go.
    Garbage(Vec<String>),
    /// Nothing may: a restore still reads.
    Lease(Leased),
    /// The store has a later list than the catalog.
    LaterList,
}

/// `under_way` are objects that a later list is to name.
pub(crate) fn look<'a>(
    store: &dyn Store,
    catalog: &'a Catalog,
    under_way: impl Iterator<Item = &'a ObjectName>,
    now_us: u64,
) -> Result<Found, ArchiveError> {
    let leases = store.list(LEASES)?;
    if let Some(leased) = leases::longest(&leases, now_us) {
        return Ok(Found::Lease(leased));
    }
    let list = &catalog.list;
    let of_rounds = catalog.rounds().iter().flat_map(Round::objects);
    let mut named: BTreeSet<String> = of_rounds.chain(under_way).map(ObjectName::text).collect();
    for snapshot in &list.snapshots {
        let plan: Plan = objects::read(store, &snapshot.plan)?;
        named.extend(plan.objects().chain([&snapshot.plan]).map(ObjectName::text));
    }
    let is_over = |name: &String| expiring::end_us(name).is_some_and(|end_us| end_us < now_us);
    let (over, shares): (Vec<String>, Vec<String>) = store.list(SHARES)?.into_iter().partition(is_over);
    for name in shares.iter().filter(|name| expiring::end_us(name).is_some()) {
        // A restore from a link can write no lease. A share that cannot be understood restores nothing.
        if let Some(Ok(share)) = store.get(name)?.map(Share::decode) {
            named.extend(share.plan.objects().map(ObjectName::text));
        }
    }
    let mut garbage = store.list(ObjectName::FOLDER)?;
    // An object that was written after the newest list may be another archiver's, whose list is still to come.
    let is_earlier = |name: &str| expiring::numbers(name).is_some_and(|(number, _)| number <= list.number);
    garbage.retain(|name| is_earlier(name) && !named.contains(name));
    let listed = store.list(List::FOLDER)?;
    // Readers count up from the last list that the store names: that one stays, and so do all that lead from it to the newest.
    let first_kept = list.first.min(lists::whole(&listed).max().unwrap_or(0));
    let is_old = |name: &String| lists::number_of(name).is_some_and(|number| number < first_kept);
    garbage.extend(listed.into_iter().filter(is_old));
    garbage.extend(leases.into_iter().filter(is_over).chain(over));
    // Last: an archiver that has slept knows nothing of what later lists name.
    Ok(match lists::numbers(store)?.1 == list.number {
        true => Found::Garbage(garbage),
        false => Found::LaterList,
    })
}
