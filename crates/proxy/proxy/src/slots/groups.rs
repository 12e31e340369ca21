//! Which backends have multiplexed groups, and which waiters become their members.
//!
//! A change of clients through the endpoint costs more than a short transaction; one between the members of a group costs little. But a
//! member waits for its own backend only, so a group is for a pool key whose backends are all taken, and has a fair share of its clients.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pg_session::layout::SHARED_STATES_COUNT;

use super::{PoolKey, Slots};

/// A queue that has not moved for so long joins groups that have their share already: the pool key's other backends are stuck.
const SHARE_TERM: Duration = Duration::from_millis(20);
/// For each member that had no time slice, its pool key goes without new groups for so long: some twenty times what that member has cost.
const PAUSE_FOR_UNSERVED: Duration = Duration::from_millis(1);
/// The same if the group has served only its first member, as it does whenever transactions are long.
const PAUSE_FOR_UNSERVED_OF_USELESS_GROUP: Duration = Duration::from_millis(10);
/// The same for each group that a long time slice has ended. Where that is the rule, a client that keeps its backend for a while does
/// better.
const PAUSE_FOR_LONG_TIME_SLICE: Duration = Duration::from_millis(100);
/// A group that makes way has so long to free its backend, before the next one does.
const WAY_TERM: Duration = Duration::from_millis(5);

/// What a group has achieved.
#[derive(Clone, Copy)]
pub(crate) struct GroupOutcome {
    pub(crate) members_count: u32,
    /// The members that had a time slice.
    pub(crate) served_count: u32,
    pub(crate) had_long_time_slice: bool,
}

struct MultiplexedGroup<D> {
    pool_key: PoolKey,
    /// Of all that it has had.
    members_count: usize,
    sender: D,
}

pub(super) struct MultiplexedGroups<D> {
    /// Those that take members, by their numbers.
    open: BTreeMap<u64, MultiplexedGroup<D>>,
    count: u64,
    paused_until: BTreeMap<PoolKey, Instant>,
    next_way_at: Instant,
}

impl<D> MultiplexedGroups<D> {
    pub(super) fn new(now: Instant) -> MultiplexedGroups<D> {
        MultiplexedGroups {
            open: BTreeMap::new(),
            count: 0,
            paused_until: BTreeMap::new(),
            next_way_at: now,
        }
    }

    fn of<'a>(&'a self, pool_key: &'a PoolKey) -> impl Iterator<Item = (&'a u64, &'a MultiplexedGroup<D>)> {
        self.open.iter().filter(move |(_, group)| group.pool_key == *pool_key)
    }
}

impl<W, B, D> Slots<W, B, D> {
    /// A client of this pool key has got a free backend. Gives the number of the group that begins there, if one does.
    pub(crate) fn gather(&mut self, now: Instant, pool_key: &PoolKey, sender: impl FnOnce() -> D) -> Option<u64> {
        self.groups.paused_until.retain(|_, until| now < *until);
        let is_short = self.free_for(pool_key).is_none() && !self.fits(pool_key, None);
        let is_paused = self.limits.moves_always || self.groups.paused_until.contains_key(pool_key);
        if !is_short || is_paused || self.share(pool_key).is_none_or(|share| SHARED_STATES_COUNT < share) {
            return None;
        }
        let group = MultiplexedGroup {
            pool_key: pool_key.clone(),
            members_count: 1,
            sender: sender(),
        };
        self.groups.count += 1;
        self.groups.open.insert(self.groups.count, group);
        Some(self.groups.count)
    }

    /// The next client that becomes a member, and the channel to its group.
    pub(crate) fn next_member(&mut self, now: Instant) -> Option<(W, &D)> {
        let (pool_key, number) = self.queues.iter().find_map(|(pool_key, queue)| {
            let (number, smallest) = self.groups.of(pool_key).min_by_key(|(_, group)| group.members_count)?;
            let share = self.share(pool_key)?;
            let has_room = smallest.members_count < share || queue.moved_at + SHARE_TERM <= now;
            (has_room && smallest.members_count < SHARED_STATES_COUNT).then(|| (pool_key.clone(), *number))
        })?;
        let client = self.first_waiter(now, &pool_key);
        let group = self.groups.open.get_mut(&number).expect("it was chosen");
        group.members_count += 1;
        Some((client, &group.sender))
    }

    /// Whether this group is to end now, since a waiter has a claim to its backend and no smaller group is in the way.
    pub(crate) fn makes_way(&mut self, now: Instant, number: u64) -> bool {
        let is_in_the_way = |(_, group): &(&u64, &MultiplexedGroup<D>)| {
            let may_follow = |pool_key| self.fits(pool_key, Some(&group.pool_key));
            (self.queues.iter()).any(|queue| self.has_claim(now, queue, &group.pool_key) && may_follow(queue.0))
        };
        let in_the_way = self.groups.open.iter().filter(is_in_the_way);
        let smallest = || in_the_way.min_by_key(|(_, group)| group.members_count);
        let makes_way = self.groups.next_way_at <= now && smallest().is_some_and(|(smallest, _)| *smallest == number);
        if makes_way {
            self.groups.next_way_at = now + WAY_TERM;
        }
        makes_way
    }

    /// A group takes no more members.
    pub(crate) fn close(&mut self, number: u64) {
        self.groups.open.remove(&number);
    }

    /// A group has ended.
    pub(crate) fn note_parting(&mut self, now: Instant, pool_key: &PoolKey, outcome: GroupOutcome) {
        let pause_for_unserved = match outcome.had_long_time_slice && outcome.served_count <= 1 {
            true => PAUSE_FOR_UNSERVED_OF_USELESS_GROUP,
            false => PAUSE_FOR_UNSERVED,
        };
        let until = self.groups.paused_until.entry(pool_key.clone()).or_insert(now);
        *until = now.max(*until)
            + outcome.members_count.saturating_sub(outcome.served_count) * pause_for_unserved
            + u32::from(outcome.had_long_time_slice) * PAUSE_FOR_LONG_TIME_SLICE;
    }

    /// How many of the pool key's clients come to each of its backends. `None`: it has a claim to more backends, for which its queue stays.
    fn share(&self, pool_key: &PoolKey) -> Option<usize> {
        // A backend tells its fingerprint when it gives its first client back.
        let may_be_own = |other: &PoolKey| {
            (&other.role, &other.database) == (&pool_key.role, &pool_key.database)
                && other.fingerprint.is_none_or(|_| other == pool_key)
        };
        let own = self.taken.iter().filter(|(other, _)| may_be_own(other));
        let slots_count: usize = own.map(|(_, count)| count).sum();
        let mut others = self.taken.iter().filter(|(other, _)| !may_be_own(other));
        if others.any(|(other, count)| slots_count + 1 < *count && self.fits(pool_key, Some(other))) {
            return None;
        }
        let further_members: usize = self.groups.of(pool_key).map(|(_, group)| group.members_count - 1).sum();
        let waiting = self.queues.get(pool_key).map_or(0, |queue| queue.waiters.len());
        Some(1 + (further_members + waiting).div_ceil(slots_count.max(1)))
    }

    pub(super) fn check_groups(&self) {
        for group in self.groups.open.values() {
            assert!(group.pool_key.fingerprint.is_some() && group.members_count <= SHARED_STATES_COUNT);
            assert!(self.groups.of(&group.pool_key).count() <= self.taken[&group.pool_key]);
        }
    }
}
