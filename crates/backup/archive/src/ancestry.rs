//! Which round stands on which: of all that lead to where it begins, on the one with the shortest chain.

use std::collections::BTreeSet;

use units::Position;

use crate::format::Round;

/// The rounds that stand on a base, directly or not, by their places in the catalog.
pub(crate) struct Footing {
    /// `None`: the round at that place cannot be used.
    links: Vec<Option<Link>>,
    /// The end, the depth and the place of each that can.
    ends: BTreeSet<(Position, usize, usize)>,
}

#[derive(Clone, Copy)]
struct Link {
    /// `None` for a base.
    below: Option<usize>,
    /// The count of the rounds below it.
    depth: usize,
}

impl Footing {
    pub(crate) fn of(rounds: &[Round], is_lost: impl Fn(&Round) -> bool) -> Footing {
        let mut places: Vec<usize> = (0..rounds.len()).filter(|place| !is_lost(&rounds[*place])).collect();
        // What a round stands on begins lower.
        places.sort_by_key(|place| rounds[*place].after);
        let (links, ends) = (vec![None; rounds.len()], BTreeSet::new());
        let mut footing = Footing { links, ends };
        for place in places {
            let round = &rounds[place];
            let below = footing.ending_at(round.after).or_else(|| {
                // So far only rounds that begin lower are known, and few of those end higher.
                let across = footing.ends.range((round.after, 0, 0)..);
                let covering = across.filter(|(_, _, below)| rounds[*below].covers(round.after));
                covering.min_by_key(|(_, depth, _)| *depth).map(|(_, _, below)| *below)
            });
            if below.is_some() || round.is_base() {
                let depth = below
                    .and_then(|below| footing.links[below])
                    .map_or(0, |link| link.depth + 1);
                footing.links[place] = Some(Link { below, depth });
                footing.ends.insert((round.through.position, depth, place));
            }
        }
        footing
    }

    /// The places of the rounds that can be used, rising.
    pub(crate) fn whole(&self) -> impl Iterator<Item = usize> {
        (0..self.links.len()).filter(|place| self.is_usable(*place))
    }

    /// Whether the round is intact and leads down to a base.
    pub(crate) fn is_usable(&self, place: usize) -> bool {
        self.links[place].is_some()
    }

    /// Of those that end at this cut, the one with the shortest chain.
    pub(crate) fn ending_at(&self, cut: Position) -> Option<usize> {
        let (end, _, place) = self.ends.range((cut, 0, 0)..).next()?;
        (*end == cut).then_some(*place)
    }

    /// The round that this one stands on.
    pub(crate) fn below(&self, place: usize) -> Option<usize> {
        self.links[place]?.below
    }

    /// A round that can be used, and all that it stands on, down to the base.
    pub(crate) fn chain(&self, top: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(top), |place| self.below(*place))
    }
}
