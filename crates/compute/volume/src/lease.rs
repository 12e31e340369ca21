//! The writer's side of the read lease (`docs/internals/protocol.md`).
//!
//! Invariants:
//! - Until the deadline, a read quorum of the current members has unexpired grants, each counted from when it was requested.
//! - Once the lease is exclusive, a write quorum honours no grant of an earlier epoch, so no earlier writer has a lease.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorum::Membership;
use units::SegmentId;
use wire_format::lease::LEASE_TERM;

/// The grants that the segments of group 0 have given to one epoch.
#[derive(Debug)]
pub struct LeaseHolder {
    membership: Membership,
    expiries: BTreeMap<SegmentId, Duration>,
    exclusive: BTreeSet<SegmentId>,
}

impl LeaseHolder {
    /// A holder without grants.
    pub fn new(membership: Membership) -> LeaseHolder {
        LeaseHolder {
            membership,
            expiries: BTreeMap::new(),
            exclusive: BTreeSet::new(),
        }
    }

    /// Counts other members, which may bring the deadline forward. The server must have it before the change is recorded.
    pub fn change_membership(&mut self, membership: Membership) {
        let members = membership.segments();
        self.expiries.retain(|segment, _| members.contains(segment));
        self.exclusive.retain(|segment| members.contains(segment));
        self.membership = membership;
    }

    /// A segment has granted the renewal that was sent at `requested_at`.
    pub fn note_grant(&mut self, segment: SegmentId, requested_at: Duration, is_exclusive: bool) {
        let expiry = self.expiries.entry(segment).or_default();
        *expiry = (*expiry).max(requested_at + LEASE_TERM);
        if is_exclusive {
            self.exclusive.insert(segment);
        }
    }

    /// When the lease ends. It is zero until a read quorum has granted it.
    pub fn deadline(&self) -> Duration {
        let is_covered = |deadline: &Duration| {
            let covering = self.expiries.iter().filter(|(_, expiry)| deadline <= *expiry);
            self.membership.fenced(&covering.map(|(segment, _)| *segment).collect())
        };
        self.expiries
            .values()
            .copied()
            .filter(is_covered)
            .max()
            .unwrap_or_default()
    }

    /// Whether the leases of all earlier writers have ended.
    pub fn is_exclusive(&self) -> bool {
        self.membership.writable(&self.exclusive)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(number: u8) -> SegmentId {
        SegmentId::from_bytes([number; 16])
    }

    fn six_from(first: u8) -> Vec<SegmentId> {
        (first..first + 6).map(segment).collect()
    }

    /// Segment N grants a request of second N.
    fn granted_by(membership: Membership, numbers: &[u8]) -> LeaseHolder {
        let mut holder = LeaseHolder::new(membership);
        for number in numbers {
            holder.note_grant(segment(*number), Duration::from_secs((*number).into()), true);
        }
        holder
    }

    #[test]
    fn a_read_quorum_renews_and_a_write_quorum_makes_the_lease_exclusive() {
        let holder = |numbers| granted_by(Membership::new(six_from(1)), numbers);
        assert_eq!(holder(&[5, 6]).deadline(), Duration::ZERO);
        assert_eq!(holder(&[1, 2, 5, 6]).deadline(), Duration::from_secs(2) + LEASE_TERM);
        assert!(holder(&[1, 2, 5, 6]).is_exclusive());
        let mut short = holder(&[2, 5, 6]);
        short.note_grant(segment(1), Duration::ZERO, false);
        assert!(!short.is_exclusive());
    }

    #[test]
    fn tail_segments_alone_grant_no_lease() {
        let membership = Membership::new(six_from(1)).with_tails([4, 5, 6].map(segment));
        assert!(granted_by(membership.clone(), &[1, 2, 3]).is_exclusive());
        assert_eq!(granted_by(membership, &[4, 5, 6]).deadline(), Duration::ZERO);
    }

    #[test]
    fn a_membership_change_ends_a_lease_that_depends_on_the_leaving_segment() {
        let mut holder = granted_by(Membership::new(six_from(1)), &[1, 2, 3]);
        holder.change_membership(Membership::joint(six_from(1), six_from(2)));
        assert_eq!(holder.deadline(), Duration::ZERO);
    }
}
