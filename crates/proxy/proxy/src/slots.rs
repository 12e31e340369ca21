//! Who gets a backend of one instance, and which. Time arrives as an argument.
//!
//! Each backend has a slot, from before its login to its end. While there are slots, every client gets one. After that clients wait,
//! each in the queue of its pool key, and backends that give their clients back are free for the next of the same pool key. A backend makes
//! way for one of another pool key if that has clearly fewer slots, or if its queue stands still. A new client is of a pool key of its own,
//! and takes the place of a backend that began with its startup message if there is one: that may let it in. Waiters may
//! also become members of a backend that has a multiplexed group (`groups.rs`).
//!
//! Invariants:
//! - A backend serves one pool key.
//! - No limit is passed, but by the reserve, and by backends that were there before the limit.
//! - A queue is served in the order in which its clients began to wait, also if a multiplexed group has returned them unserved.
//! - No client waits while a slot or a free backend could be its own.

mod groups;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use wire_format::handover::TimeSlice;

pub(crate) use groups::GroupOutcome;
use groups::MultiplexedGroups;

/// A queue that has not moved for so long takes a slot from another pool key. A new backend costs some milliseconds.
const STALLED_AFTER: Duration = Duration::from_millis(50);
/// When nobody has got a backend for so long, superusers get those of the reserve.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// Clients that can have each other's backends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PoolKey {
    pub(crate) role: Arc<str>,
    pub(crate) database: Arc<str>,
    /// What a backend says of all else that it was started with. `None`: the client needs a new one.
    pub(crate) fingerprint: Option<u64>,
}

/// How many slots there are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) all: usize,
    /// More than those, for superusers.
    pub(crate) reserve: usize,
    pub(crate) of_role: usize,
    pub(crate) of_database: usize,
    /// A client has a backend for one transaction, and then another one, also while nobody waits.
    pub(crate) moves_always: bool,
}

/// What comes with a slot.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Grant<B> {
    /// Room for a new backend.
    Room,
    /// A backend of the client's pool key.
    Free(B),
    /// Room for a new one, once this has ended; or this one, if it lets a new client in.
    InPlaceOf(B),
}

/// Whether the slots of a pool key count against a limit.
type Counts<'a> = &'a dyn Fn(&PoolKey) -> bool;

/// A waiter's place in the order of all waiters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Place {
    since: Instant,
    number: u64,
}

struct Waiter<W> {
    place: Place,
    may_be_superuser: bool,
    startup: Option<Arc<[u8]>>,
    client: W,
}

struct Queue<W> {
    waiters: VecDeque<Waiter<W>>,
    /// When it began, or one of it last got a slot.
    moved_at: Instant,
}

struct Free<B> {
    pool_key: PoolKey,
    since: Instant,
    startup: Option<Arc<[u8]>>,
    backend: B,
}

/// See the module. `W` stands for a client that waits, `B` for a backend, `D` for the channel to a multiplexed group.
pub(crate) struct Slots<W, B, D> {
    pub(crate) limits: Limits,
    /// Those of free backends, too. There are as many pool keys as slots at most.
    taken: BTreeMap<PoolKey, usize>,
    /// Roles with slots that are no superusers.
    ordinary_roles: Vec<Arc<str>>,
    /// The one that was given back first comes first.
    free: VecDeque<Free<B>>,
    queues: BTreeMap<PoolKey, Queue<W>>,
    groups: MultiplexedGroups<D>,
    places_count: u64,
    granted_at: Instant,
}

impl<W, B, D> Slots<W, B, D> {
    pub(crate) fn new(now: Instant, limits: Limits) -> Slots<W, B, D> {
        Slots {
            limits,
            taken: BTreeMap::new(),
            ordinary_roles: Vec::new(),
            free: VecDeque::new(),
            queues: BTreeMap::new(),
            groups: MultiplexedGroups::new(now),
            places_count: 0,
            granted_at: now,
        }
    }

    /// A client has wanted a backend `since` then, and a new one tells its `startup` message. After this and every other change, the
    /// caller asks for [`Slots::next_grant`], and then for [`Slots::next_member`].
    pub(crate) fn wait(
        &mut self,
        now: Instant,
        since: Instant,
        pool_key: PoolKey,
        may_be_superuser: bool,
        startup: Option<Arc<[u8]>>,
        client: W,
    ) -> Place {
        self.places_count += 1;
        let place = Place {
            since,
            number: self.places_count,
        };
        let queue = self.queues.entry(pool_key).or_insert_with(|| Queue {
            waiters: VecDeque::new(),
            moved_at: now,
        });
        let at = queue.waiters.partition_point(|waiter| waiter.place < place);
        queue.waiters.insert(
            at,
            Waiter {
                place,
                may_be_superuser,
                startup,
                client,
            },
        );
        place
    }

