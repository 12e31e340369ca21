//! Lasting HTTP connections to one member, for callers that block.
//!
//! Invariant: a request is sent at most once. A connection is used again only after a complete answer.

use std::path::PathBuf;
use std::sync::{LazyLock, Mutex, MutexGuard};
use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::runtime::Runtime;

const IDLE_CONNECTIONS_MAX: usize = 4;
const ANSWER_BYTES_MAX: usize = 512 << 20;

pub(super) type Failure = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct Connections {
    pub(super) socket: PathBuf,
    idle: Mutex<Vec<SendRequest<String>>>,
}

/// An answer that does not end.
pub(crate) struct Stream(Incoming);

impl Connections {
    pub(super) fn new(socket: PathBuf) -> Connections {
        Connections {
            socket,
            idle: Mutex::default(),
        }
    }

    pub(super) fn exchange(&self, request: Request<String>, timeout: Duration) -> Result<Response<Bytes>, Failure> {
        answer_within(timeout, async {
            let mut sender = self.take().await?;
            let (head, body) = sender.send_request(request).await?.into_parts();
            let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await?.to_bytes();
            let mut idle = self.idle();
            if idle.len() < IDLE_CONNECTIONS_MAX {
                idle.push(sender);
            }
            Ok(Response::from_parts(head, body))
        })
    }

    pub(super) fn stream(&self, request: Request<String>, timeout: Duration) -> Result<Stream, Failure> {
        let response = answer_within(timeout, async { Ok(self.take().await?.send_request(request).await?) })?;
        match response.status().is_success() {
            true => Ok(Stream(response.into_body())),
            false => Err(response.status().to_string().into()),
        }
    }

    async fn take(&self) -> Result<SendRequest<String>, Failure> {
        let next_idle = || self.idle().pop();
        while let Some(mut sender) = next_idle() {
            if sender.ready().await.is_ok() {
                return Ok(sender);
            }
        }
        let (sender, connection) =
            handshake(TokioIo::new(tokio::net::UnixStream::connect(&self.socket).await?)).await?;
        // An error of the connection also fails the request.
        tokio::spawn(connection);
        Ok(sender)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<SendRequest<String>>> {
        self.idle.lock().expect("no thread panics with the lock")
    }
}

impl Stream {
    /// Whether more of the answer arrives within the timeout. `None` means that it has ended.
    pub(super) fn advances_within(&mut self, timeout: Duration) -> Option<bool> {
        match within(timeout, self.0.frame()) {
            Some(frame) => frame?.is_ok().then_some(true),
            None => Some(false),
        }
    }
}

fn answer_within<T>(timeout: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    within(timeout, work).ok_or("it does not answer in time")?
}

fn within<T>(timeout: Duration, work: impl Future<Output = T>) -> Option<T> {
    // Its thread also notices when the member closes an idle connection.
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(1).thread_name("etcd-client").enable_all();
        builder.build().expect("the process can start a thread")
    });
    RUNTIME.block_on(async { tokio::time::timeout(timeout, work).await.ok() })
}
