//! The writer's side of the feed: durable log for the readers, and their holds on the floor.
//!
//! Invariants:
//! - No reader hears of log that is not durable.
//! - The writer waits for no reader, but in commits that ask for it. What one misses, it reads from the storage nodes.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::{Notify, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use units::{GroupId, Lsn};
use volume::holds::Holds;
use volume::{FlushParts, VolumeDescriptor};
use wire_format::Item;
use wire_format::feed::{
    Directive, Drain, FEED_VERSION, FEED_VERSIONS_ACCEPTED, FedFlush, FeedEvent, FeedRequest, InstanceStanding,
    Participant, StartingPoint,
};
use wire_format::frame::{HELLO_BYTES_MAX, encode_fed};

use crate::config::{Instance, READERS_MAX};
use crate::database::ReplayProgress;
use crate::groups::Groups;
use crate::log::Records;
use crate::pin::PIN_LIMIT;
use crate::socket::{accept, hear, listen};
use crate::system::now_us;
use crate::task::Task;
use crate::topology::Topology;

/// A writer with nothing to say says so this often.
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(250);
/// Log kept for readers on either side of the feed, in bytes.
pub(crate) const KEPT_BYTES_MAX: usize = 32 << 20;
/// Bytes sent at once, about.
const SEND_BYTES: usize = 1 << 20;
/// A reader may call again before the end of its last connection is noticed.
const CONNECTIONS_MAX: usize = 2 * READERS_MAX;

/// How long commits that wait for the readers wait for one that has not called in this reign.
const FIRST_CALL_LIMIT: Duration = Duration::from_secs(2);
/// The longest name of a reader: the topology has to fit into one answer of the page broker.
const NAME_BYTES_MAX: usize = 63;

/// One reign's feed. Dropping it ends every connection.
pub(crate) struct Feed {
    shared: Rc<Shared>,
    _serving: Task,
}

