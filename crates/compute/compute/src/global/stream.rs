//! The connections on which a receiver gets the primary's flushes. [`Replication`] makes the decisions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use node_link::Caller;
use node_link::compression::Decompressor;
use node_link::handshake::{read_more, request_frame, take_response};
use node_link::stream::{Reader, Writer};
use tokio::io::AsyncWriteExt;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use units::{Lsn, VolumeId};
use volume::descriptor::DescriptorError;
pub(crate) use volume::replication::StreamError;
use volume::replication::{Replication, ReplicationEffect, TICK, WINDOW_BYTES};
use volume::{FlushParts, VolumeDescriptor};
use wire_format::frame::{call_number, decode_fed, encode_fed};
use wire_format::stream::Command;
use wire_format::{Request, Response};

use crate::metrics::{STREAM_RECEIVED_BYTES, STREAM_SWITCHES};
use crate::task::Task;

/// The time for a connection and its handshakes, on a link that may be congested.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// A connection is replaced after this long without a byte, because TCP may take much longer to notice that a link is back.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);
/// The commands that may wait for one connection: two for each group of the largest volume. One more ends the connection.
const COMMANDS_MAX: usize = 1 << 15;
/// Failures repeat while their cause lasts, so at most one is logged in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The durable flushes of another region's volume. Dropping it closes its connections.
pub(crate) struct LogStream {
    shared: Rc<Shared>,
    links: BTreeMap<String, Task>,
    _ticks: Task,
}

struct Shared {
    volume: VolumeId,
    began: Instant,
    caller: RefCell<Caller>,
    replication: RefCell<Replication>,
    /// The queue of each open connection.
    commands: RefCell<BTreeMap<String, mpsc::Sender<Command>>>,
    /// The failure that was last logged, and when.
    failure: RefCell<Option<(String, Instant)>>,
    updated: Notify,
}

impl LogStream {
    /// Starts after the flush that ends at `after`.
    pub(crate) fn start(source: &VolumeDescriptor, caller: &Caller, after: Lsn) -> Result<LogStream, DescriptorError> {
        let shared = Rc::new(Shared {
            volume: source.volume,
            began: Instant::now(),
            caller: RefCell::new(caller.clone()),
            replication: RefCell::new(Replication::new(source, after, WINDOW_BYTES)?),
            commands: RefCell::default(),
            failure: RefCell::default(),
            updated: Notify::new(),
        });
        let mut stream = LogStream {
            _ticks: Task::spawn(shared.clone().keep_ticking()),
            links: BTreeMap::new(),
            shared,
        };
        stream.adjust_links();
        Ok(stream)
    }

    /// Continues with a later descriptor of the same volume, on the same connections. After an error nothing has changed.
    pub(crate) fn set_source(&mut self, source: &VolumeDescriptor, caller: &Caller) -> Result<(), DescriptorError> {
        self.shared
            .step(|replication, _, effects| replication.set_source(source, effects))?;
        self.shared.caller.replace(caller.clone());
        self.adjust_links();
        Ok(())
    }

    /// Waits for the next flush, through any failure of nodes and links. It is cancel-safe.
    pub(crate) async fn next(&mut self) -> Result<FlushParts, StreamError> {
        loop {
            if let Some(flush) = self.shared.replication.borrow_mut().take_flush()? {
                return Ok(flush);
            }
            self.shared.updated.notified().await;
        }
    }

    /// Whether a node with a full segment of group 0 is being heard.
    pub(crate) fn is_connected(&self) -> bool {
        self.shared
            .replication
            .borrow()
            .is_connected(self.shared.began.elapsed())
    }

    /// A recent failure, while the stream is not connected.
    pub(crate) fn problem(&self) -> Option<String> {
        let (failure, at) = self.shared.failure.borrow().clone()?;
        (!self.is_connected() && at.elapsed() < CONNECT_TIMEOUT + LOG_INTERVAL).then_some(failure)
    }

    fn adjust_links(&mut self) {
        let mut unused = std::mem::take(&mut self.links);
        for (node, address) in self.shared.replication.borrow().nodes() {
            let start = || Task::spawn(self.shared.clone().keep_connected(node.to_owned(), address.to_owned()));
            self.links
                .insert(node.to_owned(), unused.remove(node).unwrap_or_else(start));
        }
        unused.keys().for_each(|node| self.shared.disconnect(node));
    }
}

