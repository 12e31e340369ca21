//! The clients that have come with a shared file. No thread holds the lock of the table and that of a client at once.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ffi::c_int;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use innodb_session::{Beginning, Handshake, Phase, Server, Session};
use rustix::io::{Errno, Result};

use super::channel::{SharedFile, SocketChannel, is_ready};
use super::openssl::Evp;
use super::shutdown::is_shutting_down;
use crate::calls::{self, checked, errno_of};
use crate::commits::dependencies;
use crate::handles::Handle;
use crate::instance::locked;
use crate::server::server;

/// How long a shutdown waits for open transactions before the server kills them.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
const DRAIN_PAUSE: Duration = Duration::from_millis(2);

/// By their sockets. A client's descriptors are open for as long as it is here.
static CLIENTS: Mutex<BTreeMap<c_int, Arc<Client>>> = Mutex::new(BTreeMap::new());
/// Spares a server with a thread pool that lock.
static HAS_CLIENTS: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// The client that this thread has greeted.
    static OWN: RefCell<Option<Arc<Client>>> = const { RefCell::new(None) };
    static HAS_OWN: Cell<bool> = const { Cell::new(false) };
    /// The system variables that this thread's client has assigned during its request.
    pub(super) static ASSIGNED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    /// See [`innodb_session::Account::fingerprint`].
    pub(super) static FINGERPRINT: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

enum State {
    Login(Box<Beginning<Evp>>),
    Followed(Box<Session<SocketChannel>>),
    /// The server uses the socket itself.
    Direct,
    Closed,
}

pub(crate) struct Client {
    pub(crate) connection_id: u32,
    pub(super) socket: c_int,
    /// The connection to the proxy. It becomes readable when the session is recalled, and when the proxy exits.
    pub(super) line: c_int,
    pub(super) shared: Arc<SharedFile>,
    has_thread: AtomicBool,
    /// These mirror the state, for threads that must not wait for it.
    is_followed: AtomicBool,
    is_closed: AtomicBool,
    state: Mutex<State>,
}

impl Client {
    /// Prepares for a new client, or for the session in the file. After an error the proxy tries again.
    pub(crate) fn new(socket: c_int, line: c_int, file: File) -> io::Result<Client> {
        let shared = Arc::new(SharedFile::map(file)?);
        let head = shared.head()?;
        let connection_id = head.connection_id;
        if is_shutting_down()
            || locked(&CLIENTS)
                .values()
                .any(|other| other.connection_id == connection_id)
        {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let state = match head.phase {
            Phase::Login => State::Login(Box::new(Beginning {
                handshake: Handshake::default(),
                connection_id,
                positions: [0; 2],
                tls: None,
            })),
            _ => State::Followed(Box::new(Session::resume(
                SocketChannel {
                    socket,
                    shared: shared.clone(),
                },
                head,
            )?)),
        };
        Ok(Client {
            connection_id,
            socket,
            line,
            shared,
            has_thread: AtomicBool::new(false),
            is_followed: AtomicBool::new(head.phase != Phase::Login),
            is_closed: AtomicBool::new(false),
            state: Mutex::new(state),
        })
    }

    /// The server is about to get the socket.
    pub(crate) fn register(self) {
        HAS_CLIENTS.store(true, Ordering::Relaxed);
        locked(&CLIENTS).insert(self.socket, Arc::new(self));
    }

    /// The client of this thread's session.
    pub(super) fn own() -> Option<Arc<Client>> {
        let own = OWN.try_with(|own| own.borrow().clone()).ok()?;
        own.filter(|client| !client.is_closed.load(Ordering::Acquire))
    }

    pub(super) fn of(socket: c_int) -> Option<Arc<Client>> {
        if !matches!(Handle::of(socket), Some(Handle::Client(..))) || !HAS_CLIENTS.load(Ordering::Relaxed) {
            return None;
        }
        Client::own()
            .filter(|own| own.socket == socket)
            .or_else(|| locked(&CLIENTS).get(&socket).cloned())
    }

    /// Makes it this thread's client, if it has no thread yet.
    pub(super) fn adopt(self: &Arc<Client>) -> bool {
        let is_new = !self.has_thread.swap(true, Ordering::Relaxed);
        if is_new {
            OWN.set(Some(self.clone()));
            HAS_OWN.set(true);
            ASSIGNED.take();
            FINGERPRINT.take();
        }
        is_new
    }

    pub(super) fn is_followed(&self) -> bool {
        self.is_followed.load(Ordering::Acquire)
    }

    fn is_orphan(&self) -> bool {
        is_ready(self.line, 0, 0)
    }

    fn server(&self) -> &'static dyn Server {
        server().session_state(self.shared.is_recalled() && !self.is_orphan())
    }

    /// Makes the client's thread look for a shutdown from now on.
    pub(super) fn wake(&self) {
        // SAFETY: the call takes no memory.
        unsafe { calls::shutdown(self.line, libc::SHUT_RD) };
    }

