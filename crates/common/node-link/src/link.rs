//! One connection to a storage node, kept up for as long as the reign lasts.
//!
//! A link reconnects by itself, with a pause that grows, when its connection breaks or a ping goes unanswered. It never resends: its
//! owner hears `Disconnected` and decides.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot, watch};
use wire_format::frame::{call_number, posted_number, posted_tag};
use wire_format::{Request, Response};

use crate::caller::{Caller, Distance};
use crate::handshake::{read_more, request_frame, take_response};
use crate::keepalive::{self, Action, Keepalive, PING, take_pings};
use crate::round_trip::RoundTrip;
use crate::stream::Stream;

/// Messages waiting to be written to one node; a link that cannot keep up is cut and starts over.
const QUEUE_MESSAGES_MAX: usize = 4096;
/// The first pause after a connection failed; grows by an eighth up to [`RECONNECT_PAUSE_MAX`]. So a node that is starting is
/// found within an eighth of the time that it has taken.
const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(10);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_millis(500);
/// How long a connection and its handshake may take.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Bytes written to the socket at once, about.
const WRITE_BYTES: usize = 64 << 10;
/// A part of a message from this length on goes to the socket from where it lies: a batch of log goes to six nodes.
const SHARED_BYTES_MIN: usize = 8 << 10;
/// So many pages of a list load a node as much as one other call.
const LISTED_PAGES_PER_CALL: usize = 4;

/// What a link tells its owner.
#[derive(Debug)]
pub enum LinkEvent {
    /// Connected, and the handshake is done.
    Connected,
    /// The connection is gone, and with it everything unanswered.
    Disconnected,
    /// An answer to a message that was posted, with the tag of that.
    Response(u64, Response),
}

/// Why a call got no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// Not connected, or the connection broke before the answer came.
    #[error("the storage node is not connected")]
    Disconnected,
}

enum Outgoing {
    Call { request: Box<Request>, reply: Reply },
    Post { frame: [Bytes; 2] },
}

/// A handle to the link. Dropping the last one closes it, also if the node takes nothing.
#[derive(Clone)]
pub struct NodeLink {
    outgoing: mpsc::Sender<Outgoing>,
    connected: Rc<Cell<bool>>,
    round_trip: Rc<RefCell<RoundTrip>>,
    distance: Rc<Cell<Distance>>,
    in_flight: Rc<Cell<usize>>,
    _open: watch::Sender<()>,
}

/// Where the answer to a call goes.
struct Reply {
    answer: oneshot::Sender<Response>,
    _in_flight: InFlight,
}

/// One call until it is answered or its connection ends, also if the caller gives up: a node that answers nothing
/// must not look idle.
struct InFlight {
    calls: Rc<Cell<usize>>,
    weight: usize,
}

impl InFlight {
    fn begin(calls: &Rc<Cell<usize>>, request: &Request) -> InFlight {
        let weight = match request {
            Request::ReadPageList { pages, .. } => pages.len().div_ceil(LISTED_PAGES_PER_CALL),
            _ => 1,
        };
        calls.set(calls.get() + weight);
        let calls = calls.clone();
        InFlight { calls, weight }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.calls.set(self.calls.get() - self.weight);
    }
}

impl NodeLink {
    /// Starts a link to a node that was recorded to listen at `recorded`; `on_event` hears what happens to it and what is
    /// answered to posted messages.
    pub fn start(
        caller: &Caller,
        node: &str,
        recorded: &str,
        bytes_sent: Rc<Cell<u64>>,
        on_event: impl Fn(LinkEvent) + 'static,
    ) -> NodeLink {
        let (outgoing, queue) = mpsc::channel(QUEUE_MESSAGES_MAX);
        let connected = Rc::new(Cell::new(false));
        let (open, mut closed) = watch::channel(());
        let link = NodeLink {
            outgoing,
            connected: connected.clone(),
            round_trip: Rc::default(),
            distance: Rc::default(),
            in_flight: Rc::default(),
            _open: open,
        };
        let task = LinkTask {
            caller: caller.clone(),
            node: node.to_owned(),
            recorded: recorded.to_owned(),
            queue,
            pings: link.outgoing.downgrade(),
            keepalive: Keepalive::new(caller.addresses.is_other_region),
            connected,
            round_trip: link.round_trip.clone(),
            distance: link.distance.clone(),
            bytes_sent,
            on_event: Box::new(on_event),
        };
        tokio::task::spawn_local(async move {
            tokio::select! {
                () = task.run() => {}
                // An error: every handle is gone.
                _ = closed.changed() => {}
            }
        });
        link
    }

