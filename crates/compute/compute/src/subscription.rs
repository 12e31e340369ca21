//! A reader's side of the feed: it follows one writer after the other, and knows the volume through them.
//!
//! Invariants:
//! - It always listens, however far behind its server is: a page read may wait for what the writer says next.
//! - It follows a writer only if that one's history has all log that was called durable before.

mod regions;
mod without_writer;
mod writer_clock;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use timeline::Path;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::signal::unix::Signal;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};
use units::{GroupId, Lsn, Position, SegmentKind};
use volume::VolumeDescriptor;
use wire_format::feed::{Directive, FEED_VERSION, FedFlush, FeedEvent, FeedRequest, InstanceStanding};
use wire_format::frame::{FRAME_BYTES_MAX, encode_fed};

use crate::config::Instance;
use crate::database::ReaderOrigin;
use crate::feed::{HEARTBEAT, KEPT_BYTES_MAX};
use crate::groups::Groups;
use crate::log::{LogReader, Stretch};
use crate::pages::{PageSource, ReadCopy, ReadSettings, ReadState};
use crate::pin::DurableEnd;
use crate::read_links::ReadLinks;
use crate::replay::Replay;
use crate::socket::hear;
use crate::state::StateReader;
use crate::system::{set_clock_offset_us, wall_clock_us};
use writer_clock::WriterClock;

/// A writer that is silent for so long may have been replaced.
const SILENCE_MAX: Duration = HEARTBEAT.saturating_mul(8);
/// On several hosts no socket closes when the writer is lost. A reader that has missed a heartbeat asks this often who writes.
const SUCCESSOR_POLL: Duration = Duration::from_millis(50);
/// How long a reader waits for the metadata store before it relies on what it knows.
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two attempts to reach the writer, at first: the next one may be this instance.
const CALL_PAUSE_MIN: Duration = Duration::from_millis(3);
/// How long a question to a group may take before it is asked anew, perhaps of other copies and in another epoch.
const QUESTION_LIMIT: Duration = Duration::from_secs(10);
/// Bytes of flushes that make one stretch, about.
const STRETCH_BYTES: usize = 1 << 20;

/// The volume as the last writer described it.
pub(crate) struct View {
    pub(crate) descriptor: VolumeDescriptor,
    path: Path,
    links: ReadLinks,
    /// The full copies of group 0.
    of_lead_group: Vec<Rc<ReadCopy>>,
}

/// The log that follows a position.
pub(crate) enum Next {
    /// The writer has sent it.
    Fed(Stretch),
    /// Up to here only the storage nodes have it.
    Stored(Lsn),
}

/// See the module.
pub(crate) struct Subscription<'a> {
    instance: &'a Instance,
    pub(crate) replay: Arc<Replay>,
    pub(crate) source: Rc<PageSource>,
    groups: Arc<Groups>,
    view: RefCell<Option<Rc<View>>>,
    /// The name of the instance that it follows.
    writer: watch::Sender<Option<String>>,
    start: RefCell<Option<ReaderOrigin>>,
    /// The current connection to a writer has described the volume.
    is_fed: Cell<bool>,
    /// The view comes from the descriptor that was saved on this host.
    has_saved_descriptor: Cell<bool>,
    flushes: RefCell<VecDeque<FedFlush>>,
    flushes_bytes: Cell<usize>,
    pub(crate) durable: Cell<Position>,
    /// Why no writer is heard, if none is.
    pub(crate) silence: RefCell<Option<String>>,
    /// Tells that this instance is to be the writer.
    pub(crate) named: Notify,
    /// Tells that a backtrack has given the cluster another volume.
    pub(crate) left: Notify,
    /// Tells that the server is to read its settings anew.
    pub(crate) reloading: Notify,
    /// Until when replay is to stand still, and for how many percent of each second.
    stall: Cell<Option<(Instant, u32)>>,
    heard_at: Cell<Instant>,
    news: Notify,
}

fn bytes_of(flush: &FedFlush) -> usize {
    flush
        .records
        .iter()
        .map(|record| size_of_val(record) + record.1.len())
        .sum()
}

