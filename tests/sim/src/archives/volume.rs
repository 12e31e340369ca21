//! A volume of counters that knows every version: a flush adds to one, and an image is a sum.

use std::collections::BTreeMap;

use archive::{
    ArchiveError, Cut, Keys, Left, Look, Ownership, Plan, Settings, Shape, Source, WrappedKeys, read_parts,
    read_settings,
};
use bytes::Bytes;
use encryption::{DataKey, KeySet, Keyring, Purpose};
use object_store::Store;
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, Position, VolumeId};
use wire_format::Element;
use wire_format::codec::{Reader, Writer};
use wire_format::log::{Flushes, LoggedFlush};
use wire_format::message::{VersionCursor, Versions};
use wire_format::versions::{BlockName, Run};

use crate::checker::Violation;
use crate::outcome::Promise;
use crate::random::Random;

/// The clock when a history begins.
pub(super) const FIRST_US: u64 = 1 << 40;
const GROUPS: u32 = 3;
const KEYS: u32 = 2;
const LOG_PAGE_BYTES: u64 = 32;

/// Its position, whether it is an image, and its number.
type Version = (Position, (bool, u64));

#[derive(Clone)]
pub(super) struct Flush {
    pub(super) cut: Cut,
    counter: (GroupId, u32),
}

/// What a backtrack has left.
#[derive(Clone)]
pub(super) struct Sealed {
    left: Left,
    path: Path,
    floor: Lsn,
    /// Its copies answer no more.
    pub(super) is_lost: bool,
}

#[derive(Clone)]
pub(super) struct Volume {
    pub(super) random: Random,
    pub(super) now_us: u64,
    pub(super) path: Path,
    /// Every flush that was ever durable, of all timelines.
    pub(super) flushes: Vec<Flush>,
    pub(super) backlog: u64,
    pub(super) failing_percent: u64,
    pub(super) settings: u8,
    /// Oldest first, as far as they are kept.
    pub(super) sealed: Vec<Sealed>,
    /// That of the last look.
    asked: VolumeId,
    backtracks: u8,
    durable: Lsn,
    floor: Lsn,
    hold: Option<Position>,
    pub(super) ownership: Ownership,
    /// Every data key that the volume has had, oldest first.
    pub(super) data_keys: Vec<DataKey>,
    /// The cluster no longer has this many of them.
    pub(super) forgotten_count: usize,
    salts: Keyring,
}

impl Volume {
    pub(super) fn new(seed: u64) -> Volume {
        let (epoch, parent) = (Epoch::from_raw(1), Position::ZERO);
        let mut volume = Volume {
            random: Random::new(seed),
            now_us: FIRST_US,
            path: Path::new(vec![Branch { epoch, parent }]).expect("one reign from the root"),
            flushes: Vec::new(),
            backlog: u64::MAX,
            failing_percent: 0,
            settings: 0,
            sealed: Vec::new(),
            asked: VolumeId::from_bytes([0; 16]),
            backtracks: 0,
            durable: Lsn::ZERO,
            floor: Lsn::ZERO,
            hold: None,
            ownership: Ownership::default(),
            data_keys: Vec::new(),
            forgotten_count: 0,
            salts: Keyring::simulated(seed),
        };
        (0..10).for_each(|_| volume.write());
        volume
    }

    /// Switches encryption on, or rotates the key.
    pub(super) fn rotate(&mut self) {
        self.data_keys
            .push(DataKey::from_secret(&[self.data_keys.len() as u8; 32]));
    }

    /// A storage node may not have re-encrypted a block yet.
    fn stored(&mut self, block: Bytes) -> Bytes {
        let keys = &self.data_keys[self.forgotten_count..];
        if keys.is_empty() || self.random.chance(200) {
            return block;
        }
        let key = &keys[self.random.below(keys.len() as u64) as usize];
        key.encrypt(self.salts.salt(), Purpose::Block, &[], &block).into()
    }

