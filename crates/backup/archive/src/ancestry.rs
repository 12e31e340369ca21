//! Which increment stands on which: of all that lead to where it begins, on the one with the shortest chain.

use std::collections::BTreeSet;

use units::Position;

use crate::format::Increment;

/// The increments that stand on a base, directly or not, by their places in the catalog.
pub(crate) struct Ancestry {
    /// `None`: the increment at that place cannot be used.
    links: Vec<Option<Link>>,
    /// The end, the depth and the place of each that can.
    ends: BTreeSet<(Position, usize, usize)>,
}

#[derive(Clone, Copy)]
struct Link {
    /// `None` for a base.
    below: Option<usize>,
    /// The count of the increments below it.
    depth: usize,
}

impl Ancestry {
    pub(crate) fn of(increments: &[Increment], is_lost: impl Fn(&Increment) -> bool) -> Ancestry {
        let mut places: Vec<usize> = (0..increments.len())
            .filter(|place| !is_lost(&increments[*place]))
            .collect();
        // What an increment stands on begins lower.
        places.sort_by_key(|place| increments[*place].after);
        let (links, ends) = (vec![None; increments.len()], BTreeSet::new());
        let mut ancestry = Ancestry { links, ends };
        for place in places {
            let increment = &increments[place];
            let below = ancestry.ending_at(increment.after).or_else(|| {
                // So far only increments that begin lower are known, and few of those end higher.
                let across = ancestry.ends.range((increment.after, 0, 0)..);
                let covering = across.filter(|(_, _, below)| increments[*below].covers(increment.after));
                covering.min_by_key(|(_, depth, _)| *depth).map(|(_, _, below)| *below)
            });
            if below.is_some() || increment.is_base() {
                let depth = below
                    .and_then(|below| ancestry.links[below])
                    .map_or(0, |link| link.depth + 1);
                ancestry.links[place] = Some(Link { below, depth });
                ancestry.ends.insert((increment.through.position, depth, place));
            }
        }
        ancestry
    }

    /// The places of the increments that can be used, rising.
    pub(crate) fn whole(&self) -> impl Iterator<Item = usize> {
        (0..self.links.len()).filter(|place| self.is_usable(*place))
    }

    /// Whether the increment is intact and leads down to a base.
    pub(crate) fn is_usable(&self, place: usize) -> bool {
        self.links[place].is_some()
    }

    /// Of those that end at this cut, the one with the shortest chain.
    pub(crate) fn ending_at(&self, cut: Position) -> Option<usize> {
        let (end, _, place) = self.ends.range((cut, 0, 0)..).next()?;
        (*end == cut).then_some(*place)
    }

    /// The increment that this one stands on.
    pub(crate) fn below(&self, place: usize) -> Option<usize> {
        self.links[place]?.below
    }

    /// An increment that can be used, and all that it stands on, down to the base.
    pub(crate) fn chain(&self, top: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(top), |place| self.below(*place))
    }
}
