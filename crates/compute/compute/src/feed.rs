//! The writer's side of the feed: durable log for the readers, and their holds on the floor.
//!
//! Invariants:
//! - No reader hears of log that is not durable.
//! - The writer waits for no reader, but in commits that ask for it. What one misses, it reads from the storage nodes.

mod connection;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use local_requests::{listen, serve};
use tokio::sync::{Notify, oneshot, watch};
use units::Lsn;
use volume::holds::Holds;
use volume::{FlushParts, VolumeDescriptor};
use wire_format::Item;
use wire_format::feed::{Drain, FedFlush, FeedEvent, InstanceStanding, Participant, StartingPoint};
use wire_format::frame::encode_fed;

use crate::config::{Instance, READERS_MAX};
use crate::database::ReplayProgress;
use crate::groups::Groups;
use crate::log::Records;
use crate::system::now_us;
use crate::task::Task;
use crate::topology::Topology;

/// A writer with nothing to say says so this often.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(250);
/// Log kept for readers on either side of the feed, in bytes.
pub(crate) const KEPT_BYTES_MAX: usize = 32 << 20;
/// A reader may call again before the end of its last connection is noticed.
const CONNECTIONS_MAX: usize = 2 * READERS_MAX;

/// How long commits that wait for the readers wait for one that has not called in this reign.
const FIRST_CALL_LIMIT: Duration = Duration::from_secs(2);

/// One reign's feed. Dropping it ends every connection.
pub(crate) struct Feed {
    shared: Rc<Shared>,
    _serving: Task,
}

/// Asks one epoch's writer where a reader can start.
#[derive(Clone)]
pub(crate) struct StartingPoints(Weak<Shared>);

struct Shared {
    state: RefCell<State>,
    groups: Arc<Groups>,
    durable: watch::Receiver<Lsn>,
    /// Tells of what is no log. Each connection has a receiver.
    news: watch::Sender<()>,
    topology: Rc<Topology>,
    /// Wakes the writer epoch when a reader has advanced or wants to start, a pin is taken, or the agent waits.
    heard: Notify,
    /// Each pin has a clone.
    pins: Rc<()>,
    lease: Duration,
    began: Instant,
}

struct State {
    descriptor: Rc<VolumeDescriptor>,
    floor: Lsn,
    awake_count: usize,
    holds: Holds,
    /// The last flushes as frames, by their ends; some are not durable yet.
    kept: VecDeque<(Lsn, Bytes)>,
    kept_bytes: usize,
    starting: Vec<oneshot::Sender<StartingPoint>>,
    /// Steps that the agent waits for.
    draining: Vec<(Drain, watch::Sender<()>)>,
    sessions_count: u32,
}

/// The writer's own number among the sessions.
const WRITER: u32 = 0;

fn participant(name: &str, session: u32, standing: InstanceStanding) -> Participant {
    Participant {
        name: name.to_owned(),
        session,
        heard_at_us: now_us().unsigned_abs(),
        standing,
    }
}

impl Feed {
    /// Listens for readers.
    pub(crate) fn start(
        instance: &Instance,
        descriptor: &VolumeDescriptor,
        groups: Arc<Groups>,
        durable: watch::Receiver<Lsn>,
    ) -> io::Result<Feed> {
        let lease = Duration::from_millis(instance.limits.hold_lease_ms);
        let state = State {
            descriptor: Rc::new(descriptor.clone()),
            floor: Lsn::ZERO,
            awake_count: 0,
            holds: Holds::new(lease, instance.limits.hold_bytes_max, instance.readers.names()?),
            kept: VecDeque::new(),
            kept_bytes: 0,
            starting: Vec::new(),
            draining: Vec::new(),
            sessions_count: 0,
        };
        instance
            .topology
            .participants
            .replace(vec![participant(&instance.name, WRITER, InstanceStanding::default())]);
        let shared = Rc::new(Shared {
            state: RefCell::new(state),
            groups,
            durable,
            news: watch::Sender::new(()),
            topology: instance.topology.clone(),
            heard: Notify::new(),
            pins: Rc::default(),
            lease,
            began: Instant::now(),
        });
        let (listener, serving) = (listen(&instance.feed_socket(&instance.name))?, shared.clone());
        let answer = move |stream| serving.clone().serve(stream);
        let serving = Task::spawn(serve(
            listener,
            CONNECTIONS_MAX,
            answer,
            |why| tracing::info!(%why, "feed.end"),
        ));
        Ok(Feed {
            shared,
            _serving: serving,
        })
    }

    /// Keeps a flush that follows the one that ends at `after`, if a reader listens. Pieces of a long record are left out.
    /// Readers measure their lag from `submitted_at_us`.
    pub(crate) fn keep(&self, after: Lsn, flush: &FlushParts, submitted_at_us: u64) {
        if self.shared.news.receiver_count() == 0 {
            return;
        }
        let shares = flush.others.iter().map(|(_, share)| share).chain([&flush.lead]);
        let records = shares.flat_map(|share| &share.items).map(|item| match item {
            Item::Record { end, bytes } => Some((*end, bytes.clone())),
            Item::Fragment { .. } | Item::Image { .. } => None,
        });
        let Some(records) = records.collect::<Option<Records>>() else {
            return;
        };
        let frame = encode_fed(&FeedEvent::Flush(FedFlush {
            after,
            written_at_us: submitted_at_us,
            records: records.into_iter().collect(),
        }));
        let state = &mut *self.shared.state.borrow_mut();
        state.kept_bytes += frame.len();
        state.kept.push_back((flush.end, frame));
        state.forget(Lsn::ZERO);
    }

