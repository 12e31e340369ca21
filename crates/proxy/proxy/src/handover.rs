//! The endpoints' side of their backends' calls.
//!
//! A backend asks for its client's socket once the client is authenticated. It gets it if nothing is on its way, and from
//! then on the endpoint only watches. A backend that has outlived the proxy brings its client to the next one.
//! The first message of a client with TLS reaches the endpoint this way, too.

use std::collections::HashMap;
use std::io;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, kill_process_group};
use supervision::Process;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, oneshot};
use wire_format::handover::{
    Call, CancelKey, Ends, FULL, GUEST_LEFT, Handover, LINE_BYTES_MAX, NO, OFFERS_LOGIN, PARTED, Parting, PoolRequest,
    RETURNED, YES,
};

use crate::access::Access;
use crate::lock::locked;
use crate::origin::Origin;
use crate::sessions::{Entry, Sessions};
use crate::shared_state_file::SharedStateFile;
use crate::startup::Startup;

/// How long a backend may take to ask.
const ASK_LIMIT: Duration = Duration::from_secs(5);
/// The longest request to terminate sessions, which is more than a command line holds.
const SELECTION_BYTES_MAX: u64 = 4 << 20;
/// Clients of an earlier proxy that wait for one endpoint; the backends of any more call again.
const REJOINING_MAX: usize = 128;

/// A backend that wants its client's socket.
pub(crate) struct Wanted {
    pub(crate) handover: Handover,
    stream: UnixStream,
}

impl Wanted {
    /// Leaves the client where it is.
    pub(crate) async fn refuse(mut self) {
        // A backend that has gone meanwhile ends the session by itself.
        let _ = self.stream.write_all(&[NO]).await;
    }

    /// Has the backend tell this client that there are too many sessions.
    pub(crate) async fn reject(self, client: BorrowedFd<'_>) {
        Given::new(self.stream).say(FULL, &[client]).await;
    }

    /// Hands over the socket, and the shared state if there is one. A backend that has gone meanwhile counts as one that ends next.
    pub(crate) async fn give(self, files: &[BorrowedFd<'_>]) -> Given {
        let given = Given::new(self.stream);
        given.say(YES, files).await;
        given
    }
}

/// A client with TLS, whose backend goes on with its login when this is dropped.
pub(crate) struct Introduced {
    pub(crate) startup: Startup,
    stream: UnixStream,
}

impl Introduced {
    /// Has the backend send the client this error, and end.
    pub(crate) async fn refuse(mut self, error: &[u8]) -> io::Result<()> {
        self.stream.write_all(error).await
    }

    /// Lets the backend go on.
    pub(crate) fn admit(self) -> Startup {
        self.startup
    }
}

/// A backend that has a client, or had one.
pub(crate) struct Given {
    stream: UnixStream,
    pub(crate) pid: Option<i32>,
}

/// One whose clients are attached to it.
pub(crate) struct PooledBackend {
    pub(crate) given: Given,
    pub(crate) shared_state: SharedStateFile,
    /// `None` if its first client had TLS, was not from 127.0.0.1, asked for another protocol, or had had another backend.
    pub(crate) login: Option<Login>,
}

/// How a backend's first client came in.
pub(crate) struct Login {
    pub(crate) startup: Arc<[u8]>,
    pub(crate) is_superuser: bool,
}

impl PooledBackend {
    /// Asks a backend without a client to let in a new one with this startup message. Gives the client's key, and whether it is a
    /// superuser; `None`: the backend is to be retired.
    pub(crate) async fn offer(&mut self, startup: &Startup) -> Option<(CancelKey, bool)> {
        let login = self
            .login
            .as_ref()
            .filter(|login| startup.can_reuse_backend() && login.startup == *startup.message());
        let is_superuser = login?.is_superuser;
        self.given.say(PoolRequest::Login.encode(), &[]).await;
        Some((self.given.number_after(OFFERS_LOGIN).await?, is_superuser))
    }
}

impl Given {
    fn new(stream: UnixStream) -> Given {
        Given {
            pid: stream.peer_cred().ok().and_then(|peer| peer.pid()),
            stream,
        }
    }