    /// Whether messages can be sent right now.
    pub fn is_connected(&self) -> bool {
        self.connected.get()
    }

    /// The network's round-trip time: the shortest of the latest pings. It is `None` before the first connection.
    pub fn round_trip(&self) -> Option<Duration> {
        self.round_trip.borrow().estimate()
    }

    /// How far away the node was at the latest connection.
    pub fn distance(&self) -> Distance {
        self.distance.get()
    }

    /// The round-trip time, if the node is on another host.
    pub fn remote_round_trip(&self) -> Option<Duration> {
        self.round_trip().filter(|_| self.distance() != Distance::SameHost)
    }

    /// Calls without an answer so far.
    pub fn in_flight(&self) -> usize {
        self.in_flight.get()
    }

    /// Asks, and waits for the answer, as long as the connection lasts: a node that hangs never answers, so the caller sets
    /// the limit.
    pub async fn call(&self, request: Request) -> Result<Response, CallError> {
        if !self.connected.get() {
            return Err(CallError::Disconnected);
        }
        let (sender, answer) = oneshot::channel();
        let reply = Reply {
            answer: sender,
            _in_flight: InFlight::begin(&self.in_flight, &request),
        };
        let sent = self
            .outgoing
            .send(Outgoing::Call {
                request: Box::new(request),
                reply,
            })
            .await;
        match sent {
            Ok(()) => answer.await.map_err(|_| CallError::Disconnected),
            Err(_) => Err(CallError::Disconnected),
        }
    }

    /// Sends a request whose answer comes as an event, with this tag. `false`: it was not taken; the link is down, or has too much
    /// to send.
    pub fn post(&self, tag: u64, request: &Request) -> bool {
        self.post_frame(request_frame(posted_number(tag), request))
    }

    fn post_frame(&self, frame: [Bytes; 2]) -> bool {
        self.connected.get() && self.outgoing.try_send(Outgoing::Post { frame }).is_ok()
    }
}

struct LinkTask {
    caller: Caller,
    node: String,
    recorded: String,
    queue: mpsc::Receiver<Outgoing>,
    pings: mpsc::WeakSender<Outgoing>,
    keepalive: Keepalive,
    connected: Rc<Cell<bool>>,
    round_trip: Rc<RefCell<RoundTrip>>,
    distance: Rc<Cell<Distance>>,
    bytes_sent: Rc<Cell<u64>>,
    on_event: Box<dyn Fn(LinkEvent)>,
}

type Waiting = Rc<RefCell<BTreeMap<u64, Reply>>>;

impl LinkTask {
    /// Keeps the connection up until the last handle is dropped.
    async fn run(mut self) {
        let mut pause = RECONNECT_PAUSE_MIN;
        let limit = match self.caller.addresses.is_other_region {
            true => host_link::REGION_HANDSHAKE_TIMEOUT + CONNECT_LIMIT,
            false => CONNECT_LIMIT,
        };
        loop {
            match tokio::time::timeout(limit, self.connect()).await {
                Ok(Ok(stream)) => {
                    pause = RECONNECT_PAUSE_MIN;
                    self.connected.set(true);
                    (self.on_event)(LinkEvent::Connected);
                    let ended = self.exchange(stream).await;
                    self.connected.set(false);
                    // What was queued for the broken connection must not reach the next one out of order.
                    while self.queue.try_recv().is_ok() {}
                    (self.on_event)(LinkEvent::Disconnected);
                    match ended {
                        Ok(()) => return,
                        Err(error) => tracing::info!(node = %self.node, %error, "node.disconnect"),
                    }
                }
                Ok(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
                    tracing::error!(node = %self.node, %error, "node.refuse");
                    pause = RECONNECT_PAUSE_MAX;
                }
                Ok(Err(error)) => tracing::debug!(node = %self.node, %error, "node.connect"),
                Err(_) => tracing::debug!(node = %self.node, "node.connect: no answer in time"),
            }
            tokio::time::sleep(pause).await;
            pause = (pause + pause / 8).min(RECONNECT_PAUSE_MAX);
        }
    }

