//! A restore in another directory: the archiver knows of it only through the store, and anything may happen between its steps.

use archive::{ArchiveError, Catalog, Lease, Plan, Wanted, require_kept};

use super::world::World;
use crate::Broken;
use crate::checker::Violation;
use crate::outcome::Promise;
use crate::random::Random;

pub(super) struct Restore {
    plan: Plan,
    lease: Lease,
    pub(super) stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Planned,
    Leased,
    /// Its cluster runs, and needs the objects.
    Fetching,
    /// It has everything, or was refused.
    Releasing,
    Over,
}

impl Restore {
    /// Of what is soonest to go: a snapshot, or the oldest time. `None`: the store fails.
    pub(super) fn begin(world: &World, random: &mut Random) -> Option<Restore> {
        let catalog = Catalog::load(&world.store).ok()?;
        let wanted = match catalog.manifest.snapshots.get(random.below(3) as usize) {
            Some(snapshot) => Wanted::Snapshot(snapshot.name.clone()),
            None => Wanted::Time(catalog.spans().first()?.from_us),
        };
        Some(Restore {
            plan: catalog.plan(&world.store, &wanted).ok()?,
            lease: Lease(random.below(u64::MAX)),
            stage: Stage::Planned,
        })
    }

    /// One step, which is taken again if the store fails. Answers whether the restore has got everything with it.
    pub(super) fn step(&mut self, world: &World, broken: Option<Broken>) -> Result<bool, Violation> {
        let (store, before) = (&world.store, self.stage);
        self.stage = match before {
            Stage::Planned => match self.lease.renew(store, world.volume.now_us) {
                Ok(()) => Stage::Leased,
                Err(ArchiveError::Unlisted(_)) if broken == Some(Broken::UnlistedLeaseTrusted) => Stage::Leased,
                Err(_) => before,
            },
            Stage::Leased => match require_kept(store, &mut self.plan) {
                Ok(()) => Stage::Fetching,
                Err(ArchiveError::GivenUp) if broken == Some(Broken::PlanOlderThanLease) => Stage::Fetching,
                Err(ArchiveError::GivenUp) => Stage::Releasing,
                Err(_) => before,
            },
            Stage::Fetching => {
                let fetched = world.volume.check(&store.as_it_is(), &self.plan);
                fetched.map_err(|(_, what)| Promise::RestoresKeepTheirObjects.broken(what))?;
                Stage::Releasing
            }
            Stage::Releasing | Stage::Over => self.lease.release(store).map_or(before, |()| Stage::Over),
        };
        Ok(before == Stage::Fetching)
    }
}