    pub(super) fn end(&self) -> Position {
        self.path.position_of(self.durable)
    }

    /// One flush, and the floor follows as far as it may.
    pub(super) fn write(&mut self) {
        self.now_us += 1 + self.random.below(1_000_000);
        self.durable = self.durable.advanced_by(1 + self.random.below(20));
        // The last group sleeps most of the time.
        let group = GroupId::from_raw([0, 0, 0, 1, 1, 1, 1, 2][self.random.below(8) as usize]);
        let (position, at_us) = (Position::new(self.path.epoch(), self.durable), self.now_us);
        let counter = (group, self.random.below(KEYS.into()) as u32);
        self.flushes.push(Flush {
            cut: Cut { position, at_us },
            counter,
        });
        let limit = Lsn::from_raw(self.durable.raw().saturating_sub(self.backlog));
        let held = self.hold.map_or(Lsn::MAX, |hold| self.path.reach(hold).lsn.max(limit));
        self.floor = self.floor.max(held.min(self.log_needed_from(self.durable)));
    }

    /// Another reign, which begins at `cut` of this history.
    pub(super) fn open(&mut self, path: &Path, cut: Position) {
        let epoch = self.path.epoch().next();
        let kept = path.branches().iter().filter(|branch| branch.epoch <= cut.epoch);
        self.path = Path::new(kept.copied().chain([Branch { epoch, parent: cut }]).collect())
            .expect("the history sees the cut");
        (self.durable, self.floor) = (cut.lsn, self.floor.min(self.log_needed_from(cut.lsn)));
    }

    /// Goes to any flush of a history.
    pub(super) fn backtrack(&mut self, path: &Path) {
        let cuts: Vec<Position> = self.along(path).map(|flush| flush.cut.position).collect();
        let cut = cuts[cuts.len() - 1 - self.random.below(cuts.len().min(30) as u64) as usize];
        self.backtrack_to(path, cut);
    }

    pub(super) fn backtrack_to(&mut self, path: &Path, cut: Position) {
        self.open(&self.path.clone(), self.end());
        self.sealed.push(Sealed {
            left: Left {
                volume: self.present(),
                end: self.durable,
                next_from: cut.lsn,
            },
            path: self.path.clone(),
            floor: self.floor,
            is_lost: false,
        });
        self.open(path, cut);
        self.backtracks += 1;
    }

    fn present(&self) -> VolumeId {
        VolumeId::from_bytes([self.backtracks; 16])
    }

    /// The history and the floor of the volume that was last looked at.
    fn asked(&self) -> Result<(Path, Lsn), ArchiveError> {
        match self.sealed.iter().find(|sealed| sealed.left.volume == self.asked) {
            Some(sealed) if !sealed.is_lost => Ok((sealed.path.clone(), sealed.floor)),
            None if self.asked == self.present() => Ok((self.path.clone(), self.floor)),
            _ => Err(ArchiveError::Source("its copies are gone".to_owned())),
        }
    }

    fn look_at(&mut self, volume: VolumeId, durable: Lsn) -> Result<Look, ArchiveError> {
        self.asked = volume;
        let (path, _) = self.asked()?;
        Ok(Look {
            volume,
            shape: Shape {
                engine: EngineId::POSTGRESQL_15,
                group_blocks: 8,
                stripe_blocks: 1,
                has_tails: true,
                groups_count: GROUPS,
            },
            floor: self.copy(path.position_of(durable))?,
            path,
            durable,
            is_quiet: volume == self.present(),
        })
    }

    fn may_fail(&mut self) -> Result<(), ArchiveError> {
        match self.random.below(100) < self.failing_percent {
            true => Err(ArchiveError::Source("nobody answers".to_owned())),
            false => Ok(()),
        }
    }

    fn along<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Flush> {
        self.flushes.iter().filter(|flush| path.sees(flush.cut.position))
    }

