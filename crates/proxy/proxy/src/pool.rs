//! The backends of each instance, which all endpoints share: the shell around [`Seats`].
//!
//! With pooling off there is always a seat, so no backend is recalled. The limits then apply to sessions, at their logins.

use std::collections::HashMap;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use metadata_store::message::Instance;
use pg_session::Parcel;
use tokio::sync::{mpsc, oneshot, watch};
use wire_format::handover::{Handover, Server, TimeSlice};

use crate::handover::Borrower;
use crate::loan::Loan;
use crate::lock::locked;
use crate::seats::{Class, Grant, Limits, Seats};
use crate::sessions::Sessions;

/// How often free backends are retired, and the reserve is thought of.
const TICK: Duration = Duration::from_millis(250);
/// While clients wait: between two looks whether a party is in their way.
const CLAIM_PAUSE: Duration = Duration::from_millis(5);
/// So many backends are started before one has told how many its server takes.
const FIRST_SEATS: usize = 32;

/// See the module.
pub(crate) struct Pools {
    /// As the settings have them.
    limits: Limits,
    is_pooling: bool,
    pools: Mutex<HashMap<Instance, Arc<Pool>>>,
}

impl Pools {
    pub(crate) fn new(limits: Limits) -> Pools {
        Pools {
            limits,
            is_pooling: true,
            pools: Mutex::default(),
        }
    }

    /// With pooling off, no backend serves a second session.
    pub(crate) fn with_pooling(self, is_pooling: bool) -> Pools {
        Pools { is_pooling, ..self }
    }

    /// Whether a new session may begin. With pooling off, a backend stays reserved for each session that is detached.
    pub(crate) fn admits(&self, sessions: &Sessions, server: Server, class: &Class, handover: &Handover) -> bool {
        let reserve = if handover.is_superuser { handover.reserve } else { 0 };
        let all = self.limits.all.min(handover.room as usize) + reserve as usize;
        self.is_pooling
            || (sessions.count(server, |_| true) < all
                && sessions.count(server, |other| *other.role == *class.role) < self.limits.of_role
                && sessions.count(server, |other| *other.database == *class.database) < self.limits.of_database)
    }

    pub(crate) fn of(&self, instance: &Instance) -> Arc<Pool> {
        let mut pools = locked(&self.pools);
        if let Some(pool) = pools.get(instance) {
            return pool.clone();
        }
        let limits = match self.is_pooling {
            true => Limits {
                all: self.limits.all.min(FIRST_SEATS),
                ..self.limits
            },
            false => Limits {
                all: usize::MAX,
                of_role: usize::MAX,
                of_database: usize::MAX,
                ..self.limits
            },
        };
        let pool = Arc::new(Pool {
            is_pooling: self.is_pooling,
            seats_max: self.limits.all,
            seats: Mutex::new(Seats::new(Instant::now(), limits)),
            recall: watch::Sender::new(None),
        });
        pools.insert(instance.clone(), pool.clone());
        pool
    }

    /// Ends each backend that was free for this long, for ever.
    pub(crate) async fn retire_after(self: Arc<Pools>, idle: Duration) {
        loop {
            tokio::time::sleep(TICK).await;
            let pools: Vec<_> = locked(&self.pools).values().cloned().collect();
            for pool in pools {
                pool.change(|seats, now| now.checked_sub(idle).into_iter().for_each(|since| seats.retire(since)));
            }
        }
    }
}

/// Those of one instance. A free backend ends when its connection is dropped.
pub(crate) struct Pool {
    is_pooling: bool,
    seats_max: usize,
    seats: Mutex<AllSeats>,
    /// After which turn backends are to give their clients back, if they are.
    recall: watch::Sender<Option<TimeSlice>>,
}

type AllSeats = Seats<oneshot::Sender<Granted>, Borrower, Door>;

/// What a waiter gets.
pub(crate) enum Granted {
    /// A seat, and what comes with it.
    Seat(Seat, Grant<Borrower>),
    /// No seat of its own.
    Invitation(Door),
}

/// To a party. It has as many invitations as slates.
pub(crate) type Door = mpsc::UnboundedSender<(Guest, Parcel)>;

/// A client in a party. If that is dropped, the client is closed.
pub(crate) struct Guest {
    pub(crate) client: TcpStream,
    pub(crate) loan: Loan,
    /// The client's own task waits for this.
    pub(crate) back: oneshot::Sender<(TcpStream, Loan, Whereabouts)>,
}

/// Where a client is that is no guest.
pub(crate) enum Whereabouts {
    /// With a backend; whether that was told to give it back.
    Lent(Seat, Borrower, bool),
    /// With the endpoint.
    Kept(Parcel),
}

impl Pool {
    /// Stands in line; a new client with its `startup` message.
    pub(crate) fn wait(self: &Arc<Pool>, class: &Class, may_be_superuser: bool, startup: Option<Arc<[u8]>>) -> Ticket {
        let (granting, granted) = oneshot::channel();
        let number = self.change(|seats, now| seats.wait(now, class.clone(), may_be_superuser, startup, granting));
        Ticket {
            pool: self.clone(),
            class: class.clone(),
            number,
            granted,
        }
    }

