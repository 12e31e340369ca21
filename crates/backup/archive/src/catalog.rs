//! What an archive has, and what follows from it: which cuts and times can be had, what is still needed. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use encryption::KeyId;
use timeline::Path;
use units::{Lsn, Position};

use crate::ancestry::Ancestry;
use crate::damage::{Damage, Fault};
use crate::error::ArchiveError;
use crate::format::{Increment, Manifest, ObjectName, Snapshot, bytes_of};
use crate::keys::{self, KeysInUse, WrappedKeys};
use crate::limits::Limits;

/// The archive as of its newest manifest.
#[derive(Clone, Default, Debug)]
pub struct Catalog {
    /// That manifest, with all increments that count. Its number is zero where there is none.
    pub manifest: Manifest,
    /// Why manifests could not be read. Their increments are not known.
    pub unread: Vec<ArchiveError>,
    /// The numbers of the increments that the archiver remembers, but that no readable manifest has.
    pub unreachable: BTreeSet<u64>,
    /// What is known to be lost. Increments that depend on it are not used.
    pub damage: Damage,
}

/// Times of which each can be had, in microseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The first.
    pub from_us: u64,
    /// The last.
    pub until_us: u64,
}

impl Catalog {
    /// Oldest first.
    pub fn increments(&self) -> &[Increment] {
        &self.manifest.increments
    }

    /// The snapshot of this name.
    pub fn snapshot(&self, name: &str) -> Result<&Snapshot, ArchiveError> {
        let found = self.manifest.snapshots.iter().find(|snapshot| snapshot.name == name);
        found.ok_or_else(|| ArchiveError::NoSnapshot(name.to_owned()))
    }

    /// Whether the newest state has been lost, so that the backup has to continue with a new base.
    pub fn needs_base(&self) -> bool {
        let last = self.increments().iter().rposition(|increment| !increment.is_beside());
        last.is_some_and(|last| !self.ancestry().is_usable(last))
    }

    /// The error that explains why a state cannot be restored.
    pub fn first_loss(&self) -> ArchiveError {
        let lost = self.unread.first().cloned();
        lost.or_else(|| self.damage.faults.first().map(Fault::error))
            .unwrap_or(ArchiveError::Empty)
    }

    /// The catalog as it would be if all lost objects were put back.
    pub(crate) fn assumed_intact(&self) -> Catalog {
        Catalog {
            manifest: self.manifest.clone(),
            unread: self.unread.clone(),
            ..Catalog::default()
        }
    }

    /// Bytes of the objects that its increments name, without the lost ones.
    pub fn bytes(&self) -> u64 {
        let objects = self.increments().iter().flat_map(Increment::objects);
        let objects: BTreeMap<u64, &ObjectName> = objects.map(|object| (object.random, object)).collect();
        bytes_of(objects.into_values().filter(|object| !self.damage.includes(object)))
    }

    /// The key of the newest objects, in the repository of an encrypted cluster.
    pub fn active_key(&self) -> Option<KeyId> {
        let envelope = self
            .manifest
            .envelopes
            .first()
            .filter(|_| !self.manifest.is_of_copies)?;
        envelope.keys.first().copied()
    }

    /// The keys of all increments and snapshots.
    pub fn keys_in_use(&self) -> KeysInUse {
        let of_increments = self
            .increments()
            .iter()
            .flat_map(Increment::contents)
            .map(ObjectName::key);
        let of_snapshots = self.manifest.snapshots.iter().flat_map(|snapshot| &snapshot.keys);
        of_increments.chain(of_snapshots.copied()).collect()
    }

    /// The envelopes that a reader of objects with these keys needs. That includes the active key, which their replacements have.
    pub fn envelopes_for(&self, mut needed: KeysInUse) -> Vec<WrappedKeys> {
        needed.insert(self.active_key());
        keys::covering(&self.manifest.envelopes, needed)
    }

    /// Which increment stands on which.
    pub(crate) fn ancestry(&self) -> Ancestry {
        Ancestry::of(self.increments(), |increment| {
            self.unreachable.contains(&increment.number)
                || increment.objects().any(|object| self.damage.includes(object))
        })
    }

    /// Each increment that can be used, oldest first, with those that it stands on: a restore reads one such chain.
    pub fn chains(&self) -> Vec<Vec<&Increment>> {
        let ancestry = self.ancestry();
        let chain = |top| ancestry.chain(top).map(|place| &self.increments()[place]).collect();
        ancestry.whole().map(chain).collect()
    }

    /// The catalog without these increments, and without those that a plan would put on them.
    pub(crate) fn without(&self, is_lost: impl Fn(&Increment) -> bool) -> Catalog {
        let (increments, ancestry, mut kept) = (self.increments(), self.ancestry(), BTreeSet::new());
        let mut places: Vec<usize> = ancestry.whole().collect();
        places.sort_by_key(|place| increments[*place].after);
        for place in places {
            if !is_lost(&increments[place]) && ancestry.below(place).is_none_or(|below| kept.contains(&below)) {
                kept.insert(place);
            }
        }
        let mut left = self.clone();
        left.manifest.increments = kept.into_iter().map(|place| increments[place].clone()).collect();
        left
    }

