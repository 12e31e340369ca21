//! Whether the writer's address is the writer's.
//!
//! While a writer is down its port is anybody's: an unknown listener that takes it would be handed a client's first messages, and could
//! ask for its password. PostgreSQL proves nothing before it was told who wants in. So the kernel is asked whose socket a
//! connection goes to.
//!
//! Invariant: nothing of a client is sent on a connection before the same socket, held by the writer's own postmaster, was seen
//! listening before the connection was made and after it.

use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use metadata_store::message::Instance;
use supervision::Listener;
use tokio::net::TcpStream;
use wire_format::broker::READER_FILE;

use crate::awake::{AwakeLock, AwakeLocks};
use crate::lock::locked;
use crate::origin::connect_from;

/// Whose sockets were seen where writers listen.
pub(crate) struct Postmasters {
    /// The folder of the instances; PostgreSQL's data directory is `NAME/data` in it.
    instances: PathBuf,
    seen: Mutex<Seen>,
    awake: AwakeLocks,
}

#[derive(Default)]
struct Seen {
    /// The postmaster of each instance that was last connected to.
    postmasters: HashMap<Instance, Listener>,
    /// Another program, which the log names.
    unknown_listener: Option<Listener>,
}

impl Postmasters {
    pub(crate) fn new(instances: PathBuf) -> Postmasters {
        Postmasters {
            instances,
            seen: Mutex::default(),
            awake: AwakeLocks::default(),
        }
    }

    /// Connects to a writer that takes clients. An error if it is not there or not ready, or if another program is in its place.
    pub(crate) async fn connect(&self, instance: &Instance, source: Option<fn(u8) -> IpAddr>) -> io::Result<TcpStream> {
        // A second time if the postmaster is a new one: by then it is known.
        for _ in 0..2 {
            let stream = match source {
                Some(source) => connect_from(source, &instance.address).await?,
                None => TcpStream::connect(&instance.address).await?,
            };
            let listener = Listener::at(stream.peer_addr()?)?.ok_or(io::ErrorKind::ConnectionReset)?;
            if self.is_known(instance, listener) {
                stream.set_nodelay(true)?;
                return Ok(stream);
            }
            self.get_to_know(instance, listener)?;
        }
        Err(io::Error::other("its postmaster keeps changing"))
    }

    /// Whether an instance takes no writes. One that was named the writer is a reader until it is promoted.
    pub(crate) fn is_reader(&self, instance: &Instance) -> bool {
        self.folder(instance).join("data").join(READER_FILE).exists()
    }

    /// Precedes each connection to an instance's server. Fails if the instance is pausing.
    pub(crate) fn keep_awake(&self, instance: &Instance) -> io::Result<AwakeLock> {
        self.awake.acquire(self.folder(instance))
    }

    /// Where an instance has its files.
    pub(crate) fn folder(&self, instance: &Instance) -> PathBuf {
        self.instances.join(&instance.name)
    }

    /// The instances that have got clients.
    pub(crate) fn known(&self) -> Vec<Instance> {
        self.seen().postmasters.keys().cloned().collect()
    }

    fn is_known(&self, instance: &Instance, listener: Listener) -> bool {
        self.seen().postmasters.get(instance) == Some(&listener)
    }

    fn get_to_know(&self, instance: &Instance, listener: Listener) -> io::Result<()> {
        let data = self.folder(instance).join("data");
        let checked = check(&data, listener);
        let mut seen = self.seen();
        match &checked {
            Ok(()) => drop(seen.postmasters.insert(instance.clone(), listener)),
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && seen.unknown_listener != Some(listener) =>
            {
                seen.unknown_listener = Some(listener);
                tracing::warn!(instance = %instance.name, address = %instance.address, %error, "proxy.unknown_listener: no client is routed to this address");
            }
            Err(_) => {}
        }
        checked
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, Seen> {
        locked(&self.seen)
    }
}

/// The line of `postmaster.pid` that tells what the postmaster does (`LOCK_FILE_LINE_PM_STATUS`, pidfile.h), and what stands there
/// when it takes clients.
const STATUS_LINE: usize = 8;
const READY: &str = "ready";

/// Fails unless the postmaster of this data directory holds the socket, and takes clients.
fn check(data: &Path, listener: Listener) -> io::Result<()> {
    let text = match std::fs::read_to_string(data.join("postmaster.pid")) {
        // No postmaster: it writes this before it listens.
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        text => text?,
    };
    let lines: Vec<&str> = text.lines().collect();
    let pid = lines.first().and_then(|pid| pid.trim().parse().ok());
    if !pid.is_some_and(|pid| listener.is_held_by(pid)) {
        let text = "another process than the instance's PostgreSQL has its port";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, text));
    }
    match lines.get(STATUS_LINE - 1) {
        Some(status) if status.trim_end() == READY => Ok(()),
        _ => Err(io::Error::new(io::ErrorKind::WouldBlock, "the instance is starting")),
    }
}
