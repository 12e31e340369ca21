//! The connection on which another region hears this one.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use global_state::Shared;
use global_state::config::SILENCE_MAX;
use global_state::peer::{Call, Event, Hello, PublishedVolume};
use local_requests::Limits;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::unix::{ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use units::Lsn;

use super::{CALLS_MAX, HEARTBEAT, MESSAGE_BYTES_MAX, MESSAGE_TIMEOUT, Mesh};

/// How often a secondary whose volume advances reports to the primary, which measures the lag by these reports.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(50);

/// What one subscriber has been sent.
struct Sent {
    shared: Shared,
    /// `None` before the first time.
    volume: Option<Option<Rc<PublishedVolume>>>,
    durable: Lsn,
    at: Duration,
}

impl Mesh {
    /// Serves a subscriber whose region the gateway has authenticated.
    pub(super) async fn publish_to(
        self: &Rc<Mesh>,
        region: &str,
        mut requests: BufReader<ReadHalf<'_>>,
        mut events: WriteHalf<'_>,
    ) -> io::Result<()> {
        let hello: Hello = local_requests::receive(&mut requests, Limits::new(MESSAGE_BYTES_MAX, SILENCE_MAX)).await?;
        let is_member = self.record().map(|record| hello.is_of_member(region, &record));
        match is_member.unwrap_or_else(|| Err("the cluster is not part of a global database".to_owned())) {
            Ok(true) => self.merge(&hello.shared),
            // A former member only learns of its removal.
            Ok(false) => {}
            Err(reason) => return send(&mut events, &Event::Refused(reason)).await,
        }
        self.change_peer(&hello.member, |peer| {
            peer.subscriber = Some((hello.process, hello.host));
            peer.reconnect.notify_one();
        });
        let (sender, calls) = mpsc::channel(1);
        let reading = async {
            loop {
                // A subscriber may have no call for a long time.
                requests.fill_buf().await?;
                let call =
                    local_requests::receive(&mut requests, Limits::new(MESSAGE_BYTES_MAX, MESSAGE_TIMEOUT)).await?;
                sender.send(call).await.map_err(io::Error::other)?;
            }
        };
        tokio::select! {
            ended = reading => ended,
            ended = self.send_events(region, &hello.member, calls, events) => ended,
        }
    }

    async fn send_events(
        self: &Rc<Mesh>,
        region: &str,
        member: &str,
        mut calls: mpsc::Receiver<Call>,
        mut events: WriteHalf<'_>,
    ) -> io::Result<()> {
        let (mut changes, mut answering, hello) = (self.changes(), JoinSet::new(), self.hello()?);
        let mut sent = Sent {
            shared: hello.shared.clone(),
            volume: None,
            durable: Lsn::ZERO,
            at: self.now(),
        };
        send(&mut events, &Event::Hello(hello)).await?;
        let mut answer = None;
        loop {
            let is_member = self.known.borrow().peers.contains_key(member);
            for event in self.unsent(&mut sent, is_member).into_iter().chain(answer.take()) {
                send(&mut events, &event).await?;
            }
            if !is_member {
                return Ok(());
            }
            tokio::select! {
                biased;
                Ok(()) = changes.changed() => {}
                Some(answered) = answering.join_next() => answer = Some(answered?),
                Some(Call(number, question)) = calls.recv(), if answering.len() < CALLS_MAX => {
                    let mesh = self.clone();
                    answering.spawn_local(async move { Event::Answer(number, mesh.answer(question).await) });
                }
                () = self.update_due(region, &sent) => {}
            }
        }
    }

    async fn update_due(&self, region: &str, sent: &Sent) {
        let is_primary = self.record().is_some_and(|record| record.shared.primary() == region);
        loop {
            sleep(if is_primary { PROGRESS_INTERVAL } else { HEARTBEAT }).await;
            if sent.at + HEARTBEAT <= self.now() || sent.durable != self.known.borrow().report.durable {
                return;
            }
        }
    }

    fn unsent(&self, sent: &mut Sent, is_member: bool) -> Vec<Event> {
        let (known, mut events) = (self.known.borrow(), Vec::new());
        if let Some(record) = known
            .record
            .as_ref()
            .filter(|record| record.shared.id == sent.shared.id && record.shared != sent.shared)
        {
            sent.shared = record.shared.clone();
            events.push(Event::Shared(record.shared.clone()));
        }
        if is_member {
            if sent.volume.replace(known.volume.clone()) != sent.volume {
                events.push(Event::Volume(known.volume.as_deref().cloned()));
            }
            (sent.durable, sent.at) = (known.report.durable, self.now());
            events.push(Event::Update(self.own_update()));
        }
        events
    }
}

async fn send(events: &mut WriteHalf<'_>, event: &Event) -> io::Result<()> {
    local_requests::send(events, event, MESSAGE_TIMEOUT).await
}
