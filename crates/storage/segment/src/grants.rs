//! The read leases that one segment has granted. All times count from the start of the node.
//!
//! Invariant: grants are kept only in memory, so a node assumes that it granted a whole term just before it started.

use std::collections::BTreeMap;
use std::time::Duration;

use units::Epoch;
use wire_format::lease::GRANT_TERM;

#[derive(Clone, Default, Debug)]
pub(crate) struct Grants {
    /// When the latest grant to each epoch expires. Each renewal removes the expired entries.
    expiries: BTreeMap<Epoch, Duration>,
    /// The latest epoch that was released. Its delayed renewals are refused.
    released: Option<Epoch>,
    /// The latest epoch that was heard, and when.
    heard: Option<(Epoch, Duration)>,
    /// The volume's time that a writer last reported, and when.
    volume_time: Option<(u64, Duration)>,
}

impl Grants {
    /// Records a renewal. Returns `false` if the epoch was released.
    pub(crate) fn renew(&mut self, now: Duration, epoch: Epoch) -> bool {
        if self.released == Some(epoch) {
            return false;
        }
        self.expiries.retain(|_, expiry| now < *expiry);
        self.expiries.insert(epoch, now + GRANT_TERM);
        self.heard = Some((epoch, now));
        true
    }

    /// The writer of this epoch answers no more reads. That says nothing about its predecessors.
    pub(crate) fn release(&mut self, epoch: Epoch) {
        self.expiries.remove(&epoch);
        self.released = self.released.max(Some(epoch));
    }

    /// Whether no writer before `epoch` can still rely on a grant.
    pub(crate) fn have_expired_before(&self, now: Duration, epoch: Epoch) -> bool {
        GRANT_TERM <= now && self.expiries.range(..epoch).all(|(_, expiry)| *expiry <= now)
    }

    /// How long the writer of the promised epoch has been silent.
    pub(crate) fn silence(&mut self, now: Duration, promised: Epoch) -> Duration {
        self.heard.take_if(|(epoch, _)| *epoch < promised);
        now.saturating_sub(self.heard.get_or_insert((promised, now)).1)
    }

    /// Returns the volume's time, after noting the writer's report of it.
    pub(crate) fn volume_time_us(&mut self, now: Duration, reported_us: Option<u64>) -> Option<u64> {
        self.volume_time = reported_us.map(|time_us| (time_us, now)).or(self.volume_time);
        let (time_us, at) = self.volume_time?;
        Some(time_us.saturating_add(now.saturating_sub(at).as_micros() as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATER: Duration = Duration::from_secs(60);
    const MOMENT: Duration = Duration::from_millis(1);

    fn epoch(number: u64) -> Epoch {
        Epoch::from_raw(number)
    }

    #[test]
    fn a_restarted_node_assumes_a_whole_term() {
        let mut grants = Grants::default();
        grants.release(epoch(1));
        assert!(!grants.have_expired_before(GRANT_TERM - MOMENT, epoch(2)));
        assert!(grants.have_expired_before(GRANT_TERM, epoch(2)));
    }

    #[test]
    fn a_release_ends_only_the_grant_of_its_own_epoch() {
        let mut grants = Grants::default();
        assert!(grants.renew(LATER, epoch(1)) && grants.renew(LATER + MOMENT, epoch(2)));
        grants.release(epoch(2));
        assert!(!grants.renew(LATER + MOMENT, epoch(2)), "a delayed renewal");
        assert!(!grants.have_expired_before(LATER + GRANT_TERM - MOMENT, epoch(3)));
        assert!(grants.have_expired_before(LATER + GRANT_TERM, epoch(3)));
        grants.release(epoch(1));
        assert!(grants.have_expired_before(LATER + MOMENT, epoch(3)));
    }

    #[test]
    fn silence_begins_again_with_each_renewal_and_each_promise() {
        let mut grants = Grants::default();
        assert_eq!(grants.silence(LATER, epoch(1)), Duration::ZERO);
        assert_eq!(grants.silence(2 * LATER, epoch(1)), LATER);
        grants.renew(2 * LATER, epoch(1));
        assert_eq!(grants.silence(2 * LATER + MOMENT, epoch(1)), MOMENT);
        assert_eq!(grants.silence(3 * LATER, epoch(2)), Duration::ZERO);
    }

    #[test]
    fn the_volume_time_runs_on_without_a_writer() {
        let mut grants = Grants::default();
        assert_eq!(grants.volume_time_us(LATER, None), None);
        grants.volume_time_us(LATER, Some(5));
        assert_eq!(grants.volume_time_us(LATER + MOMENT, None), Some(1005));
    }
}
