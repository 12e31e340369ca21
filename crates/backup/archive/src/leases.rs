//! What keeps a sweep from the objects that a restore is still to read, wherever that restore runs.
//!
//! Invariants:
//! - A restore sees its lease listed, and then its plan still named. A sweep writes the manifest that gives objects up, and
//!   then looks for leases. So the restore is refused, or the sweep removes nothing.
//! - A renewal removes no earlier lease: a listing beside it misses none.

use bytes::Bytes;
use object_store::Store;

use crate::error::ArchiveError;
use crate::expiring::{self, LEASES};
use crate::format::Plan;
use crate::replacements;

/// For how many days at least a lease lasts beyond its last renewal.
pub const LEASE_DAYS: u64 = 7;
const DAY_SECONDS: u64 = 86_400;

/// The lease of the restore that has this random number. While there is one, nothing of the archive is removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lease(pub u64);

/// The lease that ends last.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leased {
    /// Its object.
    pub name: String,
    /// When it ends unless it is renewed, in microseconds since 1970.
    pub until_us: u64,
}

impl Lease {
    /// Takes or renews it. All renewals of one day are one object. Without an error, every later sweep sees it.
    pub fn renew(self, store: &dyn Store, now_us: u64) -> Result<(), ArchiveError> {
        let day = now_us / 1_000_000 / DAY_SECONDS;
        let name = expiring::name(LEASES, (day + 1 + LEASE_DAYS) * DAY_SECONDS, self.0);
        let is_listed = || store.list(LEASES).map(|names| names.contains(&name));
        if is_listed()? {
            return Ok(());
        }
        store.create(&name, &Bytes::from("A restore still reads this archive.\n"))?;
        is_listed()?.then_some(()).ok_or(ArchiveError::Unlisted(name))
    }

    /// Gives it up. What is not removed ends by itself.
    pub fn release(self, store: &dyn Store) -> Result<(), ArchiveError> {
        let is_own = |name: &&String| expiring::numbers(name).is_some_and(|(_, random)| random == self.0);
        let names = store.list(LEASES)?;
        Ok(names.iter().filter(is_own).try_for_each(|name| store.remove(name))?)
    }
}

/// Refuses a plan that the archive has given up: a sweep that began before the lease may be removing its objects.
///
/// Objects that were re-encrypted since the plan was made are exchanged for their replacements.
pub fn require_kept(store: &dyn Store, plan: &mut Plan) -> Result<(), ArchiveError> {
    let kept = replacements::find(store, plan.objects())?;
    for name in plan.objects_mut() {
        name.clone_from(kept.get(&name.identity()).ok_or(ArchiveError::GivenUp)?);
    }
    Ok(())
}

/// Of the leases with these names the one that ends last, unless it is over.
pub(crate) fn longest(names: &[String], now_us: u64) -> Option<Leased> {
    let ends = names.iter().filter_map(|name| Some((expiring::end_us(name)?, name)));
    let (until_us, name) = ends.max().filter(|(end_us, _)| now_us <= *end_us)?;
    let name = name.clone();
    Some(Leased { name, until_us })
}
