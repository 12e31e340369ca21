//! Serves one connection to the feed: a reader, a pin, or a step of a failover.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Instant;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use units::{GroupId, Lsn};
use volume::VolumeDescriptor;
use wire_format::feed::{Directive, FEED_VERSION, FEED_VERSIONS_ACCEPTED, FeedEvent, FeedRequest, InstanceStanding};
use wire_format::frame::{HELLO_BYTES_MAX, encode_fed};

use super::{HEARTBEAT, Shared, WRITER, participant};
use crate::async_commits::LaterCommits;
use crate::pin::{BARRIER_LIMIT, PIN_LIMIT};
use crate::socket::hear;
use crate::system::now_us;

/// Bytes sent at once, about.
const SEND_BYTES: usize = 1 << 20;
/// The longest name of a reader: the topology has to fit into one answer of the page broker.
const NAME_BYTES_MAX: usize = 63;

/// What one reader was told.
#[derive(Default)]
struct Told {
    descriptor: Option<Rc<VolumeDescriptor>>,
    groups: BTreeMap<GroupId, Lsn>,
    log: Lsn,
    topology_at: Option<Instant>,
}

impl Shared {
    pub(super) async fn serve(self: Rc<Shared>, mut stream: UnixStream) -> io::Result<()> {
        let (mut requests, mut events) = stream.split();
        let mut buffer = BytesMut::new();
        let hello = timeout(self.lease, hear(&mut requests, &mut buffer, HELLO_BYTES_MAX)).await?;
        let commits = &self.topology.async_commits;
        if let Ok(FeedRequest::Drain(step)) = hello {
            let (asking, mut answer) = watch::channel(());
            self.state.borrow_mut().draining.push((step, asking));
            self.topology.expect_failover();
            self.news.send_replace(());
            self.heard.notify_one();
            if let Err(why) = commits.make_durable(LaterCommits::Synchronous, step.limit()).await {
                return events.write_all(&encode_fed(&FeedEvent::Refused(why))).await;
            }
            answer.changed().await.map_err(io::Error::other)?;
            return events.write_all(&encode_fed(&FeedEvent::Drained)).await;
        }
        if let Ok(FeedRequest::Pin) = hello {
            let _pin = self.pins.clone();
            self.heard.notify_one();
            if let Err(why) = commits.make_durable(LaterCommits::Unchanged, BARRIER_LIMIT).await {
                return events.write_all(&encode_fed(&FeedEvent::Refused(why))).await;
            }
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
            ended = self.tell(&name, session, hold, events) => ended,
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

    pub(super) fn note(&self, session: u32, standing: InstanceStanding) {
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
                    let gathering = self.topology.gathering(session);
                    self.note(session, standing);
                    // A reader that has come into use does not wait for the rest of an idle reader's delay.
                    if self.topology.gathering(session) < gathering {
                        self.news.send_replace(());
                    }
                    self.heard.notify_one();
                }
                FeedRequest::Wake(group) => self.groups.want(group),
                FeedRequest::Hello { .. } | FeedRequest::Drain(_) | FeedRequest::Pin => {
                    return Err(io::Error::other("a second greeting"));
                }
            }
        }
    }

    async fn tell(&self, reader: &str, session: u32, hold: Option<Lsn>, mut events: WriteHalf<'_>) -> io::Result<()> {
        let mut directives = self.topology.directives.subscribe();
        let (mut news, mut durable) = (self.news.subscribe(), self.durable.clone());
        let mut told = Told {
            log: hold.unwrap_or_default(),
            ..Told::default()
        };
        if hold.is_none() {
            let point = self.starting_point().await?;
            // In a secondary region, the point may be older than the connection.
            self.renew(reader, point.at);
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
        self.groups.for_each_awake(|group, durable| {
            if told.groups.insert(group, durable) != Some(durable) {
                frames.extend_from_slice(&encode_fed(&FeedEvent::Group { group, durable }));
            }
        });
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