    /// It waits no longer, if it still does.
    pub(crate) fn leave(&mut self, pool_key: &PoolKey, place: Place) {
        if let Some(queue) = self.queues.get_mut(pool_key)
            && let Ok(at) = queue.waiters.binary_search_by_key(&place, |waiter| waiter.place)
        {
            queue.waiters.remove(at);
            self.queues.retain(|_, queue| !queue.waiters.is_empty());
        }
    }

    /// A backend that is there already takes a slot, whatever the limits say.
    pub(crate) fn take(&mut self, pool_key: PoolKey) {
        *self.taken.entry(pool_key).or_default() += 1;
    }

    /// A slot's backend has ended, or never began.
    pub(crate) fn release(&mut self, pool_key: &PoolKey) {
        let count = self.taken.get_mut(pool_key).expect("it was taken");
        *count -= 1;
        if *count == 0 {
            self.taken.remove(pool_key);
            let taken = &self.taken;
            self.ordinary_roles
                .retain(|role| taken.keys().any(|pool_key| pool_key.role == *role));
        }
    }

    /// A backend of this role, which has a slot, says that it is no superuser.
    pub(crate) fn note_ordinary(&mut self, role: &Arc<str>) {
        if !self.ordinary_roles.contains(role) {
            self.ordinary_roles.push(role.clone());
        }
    }

    /// The backend of a slot has given its client back, is of this fingerprint, and began with this `startup` message. One beyond the
    /// limits is dropped.
    pub(crate) fn give_back(
        &mut self,
        now: Instant,
        slot: &PoolKey,
        fingerprint: u64,
        startup: Option<Arc<[u8]>>,
        backend: B,
    ) {
        let pool_key = PoolKey {
            fingerprint: Some(fingerprint),
            ..slot.clone()
        };
        if self.fits(&pool_key, Some(slot)) {
            self.take(pool_key.clone());
            self.free.push_back(Free {
                pool_key,
                since: now,
                startup,
                backend,
            });
        }
        self.release(slot);
    }

    /// Drops the backends that have been free since then.
    pub(crate) fn retire(&mut self, since: Instant) {
        while let Some(free) = self
            .free
            .front()
            .is_some_and(|free| free.since <= since)
            .then(|| self.free.pop_front())
            .flatten()
        {
            self.release(&free.pool_key);
        }
    }

    /// After which time slice backends are to give their clients back, if they are.
    pub(crate) fn recall(&self) -> Option<TimeSlice> {
        match self.limits.moves_always {
            true => Some(TimeSlice::Shortest),
            false => (!self.queues.is_empty()).then_some(TimeSlice::Usual),
        }
    }

    /// The next client that gets a slot, which is of its pool key from now on.
    pub(crate) fn next_grant(&mut self, now: Instant) -> Option<(PoolKey, W, Grant<B>)> {
        let Some((pool_key, free)) = self.choose(now) else {
            self.check();
            return None;
        };
        self.queues.get_mut(&pool_key).expect("it was chosen").moved_at = now;
        let client = self.first_waiter(now, &pool_key);
        self.take(pool_key.clone());
        let grant = free.and_then(|at| self.free.remove(at)).map_or(Grant::Room, |free| {
            self.release(&free.pool_key);
            match free.pool_key == pool_key {
                true => Grant::Free(free.backend),
                false => Grant::InPlaceOf(free.backend),
            }
        });
        Some((pool_key, client, grant))
    }

    fn first_waiter(&mut self, now: Instant, pool_key: &PoolKey) -> W {
        let queue = self.queues.get_mut(pool_key).expect("it was chosen");
        let waiter = queue.waiters.pop_front().expect("no queue is empty");
        self.granted_at = now;
        if queue.waiters.is_empty() {
            self.queues.remove(pool_key);
        }
        waiter.client
    }

    /// Whether a backend of the `other` pool key makes way for the first of this queue, though it has work.
    fn has_claim(&self, now: Instant, (pool_key, queue): (&PoolKey, &Queue<W>), other: &PoolKey) -> bool {
        let slots = |pool_key: &PoolKey| self.taken.get(pool_key).copied().unwrap_or(0);
        queue.moved_at + STALLED_AFTER <= now || slots(pool_key) + 1 < slots(other)
    }