    /// For a backend that is there already.
    pub(crate) fn seat(self: &Arc<Pool>, class: Class) -> Seat {
        self.change(|seats, _| seats.take(class.clone()));
        Seat {
            pool: self.clone(),
            class: Some(class),
        }
    }

    fn change<R>(self: &Arc<Pool>, change: impl FnOnce(&mut AllSeats, Instant) -> R) -> R {
        let (mut seats, now) = (locked(&self.seats), Instant::now());
        let changed = change(&mut seats, now);
        let grants: Vec<_> = std::iter::from_fn(|| seats.next_grant(now)).collect();
        while let Some((client, door)) = seats.next_guest(now) {
            // A client that has left just now needs none.
            let _ = client.send(Granted::Invitation(door.clone()));
        }
        let recall = seats.recall();
        self.recall
            .send_if_modified(|was| std::mem::replace(was, recall) != recall);
        drop(seats);
        for (class, client, grant) in grants {
            let seat = Seat {
                pool: self.clone(),
                class: Some(class),
            };
            // The seat of a client that has left just now is released as it is dropped.
            let _ = client.send(Granted::Seat(seat, grant));
        }
        changed
    }
}

/// A place in a queue, until it is dropped.
pub(crate) struct Ticket {
    pool: Arc<Pool>,
    class: Class,
    number: u64,
    granted: oneshot::Receiver<Granted>,
}

impl Ticket {
    /// If there was a seat at once.
    pub(crate) fn at_once(&mut self) -> Option<Granted> {
        self.granted.try_recv().ok()
    }

    /// Cancel-safe.
    pub(crate) async fn granted(&mut self) -> Granted {
        (&mut self.granted)
            .await
            .expect("a waiter leaves its queue with a grant, or with its ticket")
    }

    /// What keeps it waiting.
    pub(crate) fn in_the_way(&self) -> String {
        locked(&self.pool.seats).in_the_way(&self.class)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.pool.change(|seats, _| seats.leave(&self.class, self.number));
    }
}

/// A backend counts against the limits until this is dropped.
pub(crate) struct Seat {
    pool: Arc<Pool>,
    /// `None` once it is a free backend's.
    class: Option<Class>,
}

impl Seat {
    /// Takes what the seat's new backend says of its server and its role.
    pub(crate) fn note(&self, handover: &Handover) {
        if !self.pool.is_pooling {
            return;
        }
        self.pool.change(|seats, _| {
            seats.limits.all = self.pool.seats_max.min(handover.room.max(1) as usize);
            seats.limits.reserve = handover.reserve as usize;
            if let Some(class) = self.class.as_ref().filter(|_| !handover.is_superuser) {
                seats.note_ordinary(&class.role);
            }
        });
    }

    /// After which turn its backend is wanted for other clients, if it is.
    pub(crate) fn recall(&self) -> Option<TimeSlice> {
        *self.pool.recall.borrow()
    }

    /// Returns when it is.
    pub(crate) async fn wanted(&self) -> TimeSlice {
        let mut recall = self.pool.recall.subscribe();
        let turn = recall.wait_for(Option::is_some).await.ok().and_then(|turn| *turn);
        turn.expect("the seat keeps its pool")
    }

    /// Begins a party on its free backend, if one is to begin there. Gives the party's number.
    pub(crate) fn gather(&self, door: impl FnOnce() -> Door) -> Option<u64> {
        let class = self.class.as_ref()?;
        self.pool.change(|seats, now| seats.gather(now, class, door))
    }

    /// Returns when its backend's party is to end for a waiter. Meanwhile it shows the waiters that time passes.
    pub(crate) async fn claimed(&self, party: u64) {
        loop {
            self.wanted().await;
            if self.pool.change(|seats, now| seats.makes_way(now, party)) {
                return;
            }
            tokio::time::sleep(CLAIM_PAUSE).await;
        }
    }

    /// Its backend's party takes no more guests.
    pub(crate) fn close(&self, party: u64) {
        self.pool.change(|seats, _| seats.close(party));
    }

    /// That party has ended, with so many guests that had no turn.
    pub(crate) fn note_parting(&self, unserved_count: u32, had_long_turn: bool) {
        if let Some(class) = &self.class {
            self.pool
                .change(|seats, now| seats.note_parting(now, class, unserved_count, had_long_turn));
        }
    }

    /// Its backend has given its client back. With pooling off it ends.
    pub(crate) fn free(mut self, kin: u64, backend: Borrower) {
        if let Some(class) = self.class.take_if(|_| self.pool.is_pooling) {
            let startup = backend.login.as_ref().map(|login| login.startup.clone());
            self.pool
                .change(|seats, now| seats.give_back(now, &class, kin, startup, backend));
        }
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        if let Some(class) = self.class.take() {
            self.pool.change(|seats, _| seats.release(&class));
        }
    }
}
