//! The last part of a history: the store loses, corrupts and gets back objects, and goes back in time.

use std::collections::BTreeMap;

use archive::{ArchiveError, Manifest, Scope, Task};
use bytes::Bytes;

use super::{History, OVERTAKEN_MAX};
use crate::archives::world::{KEEP_US, World};
use crate::checker::Violation;
use crate::outcome::Promise;

const EPISODES: usize = 3;
const TURNS_MAX: u64 = 200;

impl History {
    /// After each episode the backup claims only what can be restored, and has the newest state again.
    pub(super) fn suffer_losses(&mut self) -> Result<(), Violation> {
        for _ in 0..EPISODES {
            self.world.store.contents().set_failing(15, 1);
            let replica = self.world.store.contents().objects.clone();
            self.some_turns()?;
            let intact = self.world.store.contents().objects.clone();
            let acknowledged = Manifest::name(self.world.volume.ownership.manifest);
            self.lose(replica, &acknowledged);
            self.some_turns()?;
            if self.random.chance(200) {
                let mut contents = self.world.store.contents();
                for (name, content) in intact.into_iter().filter(|(name, _)| *name <= acknowledged) {
                    contents.objects.entry(name).or_insert(content);
                }
            }
            self.world.store.contents().calm();
            self.world.volume.sealed.retain(|sealed| !sealed.is_lost);
            // A scan that ran before the loss has not seen it.
            self.retry(|world| world.finish(Task::Check))?;
            self.retry(World::find_all_damage)?;
            self.world.check_claims()?;
            self.retry(World::write_increment)?;
            // The upload that was in progress may have lost objects, too.
            self.retry(World::find_all_damage)?;
            self.world.restart(KEEP_US);
            self.retry(World::write_increment)?;
            self.world.check_claims()?;
            self.world.check_newest()?;
        }
        Ok(())
    }

    fn some_turns(&mut self) -> Result<(), Violation> {
        for _ in 0..self.random.below(TURNS_MAX) {
            if self.random.chance(10) {
                self.world.archiver.request_verification(Scope::Newest);
            }
            if let Err(error @ ArchiveError::Foreign) = self.turn() {
                return Err(Promise::ArchivesCatchUp.broken(error.to_string()));
            }
        }
        Ok(())
    }

    /// No manifest after the `acknowledged` one is corrupted: the archiver could not tell that it is its own.
    fn lose(&mut self, replica: BTreeMap<String, Bytes>, acknowledged: &str) {
        let (mut contents, random) = (self.world.store.contents(), &mut self.random);
        contents.let_slow_ones_arrive();
        let objects = &mut contents.objects;
        match random.below(5) {
            0 => *objects = replica,
            // A lifecycle rule deletes the oldest objects.
            1 => objects.retain(|name, _| !replica.contains_key(name)),
            2 => objects.retain(|_, _| !random.chance(100)),
            3 => objects.retain(|name, _| !name.starts_with("lists/") || !random.chance(300)),
            _ => {
                let hit = objects
                    .iter_mut()
                    .filter(|(name, _)| name.as_str() <= acknowledged && random.chance(100));
                hit.for_each(|(_, content)| *content = content.iter().map(|byte| byte.wrapping_add(1)).collect());
            }
        }
    }

    /// The step that notices a loss fails, and so does an increment that the floor has overtaken.
    fn retry(&mut self, work: impl Fn(&mut World) -> Result<(), ArchiveError>) -> Result<(), Violation> {
        let mut done = work(&mut self.world);
        for _ in 0..OVERTAKEN_MAX {
            done = done.or_else(|_| work(&mut self.world));
        }
        done.map_err(|error| Promise::ArchivesCatchUp.broken(error.to_string()))
    }
}