    /// The last increment that went on with the history.
    pub fn last(&self) -> Option<&Increment> {
        self.increments().iter().rfind(|increment| !increment.is_beside())
    }

    /// The highest cut along this history that can be had: the next increment begins there.
    pub(crate) fn reach(&self, path: &Path) -> Position {
        let ancestry = self.ancestry();
        let shared = ancestry
            .whole()
            .map(|place| &self.increments()[place])
            .filter_map(|increment| {
                let cut = path.position_of(shared_end(increment, path));
                increment.covers(cut).then_some(cut)
            });
        shared.max().unwrap_or(Position::ZERO)
    }

    /// The times that can be had, in the order of the increments. What lies between two spans is a gap.
    pub fn spans(&self) -> Vec<Span> {
        let (mut spans, mut before): (Vec<Span>, Option<&Increment>) = (Vec::new(), None);
        let ancestry = self.ancestry();
        let whole = ancestry.whole().map(|place| &self.increments()[place]);
        for increment in whole.filter(|increment| !increment.is_beside()) {
            let follows = before.is_some_and(|before| match increment.begins_us {
                // An increment that was uploaded after a loss may overlap the one before it.
                _ if before.volume == increment.volume && increment.covers(before.through.position) => true,
                Some(begins_us) => begins_us == before.until_us,
                None => before.through.position == increment.after,
            });
            match spans.last_mut() {
                Some(span) if follows => {
                    span.from_us = span.from_us.min(increment.earliest_us);
                    span.until_us = span.until_us.max(increment.until_us);
                }
                _ => spans.push(Span {
                    from_us: increment.earliest_us.max(increment.begins_us.unwrap_or(0)),
                    until_us: increment.until_us,
                }),
            }
            before = Some(increment);
        }
        spans
    }

    /// The earliest time that a retention period of `keep_us` covers. Only time in which increments were written counts toward it, so
    /// neither a stopped cluster nor a clock that jumps ahead makes history expire.
    pub(crate) fn retained_since(&self, now_us: u64, keep_us: u64, limits: &Limits) -> u64 {
        let (mut later_us, mut left_us) = (now_us, keep_us);
        for increment in self
            .increments()
            .iter()
            .rev()
            .filter(|increment| !increment.is_beside())
        {
            let elapsed_us = later_us.saturating_sub(increment.until_us);
            if elapsed_us <= limits.pause_us_max {
                if left_us <= elapsed_us {
                    break;
                }
                left_us -= elapsed_us;
            }
            later_us = increment.until_us;
        }
        later_us.saturating_sub(left_us)
    }

    /// The number of the oldest increment that is needed to have every time from `since_us` on, and the newest cut.
    pub(crate) fn first_needed(&self, since_us: u64) -> Option<u64> {
        let (increments, ancestry) = (self.increments(), self.ancestry());
        let going_on: Vec<usize> = ancestry
            .whole()
            .filter(|place| !increments[*place].is_beside())
            .collect();
        let recent = going_on
            .iter()
            .position(|place| since_us <= increments[*place].until_us);
        // The increment before it has the cut of the times up to its first one.
        let oldest = recent.unwrap_or(going_on.len()).saturating_sub(1);
        let mut needed = BTreeSet::new();
        for top in &going_on[oldest..] {
            for place in ancestry.chain(*top) {
                if !needed.insert(place) {
                    break;
                }
            }
        }
        needed.first().map(|place| increments[*place].number)
    }

    /// The level and the beginning of an increment that is worth making beside the others, up to the newest cut. `under_way`
    /// are the level and the end of the last one that is being made: only a lower one may begin, and above it.
    pub(crate) fn wanted_beside(
        &self,
        limits: &Limits,
        since_us: u64,
        under_way: Option<(u32, Position)>,
    ) -> Option<(u32, Position)> {
        let (increments, ancestry) = (self.increments(), self.ancestry());
        let top = ancestry.ending_at(self.last()?.through.position)?;
        let mut chain: Vec<&Increment> = ancestry.chain(top).map(|place| &increments[place]).collect();
        let base = chain.pop()?;
        if under_way.is_none() && wants_base(limits, base, &chain, since_us) {
            return Some((Increment::BASE_LEVEL, Position::ZERO));
        }
        let (level_limit, lowest) = under_way.unwrap_or((Increment::BASE_LEVEL, Position::ZERO));
        (1..level_limit).rev().find_map(|level| {
            // It spans none of its own level: so each level has every part of the log once.
            let is_spanned = |increment: &&&Increment| increment.level < level && lowest <= increment.after;
            let count = chain.iter().take_while(is_spanned).count();
            limits
                .is_too_long(count, level)
                .then(|| (level, chain[count - 1].after))
        })
    }