    pub(super) fn with_session<R>(
        &self,
        action: impl FnOnce(&mut Session<SocketChannel>, &dyn Server) -> R,
    ) -> Option<R> {
        match &mut *locked(&self.state) {
            State::Followed(session) => Some(action(session, self.server())),
            _ => None,
        }
    }

    pub(super) fn with_login(&self, action: impl FnOnce(&mut Beginning<Evp>)) {
        if let State::Login(beginning) = &mut *locked(&self.state) {
            action(beginning);
        }
    }

    /// Begins the session if this output accepts the login. `complete` adds what OpenSSL knows.
    pub(super) fn begin_at(&self, output: &[u8], complete: impl FnOnce(&mut Beginning<Evp>)) {
        let mut state = locked(&self.state);
        *state = match std::mem::replace(&mut *state, State::Direct) {
            State::Login(mut beginning) if beginning.handshake.is_accepted_by(output) => {
                complete(&mut beginning);
                let channel = SocketChannel {
                    socket: self.socket,
                    shared: self.shared.clone(),
                };
                let session = Session::begin(channel, *beginning, self.server());
                self.is_followed.store(session.is_some(), Ordering::Release);
                session.map(Box::new).map_or(State::Direct, State::Followed)
            }
            unchanged => unchanged,
        };
    }

    /// Whether it is this thread's client, and goes back to the proxy.
    pub(super) fn is_leaving(self: &Arc<Self>) -> bool {
        Client::own().is_some_and(|own| Arc::ptr_eq(&own, self))
            && self.with_session(|session, _| session.is_released()) == Some(true)
    }

    pub(super) fn read(&self, into: &mut [u8]) -> Result<usize> {
        let read = self.with_session(|session, server| session.read(into, server));
        read.ok_or(Errno::BADF)?.map_err(|error| errno_of(&error))
    }

    pub(super) fn write(&self, bytes: &[u8]) -> Result<usize> {
        dependencies::before_output();
        let written = self.with_session(|session, server| session.write(bytes, server));
        written.ok_or(Errno::BADF)?.map_err(|error| errno_of(&error))
    }
}

/// The connection ID that the proxy has chosen for the client with this socket.
pub fn connection_id(socket: c_int) -> Option<u32> {
    Some(Client::of(socket)?.connection_id)
}

/// This thread has crashed. The first use of `OWN` allocates memory, which might wait for a lock that the thread holds.
pub fn note_crash() {
    if let Some(client) = HAS_OWN.get().then(Client::own).flatten()
        && let Ok(State::Followed(session)) = client.state.try_lock().as_deref_mut()
    {
        session.note_crash();
    }
}

/// The server is about to close this descriptor.
pub(crate) fn before_close(socket: c_int) {
    let Some(client) = Client::of(socket) else { return };
    let is_own = Client::own().is_some_and(|own| Arc::ptr_eq(&own, &client));
    let state = std::mem::replace(&mut *locked(&client.state), State::Closed);
    if is_own {
        OWN.take();
    }
    // MySQL closes the socket on the thread that kills a session. During a shutdown, that session continues as after a crash.
    if let State::Followed(session) = state
        && (is_own || (client.has_thread.load(Ordering::Relaxed) && !is_shutting_down()))
    {
        // A client that has left needs no last answer.
        drop(session.close(client.server()));
    }
    client.is_closed.store(true, Ordering::Release);
    locked(&CLIENTS).remove(&socket);
}

/// Gives the sessions some time to leave at the end of their transactions, once the server has begun to shut down.
pub fn drain() {
    locked(&CLIENTS).values().for_each(|client| client.wake());
    let may_leave = |client: &Arc<Client>| client.shared.head().ok().is_none_or(|head| head.pin.is_none());
    let began = Instant::now();
    while began.elapsed() < DRAIN_TIMEOUT && locked(&CLIENTS).values().any(may_leave) {
        std::thread::sleep(DRAIN_PAUSE);
    }
}

/// Sends a new proxy the first client after a given socket whose proxy has exited, and makes this connection that client's line.
pub(crate) fn bring_orphan(mut line: UnixStream) -> io::Result<()> {
    let mut previous = [0; 4];
    line.read_exact(&mut previous)?;
    let clients = locked(&CLIENTS);
    let mut later = clients.range(c_int::from_le_bytes(previous).saturating_add(1)..);
    let Some((socket, client)) = later.find(|(_, client)| client.is_orphan()) else {
        return Ok(());
    };
    // SAFETY: the lock keeps the client's descriptors open.
    unsafe {
        checked(libc::dup3(line.as_raw_fd(), client.line, libc::O_CLOEXEC))?;
        file_passing::send(
            &line,
            &socket.to_le_bytes(),
            &[BorrowedFd::borrow_raw(*socket), client.shared.file.as_fd()],
        )?;
    }
    Ok(())
}
