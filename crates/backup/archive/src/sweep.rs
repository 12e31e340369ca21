//! Finds the objects that nothing names any more. Names that an archiver does not give are left alone.

use std::collections::BTreeSet;

use object_store::Store;

use crate::catalog::Catalog;
use crate::damage::Damage;
use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::expiring::{self, LEASES, SHARES};
use crate::format::{Increment, Manifest, ObjectName, Plan, Share, bytes_of};
use crate::leases::{self, Leased};
use crate::{manifests, objects};

/// What a sweep finds.
pub(crate) enum Found {
    /// These may be removed, the last one first, if the archiver itself wrote the store's newest manifest.
    Garbage {
        names: Vec<String>,
        newest_manifest: u64,
        kept: Option<Obstacle>,
    },
    /// Nothing may: a restore still reads.
    Lease(Leased),
}

/// Why something that lacks the active key stays in the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    /// A share link refers to it.
    Share {
        /// The share's object.
        name: String,
        /// When it expires, in microseconds since 1970.
        until_us: u64,
        /// The size of its outdated objects.
        bytes: u64,
    },
    /// It cannot be read, or a manifest or a plan that may refer to it cannot.
    Unreadable(ArchiveError),
    /// The store does not list the newest checkpoint yet.
    Unlisted,
}

/// `under_way` are objects that a later manifest is to name.
pub(crate) fn look(
    store: &dyn Store,
    catalog: &Catalog,
    under_way: &[ObjectName],
    now_us: u64,
) -> Result<Found, ArchiveError> {
    let leases = store.list(LEASES)?;
    if let Some(leased) = leases::longest(&leases, now_us) {
        return Ok(Found::Lease(leased));
    }
    let manifest = &catalog.manifest;
    let of_increments = catalog.increments().iter().flat_map(Increment::objects);
    let mut named: BTreeSet<String> = of_increments.chain(under_way).map(ObjectName::text).collect();
    // A lost manifest or plan may be put back, so the objects that it may name are kept.
    let unread = manifest.first..=catalog.unread_numbers().max().unwrap_or(0);
    let mut uncertain = vec![unread];
    let mut kept = catalog.unread.first().cloned().map(Obstacle::Unreadable);
    for snapshot in &manifest.snapshots {
        match objects::tolerate_loss(objects::read::<Plan>(store, &snapshot.plan))? {
            Ok(plan) => named.extend(plan.objects().chain([&snapshot.plan]).map(ObjectName::text)),
            Err(lost) => {
                uncertain.push(1..=snapshot.plan.manifest);
                kept = Some(Obstacle::Unreadable(lost));
            }
        }
    }
    let is_over = |name: &String| expiring::end_us(name).is_some_and(|end_us| end_us < now_us);
    let (over, shares): (Vec<String>, Vec<String>) = store.list(SHARES)?.into_iter().partition(is_over);
    for (name, until_us) in shares.iter().filter_map(|name| Some((name, expiring::end_us(name)?))) {
        // A restore from a link can write no lease. A share that cannot be understood restores nothing.
        if let Some(Ok(share)) = store.get(name)?.map(Share::decode) {
            named.extend(share.plan.objects().map(ObjectName::text));
            let bytes = bytes_of(
                share
                    .plan
                    .objects()
                    .filter(|object| object.key() != catalog.active_key()),
            );
            if 0 < bytes {
                let name = name.clone();
                kept = Some(Obstacle::Share { name, until_us, bytes });
            }
        }
    }
    let mut garbage = store.list(ObjectName::FOLDER)?;
    // An object that was written after the newest manifest may be another archiver's, whose manifest is still to come.
    let is_known = |(number, _)| number <= manifest.number && !uncertain.iter().any(|range| range.contains(&number));
    garbage.retain(|name| expiring::numbers(name).is_some_and(is_known) && !named.contains(name));
    let listed = store.list(Manifest::FOLDER)?;
    // Readers count up from the last manifest that the store names: that one stays, and so do all that lead from it to the newest.
    let last_listed = manifests::numbers(&listed).max().unwrap_or(0);
    garbage.extend(below(listed, manifest.oldest_needed().min(last_listed)));
    let reports = store.list(Damage::FOLDER)?;
    let last_report = manifests::numbers(&reports).max().unwrap_or(0);
    garbage.extend(below(reports, last_report));
    garbage.extend(leases.into_iter().filter(is_over).chain(over));
    // Manifests are removed oldest first, so that one without a successor is always the newest.
    garbage.sort_by(|one, other| other.cmp(one));
    let newest_manifest = manifests::count_up(store, Manifest::name, last_listed)?;
    if newest_manifest < manifest.number {
        // A store that went back in time may still need what has expired since.
        objects::present(store, &Manifest::name(manifest.number))?;
    }
    Ok(Found::Garbage {
        names: garbage,
        newest_manifest,
        kept: kept.or((last_listed < manifest.checkpoint).then_some(Obstacle::Unlisted)),
    })
}

fn below(names: Vec<String>, first_kept: u64) -> impl Iterator<Item = String> {
    names
        .into_iter()
        .filter(move |name| manifests::number_of(name).is_some_and(|number| number < first_kept))
}
