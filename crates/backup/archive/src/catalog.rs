//! What an archive has, and what follows from it: which cuts and times can be had, what is still needed. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use timeline::Path;
use units::{Lsn, Position};

use crate::damage::{Damage, Fault};
use crate::error::ArchiveError;
use crate::footing::Footing;
use crate::format::{List, ObjectName, Round, Snapshot, bytes_of};
use crate::limits::Limits;

/// The archive as of its newest list.
#[derive(Clone, Default, Debug)]
pub struct Catalog {
    /// That list, with all rounds that count. Its number is zero where there is none.
    pub list: List,
    /// Why lists could not be read. Their rounds are not known.
    pub unread: Vec<ArchiveError>,
    /// The numbers of the rounds that the archiver remembers, but that no readable manifest has.
    pub unreachable: BTreeSet<u64>,
    /// What is known to be lost. Rounds that depend on it are not used.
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
    pub fn rounds(&self) -> &[Round] {
        &self.list.rounds
    }

    /// The snapshot of this name.
    pub fn snapshot(&self, name: &str) -> Result<&Snapshot, ArchiveError> {
        let found = self.list.snapshots.iter().find(|snapshot| snapshot.name == name);
        found.ok_or_else(|| ArchiveError::NoSnapshot(name.to_owned()))
    }

    /// Whether the newest state has been lost, so that the backup has to continue with a new base.
    pub fn needs_base(&self) -> bool {
        let last = self.rounds().iter().rposition(|round| !round.is_beside());
        last.is_some_and(|last| !self.footing().is_usable(last))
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
            list: self.list.clone(),
            unread: self.unread.clone(),
            ..Catalog::default()
        }
    }

    /// Bytes of the objects that its rounds name, without the lost ones.
    pub fn bytes(&self) -> u64 {
        let objects = self.rounds().iter().flat_map(Round::objects);
        let objects: BTreeMap<u64, &ObjectName> = objects.map(|object| (object.random, object)).collect();
        bytes_of(objects.into_values().filter(|object| !self.damage.includes(object)))
    }

    /// Which round stands on which.
    pub(crate) fn footing(&self) -> Footing {
        Footing::of(self.rounds(), |round| {
            self.unreachable.contains(&round.number) || round.objects().any(|object| self.damage.includes(object))
        })
    }

    /// Each round that can be used, oldest first, with those that it stands on: a restore reads one such chain.
    pub fn chains(&self) -> Vec<Vec<&Round>> {
        let footing = self.footing();
        let chain = |top| footing.chain(top).map(|place| &self.rounds()[place]).collect();
        footing.whole().map(chain).collect()
    }

    /// The catalog without these rounds, and without those that a plan would put on them.
    pub(crate) fn without(&self, is_lost: impl Fn(&Round) -> bool) -> Catalog {
        let (rounds, footing, mut kept) = (self.rounds(), self.footing(), BTreeSet::new());
        let mut places: Vec<usize> = footing.whole().collect();
        places.sort_by_key(|place| rounds[*place].after);
        for place in places {
            if !is_lost(&rounds[place]) && footing.below(place).is_none_or(|below| kept.contains(&below)) {
                kept.insert(place);
            }
        }
        let mut left = self.clone();
        left.list.rounds = kept.into_iter().map(|place| rounds[place].clone()).collect();
        left
    }

    /// The last round that went on with the history.
    pub fn last(&self) -> Option<&Round> {
        self.rounds().iter().rfind(|round| !round.is_beside())
    }

    /// The highest cut along this history that can be had: the next round begins there.
    pub(crate) fn reach(&self, path: &Path) -> Position {
        let footing = self.footing();
        let shared = footing.whole().map(|place| &self.rounds()[place]).filter_map(|round| {
            let cut = path.position_of(shared_end(round, path));
            round.covers(cut).then_some(cut)
        });
        shared.max().unwrap_or(Position::ZERO)
    }

    /// The times that can be had, in the order of the rounds. What lies between two spans is a gap.
    pub fn spans(&self) -> Vec<Span> {
        let (mut spans, mut before): (Vec<Span>, Option<&Round>) = (Vec::new(), None);
        let footing = self.footing();
        let whole = footing.whole().map(|place| &self.rounds()[place]);
        for round in whole.filter(|round| !round.is_beside()) {
            let follows = before.is_some_and(|before| match round.begins_us {
                // A round that was uploaded after a loss may overlap the one before it.
                _ if before.volume == round.volume && round.covers(before.through.position) => true,
                Some(begins_us) => begins_us == before.until_us,
                None => before.through.position == round.after,
            });
            match spans.last_mut() {
                Some(span) if follows => {
                    span.from_us = span.from_us.min(round.earliest_us);
                    span.until_us = span.until_us.max(round.until_us);
                }
                _ => spans.push(Span {
                    from_us: round.earliest_us.max(round.begins_us.unwrap_or(0)),
                    until_us: round.until_us,
                }),
            }
            before = Some(round);
        }
        spans
    }

    /// The number of the oldest round that is needed to have every time from `since_us` on, and the newest cut.
    pub(crate) fn first_needed(&self, since_us: u64) -> Option<u64> {
        let (rounds, footing) = (self.rounds(), self.footing());
        let going_on: Vec<usize> = footing.whole().filter(|place| !rounds[*place].is_beside()).collect();
        let recent = going_on.iter().position(|place| since_us <= rounds[*place].until_us);
        // The round before it has the cut of the times up to its first one.
        let oldest = recent.unwrap_or(going_on.len()).saturating_sub(1);
        let mut needed = BTreeSet::new();
        for top in &going_on[oldest..] {
            for place in footing.chain(*top) {
                if !needed.insert(place) {
                    break;
                }
            }
        }
        needed.first().map(|place| rounds[*place].number)
    }

    /// The level and the beginning of a round that is worth making beside the others, up to the newest cut. `under_way` are the
    /// level and the end of the last one that is being made: only a lower one may begin, and above it.
    pub(crate) fn wanted_beside(
        &self,
        limits: &Limits,
        since_us: u64,
        under_way: Option<(u32, Position)>,
    ) -> Option<(u32, Position)> {
        let (rounds, footing) = (self.rounds(), self.footing());
        let top = footing.ending_at(self.last()?.through.position)?;
        let mut chain: Vec<&Round> = footing.chain(top).map(|place| &rounds[place]).collect();
        let base = chain.pop()?;
        if under_way.is_none() && wants_base(limits, base, &chain, since_us) {
            return Some((Round::BASE_LEVEL, Position::ZERO));
        }
        let (level_limit, lowest) = under_way.unwrap_or((Round::BASE_LEVEL, Position::ZERO));
        (1..level_limit).rev().find_map(|level| {
            // It spans none of its own level: so each level has every part of the log once.
            let is_spanned = |round: &&&Round| round.level < level && lowest <= round.after;
            let count = chain.iter().take_while(is_spanned).count();
            limits
                .is_too_long(count, level)
                .then(|| (level, chain[count - 1].after))
        })
    }

    /// The list that follows, with the rounds that it stands for.
    pub(crate) fn next_list(&self, token: u64, round: Option<Round>) -> List {
        let number = self.list.number + 1;
        let is_within = |round: &&Round| number - round.number < List::reach(number);
        let rounds = self.rounds().iter().filter(is_within).cloned();
        List {
            number,
            token,
            is_of_copies: self.list.is_of_copies,
            first: self.list.first.max(1),
            rounds: rounds.chain(round.map(|round| Round { number, ..round })).collect(),
            snapshots: self.list.snapshots.clone(),
        }
    }

    /// The list that follows is in the store.
    pub(crate) fn advance(&mut self, mut list: List) {
        assert_eq!(list.number, self.list.number + 1, "lists have no holes");
        assert!(self.list.first <= list.first, "what has gone does not come back");
        self.unreachable
            .retain(|number| List::reach(list.number) <= list.number - number);
        let mut rounds = std::mem::take(&mut self.list.rounds);
        rounds.extend(list.rounds.pop().filter(|round| round.number == list.number));
        rounds.retain(|round| list.first <= round.number);
        self.list = List { rounds, ..list };
        self.check();
    }

    /// Panics if an invariant does not hold.
    pub(crate) fn check(&self) {
        let List {
            first, number, rounds, ..
        } = &self.list;
        assert!(
            rounds.is_sorted_by(|one, next| one.number < next.number),
            "a list brings one round"
        );
        assert!(rounds.iter().all(|round| (*first..=*number).contains(&round.number)));
    }
}

