//! The backends of each instance, which all endpoints share: the shell around [`Slots`].
//!
//! With pooling off there is always a slot, so no backend is recalled. The limits then apply to sessions, at their logins.

use std::collections::HashMap;
use std::net::TcpStream;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use metadata_store::message::Instance;
use pg_session::DetachedSession;
use tokio::sync::{mpsc, oneshot, watch};
use wire_format::handover::{Handover, Server, TimeSlice};

use crate::handover::PooledBackend;
use crate::lock::locked;
use crate::polling::Polling;
use crate::pooled_session::PooledSession;
use crate::sessions::Sessions;
use crate::slots::{Grant, GroupOutcome, Limits, Place, PoolKey, Slots};

/// How often free backends are retired, and the reserve is thought of.
const TICK: Duration = Duration::from_millis(250);
/// While clients wait: between two looks whether a multiplexed group is in their way.
const CLAIM_PAUSE: Duration = Duration::from_millis(5);
/// The limit until the first backend reports that of its server. It fits `max_connections = 20`, and exceeds the logins that one
/// remote address may have in progress.
const FIRST_SLOTS: usize = 16;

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
    pub(crate) fn admits(&self, sessions: &Sessions, server: Server, pool_key: &PoolKey, handover: &Handover) -> bool {
        let reserve = if handover.is_superuser { handover.reserve } else { 0 };
        let all = self.limits.all.min(handover.room as usize) + reserve as usize;
        self.is_pooling
            || (sessions.count(server, |_| true) < all
                && sessions.count(server, |other| *other.role == *pool_key.role) < self.limits.of_role
                && sessions.count(server, |other| *other.database == *pool_key.database) < self.limits.of_database)
    }

    pub(crate) fn of(&self, instance: &Instance) -> Arc<Pool> {
        let mut pools = locked(&self.pools);
        if let Some(pool) = pools.get(instance) {
            return pool.clone();
        }
        let limits = match self.is_pooling {
            true => Limits {
                all: self.limits.all.min(FIRST_SLOTS),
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
            slots_max: self.limits.all,
            slots: Mutex::new(Slots::new(Instant::now(), limits)),
            recall: watch::Sender::new(None),
        });
        pools.insert(instance.clone(), pool.clone());
        pool
    }

    /// Ends each backend that was free for this long, for ever.
    pub(crate) async fn retire_after(self: Arc<Pools>, idle: Duration, polling: Polling) {
        loop {
            polling.tick(TICK).await;
            let pools: Vec<_> = locked(&self.pools).values().cloned().collect();
            for pool in pools {
                pool.change(|slots, now| now.checked_sub(idle).into_iter().for_each(|since| slots.retire(since)));
            }
        }
    }
}

/// Those of one instance. A free backend ends when its connection is dropped.
pub(crate) struct Pool {
    is_pooling: bool,
    slots_max: usize,
    slots: Mutex<AllSlots>,
    /// After which time slice backends are to give their clients back, if they are.
    recall: watch::Sender<Option<TimeSlice>>,
}

type AllSlots = Slots<oneshot::Sender<Granted>, PooledBackend, GroupSender>;

/// What a waiter gets.
pub(crate) enum Granted {
    /// A slot, and what comes with it.
    PoolSlot(PoolSlot, Grant<PooledBackend>),
    /// No slot of its own.
    Invitation(GroupSender),
}

/// To a multiplexed group. It has as many invitations as shared states.
pub(crate) type GroupSender = mpsc::UnboundedSender<(MultiplexedClient, DetachedSession)>;

/// A client in a multiplexed group. If that is dropped, the client is closed.
pub(crate) struct MultiplexedClient {
    pub(crate) client: TcpStream,
    pub(crate) pooled: PooledSession,
    /// The client's own task waits for this.
    pub(crate) back: oneshot::Sender<(TcpStream, PooledSession, Whereabouts)>,
}

/// Where a client is that is no member.
pub(crate) enum Whereabouts {
    /// With a backend; whether that was told to give it back.
    Attached(PoolSlot, PooledBackend, bool),
    /// With the endpoint.
    Kept(DetachedSession),
}

impl Pool {
    /// Queues a client that has wanted a backend `since` then, a new one with its `startup` message.
    pub(crate) fn wait(
        self: &Arc<Pool>,
        since: Instant,
        pool_key: &PoolKey,
        may_be_superuser: bool,
        startup: Option<Arc<[u8]>>,
    ) -> Ticket {
        let (granting, granted) = oneshot::channel();
        let place =
            self.change(|slots, now| slots.wait(now, since, pool_key.clone(), may_be_superuser, startup, granting));
        Ticket {
            pool: self.clone(),
            pool_key: pool_key.clone(),
            place,
            granted,
        }
    }