    /// The manifest that follows, with the increments that it stands for.
    pub(crate) fn next_manifest(&self, token: u64, increment: Option<Increment>) -> Manifest {
        let number = self.manifest.number + 1;
        let mut next = Manifest {
            number,
            token,
            first: self.manifest.first.max(1),
            increments: Vec::new(),
            snapshots: self.manifest.snapshots.clone(),
            envelopes: self.manifest.envelopes.clone(),
            ..self.manifest
        };
        let earlier = self
            .increments()
            .iter()
            .filter(|earlier| next.summarizes(earlier.number));
        next.increments = earlier
            .cloned()
            .chain(increment.map(|increment| Increment { number, ..increment }))
            .collect();
        next
    }

    /// The manifest that follows is in the store.
    pub(crate) fn advance(&mut self, mut manifest: Manifest) {
        assert_eq!(manifest.number, self.manifest.number + 1, "manifests have no holes");
        assert!(
            self.manifest.first <= manifest.first,
            "what has gone does not come back"
        );
        self.unreachable.retain(|number| !manifest.summarizes(*number));
        let mut increments = std::mem::take(&mut self.manifest.increments);
        if manifest.is_complete() {
            increments = std::mem::take(&mut manifest.increments);
            self.unread.clear();
        }
        increments.extend(
            manifest
                .increments
                .pop()
                .filter(|increment| increment.number == manifest.number),
        );
        increments.retain(|increment| manifest.first <= increment.number);
        self.manifest = Manifest { increments, ..manifest };
        self.check();
    }

    /// Panics if an invariant does not hold.
    pub(crate) fn check(&self) {
        let Manifest {
            first,
            number,
            increments,
            ..
        } = &self.manifest;
        assert!(
            increments.is_sorted_by(|one, next| one.number < next.number),
            "a manifest brings one increment"
        );
        assert!(
            increments
                .iter()
                .all(|increment| (*first..=*number).contains(&increment.number))
        );
    }
}

/// Whether another base is worth its bytes: the chain on this one outweighs it or is too long, or only this one keeps the
/// increments before `since_us` from going.
fn wants_base(limits: &Limits, base: &Increment, chain: &[&Increment], since_us: u64) -> bool {
    let outweighs =
        base.bytes().max(limits.generation_bytes_min) <= bytes_of(chain.iter().flat_map(|increment| &increment.data));
    let is_old = base.until_us < since_us && !chain.is_empty();
    outweighs || is_old || limits.is_too_long(chain.len(), Increment::BASE_LEVEL)
}

/// Up to where `path` has the history that leads to the increment's end.
fn shared_end(increment: &Increment, path: &Path) -> Lsn {
    let shared = increment.path.branches().iter().rev().find_map(|branch| {
        let of_increment = increment.path.visible_end(branch.epoch)?;
        Some(of_increment.min(path.visible_end(branch.epoch)?))
    });
    shared.unwrap_or(Lsn::ZERO).min(increment.through.position.lsn)
}

#[cfg(test)]
mod tests {
    use timeline::Branch;
    use units::{EngineId, Epoch, VolumeId};

    use super::*;
    use crate::format::{Cut, Shape};

    fn end(number: u64) -> Position {
        match number {
            0 => Position::ZERO,
            _ => Position::new(Epoch::from_raw(1), Lsn::from_raw(number)),
        }
    }

    fn increment(path: &Path, number: u64) -> Increment {
        Increment {
            number,
            level: 0,
            volume: VolumeId::from_bytes([1; 16]),
            shape: Shape {
                engine: EngineId::POSTGRESQL_15,
                group_blocks: 8,
                stripe_blocks: 1,
                has_tails: true,
                groups_count: 1,
            },
            path: path.clone(),
            after: end(number - 1),
            through: Cut {
                position: end(number),
                at_us: number,
            },
            lowest: Lsn::ZERO,
            earliest_us: number,
            begins_us: None,
            until_us: number,
            cuts: None,
            settings: ObjectName {
                manifest: 1,
                random: 1,
                bytes: 1,
                digest: [0; 32],
                head: None,
                encrypted: None,
            },
            data: Vec::new(),
        }
    }

    /// A search through all increments for each of those that have lost their footing would take minutes.
    #[test]
    fn the_increments_of_35_days_are_weighed_even_if_half_have_lost_their_footing() {
        let (epoch, parent) = (Epoch::from_raw(1), Position::ZERO);
        let (path, mut catalog) = (Path::new(vec![Branch { epoch, parent }]).unwrap(), Catalog::default());
        let numbers = (1..=100_000).filter(|number| *number != 50_000);
        catalog.manifest.increments = numbers.map(|number| increment(&path, number)).collect();
        assert_eq!(catalog.reach(&path), end(49_999));
        assert_eq!(catalog.first_needed(0), Some(1));
        assert_eq!(catalog.wanted_beside(&Limits::default(), 0, None), None);
        assert_eq!(catalog.spans().len(), 1);
    }
}
