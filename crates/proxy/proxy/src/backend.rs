//! A connection to the writer's PostgreSQL, up to the moment at which it and the client go on by themselves.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use metadata_store::message::Instance;
use supervision::Listener;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire_format::handover::{Ends, forwarding_address};

use crate::awake::AwakeLock;
use crate::handover::{Handovers, Session, Wanted};
use crate::origin::Origin;
use crate::postmaster::Postmasters;
use crate::startup::{Startup, StartupError};

/// SQLSTATE of a server that is starting up.
const STARTING: &[u8] = b"C57P03\0";
/// And of one whose backends are taken, by clients that did not come through the endpoint.
const FULL: &[u8] = b"C53300\0";
/// The longest first answer that is looked at.
const ANSWER_BYTES_MAX: usize = 4096;

/// A connection on which nothing has passed but what is counted here.
pub(crate) struct Backend {
    pub(crate) stream: TcpStream,
    pub(crate) session: Session,
    /// Bytes that it was sent.
    pub(crate) sent: usize,
    /// Bytes of its answers that the client has.
    pub(crate) answered: usize,
    server: SocketAddr,
    _awake: AwakeLock,
}

/// What a backend did first with a client's message.
pub(crate) enum First {
    /// It answered this.
    Answered(Vec<u8>),
    /// It let the client in without a word, and wants its socket.
    Wanted(Wanted),
}

impl Backend {
    /// Connects to the writer, and to nobody else.
    pub(crate) async fn connect(
        postmasters: &Postmasters,
        instance: &Instance,
        handovers: &Arc<Handovers>,
        origin: Option<Origin>,
        is_read_only: bool,
    ) -> io::Result<Backend> {
        let awake = postmasters.keep_awake(instance)?;
        let source: Option<fn(u8) -> IpAddr> = match (&origin, is_read_only) {
            (Some(_), _) => Some(forwarding_address),
            (None, true) => Some(pg_session::read_only::source_address),
            (None, false) => None,
        };
        let stream = postmasters.connect(instance, source).await?;
        let server = stream.peer_addr()?;
        let ends = Ends {
            endpoint: stream.local_addr()?,
            server_port: server.port(),
        };
        let session = handovers.register(ends, origin.map(|origin| Origin { is_read_only, ..origin }));
        Ok(Backend {
            stream,
            session,
            sent: 0,
            answered: 0,
            server,
            _awake: awake,
        })
    }

    /// Hands it a client's message. An error if it ends, or is still starting. A cancel request is answered with nothing but the
    /// end of the connection, which tells the client that it was taken note of.
    pub(crate) async fn ask(&mut self, startup: &Startup) -> Result<First, StartupError> {
        if startup.is_returning {
            self.session.vouch();
        }
        self.stream.write_all(startup.message()).await?;
        self.sent += startup.message().len();
        let mut answer = vec![0; ANSWER_BYTES_MAX];
        let count = tokio::select! {
            count = self.stream.read(&mut answer) => count,
            wanted = self.session.wanted() => return Ok(First::Wanted(wanted)),
        };
        // A server that lacks direct TLS closes the connection without an answer. Unlike one that has died, it still listens.
        if startup.is_direct_tls() && !matches!(count, Ok(1..)) && Listener::at(self.server)?.is_some() {
            return Ok(First::Answered(Vec::new()));
        }
        answer.truncate(count?);
        let says = |code: &[u8]| answer.windows(code.len()).any(|part| part == code);
        let is_error = answer.first() == Some(&pg_session::message::ERROR);
        let starting = match is_error {
            true => says(STARTING) || (startup.is_returning && says(FULL)),
            // It has not heard in time that the client is returning, and wants a password.
            false => startup.is_returning,
        };
        if starting || (answer.is_empty() && !startup.is_cancel()) {
            return Err(StartupError::Starting);
        }
        Ok(First::Answered(answer))
    }
}