    /// For a backend that is there already.
    pub(crate) fn slot(self: &Arc<Pool>, pool_key: PoolKey) -> PoolSlot {
        self.change(|slots, _| slots.take(pool_key.clone()));
        PoolSlot {
            pool: self.clone(),
            pool_key: Some(pool_key),
        }
    }

    fn change<R>(self: &Arc<Pool>, change: impl FnOnce(&mut AllSlots, Instant) -> R) -> R {
        let (mut slots, now) = (locked(&self.slots), Instant::now());
        let changed = change(&mut slots, now);
        let grants: Vec<_> = std::iter::from_fn(|| slots.next_grant(now)).collect();
        while let Some((client, sender)) = slots.next_member(now) {
            // A client that has left just now needs none.
            let _ = client.send(Granted::Invitation(sender.clone()));
        }
        let recall = slots.recall();
        self.recall
            .send_if_modified(|was| std::mem::replace(was, recall) != recall);
        drop(slots);
        for (pool_key, client, grant) in grants {
            let slot = PoolSlot {
                pool: self.clone(),
                pool_key: Some(pool_key),
            };
            // The slot of a client that has left just now is released as it is dropped.
            let _ = client.send(Granted::PoolSlot(slot, grant));
        }
        changed
    }
}

/// A place in a queue, until it is dropped.
pub(crate) struct Ticket {
    pool: Arc<Pool>,
    pool_key: PoolKey,
    place: Place,
    granted: oneshot::Receiver<Granted>,
}

impl Ticket {
    /// If there was a slot at once.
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
        locked(&self.pool.slots).in_the_way(&self.pool_key)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.pool.change(|slots, _| slots.leave(&self.pool_key, self.place));
    }
}

/// A backend counts against the limits until this is dropped.
pub(crate) struct PoolSlot {
    pool: Arc<Pool>,
    /// `None` once it is a free backend's.
    pool_key: Option<PoolKey>,
}

impl PoolSlot {
    /// Takes what the slot's new backend says of its server and its role.
    pub(crate) fn note(&self, handover: &Handover) {
        if !self.pool.is_pooling {
            return;
        }
        self.pool.change(|slots, _| {
            slots.limits.all = self.pool.slots_max.min(handover.room.max(1) as usize);
            slots.limits.reserve = handover.reserve as usize;
            if let Some(pool_key) = self.pool_key.as_ref().filter(|_| !handover.is_superuser) {
                slots.note_ordinary(&pool_key.role);
            }
        });
    }

    /// After which time slice its backend is wanted for other clients, if it is.
    pub(crate) fn recall(&self) -> Option<TimeSlice> {
        *self.pool.recall.borrow()
    }

    /// Returns when it is.
    pub(crate) async fn wanted(&self) -> TimeSlice {
        let mut recall = self.pool.recall.subscribe();
        let time_slice = recall
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|time_slice| *time_slice);
        time_slice.expect("the slot keeps its pool")
    }

    /// Begins a multiplexed group on its free backend, if one is to begin there. Gives the group's number.
    pub(crate) fn gather(&self, sender: impl FnOnce() -> GroupSender) -> Option<u64> {
        let pool_key = self.pool_key.as_ref()?;
        self.pool.change(|slots, now| slots.gather(now, pool_key, sender))
    }

    /// Returns when its backend's multiplexed group is to end for a waiter. Meanwhile it shows the waiters that time passes.
    pub(crate) async fn claimed(&self, group: u64) {
        loop {
            self.wanted().await;
            if self.pool.change(|slots, now| slots.makes_way(now, group)) {
                return;
            }
            tokio::time::sleep(CLAIM_PAUSE).await;
        }
    }

    /// Its backend's multiplexed group takes no more members.
    pub(crate) fn close(&self, group: u64) {
        self.pool.change(|slots, _| slots.close(group));
    }

    /// That multiplexed group has ended.
    pub(crate) fn note_parting(&self, outcome: GroupOutcome) {
        if let Some(pool_key) = &self.pool_key {
            self.pool
                .change(|slots, now| slots.note_parting(now, pool_key, outcome));
        }
    }

    /// Its backend has given its client back. With pooling off it ends.
    pub(crate) fn free(mut self, fingerprint: u64, backend: PooledBackend) {
        if let Some(pool_key) = self.pool_key.take_if(|_| self.pool.is_pooling) {
            let startup = backend.login.as_ref().map(|login| login.startup.clone());
            self.pool
                .change(|slots, now| slots.give_back(now, &pool_key, fingerprint, startup, backend));
        }
    }
}

impl Drop for PoolSlot {
    fn drop(&mut self) {
        if let Some(pool_key) = self.pool_key.take() {
            self.pool.change(|slots, _| slots.release(&pool_key));
        }
    }
}
