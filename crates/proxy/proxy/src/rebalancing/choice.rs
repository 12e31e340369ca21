//! Decides which sessions of an endpoint move, and where to.
//!
//! Invariant: a move either empties an instance that has left, or narrows a difference of at least two sessions. So the moves end.

use std::collections::BTreeMap;

use metadata_store::message::Instance;

/// The number of sessions on each instance, by its name.
pub(super) type Counts<'a> = BTreeMap<&'a str, usize>;

/// Where the existing sessions of an endpoint should be. Those on an instance that is in neither list stay, so the default moves none.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Rebalancing {
    /// These instances get equal shares.
    pub destinations: Vec<Instance>,
    /// The instances with these names give up all their sessions.
    pub leaving: Vec<String>,
}

impl Rebalancing {
    /// Whether all sessions of this instance have to move, and can.
    pub(super) fn empties(&self, instance: &str) -> bool {
        !self.destinations.is_empty() && self.leaving.iter().any(|name| name == instance)
    }

    /// Where one session of this instance should go. `None` means that it stays.
    pub(super) fn destination(&self, counts: &Counts<'_>, from: &str) -> Option<&Instance> {
        let count = |name: &str| counts.get(name).copied().unwrap_or(0);
        let emptiest = self.destinations.iter().min_by_key(|one| count(&one.name))?;
        let is_better = match self.destinations.iter().any(|one| one.name == from) {
            true => count(&emptiest.name) + 1 < count(from),
            false => self.empties(from),
        };
        is_better.then_some(emptiest)
    }

    /// How many sessions each instance has to give up.
    pub(super) fn surpluses<'a>(&self, counts: &Counts<'a>) -> Counts<'a> {
        let count = |name: &str| counts.get(name).copied().unwrap_or(0);
        let mut shares = Vec::from_iter(
            self.destinations
                .iter()
                .map(|one| (count(&one.name), one.name.as_str())),
        );
        // The fullest instances keep the remainder, which takes the fewest moves.
        shares.sort_unstable_by(|left, right| right.cmp(left));
        let displaced: usize = self.leaving.iter().map(|name| count(name)).sum();
        let total = displaced + shares.iter().map(|(count, _)| count).sum::<usize>();
        let surplus = |name: &str| match shares.iter().position(|(_, other)| *other == name) {
            Some(rank) => count(name).saturating_sub(total / shares.len() + usize::from(rank < total % shares.len())),
            None if self.empties(name) => count(name),
            None => 0,
        };
        counts.keys().map(|name| (*name, surplus(name))).collect()
    }
}

/// Up to `wanted` indexes below `count`, at equal distances. An application's pool mostly uses its oldest or its newest connections,
/// and this divides them, too.
pub(super) fn evenly_spaced(wanted: usize, count: usize) -> impl Iterator<Item = usize> {
    let wanted = wanted.min(count);
    (0..wanted).map(move |index| index * count / wanted)
}
