//! Who gets a backend of one instance, and which. Time arrives as an argument.
//!
//! Each backend has a seat, from before its login to its end. While there are seats, every client gets one. After that clients wait,
//! each in the queue of its class, and backends that give their clients back are free for the next of the same class. A backend makes
//! way for one of another class if that has clearly fewer seats, or if its queue stands still. A new client is of a class of its own,
//! and takes the place of a backend that began with its startup message if there is one: that may let it in. Waiters may
//! also become guests of a backend that has a party (`parties.rs`).
//!
//! Invariants:
//! - A backend serves one class.
//! - No limit is passed, but by the reserve, and by backends that were there before the limit.
//! - No client waits while a seat or a free backend could be its own.

mod parties;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use wire_format::handover::TimeSlice;

use parties::Parties;

/// A queue that has not moved for so long takes a seat from another class. A new backend costs some milliseconds.
const STALLED_AFTER: Duration = Duration::from_millis(50);
/// When nobody has got a backend for so long, superusers get those of the reserve.
const STUCK_AFTER: Duration = Duration::from_secs(1);

/// Clients that can have each other's backends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Class {
    pub(crate) role: Arc<str>,
    pub(crate) database: Arc<str>,
    /// What a backend says of all else that it was started with. `None`: the client needs a new one.
    pub(crate) kin: Option<u64>,
}

/// How many seats there are.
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

/// What comes with a seat.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Grant<B> {
    /// Room for a new backend.
    Room,
    /// A backend of the client's class.
    Free(B),
    /// Room for a new one, once this has ended; or this one, if it lets a new client in.
    InPlaceOf(B),
}

/// Whether the seats of a class count against a limit.
type Counts<'a> = &'a dyn Fn(&Class) -> bool;

struct Waiter<W> {
    ticket: u64,
    may_be_superuser: bool,
    startup: Option<Arc<[u8]>>,
    client: W,
}

struct Queue<W> {
    waiters: VecDeque<Waiter<W>>,
    /// When it began, or one of it last got a seat.
    moved_at: Instant,
}

struct Free<B> {
    class: Class,
    since: Instant,
    startup: Option<Arc<[u8]>>,
    backend: B,
}

/// See the module. `W` stands for a client that waits, `B` for a backend, `D` for the door to a party.
pub(crate) struct Seats<W, B, D> {
    pub(crate) limits: Limits,
    /// Those of free backends, too. There are as many classes as seats at most.
    taken: BTreeMap<Class, usize>,
    /// Roles with seats that are no superusers.
    ordinary_roles: Vec<Arc<str>>,
    /// The one that was given back first comes first.
    free: VecDeque<Free<B>>,
    queues: BTreeMap<Class, Queue<W>>,
    parties: Parties<D>,
    tickets_count: u64,
    granted_at: Instant,
}

impl<W, B, D> Seats<W, B, D> {
    pub(crate) fn new(now: Instant, limits: Limits) -> Seats<W, B, D> {
        Seats {
            limits,
            taken: BTreeMap::new(),
            ordinary_roles: Vec::new(),
            free: VecDeque::new(),
            queues: BTreeMap::new(),
            parties: Parties::new(now),
            tickets_count: 0,
            granted_at: now,
        }
    }

    /// A client wants a backend; a new one tells its `startup` message. Gives its ticket. After this and every other change, the caller
    /// asks for [`Seats::next_grant`], and then for [`Seats::next_guest`].
    pub(crate) fn wait(
        &mut self,
        now: Instant,
        class: Class,
        may_be_superuser: bool,
        startup: Option<Arc<[u8]>>,
        client: W,
    ) -> u64 {
        self.tickets_count += 1;
        let queue = self.queues.entry(class).or_insert_with(|| Queue {
            waiters: VecDeque::new(),
            moved_at: now,
        });
        queue.waiters.push_back(Waiter {
            ticket: self.tickets_count,
            may_be_superuser,
            startup,
            client,
        });
        self.tickets_count
    }