struct Shared {
    state: RefCell<State>,
    groups: Rc<Groups>,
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

/// What one reader was told.
#[derive(Default)]
struct Told {
    descriptor: Option<Rc<VolumeDescriptor>>,
    groups: BTreeMap<GroupId, Lsn>,
    log: Lsn,
    topology_at: Option<Instant>,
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
        groups: Rc<Groups>,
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
        let serving = Task::spawn(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    stream = accept(&listener), if connections.len() < CONNECTIONS_MAX => {
                        connections.spawn_local(serving.clone().serve(stream));
                    }
                    Some(ended) = connections.join_next() => {
                        if let Err(why) = ended.map_err(io::Error::other).flatten() {
                            tracing::info!(%why, "feed.end");
                        }
                    }
                }
            }
        });
        Ok(Feed {
            shared,
            _serving: serving,
        })
    }

    /// Keeps a flush that follows the one that ends at `after`, if a reader listens. Pieces of a long record are left out.
    pub(crate) fn keep(&self, after: Lsn, flush: &FlushParts) {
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
            written_at_us: flush.written_at_us,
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
        if self
            .shared
            .topology
            .participants
            .borrow()
            .iter()
            .all(|one| one.name != reader)
        {
            self.release(reader);
        }
    }

    pub(crate) fn has_readers(&self) -> bool {
        0 < self.shared.news.receiver_count()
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
        let awake_count = self.shared.groups.awake().len();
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

impl Shared {
    async fn serve(self: Rc<Shared>, mut stream: UnixStream) -> io::Result<()> {
        let (mut requests, mut events) = stream.split();
        let mut buffer = BytesMut::new();
        let hello = timeout(self.lease, hear(&mut requests, &mut buffer, HELLO_BYTES_MAX)).await?;
        if let Ok(FeedRequest::Drain(step)) = hello {
            let (asking, mut answer) = watch::channel(());
            self.state.borrow_mut().draining.push((step, asking));
            self.topology.expect_failover();
            self.news.send_replace(());
            self.heard.notify_one();
            answer.changed().await.map_err(io::Error::other)?;
            return events.write_all(&encode_fed(&FeedEvent::Drained)).await;
        }
        if let Ok(FeedRequest::Pin) = hello {
            let _pin = self.pins.clone();
            self.heard.notify_one();
            let (durable, floor) = (*self.durable.borrow(), self.state.borrow().floor);
            events
                .write_all(&encode_fed(&FeedEvent::Progress { durable, floor }))
                .await?;
            return timeout(PIN_LIMIT, requests.read(&mut [0])).await?.map(drop);
        }
        let (name, hold) = match hello.and_then(|hello| self.admit(hello)) {
            Ok(reader) => reader,
            Err(error) => {
                events
                    .write_all(&encode_fed(&FeedEvent::Refused(error.to_string())))
                    .await?;
                return Err(error);
            }
        };
        tracing::info!(reader = name, "feed.begin");
        let session = self.enrol(&name, hold.unwrap_or(*self.durable.borrow()));
        let ended = tokio::select! {
            ended = self.take_requests(&name, session, requests, buffer) => ended,
            ended = self.tell(session, hold, events) => ended,
        };
        self.topology
            .participants
            .borrow_mut()
            .retain(|one| one.session != session);
        ended.map_err(|error| io::Error::other(format!("{name}: {error}")))
    }

    /// A reader takes the place of its last connection.
    fn enrol(&self, name: &str, hold: Lsn) -> u32 {
        self.renew(name, hold);
        let (mut state, mut participants) = (self.state.borrow_mut(), self.topology.participants.borrow_mut());
        state.sessions_count += 1;
        let standing = InstanceStanding {
            durable: hold,
            replayed: hold,
            hold,
            ..InstanceStanding::default()
        };
        participants.retain(|one| one.name != name || one.session == WRITER);
        // One that is being promoted stands there as the writer.
        if participants.iter().all(|one| one.name != name) {
            participants.push(participant(name, state.sessions_count, standing));
        }
        state.sessions_count
    }

    fn note(&self, session: u32, standing: InstanceStanding) {
        if let Some(known) = self
            .topology
            .participants
            .borrow_mut()
            .iter_mut()
            .find(|one| one.session == session)
        {
            (known.heard_at_us, known.standing) = (now_us().unsigned_abs(), standing);
        }
    }

    fn admit(&self, hello: FeedRequest) -> io::Result<(String, Option<Lsn>)> {
        let durable = *self.durable.borrow();
        Err(io::Error::other(match hello {
            FeedRequest::Hello { version, .. } if !FEED_VERSIONS_ACCEPTED.contains(&version) => {
                format!("the reader speaks version {version} of the feed, the writer version {FEED_VERSION}")
            }
            FeedRequest::Hello { hold: Some(hold), .. } if durable < hold => {
                format!("the reader is at {hold}, beyond this writer's {durable}")
            }
            FeedRequest::Hello { name, .. } if NAME_BYTES_MAX < name.len() => {
                format!("a name has {NAME_BYTES_MAX} bytes at most")
            }
            FeedRequest::Hello { name, hold, .. } => return Ok((name, hold)),
            _ => "a feed begins with a greeting".to_owned(),
        }))
    }

    fn renew(&self, reader: &str, at: Lsn) {
        self.state.borrow_mut().holds.renew(self.began.elapsed(), reader, at);
    }

    async fn take_requests(
        &self,
        reader: &str,
        session: u32,
        mut requests: ReadHalf<'_>,
        mut buffer: BytesMut,
    ) -> io::Result<()> {
        loop {
            match timeout(self.lease, hear(&mut requests, &mut buffer, HELLO_BYTES_MAX)).await?? {
                FeedRequest::Standing(standing) => {
                    self.renew(reader, standing.hold);
                    self.note(session, standing);
                    self.heard.notify_one();
                }
                FeedRequest::Wake(group) => self.groups.want(group),
                FeedRequest::Hello { .. } | FeedRequest::Drain(_) | FeedRequest::Pin => {
                    return Err(io::Error::other("a second greeting"));
                }
            }
        }
    }

    async fn tell(&self, session: u32, hold: Option<Lsn>, mut events: WriteHalf<'_>) -> io::Result<()> {
        let mut directives = self.topology.directives.subscribe();
        let (mut news, mut durable) = (self.news.subscribe(), self.durable.clone());
        let mut told = Told {
            log: hold.unwrap_or_default(),
            ..Told::default()
        };
        if hold.is_none() {
            let (asking, answer) = oneshot::channel();
            self.state.borrow_mut().starting.push(asking);
            self.heard.notify_one();
            let point = answer.await.map_err(io::Error::other)?;
            durable
                .wait_for(|durable| point.at <= *durable)
                .await
                .map_err(io::Error::other)?;
            told.log = point.at;
            events.write_all(&self.untold(&mut told, point.at)).await?;
            events.write_all(&encode_fed(&FeedEvent::Start(point))).await?;
        }
        loop {
            let through = *durable.borrow_and_update();
            events.write_all(&self.untold(&mut told, through)).await?;
            if told.log < through {
                continue;
            }
            if let Some(gathering) = self.topology.gathering(session)
                && timeout(gathering, news.changed()).await.is_ok()
            {
                news.mark_changed();
            }
            tokio::select! {
                // A directive goes before the log of the statements behind it.
                biased;
                Ok(directive) = directives.recv() => match directive {
                    Directive::Stall { session: meant, .. } if ![WRITER, session].contains(&meant) => {}
                    _ => events.write_all(&encode_fed(&FeedEvent::Directive(directive))).await?,
                },
                Ok(()) = durable.changed() => {}
                Ok(()) = news.changed() => {}
                () = sleep(HEARTBEAT) => {}
            }
        }
    }

    /// The next frames for a reader, with log up to `durable` at most.
    fn untold(&self, told: &mut Told, durable: Lsn) -> Vec<u8> {
        let (state, mut frames) = (self.state.borrow(), Vec::new());
        let before = told.descriptor.replace(state.descriptor.clone());
        if !before.is_some_and(|before| Rc::ptr_eq(&before, &state.descriptor)) {
            frames.extend_from_slice(&encode_fed(&FeedEvent::Descriptor(state.descriptor.to_text())));
        }
        for (&group, &durable) in self.groups.awake().iter() {
            if told.groups.insert(group, durable) != Some(durable) {
                frames.extend_from_slice(&encode_fed(&FeedEvent::Group { group, durable }));
            }
        }
        if told.topology_at.is_none_or(|at| HEARTBEAT <= at.elapsed()) {
            told.topology_at = Some(Instant::now());
            let mut participants = self.topology.participants.borrow().clone();
            // A reader on another host takes the volume's time from the writer's entry.
            participants[0].heard_at_us = now_us().unsigned_abs();
            frames.extend_from_slice(&encode_fed(&FeedEvent::Topology(participants)));
        }
        let first = state.kept.partition_point(|(end, _)| *end <= told.log);
        told.log = durable;
        for (end, frame) in state.kept.range(first..).take_while(|(end, _)| *end <= durable) {
            frames.extend_from_slice(frame);
            if SEND_BYTES <= frames.len() {
                told.log = *end;
                break;
            }
        }
        frames.extend_from_slice(&encode_fed(&FeedEvent::Progress {
            durable: told.log,
            floor: state.floor,
        }));
        frames
    }
}