    /// A copy that is complete up to `through` answers, and tells how far it has folded.
    fn copy(&mut self, through: Position) -> Result<Lsn, ArchiveError> {
        let (path, floor) = self.asked()?;
        if !path.sees(through) {
            return Err(ArchiveError::Source("that is another history".to_owned()));
        }
        self.may_fail()?;
        Ok(Lsn::from_raw(floor.raw().saturating_sub(self.random.below(2) * 100)))
    }

    /// The plan gives every counter as it was, and the log's last page.
    pub(super) fn check(&self, store: &dyn Store, plan: &Plan) -> Result<(), Violation> {
        let inexact = |what: String| Promise::ArchivesAreExact.broken(format!("as of {}: {what}", plan.cut.position));
        let gone = |error: ArchiveError| Promise::NamedObjectsStay.broken(error.to_string());
        let path = plan.path.ending_at(plan.cut.position).expect("a plan sees its cut");
        let mut restored: BTreeMap<(GroupId, u32), BTreeMap<Position, (bool, u64)>> = BTreeMap::new();
        read_settings(store, &plan.settings, &self.data_keys).map_err(gone)?;
        for name in &plan.data {
            for mut part in read_parts(store, name, &self.data_keys).map_err(gone)?.parts {
                if let Some(key) = self.data_keys.iter().find(|key| Some(key.id()) == name.key()) {
                    let block = key.decrypt(Purpose::Block, &[], &part.content);
                    part.content = block.map_err(|error| inexact(error.to_string()))?.into();
                }
                let content = <(u32, Vec<Version>)>::read(&mut Reader::new(part.content), "versions");
                let (key, versions) = content.map_err(|error| inexact(error.to_string()))?;
                if versions.iter().any(|(position, _)| plan.epoch_max < position.epoch) {
                    return Err(inexact(
                        "a version has an epoch that the new volume may take".to_owned(),
                    ));
                }
                let seen = versions.into_iter().filter(|(position, _)| path.sees(*position));
                restored.entry((part.group, key)).or_default().extend(seen);
            }
        }
        let mut expected = BTreeMap::new();
        for Flush { cut, counter } in self.along(&path) {
            *expected.entry(*counter).or_default() += cut.at_us;
            let logged = restored.get(counter).and_then(|versions| versions.get(&cut.position));
            if self.log_needed_from(plan.cut.position.lsn) < cut.position.lsn && logged != Some(&(false, cut.at_us)) {
                return Err(inexact(format!("the log lacks {}", cut.position)));
            }
        }
        let add = |sum: u64, (is_image, number): &(bool, u64)| if *is_image { *number } else { sum + number };
        restored.retain(|_, versions| !versions.is_empty());
        let sums = restored
            .iter()
            .map(|(counter, versions)| (*counter, versions.values().fold(0, add)));
        match sums.eq(expected) {
            true => Ok(()),
            false => Err(inexact("users saw other counters".to_owned())),
        }
    }
}

impl Source for Volume {
    fn now_us(&self) -> u64 {
        self.now_us
    }

    fn random(&mut self) -> Result<u64, ArchiveError> {
        Ok(self.random.below(u64::MAX))
    }

    fn look(&mut self) -> Result<Look, ArchiveError> {
        self.look_at(self.present(), self.durable)
    }

    fn left(&mut self) -> Result<Vec<Left>, ArchiveError> {
        self.may_fail()?;
        Ok(self.sealed.iter().map(|sealed| sealed.left).collect())
    }

    fn look_back(&mut self, left: &Left) -> Result<Look, ArchiveError> {
        self.look_at(left.volume, left.end)
    }

