//! The shipper's invariants: every public step ends here.

use super::Shipper;

impl Shipper {
    pub(super) fn check(&self) {
        assert!(self.announced <= self.durable, "copies hear only of what is durable");
        assert_eq!(self.lead.last, Some(self.last), "group 0 has a part in every flush");
        if cfg!(test) || units::checks::are_thorough() {
            self.check_batches();
            self.check_copies();
        }
    }

    fn check_batches(&self) {
        let mut retained_bytes = 0;
        for group in std::iter::once(&self.lead).chain(self.others.values()) {
            let mut previous = None;
            for sent in &group.sent {
                assert!(
                    previous.is_none_or(|previous| previous == sent.batch.batch().previous),
                    "kept batches leave no hole"
                );
                previous = Some(sent.batch.position());
                retained_bytes += sent.batch.size() as u64;
            }
            assert!(
                previous.is_none() || previous == group.last,
                "the next batch links to the last one"
            );
            assert!(
                group.withheld_from.is_none() || self.gathering.groups.contains(&group.id),
                "a tick finds every batch that is withheld"
            );
        }
        assert_eq!(
            self.retained_bytes, retained_bytes,
            "the retained bytes are those of the kept batches"
        );
        let mut listed_count = 0;
        for (id, group) in &self.others {
            assert_eq!(group.listed, group.listing(), "a group is listed as it stands");
            for (set, end) in [(&self.missing, group.listed.missing), (&self.kept, group.listed.kept)] {
                assert!(
                    end.is_none_or(|end| set.contains(&(end, *id))),
                    "the sets have what is listed"
                );
                listed_count += usize::from(end.is_some());
            }
        }
        assert_eq!(
            self.missing.len() + self.kept.len(),
            listed_count,
            "the sets have nothing else"
        );
    }

    fn check_copies(&self) {
        let groups = std::iter::once(&self.lead).chain(self.others.values());
        let mut flights = vec![0; self.flights.len()];
        for copy in groups.flat_map(|group| group.copies.values()) {
            flights[copy.node] += copy.bytes_in_flight();
        }
        assert_eq!(
            self.flights, flights,
            "a node's bytes in flight are those of its copies"
        );
        let homes_count: usize = self.others.values().map(|group| group.copies.len()).sum();
        assert_eq!(
            self.homes.len(),
            homes_count,
            "each copy outside of group 0 has its home"
        );
    }

    /// A planted mistake: a batch goes without being counted off.
    #[cfg(test)]
    pub(crate) fn lose_a_batch(&mut self) {
        self.lead.sent.pop_front();
    }
}
