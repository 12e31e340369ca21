//! Connections of instances, openers and peers.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use host_link::{HostLink, Identity, Listener, Service};
use node_core::reads::is_read;
use node_link::keepalive::{self, PING, take_pings};
use node_link::stream::Reader;
use node_link::{Credentials, Stream, handshake};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use units::VolumeId;
use wire_format::Request;
use wire_format::frame::encode_response;
use wire_format::message::Response;

use crate::answers::Answers;
use crate::config::StorageConfig;
use crate::error::StorageError;
use crate::handshakes::PendingHandshakes;
use crate::metrics::{CONNECTIONS, CONNECTIONS_REFUSED};
use crate::node::Node;
use crate::read_queue::ReadQueue;
use crate::scans::Scans;
use crate::work::{ReadWork, ReplyTo, Work};
use crate::{permission, reads, streaming};

/// How long a caller may take for its greeting.
pub const GREETING_LIMIT: std::time::Duration = std::time::Duration::from_secs(5);

/// What a connection's requests are handed to.
#[derive(Clone)]
pub(crate) struct Served {
    pub(crate) node: Arc<Node>,
    pub(crate) work: mpsc::Sender<Work>,
    pub(crate) reads: Arc<ReadQueue<ReadWork>>,
    pub(crate) scans: Arc<Scans>,
    /// Peers that take whole segments.
    pub(crate) copies: mpsc::Sender<ReadWork>,
    /// Requests to share layers with a fork.
    pub(crate) shares: mpsc::Sender<ReadWork>,
    /// Tells when the host of a remote caller is removed.
    pub(crate) hosts: Option<HostLink>,
}

/// A caller that was welcome, and its first request.
pub(crate) struct Connection {
    number: u64,
    stream: Stream,
    buffer: BytesMut,
    first: (u64, Request),
    /// One of as many as there may be at once, kept until the connection ends.
    place: OwnedSemaphorePermit,
}

/// Serves until the listener fails, `connections_max` callers at once, and meanwhile as many that have not proved yet who they
/// are. Connections for the log go to the journal thread, which `logs` leads to: the answers to what it syncs then leave from
/// where they are made. All others stay here, and never wait for a sync.
pub(crate) async fn serve(
    config: &StorageConfig,
    credentials: Credentials,
    served: Served,
    logs: mpsc::Sender<Connection>,
) -> Result<(), StorageError> {
    let (address, connections_max) = (&config.listen, config.connections_max);
    let listen_error = |error| StorageError::Listen {
        address: address.to_owned(),
        error,
    };
    let listener = TcpListener::bind(address).await.map_err(listen_error)?;
    let mut remote = listen_for_hosts(config)?;
    let mut connections = 0;
    let places = Arc::new(Semaphore::new(connections_max));
    let mut handshakes = PendingHandshakes::new(connections_max);
    let credentials = Arc::new(credentials);
    loop {
        let (stream, caller) = accept(&listener, remote.as_mut()).await;
        connections += 1;
        let (number, credentials, places) = (connections, credentials.clone(), places.clone());
        let (served, logs) = (served.clone(), logs.clone());
        let greeting = tokio::spawn(async move {
            match welcome(stream, number, &credentials, places).await {
                // A task of its own: this one may be given up.
                Ok(caller) => drop(tokio::spawn(caller.attend(served, logs))),
                Err(error) => note_end(number, &error),
            }
        });
        if !handshakes.admit(greeting.abort_handle()) {
            CONNECTIONS_REFUSED.increment();
            tracing::warn!(%caller, "connection.refuse: {connections_max} callers have not proved yet who they are");
        }
    }
}

/// A node on a single host listens too, because other hosts may join while it runs.
fn listen_for_hosts(config: &StorageConfig) -> Result<Option<Listener>, StorageError> {
    let Some((link, path)) = &config.remote else {
        return Ok(None);
    };
    let (node, address) = (config.name.clone(), path.display().to_string());
    let listener = link.listen(path, Service::Storage { node });
    listener
        .map(Some)
        .map_err(|error| StorageError::Listen { address, error })
}

/// The next connection, and its origin for the log.
async fn accept(local: &TcpListener, remote: Option<&mut Listener>) -> (Stream, String) {
    tokio::select! {
        (stream, address) = local_requests::accept(|| local.accept()) => (Stream::Local(stream), address.to_string()),
        Some(stream) = async { Some(remote?.accept().await) } => {
            let host = stream.peer().host.clone();
            (Stream::Remote(stream), host)
        }
    }
}

