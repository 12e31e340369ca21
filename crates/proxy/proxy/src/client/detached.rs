//! A client without a backend, and what the proxy does for it in a backend's place: idle timeouts, cancellation and termination.

use std::io::{self, ErrorKind, Read, Write};
use std::time::{Instant, SystemTime};

use pg_session::{Cancellation, DetachedSession, GOODBYE_BYTES_MAX, Progress};
use rustix::net::{RecvFlags, SendFlags};
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::hosts::relay::Source;
use crate::metrics::CANCELLED;
use crate::pooled_session::PooledSession;
use crate::sessions::{Interrupt, Receipt};
use crate::startup::fatal;

/// See the module. When it is dropped, the client is told that an administrator has ended its session.
pub(super) struct Detached {
    client: Option<TcpStream>,
    pub(super) detached_session: DetachedSession,
    /// Input that another host has returned unread, and that does not fit in the session. Only a tunnel can deliver it.
    pub(super) backlog: Vec<u8>,
    /// When its current request began to wait for a backend.
    pub(super) waiting_since: Option<Instant>,
}

impl Detached {
    pub(super) fn new(client: TcpStream, detached_session: DetachedSession) -> Detached {
        Detached {
            client: Some(client),
            detached_session,
            backlog: Vec::new(),
            waiting_since: None,
        }
    }

    /// A client from whose socket `input` was taken already.
    pub(super) fn with_input(client: TcpStream, detached_session: DetachedSession, input: Vec<u8>) -> Detached {
        let mut kept = Detached::new(client, detached_session);
        if !input.is_empty() && !kept.detached_session.push_input(&input) {
            kept.backlog = input;
        }
        kept
    }

    pub(super) fn client(&self) -> &TcpStream {
        self.client.as_ref().expect("it was neither closed nor attached")
    }

    /// Takes the socket, for a backend.
    pub(super) fn take_client(&mut self) -> io::Result<std::net::TcpStream> {
        self.client
            .take()
            .expect("it was neither closed nor attached")
            .into_std()
    }

    pub(super) fn close(&mut self, code: &str, text: &str) {
        self.close_with(&fatal(code, text));
    }

    /// Closes the client with these whole messages. One that does not read, or is amid another message, gets none.
    pub(super) fn close_with(&mut self, messages: &[u8]) {
        if let Some(client) = self.client.take() {
            send_last(&client, &self.detached_session, messages);
        }
    }

    /// Waits until an idle client sends a request. `false`: it has left or timed out, and is closed. Cancel-safe.
    pub(super) async fn speaks(&mut self) -> io::Result<bool> {
        let mut first = [0; GOODBYE_BYTES_MAX];
        let timeout = self.detached_session.heads().conversation().and_then(|conversation| {
            let left = conversation.idle_deadline()?.duration_since(SystemTime::now());
            let error = match conversation.is_between_transactions() {
                true => ("57P05", "terminating connection due to idle-session timeout"),
                false => ("25P03", "terminating connection due to idle-in-transaction timeout"),
            };
            Some((left.unwrap_or_default(), error))
        });
        if let Some((left, (code, text))) = timeout
            && Box::pin(tokio::time::timeout(left, self.client().peek(&mut first)))
                .await
                .is_err()
        {
            self.close(code, text);
            return Ok(false);
        }
        let count = self.client().peek(&mut first).await?;
        if self.detached_session.heads().is_goodbye(&mut first[..count]) {
            // A TLS client gets `close_notify`, which a reset for unread input could overtake.
            self.client().try_read(&mut first)?;
            self.close_with(&[]);
        }
        Ok(self.client.is_some())
    }

    /// Cancels the client's request, if it has one that can be cancelled.
    pub(super) async fn cancel(&mut self, receipt: Receipt, pooled: &PooledSession) -> io::Result<()> {
        if !self.backlog.is_empty() {
            return Ok(());
        }
        let client = self.client.as_ref().expect("it was neither closed nor attached");
        let Some(mut cancellation) = Cancellation::begin(&self.detached_session, Socket { client, reads_count: 0 })
        else {
            return Ok(());
        };
        // If this ends early, nothing may be sent with the old detached session's TLS record numbers. The default is a session that is
        // over.
        self.detached_session = DetachedSession::default();
        pooled.tell_relay(|| None);
        let mut progress = cancellation.advance(SystemTime::now())?;
        drop(receipt);
        loop {
            let interest = match progress {
                Progress::WantsRead => Interest::READABLE,
                Progress::WantsWrite => Interest::WRITABLE,
                Progress::Cancelled => break CANCELLED.increment(),
                Progress::NoRequest => break,
            };
            tokio::task::yield_now().await;
            tokio::select! {
                ready = client.ready(interest) => drop(ready?),
                interrupt = pooled.interrupted() => if matches!(interrupt, Interrupt::Terminate) {
                    break;
                },
            }
            progress = cancellation.advance(SystemTime::now())?;
        }
        self.detached_session = cancellation.finish();
        self.waiting_since = None;
        pooled.tell_relay(|| Some(Source::Detached(self.detached_session.clone())));
        Ok(())
    }
}

impl Drop for Detached {
    fn drop(&mut self) {
        if let Some(client) = &self.client {
            report_termination(client, &self.detached_session);
        }
    }
}

/// Sends a client that is about to be closed the error of `pg_terminate_backend`.
pub(super) fn report_termination(client: &TcpStream, session: &DetachedSession) {
    let error = fatal("57P01", "terminating connection due to administrator command");
    send_last(client, session, &error);
}

fn send_last(client: &TcpStream, session: &DetachedSession, messages: &[u8]) {
    let heads = session.heads();
    if heads.outlook().may_be_told()
        && let Err(error) = rustix::net::send(client, &heads.last_words(messages), SendFlags::NOSIGNAL)
    {
        tracing::debug!(%error, "proxy.disconnect");
    }
}

/// After so many reads of a long request, the proxy's other tasks may run.
const READS_PER_POLL: u64 = 64;

/// The client's socket, for calls that do not wait.
struct Socket<'a> {
    client: &'a TcpStream,
    reads_count: u64,
}

impl Read for Socket<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.reads_count += 1;
        if self.reads_count.is_multiple_of(READS_PER_POLL) {
            return Err(ErrorKind::WouldBlock.into());
        }
        match self.client.try_read(into) {
            // The runtime may not have noticed yet a request that arrived just before its cancel request.
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                Ok(rustix::net::recv(self.client, into, RecvFlags::DONTWAIT)?.0)
            }
            read => read,
        }
    }
}

impl Write for Socket<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.client.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