    /// Sends a word, with these files. A backend that does not get it has ended, or ends when it has waited long enough.
    pub(crate) async fn say(&self, word: u8, files: &[BorrowedFd<'_>]) {
        let send = || Ok(file_passing::send(&self.stream, &[word], files)?);
        if let Err(error) = self.stream.async_io(Interest::WRITABLE, send).await {
            tracing::debug!(%error, "proxy.handover");
            // One that lives on would keep its client waiting.
            let _ = rustix::net::shutdown(&self.stream, rustix::net::Shutdown::Write);
        }
    }

    /// The same for an order, without a wait. After an error the backend has not got it.
    pub(crate) fn try_say(&self, order: PoolRequest, files: &[BorrowedFd<'_>]) -> io::Result<()> {
        Ok(file_passing::send(&self.stream, &[order.encode()], files).map(drop)?)
    }

    /// Returns when the backend has ended its multiplexed group; `None` if it has ended itself. Tells of each member that `has_left` before
    /// that. Cancel-safe.
    pub(crate) async fn parted(&mut self, mut has_left: impl FnMut(usize)) -> Option<Parting> {
        loop {
            // It is sent whole, and the backend's next words may follow.
            let mut said = [0; 9];
            match (self.stream.read(&mut said).await, said) {
                (Ok(9), [GUEST_LEFT, number @ ..]) => has_left(u64::from_le_bytes(number) as usize),
                (Ok(9), [PARTED, number @ ..]) => return Some(Parting::decode(u64::from_le_bytes(number))),
                _ => return None,
            }
        }
    }

    /// Returns when the backend has given its client back, with its fingerprint, or has ended. Cancel-safe.
    pub(crate) async fn returned(&mut self) -> Option<u64> {
        self.number_after(RETURNED).await
    }

    async fn number_after(&mut self, word: u8) -> Option<u64> {
        // It is sent whole.
        let mut said = [0; 10];
        match (self.stream.read(&mut said).await, said) {
            (Ok(9), [first, number @ .., _]) if first == word => Some(u64::from_le_bytes(number)),
            _ => None,
        }
    }

    /// Returns when the backend has ended. Cancel-safe.
    pub(crate) async fn ended(&mut self) {
        while let Ok(1..) = self.stream.read(&mut [0; 16]).await {}
    }

    /// Has a backend without a client end, and returns when its server has room for another.
    pub(crate) async fn retire(mut self) {
        if self.stream.shutdown().await.is_ok() {
            self.ended().await;
        }
    }

    /// Signals the backend and its children, as `pg_cancel_backend` does. The caller has just seen that it has not ended.
    pub(crate) fn signal(&self, signal: Signal) {
        let pid = self.pid.and_then(Pid::from_raw).ok_or(rustix::io::Errno::SRCH);
        if let Err(error) = pid.and_then(|pid| kill_process_group(pid, signal)) {
            tracing::warn!(%error, pid = self.pid, "proxy.signal");
        }
    }

    /// Ends the backend of a replaced writer at once, also one that is paused. Its server then shuts down.
    pub(crate) fn kill(&self) -> io::Result<()> {
        let pid = self.pid.ok_or(io::ErrorKind::Unsupported)?;
        let backend = Process::of(pid.cast_unsigned());
        // While the connection is open, no other process has got that pid. The backend's last words may wait in it.
        let mut stream = [PollFd::new(&self.stream, PollFlags::empty())];
        let is_open = retry_on_intr(|| poll(&mut stream, Some(&Timespec::default())))? == 0;
        backend
            .filter(|_| is_open)
            .inspect(|_| tracing::info!(pid, "backend.kill: its writer was replaced"))
            .map_or(Ok(()), |backend| backend.signal(Signal::KILL))
    }
}

/// A client that an earlier proxy has attached.
pub(crate) struct Rejoined {
    pub(crate) client: std::net::TcpStream,
    pub(crate) backend: PooledBackend,
}

struct Expected {
    origin: Option<Origin>,
    wanted: mpsc::Sender<Wanted>,
    is_returning: bool,
    introduced: Option<oneshot::Sender<Introduced>>,
}

/// Whom each call concerns.
#[derive(Default)]
pub(crate) struct Handovers {
    sessions: Mutex<HashMap<Ends, Expected>>,
    /// The clients that were given away with a shared state.
    pub(crate) pooled_sessions: Arc<Sessions>,
    /// The endpoints, by the ports of their clients.
    endpoints: Mutex<HashMap<u16, mpsc::Sender<Rejoined>>>,
    access: Arc<Access>,
}

/// A connection whose backend may ask for the client, until this is dropped.
pub(crate) struct Session {
    ends: Ends,
    handovers: Arc<Handovers>,
    wanted: mpsc::Receiver<Wanted>,
}

impl Session {
    /// The next request for the client.
    pub(crate) async fn wanted(&mut self) -> Wanted {
        match self.wanted.recv().await {
            Some(wanted) => wanted,
            // The sender lies in the table as long as this lives.
            None => std::future::pending().await,
        }
    }

    /// Its client has TLS: gives what the backend will say of it.
    pub(crate) fn introduction(&self) -> oneshot::Receiver<Introduced> {
        let (introduced, introduction) = oneshot::channel();
        if let Some(expected) = locked(&self.handovers.sessions).get_mut(&self.ends) {
            expected.introduced = Some(introduced);
        }
        introduction
    }

    /// Its backend lets the client in without a password.
    pub(crate) fn vouch(&self) {
        if let Some(expected) = locked(&self.handovers.sessions).get_mut(&self.ends) {
            expected.is_returning = true;
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        locked(&self.handovers.sessions).remove(&self.ends);
    }
}

impl Handovers {
    pub(crate) fn new(access: Arc<Access>) -> Handovers {
        Handovers {
            access,
            ..Handovers::default()
        }
    }

    /// From now on a backend may ask for the client of this connection.
    pub(crate) fn register(self: &Arc<Handovers>, ends: Ends, origin: Option<Origin>) -> Session {
        let (ask, wanted) = mpsc::channel(1);
        let expected = Expected {
            origin,
            wanted: ask,
            is_returning: false,
            introduced: None,
        };
        locked(&self.sessions).insert(ends, expected);
        Session {
            ends,
            handovers: self.clone(),
            wanted,
        }
    }

    /// The clients that an earlier proxy let in on this port.
    pub(crate) fn rejoining(&self, port: u16) -> mpsc::Receiver<Rejoined> {
        let (brought, rejoining) = mpsc::channel(REJOINING_MAX);
        locked(&self.endpoints).insert(port, brought);
        rejoining
    }

    /// Listens for backends until it is dropped.
    pub(crate) async fn serve(self: Arc<Handovers>, socket: &Path) -> io::Result<()> {
        // The socket gets its name only when the server may connect to it.
        let unfinished = socket.with_extension("next");
        let listener = local_requests::listen(&unfinished)?;
        server_user::allow(&unfinished, server_user::acl::Permission::ReadWrite)?;
        std::fs::rename(unfinished, socket)?;
        loop {
            let (stream, _) = local_requests::accept(|| listener.accept()).await;
            let handovers = self.clone();
            tokio::spawn(async move {
                match tokio::time::timeout(ASK_LIMIT, handovers.answer(stream)).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => tracing::debug!(%error, "proxy.handover"),
                    Err(_) => tracing::debug!("proxy.handover: a backend asked nothing"),
                }
            });
        }
    }

    fn origin(&self, ends: Ends) -> Option<Origin> {
        locked(&self.sessions).get(&ends)?.origin.clone()
    }

    fn finish_login(&self, ends: Ends) {
        if let Some(login) = self.origin(ends).and_then(|origin| origin.login) {
            login.finish();
        }
    }

    async fn answer(&self, mut stream: UnixStream) -> io::Result<()> {
        match hear(&stream).await? {
            (Call::IsReturning(ends), _) => {
                let is_returning = locked(&self.sessions)
                    .get(&ends)
                    .is_some_and(|known| known.is_returning);
                stream.write_all(&[if is_returning { YES } else { NO }]).await
            }
            (Call::Introduce(ends), _) => {
                let waiting = locked(&self.sessions)
                    .get_mut(&ends)
                    .and_then(|known| known.introduced.take());
                let Some(waiting) = waiting else {
                    return stream.write_all(&[NO]).await;
                };
                stream.write_all(&[YES]).await?;
                let mut startup = Startup::read_any(&mut stream).await.map_err(io::Error::other)?;
                startup.origin = self.origin(ends);
                let sent = waiting.send(Introduced { startup, stream });
                sent.map_err(|_| io::Error::other("the client has gone"))
            }
            (Call::Addresses(ends), _) => {
                let Origin {
                    client,
                    endpoint,
                    rules,
                    is_read_only,
                    ..
                } = self.origin(ends).ok_or(io::ErrorKind::NotFound)?;
                let rules = rules.map(|rules| format!(" {}", rules.encode())).unwrap_or_default();
                let prefix = if is_read_only {
                    pg_session::read_only::PREFIX
                } else {
                    ""
                };
                stream
                    .write_all(format!("{prefix}{client} {endpoint}{rules}").as_bytes())
                    .await
            }
            (Call::Authenticated(ends), _) => {
                self.finish_login(ends);
                Ok(())
            }
            (Call::Handover(handover), _) => {
                self.finish_login(handover.ends);
                let wanted = Wanted { handover, stream };
                let refused = match locked(&self.sessions).get(&handover.ends) {
                    Some(known) => known
                        .wanted
                        .try_send(wanted)
                        .err()
                        .map(mpsc::error::TrySendError::into_inner),
                    // Connected to the server itself.
                    None => Some(wanted),
                };
                if let Some(wanted) = refused {
                    wanted.refuse().await;
                }
                Ok(())
            }
            (Call::List, _) => {
                stream
                    .write_all(&serde_json::to_vec(&self.pooled_sessions.list())?)
                    .await
            }
            (Call::Sessions(server), _) => {
                stream
                    .write_all(&[vec![YES], self.pooled_sessions.counts(server)].concat())
                    .await
            }
            (Call::Activity(server), _) => {
                stream
                    .write_all(&[vec![YES], self.pooled_sessions.activity(server)].concat())
                    .await
            }
            (Call::CancelSession(key), _) => {
                stream.write_all(&[YES]).await?;
                stream.shutdown().await?;
                self.pooled_sessions.cancel(key).await;
                Ok(())
            }
            (Call::TerminateSession(key), _) => {
                self.pooled_sessions.change(key, Entry::terminate);
                stream.write_all(&[YES]).await
            }
            (Call::Dropped(server, database), _) => {
                self.pooled_sessions.terminate_database(server, database);
                stream.write_all(&[YES]).await
            }
            (Call::Terminate, _) => {
                let mut selection = Vec::new();
                stream.write_all(&[YES]).await?;
                (&mut stream)
                    .take(SELECTION_BYTES_MAX)
                    .read_to_end(&mut selection)
                    .await?;
                let outcome = self
                    .pooled_sessions
                    .terminate(&serde_json::from_slice(&selection)?)
                    .await;
                stream.write_all(&serde_json::to_vec(&outcome)?).await
            }
            (Call::Rejoin(number), files) => {
                let [client, shared_state]: [OwnedFd; 2] =
                    files.try_into().map_err(|_| io::Error::other("no client came"))?;
                let client = std::net::TcpStream::from(client);
                let backend = PooledBackend {
                    given: Given::new(stream),
                    shared_state: SharedStateFile::of(shared_state, number),
                    login: None,
                };
                let port = self.access.endpoint_at(client.local_addr()?)?;
                let endpoint = locked(&self.endpoints).get(&port).cloned();
                let taken = endpoint.and_then(|endpoint| endpoint.try_send(Rejoined { client, backend }).ok());
                taken.ok_or_else(|| io::Error::other("the client's endpoint cannot accept it now"))
            }
        }
    }
}

/// A backend sends its line at once, with its files.
async fn hear(stream: &UnixStream) -> io::Result<(Call, Vec<OwnedFd>)> {
    let receive = || {
        let mut line = [0; LINE_BYTES_MAX];
        let (count, files) = file_passing::receive(stream, &mut line)?;
        let call = String::from_utf8_lossy(&line[..count]).parse();
        Ok((call.map_err(io::Error::other)?, files))
    };
    stream.async_io(Interest::READABLE, receive).await
}