/// Whether another base is worth its bytes: the chain on this one outweighs it or is too long, or only this one keeps the rounds
/// before `since_us` from going.
fn wants_base(limits: &Limits, base: &Round, chain: &[&Round], since_us: u64) -> bool {
    let outweighs =
        base.bytes().max(limits.generation_bytes_min) <= bytes_of(chain.iter().flat_map(|round| &round.data));
    let is_old = base.until_us < since_us && !chain.is_empty();
    outweighs || is_old || limits.is_too_long(chain.len(), Round::BASE_LEVEL)
}

/// Up to where `path` has the history that leads to the round's end.
fn shared_end(round: &Round, path: &Path) -> Lsn {
    let shared = round.path.branches().iter().rev().find_map(|branch| {
        let of_round = round.path.visible_end(branch.epoch)?;
        Some(of_round.min(path.visible_end(branch.epoch)?))
    });
    shared.unwrap_or(Lsn::ZERO).min(round.through.position.lsn)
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

    fn round(path: &Path, number: u64) -> Round {
        Round {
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
                list: 1,
                random: 1,
                bytes: 1,
                digest: [0; 32],
                head: None,
            },
            data: Vec::new(),
        }
    }

    /// A search through all rounds for each of those that have lost their footing would take minutes.
    #[test]
    fn the_rounds_of_35_days_are_weighed_even_if_half_have_lost_their_footing() {
        let (epoch, parent) = (Epoch::from_raw(1), Position::ZERO);
        let (path, mut catalog) = (Path::new(vec![Branch { epoch, parent }]).unwrap(), Catalog::default());
        let numbers = (1..=100_000).filter(|number| *number != 50_000);
        catalog.list.rounds = numbers.map(|number| round(&path, number)).collect();
        assert_eq!(catalog.reach(&path), end(49_999));
        assert_eq!(catalog.first_needed(0), Some(1));
        assert_eq!(catalog.wanted_beside(&Limits::default(), 0, None), None);
        assert_eq!(catalog.spans().len(), 1);
    }
}
