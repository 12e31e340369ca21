//! What keeps objects beyond their manifests, and for how long.

use archive::*;

use crate::archives::world::World;

const DAY_US: u64 = 86_400_000_000;

/// The plan of a snapshot that nothing else needs.
fn with_old_snapshot(seed: u64) -> (World, Snapshot, Plan) {
    let mut world = World::new(seed, 0);
    let snapshot = world.archiver.create_snapshot("kept", &world.store, &mut world.volume);
    let plan = world.catalog().plan(&world.store, &Wanted::Snapshot("kept".to_owned()));
    world.write_levels(10);
    (world, snapshot.unwrap(), plan.unwrap())
}

impl World {
    fn remove_snapshot(&mut self) {
        let removed = self.archiver.remove_snapshot("kept", &self.store, &mut self.volume);
        removed.unwrap();
    }

    /// Whether the plan's objects are there after so many days and a sweep.
    fn keeps(&mut self, plan: &Plan, days: u64) -> bool {
        self.volume.now_us += days * DAY_US;
        self.write_levels(3);
        self.finish(Task::Sweep).unwrap();
        self.volume.check(&self.store, plan).is_ok()
    }

    fn count(&self, folder: &str) -> usize {
        object_store::Store::list(&self.store, folder).unwrap().len()
    }
}

#[test]
fn a_lease_lasts_a_week_beyond_its_last_renewal() {
    let ((mut world, _, plan), lease) = (with_old_snapshot(1), Lease(1));
    lease.renew(&world.store, world.volume.now_us).unwrap();
    assert_eq!(require_kept(&world.store, &mut plan.clone()), Ok(()));
    world.remove_snapshot();
    assert_eq!(
        require_kept(&world.store, &mut plan.clone()),
        Err(ArchiveError::GivenUp)
    );
    for _ in 0..3 {
        assert!(world.keeps(&plan, LEASE_DAYS) && world.archiver.leased().is_some());
        lease.renew(&world.store, world.volume.now_us).unwrap();
    }
    assert!(!world.keeps(&plan, LEASE_DAYS + 1));
    assert_eq!((world.archiver.leased(), world.count("leases")), (None, 0));
}

#[test]
fn a_release_ends_all_renewals_of_one_lease_and_no_other() {
    let (mut world, _, plan) = with_old_snapshot(2);
    for (lease, days) in [(1, 0), (1, 0), (1, 1), (2, 0)] {
        let renewed = Lease(lease).renew(&world.store, world.volume.now_us + days * DAY_US);
        renewed.unwrap();
    }
    assert_eq!(world.count("leases"), 3);
    world.remove_snapshot();
    Lease(1).release(&world.store).unwrap();
    assert!(world.keeps(&plan, 0));
    Lease(2).release(&world.store).unwrap();
    assert!(!world.keeps(&plan, 0));
}

#[test]
fn a_link_keeps_the_objects_of_a_removed_snapshot_until_it_is_over() {
    let (mut world, _, plan) = with_old_snapshot(3);
    let lasting = (world.volume.now_us / 1_000_000, 2 * DAY_US / 1_000_000);
    share_plan(&world.store, plan.clone(), lasting, 1).unwrap();
    world.remove_snapshot();
    assert!(world.keeps(&plan, 1));
    assert!(!world.keeps(&plan, 2));
    assert_eq!(world.count("shares"), 0);
}