    fn flushes(&mut self, after: Lsn, through: Position) -> Result<Flushes, ArchiveError> {
        let (floor, through) = (self.copy(through)?, through.lsn.min(after.advanced_by(90)));
        let (path, _) = self.asked()?;
        let logged = self.along(&path).map(|flush| LoggedFlush {
            end: flush.cut.position.lsn,
            boundary: flush.cut.position.lsn,
            written_at_us: flush.cut.at_us,
            groups: vec![flush.counter.0],
            page_flags: Vec::new(),
        });
        let flushes = logged.filter(|flush| after < flush.end && flush.end <= through && floor <= flush.end);
        let flushes = flushes.collect();
        Ok(Flushes {
            through,
            floor,
            flushes,
        })
    }

    fn ends(&mut self, cut: Lsn) -> Result<BTreeMap<GroupId, Lsn>, ArchiveError> {
        let (path, _) = self.asked()?;
        let ends = self.along(&path).map(|flush| (flush.counter.0, flush.cut.position.lsn));
        Ok(ends.filter(|(_, end)| *end <= cut).collect())
    }

    fn versions(
        &mut self,
        group: GroupId,
        (after, through): (Position, Position),
        from: &VersionCursor,
    ) -> Result<Versions, ArchiveError> {
        let (floor, key) = (self.copy(through)?, u32::from(from.key.first().copied().unwrap_or(0)));
        let (path, _) = self.asked()?;
        let own = self.along(&path).filter(|flush| flush.counter == (group, key));
        let (folded, kept): (Vec<Cut>, Vec<Cut>) =
            own.map(|flush| flush.cut).partition(|cut| cut.position.lsn <= floor);
        let image = folded
            .last()
            .map(|last| (last.position, (true, folded.iter().map(|cut| cut.at_us).sum())));
        let versions = image
            .into_iter()
            .chain(kept.iter().map(|cut| (cut.position, (false, cut.at_us))));
        let versions: Vec<Version> = versions.filter(|(at, _)| after < *at && *at <= through).collect();
        let mut out = Writer::default();
        (key, versions).write(&mut out);
        let content = self.stored(out.finish());
        let block = BlockName {
            first_key: Bytes::new(),
            bytes: content.len() as u32,
            checksum: crc32c::crc32c(&content),
        };
        Ok(Versions {
            runs: vec![Run {
                blocks: vec![block],
                ..Run::default()
            }],
            content,
            next: (key + 1 < KEYS).then(|| VersionCursor {
                key: vec![key as u8 + 1].into(),
                above: Position::ZERO,
            }),
            through,
            floor: path.position_of(floor),
            splits: Vec::new(),
            bytes_expected: 0,
        })
    }

    fn log_needed_from(&self, cut: Lsn) -> Lsn {
        Lsn::from_raw(cut.raw() - cut.raw() % LOG_PAGE_BYTES)
    }

    fn hold(&mut self, position: Position) -> Result<(), ArchiveError> {
        self.may_fail()?;
        self.hold = Some(position);
        Ok(())
    }

    fn settings(&mut self) -> Result<Settings, ArchiveError> {
        let files = vec![("settings".to_owned(), vec![self.settings].into())];
        Ok(Settings { files })
    }

    fn keys(&mut self) -> Result<Option<Keys>, ArchiveError> {
        let keys = self.data_keys[self.forgotten_count..].split_last();
        Ok(keys.map(|(active, older)| wrap(active, older).with_salts(self.salts.clone())))
    }

    fn ownership(&mut self) -> Result<Ownership, ArchiveError> {
        Ok(self.ownership.clone())
    }

    fn keep_ownership(&mut self, ownership: &Ownership) -> Result<(), ArchiveError> {
        self.ownership = ownership.clone();
        Ok(())
    }
}

/// The keys with an envelope that has only their IDs, because the archiver never opens it.
pub(super) fn wrap(active: &DataKey, older: &[DataKey]) -> Keys {
    let set = KeySet {
        active: active.clone(),
        older: older.to_vec(),
    };
    let (keys, content) = (set.keys().map(DataKey::id).collect(), Bytes::new());
    Keys::new(&set, WrappedKeys { keys, content })
}
