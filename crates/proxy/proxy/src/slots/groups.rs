//! Which backends have parties, and which waiters become their guests.
//!
//! A change of clients through the endpoint costs more than a short transaction; one between the guests of a party costs little. But a
//! guest waits for its own backend only, so a party is for a class whose backends are all taken, and has a fair share of its clients.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pg_session::layout::SLATES_COUNT;

use super::{Class, Seats};

/// A queue that has not moved for so long joins parties that have their share already: the class's other backends are stuck.
const SHARE_TERM: Duration = Duration::from_millis(20);
/// For each guest that had no turn, its class goes without new parties for so long: some twenty times what that guest has cost.
const PAUSE_FOR_UNSERVED: Duration = Duration::from_millis(1);
/// The same for each party that a long turn has ended. Where that is the rule, a client that keeps its backend for a while does better.
const PAUSE_FOR_LONG_TURN: Duration = Duration::from_millis(100);
/// A party that makes way has so long to free its backend, before the next one does.
const WAY_TERM: Duration = Duration::from_millis(5);

struct Party<D> {
    class: Class,
    /// Of all that it has had.
    guests_count: usize,
    door: D,
}

pub(super) struct Parties<D> {
    /// Those that take guests, by their numbers.
    open: BTreeMap<u64, Party<D>>,
    count: u64,
    paused_until: BTreeMap<Class, Instant>,
    next_way_at: Instant,
}

impl<D> Parties<D> {
    pub(super) fn new(now: Instant) -> Parties<D> {
        Parties {
            open: BTreeMap::new(),
            count: 0,
            paused_until: BTreeMap::new(),
            next_way_at: now,
        }
    }

    fn of<'a>(&'a self, class: &'a Class) -> impl Iterator<Item = (&'a u64, &'a Party<D>)> {
        self.open.iter().filter(move |(_, party)| party.class == *class)
    }
}

impl<W, B, D> Seats<W, B, D> {
    /// A client of this class has got a free backend. Gives the number of the party that begins there, if one does.
    pub(crate) fn gather(&mut self, now: Instant, class: &Class, door: impl FnOnce() -> D) -> Option<u64> {
        self.parties.paused_until.retain(|_, until| now < *until);
        let is_short = self.free_for(class).is_none() && !self.fits(class, None);
        let is_paused = self.limits.moves_always || self.parties.paused_until.contains_key(class);
        if !is_short || is_paused || self.share(class).is_none_or(|share| SLATES_COUNT < share) {
            return None;
        }
        let party = Party {
            class: class.clone(),
            guests_count: 1,
            door: door(),
        };
        self.parties.count += 1;
        self.parties.open.insert(self.parties.count, party);
        Some(self.parties.count)
    }

    /// The next client that becomes a guest, and the door to its party.
    pub(crate) fn next_guest(&mut self, now: Instant) -> Option<(W, &D)> {
        let (class, number) = self.queues.iter().find_map(|(class, queue)| {
            let (number, smallest) = self.parties.of(class).min_by_key(|(_, party)| party.guests_count)?;
            let share = self.share(class)?;
            let has_room = smallest.guests_count < share || queue.moved_at + SHARE_TERM <= now;
            (has_room && smallest.guests_count < SLATES_COUNT).then(|| (class.clone(), *number))
        })?;
        let client = self.first_waiter(now, &class);
        let party = self.parties.open.get_mut(&number).expect("it was chosen");
        party.guests_count += 1;
        Some((client, &party.door))
    }

    /// Whether this party is to end now, since a waiter has a claim to its backend and no smaller party is in the way.
    pub(crate) fn makes_way(&mut self, now: Instant, number: u64) -> bool {
        let is_in_the_way = |(_, party): &(&u64, &Party<D>)| {
            let may_follow = |class| self.fits(class, Some(&party.class));
            (self.queues.iter()).any(|queue| self.has_claim(now, queue, &party.class) && may_follow(queue.0))
        };
        let in_the_way = self.parties.open.iter().filter(is_in_the_way);
        let smallest = || in_the_way.min_by_key(|(_, party)| party.guests_count);
        let makes_way = self.parties.next_way_at <= now && smallest().is_some_and(|(smallest, _)| *smallest == number);
        if makes_way {
            self.parties.next_way_at = now + WAY_TERM;
        }
        makes_way
    }

    /// A party takes no more guests.
    pub(crate) fn close(&mut self, number: u64) {
        self.parties.open.remove(&number);
    }

    /// A party has ended, with so many guests that had no turn.
    pub(crate) fn note_parting(&mut self, now: Instant, class: &Class, unserved_count: u32, had_long_turn: bool) {
        let until = self.parties.paused_until.entry(class.clone()).or_insert(now);
        *until = now.max(*until) + unserved_count * PAUSE_FOR_UNSERVED + u32::from(had_long_turn) * PAUSE_FOR_LONG_TURN;
    }

    /// How many of the class's clients come to each of its backends. `None`: it has a claim to more backends, for which its queue stays.
    fn share(&self, class: &Class) -> Option<usize> {
        // A backend tells its kin when it gives its first client back.
        let may_be_own = |other: &Class| {
            (&other.role, &other.database) == (&class.role, &class.database) && other.kin.is_none_or(|_| other == class)
        };
        let own = self.taken.iter().filter(|(other, _)| may_be_own(other));
        let seats_count: usize = own.map(|(_, count)| count).sum();
        let mut others = self.taken.iter().filter(|(other, _)| !may_be_own(other));
        if others.any(|(other, count)| seats_count + 1 < *count && self.fits(class, Some(other))) {
            return None;
        }
        let further_guests: usize = self.parties.of(class).map(|(_, party)| party.guests_count - 1).sum();
        let waiting = self.queues.get(class).map_or(0, |queue| queue.waiters.len());
        Some(1 + (further_guests + waiting).div_ceil(seats_count.max(1)))
    }

    pub(super) fn check_parties(&self) {
        for party in self.parties.open.values() {
            assert!(party.class.kin.is_some() && party.guests_count <= SLATES_COUNT);
            assert!(self.parties.of(&party.class).count() <= self.taken[&party.class]);
        }
    }
}