    /// The pool key whose first waiter is next, and the free backend that it gets or replaces.
    fn choose(&self, now: Instant) -> Option<(PoolKey, Option<usize>)> {
        let mut queues: Vec<_> = self.queues.iter().collect();
        queues.sort_by_key(|(_, queue)| queue.waiters[0].place);
        let own = |pool_key: &PoolKey| self.free_for(pool_key);
        let with_room =
            |&(pool_key, _): &(&PoolKey, _)| self.fits(pool_key, None).then(|| (pool_key.clone(), own(pool_key)));
        let in_anothers_place = |&(pool_key, queue): &(&PoolKey, &Queue<W>)| {
            let makes_way =
                |other: &PoolKey| !self.queues.contains_key(other) || self.has_claim(now, (pool_key, queue), other);
            let may_go = |free: &Free<B>| makes_way(&free.pool_key) && self.fits(pool_key, Some(&free.pool_key));
            let startup = &queue.waiters[0].startup;
            let is_alike = |free: &Free<B>| startup.is_some() && free.startup == *startup && may_go(free);
            let at = (self.free.iter().rposition(is_alike)).or_else(|| self.free.iter().position(may_go));
            at.filter(|_| own(pool_key).is_none())
                .map(|at| (pool_key.clone(), Some(at)))
        };
        let with_own = |&(pool_key, _): &(&PoolKey, _)| own(pool_key).map(|at| (pool_key.clone(), Some(at)));
        let in_reserve = |&(pool_key, queue): &(&PoolKey, &Queue<W>)| {
            let is_stuck = self.granted_at.max(queue.moved_at) + STUCK_AFTER <= now;
            let may = queue.waiters[0].may_be_superuser && !self.ordinary_roles.contains(&pool_key.role);
            let limits = Limits {
                all: self.limits.all + self.limits.reserve,
                ..self.limits
            };
            (is_stuck && may && self.obstacle(limits, pool_key, None).is_none()).then(|| (pool_key.clone(), None))
        };
        (queues.iter().find_map(with_room))
            .or_else(|| queues.iter().find_map(in_anothers_place))
            .or_else(|| queues.iter().find_map(with_own))
            .or_else(|| queues.iter().find_map(in_reserve))
    }

    /// The backend that was given back last is the warmest. A client that always moves gets the oldest, and a new one rather than the
    /// only one: that may be its last.
    fn free_for(&self, pool_key: &PoolKey) -> Option<usize> {
        let mut places = (0..self.free.len()).filter(|at| self.free[*at].pool_key == *pool_key);
        match self.limits.moves_always {
            true => places
                .next()
                .filter(|_| places.next().is_some() || !self.fits(pool_key, None)),
            false => places.next_back(),
        }
    }

    fn fits(&self, pool_key: &PoolKey, leaving: Option<&PoolKey>) -> bool {
        self.obstacle(self.limits, pool_key, leaving).is_none()
    }

    /// Whose limit a slot for this pool key would pass, if one of `leaving` went, and that limit.
    fn obstacle(&self, limits: Limits, pool_key: &PoolKey, leaving: Option<&PoolKey>) -> Option<(&'static str, usize)> {
        let is_full = |limit: usize, counts: Counts<'_>| {
            let taken: usize = self
                .taken
                .iter()
                .filter(|(pool_key, _)| counts(pool_key))
                .map(|(_, count)| count)
                .sum();
            limit <= taken - usize::from(leaving.is_some_and(counts))
        };
        let scopes: [(_, _, Counts<'_>); 3] = [
            ("role", limits.of_role, &|other| other.role == pool_key.role),
            ("database", limits.of_database, &|other| {
                other.database == pool_key.database
            }),
            ("instance", limits.all, &|_| true),
        ];
        let mut full = scopes
            .into_iter()
            .filter(|(_, limit, counts)| *limit != usize::MAX && is_full(*limit, counts));
        full.next().map(|(scope, limit, _)| (scope, limit))
    }

    /// What keeps a client of this pool key waiting.
    pub(crate) fn in_the_way(&self, pool_key: &PoolKey) -> String {
        let (scope, limit) = self
            .obstacle(self.limits, pool_key, None)
            .unwrap_or(("instance", self.limits.all));
        let waiting: usize = self.queues.values().map(|queue| queue.waiters.len()).sum();
        format!(
            "all {limit} backends of the {scope} are in transactions or pinned to their sessions; waiting clients: {waiting}"
        )
    }

    fn check(&self) {
        assert!(self.free.len() <= self.taken.values().sum());
        assert!(self.queues.values().all(|queue| !queue.waiters.is_empty()));
        if cfg!(test) {
            self.check_groups();
            for pool_key in self.queues.keys() {
                assert!(!self.fits(pool_key, None));
                assert!(
                    self.free
                        .iter()
                        .all(|free| free.pool_key != *pool_key && !self.fits(pool_key, Some(&free.pool_key)))
                );
            }
        }
    }
}

#[cfg(test)]
mod tests;