    async fn connect(&self) -> io::Result<Stream> {
        let (stream, round_trip, distance) = self.caller.connect_timed(&self.node, Some(&self.recorded)).await?;
        self.round_trip.borrow_mut().record(round_trip);
        self.distance.set(distance);
        Ok(stream)
    }

    /// Until the connection breaks (an error) or the last handle is dropped (`Ok`).
    async fn exchange(&mut self, stream: Stream) -> io::Result<()> {
        let is_remote = stream.remote_peer().is_some();
        let (mut reader, mut writer) = stream.into_split();
        let waiting: Waiting = Rc::default();
        let on_event = &self.on_event;
        // The greeting counts.
        let has_received = Cell::new(true);
        let (pinged_at, round_trip) = (Cell::new(None::<Instant>), &self.round_trip);
        let next_response = |buffer: &mut BytesMut| {
            if take_pings(buffer)
                && let Some(sent) = pinged_at.take()
            {
                round_trip.borrow_mut().record(sent.elapsed());
            }
            take_response(buffer)
        };
        let reading = async {
            let mut buffer = BytesMut::new();
            loop {
                while let Some((number, response)) = next_response(&mut buffer)? {
                    if let Some(tag) = posted_tag(number) {
                        on_event(LinkEvent::Response(tag, response));
                    } else if let Some(reply) = waiting.borrow_mut().remove(&number) {
                        // A caller that gave up has dropped its receiver; its answer is of no use to anyone.
                        drop(reply.answer.send(response));
                    }
                }
                read_more(&mut reader, &mut buffer).await?;
                has_received.set(true);
            }
        };
        let queue = &mut self.queue;
        let bytes_sent = &self.bytes_sent;
        let writing = async {
            let mut calls = 0;
            let mut out: Vec<u8> = Vec::with_capacity(WRITE_BYTES);
            while let Some(first) = queue.recv().await {
                let mut next = Some(first);
                while let Some(message) = next {
                    let frame = match message {
                        Outgoing::Call { request, reply } => {
                            let number = call_number(calls);
                            calls += 1;
                            waiting.borrow_mut().insert(number, reply);
                            request_frame(number, &request)
                        }
                        Outgoing::Post { frame } => frame,
                    };
                    for part in frame {
                        if part.len() < SHARED_BYTES_MIN {
                            out.extend_from_slice(&part);
                            continue;
                        }
                        let bytes = (out.len() + part.len()) as u64;
                        writer.write_all_buf(&mut out.chain(part)).await?;
                        bytes_sent.set(bytes_sent.get() + bytes);
                        out.clear();
                    }
                    next = if out.len() < WRITE_BYTES {
                        queue.try_recv().ok()
                    } else {
                        None
                    };
                }
                writer.write_all(&out).await?;
                writer.flush().await?;
                bytes_sent.set(bytes_sent.get() + out.len() as u64);
                out.clear();
                out.shrink_to(4 * WRITE_BYTES);
            }
            Ok(())
        };
        tokio::select! {
            ended = reading => ended,
            ended = writing => ended,
            error = ping_until_silent(&mut self.keepalive, &has_received, &self.pings, &pinged_at, is_remote) => Err(error),
        }
    }
}

/// A link to another host also pings while it is busy, to measure the round trip. At most one ping is unanswered.
async fn ping_until_silent(
    keepalive: &mut Keepalive,
    has_received: &Cell<bool>,
    pings: &mpsc::WeakSender<Outgoing>,
    pinged_at: &Cell<Option<Instant>>,
    is_remote: bool,
) -> io::Error {
    loop {
        keepalive::pings_allowed().await;
        let is_due = match keepalive.tick(has_received.take()) {
            Action::Wait => is_remote,
            Action::Ping => true,
            Action::Reconnect => return io::Error::new(io::ErrorKind::TimedOut, "the node does not answer pings"),
        };
        if is_due
            && pinged_at.get().is_none()
            && let Some(queue) = pings.upgrade()
        {
            let frame = [Bytes::from_static(PING), Bytes::new()];
            // If the queue is full, the answers to its requests show that the node is alive.
            pinged_at.set(queue.try_send(Outgoing::Post { frame }).is_ok().then(Instant::now));
        }
        tokio::time::sleep(keepalive::TICK).await;
    }
}

#[cfg(test)]
mod tests;