/// Whether a request is for the journal thread.
fn is_log(request: &Request) -> bool {
    let is_told = matches!(
        request,
        Request::Status
            | Request::VolumeStatus { .. }
            | Request::Scrub
            | Request::TellStanding { .. }
            | Request::MeasureUsage { .. }
    );
    !(is_told || request.is_answered_from_memory() || is_read(request))
}

fn note_end(connection: u64, error: &io::Error) {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => {}
        io::ErrorKind::PermissionDenied => tracing::warn!(connection, %error, "connection.refuse"),
        _ => tracing::info!(connection, %error, "connection.end"),
    }
}

/// A caller that was welcome.
struct Caller {
    number: u64,
    stream: Stream,
    place: OwnedSemaphorePermit,
}

/// Lets a caller prove that it belongs to the cluster, and gives it a place if there is one.
async fn welcome(
    mut stream: Stream,
    number: u64,
    credentials: &Credentials,
    places: Arc<Semaphore>,
) -> io::Result<Caller> {
    let greeting = async {
        let name = match &mut stream {
            Stream::Local(stream) => {
                keepalive::configure(stream)?;
                handshake::meet(stream, credentials).await?
            }
            Stream::Remote(stream) => handshake::meet_remote(stream).await?,
        };
        let Ok(place) = places.try_acquire_owned() else {
            CONNECTIONS_REFUSED.increment();
            let reason = "every connection that it may have is open; see connections_max in its settings";
            return Err(handshake::refuse(stream.duplex(), reason.to_owned()).await);
        };
        handshake::admit(stream.duplex()).await?;
        Ok((name, place))
    };
    let greeted = tokio::time::timeout(GREETING_LIMIT, greeting).await;
    let (name, place) = greeted.map_err(|_| io::ErrorKind::TimedOut)??;
    tracing::debug!(caller = %name, connection = number, remote = ?stream.remote_peer(), "connection.open");
    Ok(Caller { number, stream, place })
}

impl Caller {
    /// Waits for the first request, which tells what the connection is for, and serves the caller until it goes.
    async fn attend(self, served: Served, logs: mpsc::Sender<Connection>) {
        let number = self.number;
        let opened = match self.first_request().await {
            Ok(connection) => connection,
            Err(error) => return note_end(number, &error),
        };
        if let Request::OpenStream { volume } = opened.first.1 {
            if let Err(error) = opened.stream_batches(volume, &served).await {
                note_end(number, &error);
            }
        } else if is_log(&opened.first.1) {
            if logs.send(opened).await.is_err() {
                tracing::debug!(connection = number, "connection.end: the node ends");
            }
        } else {
            opened.converse(served).await;
        }
    }

    async fn first_request(mut self) -> io::Result<Connection> {
        let mut buffer = BytesMut::new();
        let first = loop {
            if take_pings(&mut buffer) {
                self.stream.duplex().write_all(PING).await?;
                self.stream.duplex().flush().await?;
            }
            match handshake::take_request(&mut buffer)? {
                Some(first) => break first,
                None => handshake::read_more(self.stream.duplex(), &mut buffer).await?,
            }
        };
        Ok(Connection {
            number: self.number,
            stream: self.stream,
            buffer,
            first,
            place: self.place,
        })
    }
}

impl Connection {
    /// Ends when the caller's host or region is removed, and at once with `None` for a caller on this host.
    fn removal(&self, served: &Served) -> impl Future<Output = Option<host_link::Refusal>> + use<> {
        let revocation = match (&self.stream, &served.hosts) {
            (Stream::Remote(stream), Some(hosts)) => Some(hosts.revocation(stream)),
            _ => None,
        };
        async { Some(revocation?.await) }
    }

    /// Opens a stream if the caller may read the volume, and serves it for as long as that is so.
    async fn stream_batches(mut self, volume: VolumeId, served: &Served) -> io::Result<()> {
        let _counted = CONNECTIONS.hold();
        let (peer, removal) = (self.stream.remote_peer().cloned(), self.removal(served));
        let (number, request) = self.first;
        let denied = |refusal| io::Error::new(io::ErrorKind::PermissionDenied, refusal);
        let permitted = permission::check(&served.node, peer.as_ref(), &request).await;
        let response = permitted
            .clone()
            .err()
            .map_or(Response::StreamOpened, Response::Refused);
        self.stream
            .duplex()
            .write_all(&encode_response(number, &response).concat())
            .await?;
        self.stream.duplex().flush().await?;
        permitted.map_err(denied)?;
        tokio::select! {
            ended = streaming::serve(served.node.clone(), self.number, volume, self.stream, self.buffer) => ended,
            Some(refusal) = removal => Err(refusal.into()),
            refusal = permission::revocation(&served.node, peer.as_ref(), &request) => Err(denied(refusal)),
        }
    }

