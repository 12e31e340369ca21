//! The first message of a connection, and the passing of its socket to the daemon that it names.

use std::fmt;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tokio::io::Interest;
use tokio::net::{TcpStream, UnixStream};

use crate::message;

/// The versions of the protocol between hosts that this build speaks. The ranges of adjacent releases must overlap.
pub(crate) const VERSIONS: Versions = Versions { min: 1, max: 1 };

/// What a connection is for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Service {
    /// A storage node.
    Storage {
        /// Such as `storage-7`.
        node: String,
    },
    /// A cluster's proxy.
    Proxy {
        /// The cluster's key, or `None` for the first cluster.
        cluster: Option<String>,
    },
    /// Connections to Unix sockets, forwarded one after the other.
    Tunnel,
    /// The connection by which a gateway notices that a host is silent.
    Heartbeat,
    /// The admission of a new host.
    Join,
    /// The instance that holds the epoch of a global database's cluster, for other regions.
    Global {
        /// The ID of the global database.
        database: String,
    },
    /// The agent, for other regions.
    Region,
}

impl fmt::Display for Service {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Service::Storage { .. } => "a storage node",
            Service::Proxy { .. } => "a proxy",
            Service::Tunnel | Service::Heartbeat => "a gateway",
            Service::Join => "the join service",
            Service::Global { .. } => "a global database",
            Service::Region => "the region service",
        })
    }
}

/// An inclusive range of protocol versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Versions {
    pub(crate) min: u32,
    pub(crate) max: u32,
}

impl Versions {
    pub(crate) fn newest_common(self, other: Versions) -> Option<u32> {
        Some(self.max.min(other.max)).filter(|version| self.min.max(other.min) <= *version)
    }
}

/// The only message in clear text. Unknown fields are ignored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Route {
    pub(crate) versions: Versions,
    /// The service that the client requests.
    pub service: Service,
    /// The region that the client claims to be in, unless that is the server's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) region: Option<String>,
}

impl Route {
    pub(crate) fn to(service: Service) -> Route {
        Route {
            versions: VERSIONS,
            service,
            region: None,
        }
    }

    /// Reads the route, and leaves the TLS handshake in the socket.
    pub async fn read(socket: &mut TcpStream) -> io::Result<Route> {
        message::read(socket).await
    }

    /// Passes the socket to the daemon that listens on `path`.
    pub async fn pass(&self, socket: TcpStream, path: &Path) -> io::Result<()> {
        let (socket, text) = (socket.into_std()?, serde_json::to_vec(self)?);
        let daemon = UnixStream::connect(path).await?;
        // A new Unix socket takes a message of this size in one piece.
        let send = || Ok(file_passing::send(&daemon, &text, &[socket.as_fd()])?);
        daemon.async_io(Interest::WRITABLE, send).await.map(drop)
    }

    /// The daemon's side of [`Route::pass`].
    pub(crate) async fn receive(gateway: UnixStream) -> io::Result<(Route, TcpStream)> {
        let mut text = [0; message::BYTES_MAX];
        let receive = || Ok(file_passing::receive(&gateway, &mut text)?);
        let (length, mut files) = gateway.async_io(Interest::READABLE, receive).await?;
        let socket = std::net::TcpStream::from(files.pop().ok_or(io::ErrorKind::UnexpectedEof)?);
        socket.set_nonblocking(true)?;
        Ok((serde_json::from_slice(&text[..length])?, TcpStream::from_std(socket)?))
    }
}
