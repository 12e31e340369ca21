//! One seed's history of an archive: faults, checks on the way, and healing.

mod losses;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use archive::{ArchiveError, LEASE_DAYS, Limits, Task, verify};
use timeline::Path;

use super::filters;
use super::restores::{Restore, Stage};
use super::volume::FIRST_US;
use super::world::{KEEP_US, SMALL, TASKS, World};
use crate::Broken;
use crate::checker::Violation;
use crate::outcome::{Promise, Report};
use crate::random::Random;

const TURNS: u64 = 2500;
const TURNS_PER_CHECK: u64 = 50;
const RESTORES_MAX: usize = 2;
/// Beyond the backlog an increment may begin by the floor of one copy, and meet another that has folded more.
const OVERTAKEN_MAX: usize = 40;

struct History {
    world: World,
    random: Random,
    broken: Option<Broken>,
    /// With backtracks, and a backlog that is too small: there may be gaps.
    is_rough: bool,
    /// Encryption is switched on at some point, and the key is rotated.
    is_encrypted: bool,
    /// The history that the last backtrack left.
    left: Path,
    /// Some histories have none: a lease keeps sweeps from being tried.
    restores_max: usize,
    restores: Vec<Restore>,
    report: Report,
}

/// Runs it. A violation comes with its time.
pub(crate) fn run(seed: u64, broken: Option<Broken>) -> Result<Report, (Duration, Violation)> {
    let mut random = Random::new(seed.rotate_left(20));
    let limits = if random.chance(200) { Limits::default() } else { SMALL };
    let limits = Limits {
        check_reads_max: SMALL.check_reads_max,
        ..limits
    };
    let world = World::with_limits(seed, KEEP_US, limits);
    let mut history = History {
        is_rough: random.chance(500),
        is_encrypted: broken.is_none() && seed % 4 == 1,
        restores_max: if random.chance(500) { RESTORES_MAX } else { 0 },
        left: world.volume.path.clone(),
        restores: Vec::new(),
        report: Report::default(),
        world,
        random,
        broken,
    };
    let healed = history.suffer().and_then(|()| history.heal());
    // The broken rules are all about a store that keeps its objects.
    match healed.and_then(|()| broken.map_or_else(|| history.suffer_losses(), |_| Ok(()))) {
        Ok(()) => Ok(history.end()),
        Err(violation) => Err((Duration::from_micros(history.world.volume.now_us - FIRST_US), violation)),
    }
}

impl History {
    fn suffer(&mut self) -> Result<(), Violation> {
        self.world.store.contents().set_failing(15, 1);
        self.world.volume.failing_percent = 5;
        self.world.volume.backlog = if self.is_rough { 150 } else { u64::MAX };
        for turn in 0..TURNS {
            match self.turn() {
                Err(error @ ArchiveError::Overtaken { .. }) if !self.is_rough => {
                    return Err(Promise::ArchivesCatchUp.broken(error.to_string()));
                }
                Err(error @ (ArchiveError::Foreign | ArchiveError::Missing(_) | ArchiveError::Damaged { .. })) => {
                    return Err(Promise::NamedObjectsStay.broken(error.to_string()));
                }
                _ => {}
            }
            self.turn_of_restores()?;
            if std::mem::take(&mut self.world.store.contents().has_removed) {
                self.world.check_named()?;
            }
            if turn % TURNS_PER_CHECK == 0 {
                let gaps_count = self.world.check()?.spans().len().saturating_sub(1);
                if 0 < gaps_count && !self.is_rough {
                    return Err(Promise::ArchivesCatchUp.broken("there is a gap within the backlog".to_owned()));
                }
                self.report.gaps = self.report.gaps.max(gaps_count as u64);
            }
        }
        Ok(())
    }

