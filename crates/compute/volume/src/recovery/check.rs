//! The recovery's invariants: every public step ends here.

use super::{Phase, VolumeRecovery};

impl VolumeRecovery {
    pub(super) fn check(&self) {
        assert!(
            self.path.start().lsn <= self.known.lsn,
            "what an earlier opening found stays durable"
        );
        if let Phase::Installing { path, .. } = &self.phase {
            assert_eq!(path.epoch(), self.epoch, "the new timeline is the opener's");
            assert!(
                self.path.start().lsn <= path.start().lsn,
                "a timeline branches where its parent has begun, or later"
            );
        }
        if !cfg!(test) && !units::checks::are_thorough() {
            return;
        }
        for group in self.groups() {
            assert!(
                group.parts.is_sorted_by(|one, next| one.lsn < next.lsn),
                "a group's parts follow each other"
            );
            assert!(
                group.promises().all(|promised| promised.epoch == self.epoch),
                "only promises to this opener count"
            );
            assert!(
                group.fetching.keys().all(|source| group.copies.contains_key(source)),
                "only a group's copies give its log"
            );
        }
        assert!(
            self.named
                .keys()
                .chain(self.replaced.keys())
                .all(|group| self.descriptor.group(*group).is_some()),
            "the opener knows recorded groups only"
        );
    }

    /// A planted mistake: the recovering writer goes on in the next epoch, with the promises that it has.
    #[cfg(test)]
    pub(crate) fn skip_an_epoch(&mut self) {
        self.epoch = self.epoch.next();
    }
}
