//! Both sides of the handshake between members.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::identity::{Identity, Role, dns_name};
use crate::message;
use crate::refusal::{Refusal, explain};
use crate::route::{Route, Service, VERSIONS};
use crate::stream::{Stream, prepare};
use crate::tls::{Clients, Credentials};

/// The time for a whole handshake, including the resolution of a host name.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for TCP's handshake. It allows for one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1250);
/// The head start that each address of a host name has over the next one (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);
const ADDRESSES_MAX: u32 = 8;
const MEMBERSHIP_POLL: Duration = Duration::from_secs(2);

/// The host name or address, and the port, of each member's gateway.
pub type Members = BTreeMap<String, (String, u16)>;

/// One process's means to dial and accept connections between hosts.
#[derive(Clone)]
pub struct HostLink {
    folder: PathBuf,
    role: Role,
    members: Arc<dyn Fn() -> io::Result<Members> + Send + Sync>,
}

/// The server's first message inside TLS.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Verdict {
    /// It repeats the route, which could have been altered in transit.
    Accepted {
        route: Route,
        version: u32,
    },
    Refused {
        reason: String,
    },
}

impl HostLink {
    /// The certificates in `folder` and the members need not exist yet.
    pub fn new(
        folder: PathBuf,
        role: Role,
        members: impl Fn() -> io::Result<Members> + Send + Sync + 'static,
    ) -> HostLink {
        HostLink {
            folder,
            role,
            members: Arc::new(members),
        }
    }

    /// Connects to a service of a member. If its daemon is not running, the gateway closes the connection.
    pub async fn dial(&self, host: &str, service: &Service) -> io::Result<Stream> {
        // The handshake's state is large, and would otherwise be part of every caller's future.
        timeout(
            HANDSHAKE_TIMEOUT,
            Box::pin(self.dial_route(host, Route::to(service.clone()))),
        )
        .await?
    }

    /// Authenticates and authorizes the client of a socket whose route has been read.
    pub async fn accept(&self, socket: TcpStream, route: Route) -> io::Result<Stream> {
        timeout(HANDSHAKE_TIMEOUT, Box::pin(self.accept_route(socket, route))).await?
    }

    /// Returns once the host is no longer a member.
    pub async fn removed(&self, host: &str) {
        loop {
            sleep(MEMBERSHIP_POLL).await;
            match (self.members)() {
                Ok(members) if !members.contains_key(host) => return,
                Ok(_) => {}
                Err(error) => tracing::debug!(%error, "hosts.read: open connections are kept"),
            }
        }
    }

    pub(crate) fn credentials(&self) -> io::Result<Credentials> {
        Credentials::load(&self.folder, self.role)
    }

    pub(crate) async fn dial_route(&self, host: &str, route: Route) -> io::Result<Stream> {
        let address = (self.members)()?
            .remove(host)
            .ok_or_else(|| Refusal::NotMember(host.to_owned()))?;
        let mut socket = prepare(connect(address).await?)?;
        message::write(&mut socket, &route).await?;
        let credentials = self.credentials()?;
        let peer = Identity {
            cluster: credentials.identity.cluster.clone(),
            host: host.to_owned(),
            role: Role::serving(&route.service),
        };
        let name = ServerName::try_from(dns_name(&peer.cluster, host, peer.role)).map_err(io::Error::other)?;
        let tls = credentials.connector()?.connect(name, socket).await.map_err(explain)?;
        let mut stream = Stream {
            tls: Box::new(tls.into()),
            peer,
        };
        match message::read(&mut stream).await.map_err(explain)? {
            Verdict::Accepted { route: confirmed, .. } if confirmed == route => Ok(stream),
            Verdict::Accepted { .. } => Err(Refusal::Misrouted.into()),
            Verdict::Refused { reason } => Err(Refusal::ByPeer(reason).into()),
        }
    }

    async fn accept_route(&self, socket: TcpStream, route: Route) -> io::Result<Stream> {
        // A silent client causes no work.
        socket.peek(&mut [0]).await?;
        let credentials = self.credentials()?;
        let own = credentials.identity.clone();
        let acceptor = credentials.acceptor(Clients::Authenticated)?;
        let tls = acceptor.accept(prepare(socket)?).await.map_err(explain)?;
        let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
        let peer = chain.first().and_then(Identity::of).ok_or(Refusal::WrongName)?;
        let authorized = authorize(&own, &peer, &route, &(self.members)()?);
        let verdict = match &authorized {
            Ok(version) => Verdict::Accepted {
                route,
                version: *version,
            },
            Err(refusal) => Verdict::Refused {
                reason: refusal.to_string(),
            },
        };
        let mut stream = Stream {
            tls: Box::new(tls.into()),
            peer,
        };
        let sent = message::write(&mut stream, &verdict).await;
        authorized?;
        sent.map(|()| stream)
    }
}

impl fmt::Debug for HostLink {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "HostLink({})", self.role)
    }
}

/// Decides on a client whose certificate is valid, and returns the protocol version to use.
fn authorize(own: &Identity, peer: &Identity, route: &Route, members: &Members) -> Result<u32, Refusal> {
    if peer.cluster != own.cluster {
        return Err(Refusal::OtherCluster);
    }
    if !members.contains_key(&peer.host) {
        return Err(Refusal::NotMember(peer.host.clone()));
    }
    if !peer.role.may_connect(&route.service) {
        return Err(Refusal::WrongRole(peer.role, route.service.clone()));
    }
    let disjoint = Refusal::NoCommonVersion(route.versions.min..=route.versions.max, VERSIONS.min..=VERSIONS.max);
    VERSIONS.newest_common(route.versions).ok_or(disjoint)
}

/// Resolves the name, and returns the first of its addresses that answers.
async fn connect(address: (String, u16)) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    for (index, address) in (0..ADDRESSES_MAX).zip(tokio::net::lookup_host(address).await?) {
        attempts.spawn(async move {
            if 0 < index {
                sleep(index * ATTEMPT_DELAY).await;
            }
            timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await?
        });
    }
    let mut failure = io::Error::other("the host name has no address");
    while let Some(attempt) = attempts.join_next().await {
        match attempt? {
            Ok(socket) => return Ok(socket),
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