    /// Serves the caller until it goes, on the thread that calls this.
    pub(crate) async fn converse(self, served: Served) {
        let removal = self.removal(&served);
        let (number, place) = (self.number, self.place);
        let _counted = CONNECTIONS.hold();
        let peer = self.stream.remote_peer().cloned();
        let reader = match self.stream.into_current_runtime() {
            Ok(stream) => {
                let (reader, writer) = stream.into_split();
                let (answers, writing) = Answers::new(writer);
                let (answers, writing) = (Arc::new(answers), tokio::spawn(writing));
                let ended = tokio::select! {
                    ended = answer_all(reader, peer, self.buffer, self.first, number, answers.clone(), &served) => ended,
                    Some(refusal) = removal => Err(refusal.into()),
                    () = answers.stuck.notified() => Err(io::Error::other("cut off: its answers are not read")),
                };
                writing.abort();
                served.scans.forget_connection(number);
                ended
            }
            Err(error) => Err(error),
        };
        if let Err(error) = reader {
            note_end(number, &error);
        }
        drop(place);
    }
}

async fn answer_all(
    mut reader: Reader,
    remote: Option<Identity>,
    mut buffer: BytesMut,
    first: (u64, Request),
    connection: u64,
    answers: Arc<Answers>,
    served: &Served,
) -> io::Result<()> {
    let mut next = Some(first);
    loop {
        while let Some((number, request)) = next {
            let reply = ReplyTo {
                connection,
                number,
                answers: answers.clone(),
            };
            if let Err(refusal) = permission::check(&served.node, remote.as_ref(), &request).await {
                tracing::warn!(connection, "request.refuse: {refusal}");
                reply.send(&Response::Refused(refusal));
            } else if let Request::OpenStream { .. } = request {
                return Err(io::Error::other("only a first request opens a stream"));
            } else if !dispatch(served, reply, request).await {
                return Ok(());
            }
            next = next_request(&mut buffer, &answers)?;
        }
        handshake::read_more(&mut reader, &mut buffer).await?;
        next = next_request(&mut buffer, &answers)?;
    }
}

/// Answers a request, or queues it for its thread. Returns `false` if that thread is gone because the node is ending.
async fn dispatch(served: &Served, reply: ReplyTo, request: Request) -> bool {
    let node = &served.node;
    let response = match request {
        Request::Status => Response::Status(node.status()),
        Request::VolumeStatus { volume } => Response::Status(node.status_of(Some(volume))),
        Request::Scrub => {
            node.scrub.ask();
            Response::Status(node.status())
        }
        Request::TellStanding { segment } => node.standing(segment),
        _ if request.is_answered_from_memory() => node.answer_from_memory(&request),
        Request::FetchVersions { .. }
        | Request::FetchHistory { .. }
        | Request::ExportHistory { .. }
        | Request::ReadFlushes { .. }
        | Request::FillSegment { .. }
        | Request::MeasureUsage { .. }
        | Request::OutlineSegment { .. } => return served.copies.send(ReadWork { reply, request }).await.is_ok(),
        Request::ShareLayers { .. } => return served.shares.send(ReadWork { reply, request }).await.is_ok(),
        Request::ScanPages { .. } => {
            served.scans.submit(ReadWork { reply, request });
            return true;
        }
        _ if is_read(&request) => match reads::answer_at_once(node, &request) {
            Some(response) => response,
            None => return reads::submit(node, &served.reads, ReadWork { reply, request }).await,
        },
        _ => {
            let Some(room) = node.room_for(&request).await else {
                return false;
            };
            return served.work.send(Work::Request { reply, request, room }).await.is_ok();
        }
    };
    reply.send(&response);
    true
}

/// Takes the next request off `buffer`, and answers the pings before it.
fn next_request(buffer: &mut BytesMut, answers: &Answers) -> io::Result<Option<(u64, Request)>> {
    if take_pings(buffer) {
        answers.queue([Bytes::from_static(PING), Bytes::new()]);
    }
    handshake::take_request(buffer)
}