    fn turn(&mut self) -> Result<(), ArchiveError> {
        if self.random.chance(300) {
            filters::scan(&mut self.world, self.broken);
        }
        if self.is_encrypted && self.random.chance(2) {
            self.world.volume.rotate();
        }
        if self.is_encrypted && self.random.chance(300) {
            return filters::step(&mut self.world, Task::Reencrypt, self.broken);
        }
        let World {
            volume,
            store,
            archiver,
            ..
        } = &mut self.world;
        let name = format!("snapshot-{}", self.random.below(3));
        match self.random.below(200) {
            0 | 18 if self.is_rough => {
                let path = [&self.left, &volume.path][self.random.below(2) as usize].clone();
                self.left = volume.path.ending_at(volume.end()).expect("a path sees its end");
                volume.backtrack(&path);
            }
            1 => drop(archiver.create_snapshot(&name, store, volume)?),
            2 => archiver.remove_snapshot(&name, store, volume)?,
            3 | 4 => self.world.restart(KEEP_US),
            5 => volume.open(&volume.path.clone(), volume.end()),
            6..10 => store.contents().is_down = self.random.chance(200),
            10..16 => store.contents().let_slow_ones_arrive(),
            16 => volume.settings = volume.settings.wrapping_add(1),
            17 => archiver.want_manifest(),
            19 if self.random.chance(200) => volume.sealed.iter_mut().for_each(|sealed| sealed.is_lost = true),
            20 if self.random.chance(200) => drop(volume.sealed.drain(..volume.sealed.len().div_ceil(2))),
            18..60 => volume.write(),
            60..63 => filters::step(&mut self.world, Task::Check, self.broken)?,
            63..66 => filters::step(&mut self.world, Task::Verify, self.broken)?,
            choice => filters::step(&mut self.world, TASKS[choice as usize % 3], self.broken)?,
        }
        Ok(())
    }

    fn turn_of_restores(&mut self) -> Result<(), Violation> {
        if self.restores.len() < self.restores_max && self.random.chance(4) {
            self.restores.extend(Restore::begin(&self.world, &mut self.random));
        }
        for restore in &mut self.restores {
            let in_thousand = match restore.stage {
                Stage::Planned => 20,
                Stage::Fetching => 10,
                Stage::Leased | Stage::Releasing | Stage::Over => 500,
            };
            if self.random.chance(in_thousand) {
                self.report.restores += u64::from(restore.step(&self.world, self.broken)?);
            }
        }
        self.restores.retain(|restore| restore.stage != Stage::Over);
        Ok(())
    }

    /// Once faults stop, the archive has everything. Once the leases of dead restores are over, the store has nothing else.
    fn heal(&mut self) -> Result<(), Violation> {
        let (world, behind) = (&mut self.world, |what: String| Promise::ArchivesCatchUp.broken(what));
        let attempts_max = if self.is_rough { OVERTAKEN_MAX } else { 0 };
        let work = |world: &mut World| {
            world.restart(KEEP_US);
            let mut done = world.write_increment();
            for _ in 0..attempts_max {
                if let Err(ArchiveError::Overtaken { .. }) = done {
                    done = world.finish(Task::Increment);
                }
            }
            let done = done.and_then(|()| TASKS.into_iter().try_for_each(|task| world.finish(task)));
            done.map_err(|error| behind(error.to_string()))?;
            world.check()
        };
        world.store.contents().calm();
        world.volume.failing_percent = 0;
        world.volume.sealed.retain(|sealed| !sealed.is_lost);
        let catalog = work(world)?;
        for seconds_back in 0..=if self.is_rough { 0 } else { KEEP_US / 1_000_000 } {
            if !world.check_time(&catalog, world.volume.now_us - seconds_back * 1_000_000)? {
                return Err(behind(format!("it lacks the time of {seconds_back} s ago")));
            }
        }
        world.volume.now_us += (LEASE_DAYS + 2) * 86_400_000_000;
        let mut catalog = work(world)?;
        if !world.volume.data_keys.is_empty() {
            if world.reencrypt() != Ok(true) {
                return Err(behind(format!("{:?}", world.archiver.encryption_progress())));
            }
            world.check_reencrypted()?;
            catalog = world.check()?;
        }
        let verdict = verify(&world.store, &catalog, &mut |_, _| ()).map_err(|error| behind(error.to_string()))?;
        if !verdict.faults.is_empty() || verdict.spans != catalog.spans() {
            return Err(Promise::NamedObjectsStay.broken(format!("{verdict:?}")));
        }
        // What is half written of a manifest goes with that manifest.
        let (contents, first) = (
            world.store.contents(),
            archive::Manifest::name(catalog.manifest.oldest_needed()),
        );
        let is_kept_manifest = |name: &&String| name.starts_with("lists/") && first <= **name;
        let others_count = contents.objects.keys().filter(|name| !is_kept_manifest(name)).count();
        match 1 < catalog.manifest.first && others_count == verdict.objects_count {
            true => Ok(()),
            false => Err(behind(format!(
                "from {first} on it names {} objects of {others_count}",
                verdict.objects_count
            ))),
        }
    }

    fn end(self) -> Report {
        let (contents, mut hasher) = (self.world.store.contents(), DefaultHasher::new());
        (&contents.objects, contents.made_count).hash(&mut hasher);
        Report {
            steps: TURNS,
            events: contents.requests_count,
            flushes: self.world.volume.flushes.len(),
            history: hasher.finish(),
            ..self.report
        }
    }
}