    /// It waits no longer, if it still does.
    pub(crate) fn leave(&mut self, class: &Class, ticket: u64) {
        if let Some(queue) = self.queues.get_mut(class)
            && let Ok(at) = queue.waiters.binary_search_by_key(&ticket, |waiter| waiter.ticket)
        {
            queue.waiters.remove(at);
            self.queues.retain(|_, queue| !queue.waiters.is_empty());
        }
    }

    /// A backend that is there already takes a seat, whatever the limits say.
    pub(crate) fn take(&mut self, class: Class) {
        *self.taken.entry(class).or_default() += 1;
    }

    /// A seat's backend has ended, or never began.
    pub(crate) fn release(&mut self, class: &Class) {
        let count = self.taken.get_mut(class).expect("it was taken");
        *count -= 1;
        if *count == 0 {
            self.taken.remove(class);
            let taken = &self.taken;
            self.ordinary_roles
                .retain(|role| taken.keys().any(|class| class.role == *role));
        }
    }

    /// A backend of this role, which has a seat, says that it is no superuser.
    pub(crate) fn note_ordinary(&mut self, role: &Arc<str>) {
        if !self.ordinary_roles.contains(role) {
            self.ordinary_roles.push(role.clone());
        }
    }

    /// The backend of a seat has given its client back, is of this kin, and began with this `startup` message. One beyond the limits is
    /// dropped.
    pub(crate) fn give_back(&mut self, now: Instant, seat: &Class, kin: u64, startup: Option<Arc<[u8]>>, backend: B) {
        let class = Class {
            kin: Some(kin),
            ..seat.clone()
        };
        if self.fits(&class, Some(seat)) {
            self.take(class.clone());
            self.free.push_back(Free {
                class,
                since: now,
                startup,
                backend,
            });
        }
        self.release(seat);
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
            self.release(&free.class);
        }
    }

    /// After which turn backends are to give their clients back, if they are.
    pub(crate) fn recall(&self) -> Option<TimeSlice> {
        match self.limits.moves_always {
            true => Some(TimeSlice::Shortest),
            false => (!self.queues.is_empty()).then_some(TimeSlice::Usual),
        }
    }

    /// The next client that gets a seat, which is of its class from now on.
    pub(crate) fn next_grant(&mut self, now: Instant) -> Option<(Class, W, Grant<B>)> {
        let Some((class, free)) = self.choose(now) else {
            self.check();
            return None;
        };
        self.queues.get_mut(&class).expect("it was chosen").moved_at = now;
        let client = self.first_waiter(now, &class);
        self.take(class.clone());
        let grant = free.and_then(|at| self.free.remove(at)).map_or(Grant::Room, |free| {
            self.release(&free.class);
            match free.class == class {
                true => Grant::Free(free.backend),
                false => Grant::InPlaceOf(free.backend),
            }
        });
        Some((class, client, grant))
    }

    fn first_waiter(&mut self, now: Instant, class: &Class) -> W {
        let queue = self.queues.get_mut(class).expect("it was chosen");
        let waiter = queue.waiters.pop_front().expect("no queue is empty");
        self.granted_at = now;
        if queue.waiters.is_empty() {
            self.queues.remove(class);
        }
        waiter.client
    }

    /// Whether a backend of the `other` class makes way for the first of this queue, though it has work.
    fn has_claim(&self, now: Instant, (class, queue): (&Class, &Queue<W>), other: &Class) -> bool {
        let seats = |class: &Class| self.taken.get(class).copied().unwrap_or(0);
        queue.moved_at + STALLED_AFTER <= now || seats(class) + 1 < seats(other)
    }

    /// The class whose first waiter is next, and the free backend that it gets or replaces.
    fn choose(&self, now: Instant) -> Option<(Class, Option<usize>)> {
        let mut queues: Vec<_> = self.queues.iter().collect();
        queues.sort_by_key(|(_, queue)| queue.waiters[0].ticket);
        let own = |class: &Class| self.free_for(class);
        let with_room = |&(class, _): &(&Class, _)| self.fits(class, None).then(|| (class.clone(), own(class)));
        let in_anothers_place = |&(class, queue): &(&Class, &Queue<W>)| {
            let makes_way =
                |other: &Class| !self.queues.contains_key(other) || self.has_claim(now, (class, queue), other);
            let may_go = |free: &Free<B>| makes_way(&free.class) && self.fits(class, Some(&free.class));
            let startup = &queue.waiters[0].startup;
            let is_alike = |free: &Free<B>| startup.is_some() && free.startup == *startup && may_go(free);
            let at = (self.free.iter().rposition(is_alike)).or_else(|| self.free.iter().position(may_go));
            at.filter(|_| own(class).is_none()).map(|at| (class.clone(), Some(at)))
        };
        let with_own = |&(class, _): &(&Class, _)| own(class).map(|at| (class.clone(), Some(at)));
        let in_reserve = |&(class, queue): &(&Class, &Queue<W>)| {
            let is_stuck = self.granted_at.max(queue.moved_at) + STUCK_AFTER <= now;
            let may = queue.waiters[0].may_be_superuser && !self.ordinary_roles.contains(&class.role);
            let limits = Limits {
                all: self.limits.all + self.limits.reserve,
                ..self.limits
            };
            (is_stuck && may && self.obstacle(limits, class, None).is_none()).then(|| (class.clone(), None))
        };
        (queues.iter().find_map(with_room))
            .or_else(|| queues.iter().find_map(in_anothers_place))
            .or_else(|| queues.iter().find_map(with_own))
            .or_else(|| queues.iter().find_map(in_reserve))
    }

    /// The backend that was given back last is the warmest. A client that always moves gets the oldest, and a new one rather than the
    /// only one: that may be its last.
    fn free_for(&self, class: &Class) -> Option<usize> {
        let mut places = (0..self.free.len()).filter(|at| self.free[*at].class == *class);
        match self.limits.moves_always {
            true => places
                .next()
                .filter(|_| places.next().is_some() || !self.fits(class, None)),
            false => places.next_back(),
        }
    }

    fn fits(&self, class: &Class, leaving: Option<&Class>) -> bool {
        self.obstacle(self.limits, class, leaving).is_none()
    }

    /// Whose limit a seat for this class would pass, if one of `leaving` went, and that limit.
    fn obstacle(&self, limits: Limits, class: &Class, leaving: Option<&Class>) -> Option<(&'static str, usize)> {
        let is_full = |limit: usize, counts: Counts<'_>| {
            let taken: usize = self
                .taken
                .iter()
                .filter(|(class, _)| counts(class))
                .map(|(_, count)| count)
                .sum();
            limit <= taken - usize::from(leaving.is_some_and(counts))
        };
        let scopes: [(_, _, Counts<'_>); 3] = [
            ("role", limits.of_role, &|other| other.role == class.role),
            ("database", limits.of_database, &|other| {
                other.database == class.database
            }),
            ("instance", limits.all, &|_| true),
        ];
        let mut full = scopes
            .into_iter()
            .filter(|(_, limit, counts)| *limit != usize::MAX && is_full(*limit, counts));
        full.next().map(|(scope, limit, _)| (scope, limit))
    }

    /// What keeps a client of this class waiting.
    pub(crate) fn in_the_way(&self, class: &Class) -> String {
        let (scope, limit) = self
            .obstacle(self.limits, class, None)
            .unwrap_or(("instance", self.limits.all));
        let waiting: usize = self.queues.values().map(|queue| queue.waiters.len()).sum();
        format!(
            "all {limit} backends of the {scope} are in transactions or tied to their sessions; clients that wait: {waiting}"
        )
    }

    fn check(&self) {
        assert!(self.free.len() <= self.taken.values().sum());
        assert!(self.queues.values().all(|queue| !queue.waiters.is_empty()));
        if cfg!(test) {
            self.check_parties();
            for class in self.queues.keys() {
                assert!(!self.fits(class, None));
                assert!(
                    self.free
                        .iter()
                        .all(|free| free.class != *class && !self.fits(class, Some(&free.class)))
                );
            }
        }
    }
}

#[cfg(test)]
mod tests;