    /// Ends the hold of the reader that has become this writer.
    pub(crate) fn release(&self, reader: &str) {
        self.shared.state.borrow_mut().holds.release(reader);
    }

    /// Ends the hold of a reader that has paused.
    pub(crate) fn release_if_disconnected(&self, reader: &str) {
        let participants = &self.shared.topology.participants;
        if participants.borrow().iter().all(|one| one.name != reader) {
            self.release(reader);
        }
    }

    pub(crate) fn has_readers(&self) -> bool {
        0 < self.shared.news.receiver_count()
    }

    pub(crate) fn starting_points(&self) -> StartingPoints {
        StartingPoints(Rc::downgrade(&self.shared))
    }

    /// Whether a reader waits for a starting point.
    pub(crate) fn has_starting_reader(&self) -> bool {
        !self.shared.state.borrow().starting.is_empty()
    }

    /// Waits until [`Feed::progress`] may have changed, and gives the steps that the agent waits for. Cancel-safe.
    pub(crate) async fn heard(&self) -> Vec<(Drain, watch::Sender<()>)> {
        self.shared.heard.notified().await;
        std::mem::take(&mut self.shared.state.borrow_mut().draining)
    }

    /// Of the hindmost reader. One that lags for longer than its lease keeps no commit waiting.
    pub(crate) fn progress(&self) -> ReplayProgress {
        let Shared {
            state,
            topology,
            lease,
            began,
            ..
        } = &*self.shared;
        let participants = topology.participants.borrow();
        let readers = participants
            .iter()
            .filter(|one| one.session != WRITER)
            .map(|one| &one.standing);
        let following = readers
            .clone()
            .filter(|one| Duration::from_micros(one.lag_us) <= *lease);
        let is_awaiting = state.borrow().holds.lowest() == Lsn::ZERO && began.elapsed() < FIRST_CALL_LIMIT;
        let bound = if is_awaiting { Lsn::ZERO } else { Lsn::MAX };
        ReplayProgress {
            replayed: following.map(|one| one.replayed).fold(bound, Lsn::min),
            feedback: readers.filter_map(|one| one.feedback).min(),
        }
    }

    /// Notes where the writer itself stands.
    pub(crate) fn note_own(&self, standing: InstanceStanding) {
        self.shared.note(WRITER, standing);
    }

    /// The highest floor that readers and pins permit.
    pub(crate) fn held(&self) -> Lsn {
        let (state, durable) = (&mut *self.shared.state.borrow_mut(), *self.shared.durable.borrow());
        for reader in state.holds.lapse(self.shared.began.elapsed(), durable) {
            tracing::warn!(
                reader,
                "feed.lapse: it is silent or far behind, and its old versions are kept no longer"
            );
        }
        let held = state.holds.lowest();
        state.forget(held);
        if self.pins_count() == 0 { held } else { Lsn::ZERO }
    }

    pub(crate) fn pins_count(&self) -> usize {
        Rc::strong_count(&self.shared.pins) - 1
    }

    /// Takes what has changed, before any log goes to a group that is new. `starting_point` is asked if a new reader waits.
    pub(crate) fn tick(&self, floor: Lsn, starting_point: impl FnOnce() -> Option<StartingPoint>) {
        let state = &mut *self.shared.state.borrow_mut();
        state.floor = floor;
        let awake_count = self.shared.groups.awake_count();
        if std::mem::replace(&mut state.awake_count, awake_count) != awake_count {
            self.shared.news.send_replace(());
        }
        state.starting.retain(|reader| !reader.is_closed());
        if !state.starting.is_empty()
            && let Some(point) = starting_point()
        {
            // A reader that has left asks again.
            state
                .starting
                .drain(..)
                .for_each(|reader| drop(reader.send(point.clone())));
        }
    }

    /// The volume's descriptor has changed.
    pub(crate) fn note_descriptor(&self, descriptor: &VolumeDescriptor) {
        self.shared.state.borrow_mut().descriptor = Rc::new(descriptor.clone());
        self.shared.news.send_replace(());
    }
}

impl StartingPoints {
    /// Returns once the point is durable.
    pub(crate) async fn next(&self) -> io::Result<StartingPoint> {
        let shared = self
            .0
            .upgrade()
            .ok_or_else(|| io::Error::other("the writer's epoch has ended"))?;
        shared.starting_point().await
    }
}

impl Shared {
    async fn starting_point(&self) -> io::Result<StartingPoint> {
        let ((asking, answer), mut durable) = (oneshot::channel(), self.durable.clone());
        self.state.borrow_mut().starting.push(asking);
        self.heard.notify_one();
        let point = answer.await.map_err(io::Error::other)?;
        durable
            .wait_for(|durable| point.at <= *durable)
            .await
            .map_err(io::Error::other)?;
        Ok(point)
    }
}

impl State {
    /// Forgets flushes up to `through`, and the oldest beyond the limit.
    fn forget(&mut self, through: Lsn) {
        while let Some((end, frame)) = self.kept.front()
            && (*end <= through || KEPT_BYTES_MAX < self.kept_bytes)
        {
            self.kept_bytes -= frame.len();
            self.kept.pop_front();
        }
    }
}
