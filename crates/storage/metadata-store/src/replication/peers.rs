//! The connections to the other hosts' control processes, which are polled for reports and get forwarded requests.

use std::cell::{Cell, RefCell};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use local_requests::Limits;
use tokio::io::BufReader;
use tokio::net::UnixStream;
use tokio::sync::Notify;
use tokio::time::timeout;

use super::host::Host;
use crate::message::{ControlAnswer, ControlRequest, HostRequest, LINE_BYTES_MAX};
use crate::registry::Registry;

const POLL_INTERVAL: Duration = Duration::from_millis(700);
/// The same while no host is known to serve the store.
const SEARCH_INTERVAL: Duration = Duration::from_millis(150);
/// A host that takes longer to report is considered silent.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout of a request to a host that keeps reporting.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(9);
/// How many idle connections are kept. A new one costs a TLS handshake.
const IDLE_CONNECTIONS_MAX: usize = 4;
/// How long they are kept, which is well below the time after which the other end closes them.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// The way to one host. It is polled until the link is dropped.
pub(crate) struct Link {
    socket: PathBuf,
    idle: RefCell<Vec<(UnixStream, Instant)>>,
    /// Ends the forwarded requests when a poll fails.
    silent: Notify,
    /// When a forwarded request last found the store unavailable there.
    pub(crate) failed_at: Cell<Option<Instant>>,
}

impl Link {
    pub(crate) fn start(name: &str, socket: PathBuf, host: Arc<Host>, registry: Arc<Registry>) -> Rc<Link> {
        let link = Rc::new(Link {
            socket,
            idle: RefCell::default(),
            silent: Notify::new(),
            failed_at: Cell::new(None),
        });
        tokio::task::spawn_local(poll(name.to_owned(), Rc::downgrade(&link), host, registry));
        link
    }

    /// Sends a request once. After an error its outcome is unknown.
    pub(crate) async fn forward(&self, request: &ControlRequest) -> std::io::Result<ControlAnswer> {
        tokio::select! {
            answer = timeout(FORWARD_TIMEOUT, self.exchange(request)) => answer?,
            () = self.silent.notified() => Err(ErrorKind::TimedOut.into()),
        }
    }

    async fn exchange(&self, request: &ControlRequest) -> std::io::Result<ControlAnswer> {
        let mut stream = match self.take_idle() {
            Some(stream) => stream,
            None => UnixStream::connect(&self.socket).await?,
        };
        local_requests::send(&mut stream, request, FORWARD_TIMEOUT).await?;
        let line = local_requests::receive_line(
            &mut BufReader::new(&mut stream),
            Limits::new(LINE_BYTES_MAX, FORWARD_TIMEOUT),
        )
        .await?;
        if !line.ends_with(b"\n") {
            return Err(ErrorKind::ConnectionAborted.into());
        }
        let mut idle = self.idle.borrow_mut();
        if idle.len() < IDLE_CONNECTIONS_MAX {
            idle.push((stream, Instant::now()));
        }
        Ok(serde_json::from_slice(&line)?)
    }

    fn take_idle(&self) -> Option<UnixStream> {
        let is_open = |stream: &UnixStream| {
            stream
                .try_read(&mut [0])
                .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        let mut idle = self.idle.borrow_mut();
        idle.retain(|(stream, since)| since.elapsed() < IDLE_TIME_MAX && is_open(stream));
        idle.pop().map(|(stream, _)| stream)
    }
}

async fn poll(name: String, link: Weak<Link>, host: Arc<Host>, registry: Arc<Registry>) {
    while let Some(link) = link.upgrade() {
        match timeout(POLL_TIMEOUT, link.exchange(&ControlRequest::Host(HostRequest::Report))).await {
            Ok(Ok(ControlAnswer::Report(report, heartbeats))) => {
                registry.note_remote(heartbeats);
                let mut known = host.known();
                known.note_incarnation(report.incarnation);
                known.reports.insert(name.clone(), report);
            }
            failure => {
                if host.known().reports.remove(&name).is_some() {
                    tracing::warn!(host = name, ?failure, "control.poll: the host does not answer");
                }
                link.idle.borrow_mut().clear();
                link.silent.notify_waiters();
            }
        }
        drop(link);
        let is_served = host.known().current().any(|(_, report)| report.is_serving);
        tokio::time::sleep(if is_served { POLL_INTERVAL } else { SEARCH_INTERVAL }).await;
    }
    host.known().reports.remove(&name);
}