impl Shared {
    async fn keep_ticking(self: Rc<Self>) {
        loop {
            sleep(TICK).await;
            self.step(Replication::tick);
        }
    }

    async fn keep_connected(self: Rc<Self>, node: String, address: String) {
        loop {
            let Err(error) = self.converse(&node, &address).await;
            self.disconnect(&node);
            self.note_failure(format!(
                "the connection to {node} of the primary region has failed: {error}"
            ));
            sleep(RECONNECT_PAUSE).await;
        }
    }

    async fn converse(&self, node: &str, address: &str) -> io::Result<!> {
        let caller = self.caller.borrow().clone();
        let connecting = timeout(CONNECT_TIMEOUT, caller.connect(node, Some(address)));
        let (mut reader, mut writer) = connecting.await??.into_split();
        let request = Request::OpenStream { volume: self.volume };
        writer
            .write_all(&request_frame(call_number(0), &request).concat())
            .await?;
        writer.flush().await?;
        let mut buffer = BytesMut::new();
        loop {
            match take_response(&mut buffer)? {
                Some((_, Response::StreamOpened)) => break,
                Some((_, Response::Refused(refusal))) => return Err(io::Error::other(refusal)),
                Some(_) => return Err(io::Error::other("the node has answered another request")),
                None => timeout(READ_TIMEOUT, read_more(&mut reader, &mut buffer)).await??,
            }
        }
        let (commands, queue) = mpsc::channel(COMMANDS_MAX);
        self.commands.borrow_mut().insert(node.to_owned(), commands);
        self.step(|replication, now, effects| replication.connected(now, node, effects));
        tokio::select! {
            ended = self.read_updates(node, reader, buffer) => ended,
            ended = write_commands(writer, queue) => ended,
        }
    }

    async fn read_updates(&self, node: &str, mut reader: Reader, mut buffer: BytesMut) -> io::Result<!> {
        let mut decompressor = Decompressor::default();
        loop {
            STREAM_RECEIVED_BYTES.add(buffer.len() as u64);
            while let Some(frame) = decompressor.take_frame(&mut buffer)? {
                let update = decode_fed(frame).map_err(io::Error::other)?;
                self.step(|replication, now, effects| replication.update(now, node, update, effects));
                self.updated.notify_one();
                // The shipper and the lease share this thread, and must not wait for a whole backlog.
                tokio::task::yield_now().await;
            }
            timeout(READ_TIMEOUT, read_more(&mut reader, &mut buffer)).await??;
            self.step(|replication, now, _| replication.heard(now, node));
        }
    }

    fn disconnect(&self, node: &str) {
        self.commands.borrow_mut().remove(node);
        self.replication.borrow_mut().disconnected(node);
    }

    fn step<T>(&self, step: impl FnOnce(&mut Replication, Duration, &mut Vec<ReplicationEffect>) -> T) -> T {
        let mut effects = Vec::new();
        let outcome = step(&mut self.replication.borrow_mut(), self.began.elapsed(), &mut effects);
        for effect in effects {
            match effect {
                ReplicationEffect::Send { node, command } => {
                    let mut commands = self.commands.borrow_mut();
                    if commands
                        .get(&node)
                        .is_some_and(|queue| queue.try_send(command).is_err())
                    {
                        commands.remove(&node);
                    }
                }
                ReplicationEffect::Abandoned { segment, fault } => {
                    STREAM_SWITCHES.increment();
                    self.note_failure(format!(
                        "segment {segment} of the primary region cannot send its log: {fault}"
                    ));
                }
            }
        }
        outcome
    }

    fn note_failure(&self, failure: String) {
        let mut last = self.failure.borrow_mut();
        if last.as_ref().is_none_or(|(_, at)| LOG_INTERVAL <= at.elapsed()) {
            tracing::warn!("stream.retry: {failure}");
            *last = Some((failure, Instant::now()));
        }
    }
}

async fn write_commands(mut writer: Writer, mut queue: mpsc::Receiver<Command>) -> io::Result<!> {
    let mut commands = Vec::new();
    while 0 < queue.recv_many(&mut commands, COMMANDS_MAX).await {
        let frames = Vec::from_iter(commands.drain(..).map(|command| encode_fed(&command)));
        writer.write_all(&frames.concat()).await?;
        writer.flush().await?;
    }
    Err(io::Error::other("the node does not read its commands"))
}
