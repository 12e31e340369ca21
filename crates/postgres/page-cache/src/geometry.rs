//! Which places of a partition are usable while it may hold only a limited number of pages.
//!
//! Pages are stored way by way in numbered slots, and the usable slots are always the first ones. A lower limit takes ways from the
//! sets. If fewer than four ways would be left, the partition uses a quarter of the sets instead, so the hit rate stays about the same.

use std::ops::Range;

use crate::hash::{NEIGHBOURS, WAYS};

const WAYS_MIN: usize = 4;

/// The sets and slots that a partition uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Geometry {
    pub(crate) sets: usize,
    pub(crate) slots: usize,
}

impl Geometry {
    /// For a partition with this many places. Every set keeps at least one way.
    pub(crate) fn new(places: usize, limit: usize) -> Geometry {
        let (mut sets, slots) = (places / WAYS, limit.clamp(NEIGHBOURS, places));
        while slots < WAYS_MIN * sets && NEIGHBOURS < sets {
            sets = sets.div_ceil(WAYS / WAYS_MIN).next_multiple_of(NEIGHBOURS);
        }
        Geometry { sets, slots }
    }

    /// The usable places of the two sets in which a page may be. Neighbours have sets side by side, and mostly the same place in
    /// each, in a partition that is large enough for that.
    pub(crate) fn places_for(self, hash: u64) -> [Range<usize>; 2] {
        let sets = self.sets as u64;
        let neighbours = match sets.is_multiple_of(NEIGHBOURS as u64) {
            true => NEIGHBOURS as u64,
            false => 1,
        };
        let (row, column) = (hash / neighbours, hash % neighbours);
        let (ways, longer_sets) = (self.slots / self.sets, self.slots % self.sets);
        [row, row.rotate_left(29) ^ row >> 3].map(|row| {
            let set = (row % (sets / neighbours) * neighbours + column) as usize;
            set * WAYS..set * WAYS + ways + usize::from(set < longer_sets)
        })
    }

    /// The slot that holds the page of a place.
    pub(crate) fn slot_of(self, place: usize) -> usize {
        place % WAYS * self.sets + place / WAYS
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn exactly_the_slots_below_the_limit_are_usable() {
        for (sets, limit) in [1, 5, 8, 24, 176]
            .into_iter()
            .flat_map(|sets| (0..3000).step_by(37).map(move |limit| (sets, limit)))
        {
            let geometry = Geometry::new(sets * WAYS, limit);
            let all = Vec::from_iter((0..geometry.sets as u64).flat_map(|hash| geometry.places_for(hash)));
            let ways_min = if NEIGHBOURS < geometry.sets { WAYS_MIN } else { 1 };
            assert!(
                all.iter().all(|set| (ways_min..=WAYS).contains(&set.len())),
                "{geometry:?}"
            );
            let slots = BTreeSet::from_iter(all.into_iter().flatten().map(|place| geometry.slot_of(place)));
            assert!(slots.into_iter().eq(0..geometry.slots), "{geometry:?}");
        }
    }
}