impl Subscription<'_> {
    pub(crate) fn new(instance: &Instance) -> Subscription<'_> {
        let (replay, groups) = (Arc::<Replay>::default(), Arc::<Groups>::default());
        let settings = ReadSettings::new(&instance.caller, &instance.limits);
        Subscription {
            instance,
            source: PageSource::new(
                ReadState::of_reader(replay.clone(), groups.clone(), settings),
                Vec::new(),
            ),
            replay,
            groups,
            view: RefCell::default(),
            writer: watch::Sender::new(None),
            start: RefCell::default(),
            is_fed: Cell::new(false),
            has_saved_descriptor: Cell::new(false),
            flushes: RefCell::default(),
            flushes_bytes: Cell::new(0),
            durable: Cell::new(Position::ZERO),
            silence: RefCell::default(),
            named: Notify::new(),
            left: Notify::new(),
            reloading: Notify::new(),
            stall: Cell::new(None),
            heard_at: Cell::new(Instant::now()),
            news: Notify::new(),
        }
    }

    /// Listens to whichever instance is the writer, for ever. While the control process is away, its last answer stands.
    pub(crate) async fn run(&self, writer_named: &mut Signal) -> ! {
        loop {
            self.is_fed.set(false);
            tokio::select! {
                never = self.follow_writers() => match never {},
                never = self.wake_groups_without_writer() => match never {},
                never = self.follow_regions() => match never {},
                // This ends a connection that still waits for a starting point.
                () = self.start_without_writer() => {}
                Some(()) = writer_named.recv() => {}
            }
        }
    }

    async fn follow_writers(&self) -> ! {
        let mut writer = None;
        loop {
            match self.named_writer().await {
                Ok(named) => writer = named,
                Err(error) => {
                    tracing::debug!(%error, "feed.find");
                    // Only the metadata store can make this instance the writer.
                    let saved = || self.instance.saved_volume.load().ok().map(|(writer, _)| writer);
                    writer = writer.or_else(|| saved().filter(|saved| *saved != self.instance.name));
                }
            }
            self.writer
                .send_if_modified(|known| std::mem::replace(known, writer.clone()) != writer);
            if writer.as_ref() == Some(&self.instance.name) {
                self.named.notify_one();
            }
            if let Some(writer) = &writer
                && let Err(error) = self.listen_to(writer).await
            {
                self.is_fed.set(false);
                let why = format!("{writer}: {error}");
                if self.silence.replace(Some(why.clone())).as_ref() != Some(&why) {
                    tracing::info!(%why, "feed.end");
                }
                // The writer lives, and the two disagree.
                if error.kind() == io::ErrorKind::Other && self.has_abandoned_volume().await {
                    self.left.notify_one();
                }
            }
            sleep((self.heard_at.get().elapsed() / 32).clamp(CALL_PAUSE_MIN, HEARTBEAT)).await;
        }
    }

    async fn named_writer(&self) -> io::Result<Option<String>> {
        let named = timeout(STORE_TIMEOUT, self.instance.control.writer()).await?;
        Ok(named.map_err(io::Error::other)?.map(|writer| writer.name))
    }

    /// Returns when this writer is silent and another one has been named.
    async fn successor_of(&self, writer: &str) -> io::Error {
        loop {
            sleep(
                (2 * HEARTBEAT)
                    .saturating_sub(self.heard_at.get().elapsed())
                    .max(SUCCESSOR_POLL),
            )
            .await;
            if 2 * HEARTBEAT <= self.heard_at.get().elapsed()
                && self.instance.hosts.exists()
                && let Ok(Some(named)) = self.named_writer().await
                && named != writer
            {
                return io::Error::new(
                    io::ErrorKind::TimedOut,
                    format!("it is silent, and {named} is the writer now"),
                );
            }
        }
    }

    /// Whether the cluster has another volume by now than the one that this reader knows.
    async fn has_abandoned_volume(&self) -> bool {
        let known = self.view.borrow().as_ref().map(|view| view.descriptor.volume);
        let stored = self.instance.control.read().await;
        let stored = stored.inspect_err(|error| tracing::debug!(%error, "feed.compare")).ok();
        let present = stored.and_then(|stored| VolumeDescriptor::parse(&stored.descriptor?).ok());
        known
            .zip(present)
            .is_some_and(|(known, present)| known != present.volume)
    }

    async fn listen_to(&self, writer: &str) -> io::Result<()> {
        let mut stream = UnixStream::connect(self.instance.feed_socket(writer)).await?;
        let (events, requests) = stream.split();
        tokio::select! {
            ended = self.ask(requests) => ended,
            ended = self.take_events(events, writer) => ended,
            replaced = self.successor_of(writer) => Err(replaced),
        }
    }

    async fn ask(&self, mut requests: WriteHalf<'_>) -> io::Result<()> {
        let hold = || Some(self.source.state().lowest_read_point()).filter(|hold| *hold != Lsn::ZERO);
        let hello = FeedRequest::Hello {
            version: FEED_VERSION,
            name: self.instance.name.clone(),
            hold: hold(),
        };
        requests.write_all(&encode_fed(&hello)).await?;
        loop {
            tokio::select! {
                () = sleep(HEARTBEAT) => {}
                () = self.groups.wanting.notified() => {}
                () = self.replay.urgent.notified() => {}
            }
            let wanted = self.groups.take_wanted().into_iter().map(FeedRequest::Wake);
            let standing = hold().map(|hold| InstanceStanding {
                durable: self.durable.get().lsn,
                replayed: self.replay.position(),
                hold,
                lag_us: self.replay.lag_us(),
                feedback: self.replay.feedback(),
                pages_read: self.source.state().pages_read(),
                processor_permille: self.instance.topology.processor_permille(),
                is_unused: self.replay.is_unused(),
            });
            for request in wanted.chain(standing.map(FeedRequest::Standing)) {
                requests.write_all(&encode_fed(&request)).await?;
            }
        }
    }

    async fn take_events(&self, mut events: ReadHalf<'_>, writer: &str) -> io::Result<()> {
        let (is_own, mut clock) = (writer == self.instance.name, WriterClock::default());
        let (mut buffer, mut epoch) = (BytesMut::new(), None);
        loop {
            match (
                timeout(SILENCE_MAX, hear(&mut events, &mut buffer, FRAME_BYTES_MAX)).await??,
                epoch,
            ) {
                (FeedEvent::Refused(reason), _) => return Err(io::Error::other(reason)),
                (FeedEvent::Descriptor(text), _) => {
                    self.describe(VolumeDescriptor::parse(&text).map_err(io::Error::other)?)?;
                    epoch = Some(self.source.state().epoch());
                    self.is_fed.set(true);
                    self.has_saved_descriptor.set(false);
                    self.groups.forget_woken_without_writer();
                    self.instance.saved_volume.save(writer, &text);
                }
                (_, None) => return Err(io::Error::other("a feed begins with the volume's descriptor")),
                (FeedEvent::Start(point), _) => self.begin_at(ReaderOrigin::Writer(point)),
                // The feed of this very process keeps the topology itself.
                (FeedEvent::Topology(_), _) if is_own => {}
                (FeedEvent::Topology(participants), _) => {
                    if let Some(writer) = participants.first().filter(|_| self.instance.hosts.exists()) {
                        set_clock_offset_us(clock.offset_us(writer.heard_at_us, wall_clock_us()));
                    }
                    *self.instance.topology.participants.borrow_mut() = participants
                }
                (FeedEvent::Directive(Directive::Reload), _) => self.reloading.notify_one(),
                (FeedEvent::Directive(Directive::Stall { percent, seconds, .. }), _) => {
                    tracing::warn!(
                        percent,
                        seconds,
                        "reader.stall: a statement on the writer asks for this fault"
                    );
                    self.stall
                        .set(Some((Instant::now() + Duration::from_secs(seconds.into()), percent)));
                }
                (FeedEvent::Drained, _) => return Err(io::Error::other("an answer to another question")),
                (FeedEvent::Group { group, durable }, _) => self.groups.advanced(group, durable),
                (FeedEvent::Flush(flush), Some(epoch)) => {
                    // The connection may end before the writer's next report.
                    let end = flush.records.last().map_or(flush.after, |(end, _)| *end);
                    self.durable.update(|known| known.max(Position::new(epoch, end)));
                    // The oldest are replayed next. Without them, a reader that stays behind would fetch everything a second time.
                    let bytes = self.flushes_bytes.get() + bytes_of(&flush);
                    if bytes <= KEPT_BYTES_MAX {
                        self.flushes_bytes.set(bytes);
                        self.flushes.borrow_mut().push_back(flush);
                    }
                }
                (FeedEvent::Progress { durable, floor }, Some(epoch)) => {
                    self.durable.update(|known| known.max(Position::new(epoch, durable)));
                    self.replay.hear_floor(floor);
                    self.silence.take();
                    self.heard_at.set(Instant::now());
                    self.news.notify_one();
                }
            }
        }
    }

    fn describe(&self, descriptor: VolumeDescriptor) -> io::Result<()> {
        let (path, durable) = (descriptor.path().map_err(io::Error::other)?, self.durable.get());
        let before = self.view.borrow().clone();
        if let Some(before) = &before {
            let goes_on = before.path.epoch() <= path.epoch() && (durable == Position::ZERO || path.sees(durable));
            if before.descriptor.volume != descriptor.volume {
                return Err(io::Error::other(format!("it writes the volume {}", descriptor.volume)));
            }
            if !goes_on {
                return Err(io::Error::other(format!("its history does not go on from {durable}")));
            }
        }
        let mut links = before.map_or_else(|| ReadLinks::new(&self.instance.caller), |before| before.links.clone());
        let mut copies = Vec::new();
        for group in &descriptor.groups {
            let members = group.all_members().into_iter().map(|member| member.member());
            let full = members.filter(|member| member.kind == SegmentKind::Full);
            copies.extend(full.map(|member| links.copy(GroupId::from_raw(group.group), &member)));
        }
        links.keep(&copies);
        let of_lead_group = copies
            .iter()
            .filter(|copy| copy.group == GroupId::LEAD)
            .cloned()
            .collect();
        self.source.set_copies(copies);
        if self.source.state().epoch() != path.epoch() {
            tracing::info!(epoch = %path.epoch(), "feed.begin");
            self.source.state().begin_epoch(path.epoch());
            self.stall.take();
        }
        self.view.replace(Some(Rc::new(View {
            descriptor,
            path,
            links,
            of_lead_group,
        })));
        Ok(())
    }

    fn begin_at(&self, origin: ReaderOrigin) {
        self.replay.advance(origin.at());
        self.start.replace(Some(origin));
        self.news.notify_one();
    }

    /// Waits until it is known where this reader begins. What follows here may be called only after it.
    pub(crate) async fn starting_point(&self) -> ReaderOrigin {
        loop {
            if let Some(point) = self.start.take() {
                return point;
            }
            self.news.notified().await;
        }
    }

    /// How stale this reader's data may be. While it hears no writer, anything may have been committed since it last did.
    pub(crate) fn lag(&self) -> Duration {
        let replay_lag = Duration::from_micros(self.replay.lag_us());
        match *self.silence.borrow() {
            Some(_) => replay_lag.max(self.heard_at.get().elapsed()),
            None => replay_lag,
        }
    }

    /// Whether a fault that was asked for holds replay up just now.
    pub(crate) fn is_stalled(&self) -> bool {
        self.stall.get().is_some_and(|(until, percent)| {
            until
                .checked_duration_since(Instant::now())
                .is_some_and(|left| left.subsec_millis() / 10 < percent)
        })
    }

    pub(crate) fn durable_end(&self) -> DurableEnd {
        DurableEnd {
            status_socket: self.instance.status_socket.clone(),
            writer: self.writer.subscribe(),
        }
    }

    pub(crate) fn view(&self) -> Rc<View> {
        self.view
            .borrow()
            .clone()
            .expect("the descriptor comes before the starting point")
    }

    /// Reads group 0 as of a durable position, for as long as this writer reigns.
    pub(crate) fn state_at(&self, at: Lsn) -> StateReader {
        let view = self.view();
        StateReader {
            copies: view.of_lead_group.clone(),
            epoch: view.path.epoch(),
            at,
            limit: QUESTION_LIMIT,
        }
    }

    /// Reads the log that is durable by now.
    pub(crate) fn log(&self) -> LogReader {
        let view = self.view();
        LogReader::over(&view.descriptor, view.path.clone(), view.links.clone(), QUESTION_LIMIT)
    }

    /// Waits until there is durable log behind `after`, the end of a flush.
    pub(crate) async fn next(&self, after: Lsn) -> Next {
        while self.durable.get().lsn <= after {
            self.news.notified().await;
        }
        let (mut stretch, mut bytes) = (
            Stretch {
                end: after,
                ..Stretch::default()
            },
            0,
        );
        while let Some(flush) = self.take_flush_if(|flush| flush.after <= stretch.end && bytes < STRETCH_BYTES) {
            // One from further back came twice.
            if let Some((end, _)) = flush.records.last().filter(|_| flush.after == stretch.end) {
                if bytes == 0 {
                    stretch.written_at_us = flush.written_at_us;
                }
                (stretch.end, bytes) = (*end, bytes + bytes_of(&flush));
                stretch.records.extend(flush.records);
            }
        }
        match bytes {
            0 => Next::Stored(
                self.flushes
                    .borrow()
                    .front()
                    .map_or(self.durable.get().lsn, |flush| flush.after),
            ),
            _ => Next::Fed(stretch),
        }
    }

    fn take_flush_if(&self, is_wanted: impl Fn(&FedFlush) -> bool) -> Option<FedFlush> {
        let mut flushes = self.flushes.borrow_mut();
        let bytes = flushes.front().filter(|flush| is_wanted(flush)).map(bytes_of)?;
        self.flushes_bytes.update(|kept| kept - bytes);
        flushes.pop_front()
    }
}
