//! The clients that their endpoint lets only read, although this server is a writer.
//!
//! They are known by their connection IDs, because with a thread pool a client has neither a thread nor a session that could move.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::c_int;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_messages::Role;

use crate::handles::Handle;
use crate::instance::locked;
use crate::server::server;
use crate::setup;

/// The error of a statement that would write.
pub const REFUSAL: &str =
    "This session began on a reader or at a reader endpoint, and is read-only; use the cluster endpoint";

struct Clients {
    /// A client has its ID from its greeting on.
    by_socket: BTreeMap<c_int, Option<u64>>,
    ids: BTreeSet<u64>,
}

static CLIENTS: Mutex<Clients> = Mutex::new(Clients {
    by_socket: BTreeMap::new(),
    ids: BTreeSet::new(),
});
/// Whether there are any, so that an ordinary statement takes no lock.
static HAS_CLIENTS: AtomicBool = AtomicBool::new(false);

fn has_clients() -> bool {
    HAS_CLIENTS.load(Ordering::Acquire)
}

fn may_be_listed(socket: c_int) -> bool {
    has_clients() && matches!(Handle::of(socket), Some(Handle::Client(..)))
}

/// The server is about to get such a client. A reader needs no list.
pub(crate) fn add(socket: c_int) {
    if setup::role() != Some(Role::Reader) {
        let mut clients = locked(&CLIENTS);
        clients.by_socket.insert(socket, None);
        HAS_CLIENTS.store(true, Ordering::Release);
    }
}

/// The server is about to send on this socket. Its first message is the greeting, which it sends in the client's session.
pub(crate) fn before_send(socket: c_int) {
    if may_be_listed(socket) {
        let mut guard = locked(&CLIENTS);
        let clients = &mut *guard;
        if let Some(id @ None) = clients.by_socket.get_mut(&socket) {
            *id = server().connection_id();
            clients.ids.extend(*id);
        }
    }
}

/// The server is about to close this descriptor. Its session runs no further statement.
pub(crate) fn before_close(socket: c_int) {
    if may_be_listed(socket) {
        let mut clients = locked(&CLIENTS);
        if let Some(Some(id)) = clients.by_socket.remove(&socket) {
            clients.ids.remove(&id);
        }
        HAS_CLIENTS.store(!clients.by_socket.is_empty(), Ordering::Release);
    }
}

/// Whether this thread's session is that of such a client.
pub(crate) fn applies() -> bool {
    has_clients()
        && server()
            .connection_id()
            .is_some_and(|id| locked(&CLIENTS).ids.contains(&id))
}
