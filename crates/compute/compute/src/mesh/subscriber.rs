//! The connection on which this region hears another one, and calls it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use global_state::Refusal;
use global_state::config::{FIRST_CONTACT_TIMEOUT, SILENCE_MAX};
use global_state::peer::{Call, Event, Question, Update};
use host_link::{Service, Stream, foreign_host};
use local_requests::Limits;
use tokio::io::{BufReader, ReadHalf};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{sleep, timeout};

use super::{Answered, CALLS_MAX, MESSAGE_TIMEOUT, Mesh, Peer};

/// The descriptor of the largest volume takes about 40 MB while all its groups change their members.
const EVENT_BYTES_MAX: u64 = 64 << 20;
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(50);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(1);

type Events = BufReader<ReadHalf<Stream>>;
type PendingCalls = RefCell<BTreeMap<u64, oneshot::Sender<Answered>>>;

impl Mesh {
    /// Waits until every other region has answered or failed to, so that a primary that was replaced starts no server.
    pub(crate) async fn first_contact(&self) {
        let is_over = || {
            let known = self.known.borrow();
            (known.primary().is_some() || known.peers.values().all(|peer| peer.was_tried)).then_some(())
        };
        if is_over().is_none() {
            self.status.borrow_mut().activity = "asking the other regions which one is the primary".to_owned();
            if timeout(FIRST_CONTACT_TIMEOUT, self.until(is_over)).await.is_err() {
                tracing::warn!("global.contact: the writer starts without an answer from every region");
            }
        }
    }

    /// Asks another region. After [`Refusal::Unreachable`], that region may or may not have acted.
    pub(crate) async fn call(&self, region: &str, question: Question, limit: Duration) -> Answered {
        let connection = self.known.borrow().peer(region).map(|peer| peer.connection.clone());
        let connection = connection.ok_or_else(|| Refusal::UnknownRegion(region.to_owned()))?;
        let calling = async {
            let (sender, answer) = oneshot::channel();
            connection?.send((question, sender)).await.ok()?;
            answer.await.ok()
        };
        let answered = timeout(limit, calling).await.ok().flatten();
        answered.unwrap_or_else(|| Err(Refusal::Unreachable(region.to_owned())))
    }

    pub(super) async fn subscribe(self: Rc<Mesh>, member: String, region: String, reconnect: Rc<Notify>) {
        let (mut pause, mut logged) = (RECONNECT_PAUSE_MIN, None);
        loop {
            let Err(error) = self.listen(&member, &region, &reconnect).await;
            let (mut was_connected, mut was_tried) = (false, true);
            self.change_peer(&member, |peer| {
                (was_connected, was_tried) = (
                    peer.connection.take().is_some(),
                    std::mem::replace(&mut peer.was_tried, true),
                );
            });
            if was_connected || !was_tried {
                (pause, logged) = (RECONNECT_PAUSE_MIN, None);
                self.note_change();
            }
            if logged.replace(error.kind()) != Some(error.kind()) {
                tracing::info!(region, %error, "global.disconnect");
            }
            tokio::select! {
                () = sleep(pause) => pause = RECONNECT_PAUSE_MAX.min(2 * pause),
                () = reconnect.notified() => {}
            }
        }
    }

    pub(super) fn change_peer<T>(&self, member: &str, change: impl FnOnce(&mut Peer) -> T) -> Option<T> {
        self.known.borrow_mut().peers.get_mut(member).map(change)
    }

    async fn dial(&self, member: &str, region: &str, database: String) -> io::Result<Stream> {
        let (link, service) = (self.site()?.link(), Service::Global { database });
        match self.change_peer(member, |peer| peer.subscriber.take()).flatten() {
            Some((_, host)) => link.dial(&foreign_host(region, &host), &service).await,
            None => link.dial_region(region, &service).await,
        }
    }

    async fn listen(&self, member: &str, region: &str, reconnect: &Notify) -> io::Result<!> {
        let own = self.hello()?;
        let (events, mut requests) = tokio::io::split(self.dial(member, region, own.shared.id.clone()).await?);
        let mut events = BufReader::new(events);
        local_requests::send(&mut requests, &own, SILENCE_MAX).await?;
        let hello = match next_event(&mut events).await? {
            Event::Hello(hello) if hello.member == member => hello,
            Event::Refused(reason) => return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason)),
            _ => return Err(io::Error::other("its cluster is not the member that this region knows")),
        };
        let ((sender, mut calls), pending) = (mpsc::channel(CALLS_MAX), PendingCalls::default());
        self.take_event(member, Event::Shared(hello.shared), &pending)?;
        // The region counts as reachable only with a current report.
        while !self.take_event(member, next_event(&mut events).await?, &pending)? {}
        tracing::info!(region, "global.connect");
        self.change_peer(member, |peer| (peer.connection, peer.was_tried) = (Some(sender), true));
        self.note_change();
        let hearing = async {
            loop {
                self.take_event(member, next_event(&mut events).await?, &pending)?;
            }
        };
        let calling = async {
            let mut number = 0;
            while let Some((question, answer)) = calls.recv().await {
                number += 1;
                pending.borrow_mut().retain(|_, caller| !caller.is_closed());
                pending.borrow_mut().insert(number, answer);
                local_requests::send(&mut requests, &Call(number, question), MESSAGE_TIMEOUT).await?;
            }
            Err(io::Error::other("it has been removed"))
        };
        let replaced = async {
            let is_current = |peer: &mut Peer| {
                peer.subscriber
                    .as_ref()
                    .is_none_or(|(process, _)| *process == hello.process)
            };
            while self.change_peer(member, is_current) == Some(true) {
                reconnect.notified().await;
            }
        };
        tokio::select! {
            ended = hearing => ended,
            ended = calling => ended,
            () = replaced => Err(io::Error::other("another process holds its epoch")),
        }
    }

    /// Returns whether the event was an update.
    fn take_event(&self, member: &str, event: Event, pending: &PendingCalls) -> io::Result<bool> {
        match event {
            _ if !self.known.borrow().peers.contains_key(member) => {
                return Err(io::Error::other("it has been removed"));
            }
            Event::Update(update) => {
                self.take_update(member, update);
                return Ok(true);
            }
            Event::Shared(shared) => self.merge(&shared),
            Event::Volume(volume) => {
                self.change_peer(member, |peer| peer.volume = volume.map(Rc::new));
                self.note_change();
            }
            // The caller may have timed out.
            Event::Answer(number, answer) => {
                drop(pending.borrow_mut().remove(&number).map(|caller| caller.send(answer)))
            }
            Event::Hello(_) | Event::Refused(_) => return Err(io::Error::other("it has sent a second greeting")),
        }
        Ok(false)
    }

    fn take_update(&self, member: &str, update: Update) {
        let (now, awaits_progress) = (self.now(), self.is_switching_over());
        self.known
            .borrow_mut()
            .progress
            .note_report(now, member, &update.report);
        let urgent_part =
            |Update { report, .. }: &Update| (report.state, report.epoch, awaits_progress.then_some(report.durable));
        let is_urgent = self.change_peer(member, |peer| {
            peer.heard_at = now;
            Some(urgent_part(&update)) != peer.update.replace(update).as_ref().map(urgent_part)
        });
        if is_urgent == Some(true) {
            self.note_change();
        }
    }
}

async fn next_event(events: &mut Events) -> io::Result<Event> {
    local_requests::receive_unless_silent(events, Limits::new(EVENT_BYTES_MAX, MESSAGE_TIMEOUT), SILENCE_MAX).await
}
