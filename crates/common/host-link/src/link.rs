//! Both sides of the handshake between hosts.

use std::fmt;
use std::hash::{BuildHasher, RandomState};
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
use crate::region::{Members, PeerRegion, foreign_host, split_host};
use crate::route::{Route, Service, VERSIONS};
use crate::stream::{Stream, prepare};
use crate::tls::{Clients, Credentials};

/// The time for a whole handshake, including the resolution of a host name.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for TCP's handshake. It allows for one retransmission.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1250);
/// The time for a whole handshake between regions. Its three round trips may wait in the queues of a congested link.
pub const REGION_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// The time for TCP's handshake between regions.
const REGION_CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// The head start that each host of another region has over the next one. It covers a handshake at a round trip of 300 ms.
const REGION_ATTEMPT_DELAY: Duration = Duration::from_secs(1);
/// The head start that each address of a host name has over the next one (RFC 8305).
const ATTEMPT_DELAY: Duration = Duration::from_millis(100);
const ADDRESSES_MAX: u32 = 8;
const MEMBERSHIP_POLL: Duration = Duration::from_secs(2);

type FindRegion = dyn Fn(&str) -> io::Result<Option<PeerRegion>> + Send + Sync;

/// One process's means to dial and accept connections between hosts.
#[derive(Clone)]
pub struct HostLink {
    folder: PathBuf,
    role: Role,
    members: Arc<dyn Fn() -> io::Result<Members> + Send + Sync>,
    regions: Arc<FindRegion>,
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
            regions: Arc::new(|_| Ok(None)),
        }
    }

    /// Adds other regions. `find` looks a peer up by its name, for each connection.
    pub fn with_regions(
        self,
        find: impl Fn(&str) -> io::Result<Option<PeerRegion>> + Send + Sync + 'static,
    ) -> HostLink {
        HostLink {
            regions: Arc::new(find),
            ..self
        }
    }

    /// Connects to a service of a host, such as `host-2` or `eu/host-1`. If its daemon is not running, the gateway closes the connection.
    pub async fn dial(&self, host: &str, service: &Service) -> io::Result<Stream> {
        // The handshake's state is large, and would otherwise be part of every caller's future.
        timeout(
            handshake_timeout(split_host(host).0),
            Box::pin(self.dial_route(host, Route::to(service.clone()))),
        )
        .await?
    }

    /// Connects to a service of another region, through any of its hosts that answers.
    pub async fn dial_region(&self, region: &str, service: &Service) -> io::Result<Stream> {
        let mut hosts = Vec::from_iter(self.peer_region(region)?.hosts.into_keys());
        // A host may answer although it is cut off from its own region, so each call tries them in another order.
        let order = RandomState::new();
        hosts.sort_by_key(|host| order.hash_one(host));
        let (mut attempts, mut failure) = (JoinSet::new(), io::Error::other("the region has no host"));
        loop {
            if let Some(host) = hosts.pop() {
                let (link, host, service) = (self.clone(), foreign_host(region, &host), service.clone());
                attempts.spawn(async move { link.dial(&host, &service).await });
            }
            match timeout(REGION_ATTEMPT_DELAY, attempts.join_next()).await {
                Ok(Some(attempt)) => match attempt? {
                    Ok(stream) => return Ok(stream),
                    Err(error) => failure = error,
                },
                Ok(None) => return Err(failure),
                // The slow attempt continues beside the next one.
                Err(_) => {}
            }
        }
    }

    /// Authenticates and authorizes the client of a socket whose route has been read.
    pub async fn accept(&self, socket: TcpStream, route: Route) -> io::Result<Stream> {
        let limit = handshake_timeout(route.region.as_deref());
        timeout(limit, Box::pin(self.accept_route(socket, route))).await?
    }

    /// Returns once the client of an accepted connection has lost its right to it, because its host or its region was removed.
    pub fn revocation(&self, stream: &Stream) -> impl Future<Output = Refusal> + use<> {
        let (link, peer, service) = (self.clone(), stream.peer.clone(), stream.service.clone());
        async move {
            loop {
                sleep(MEMBERSHIP_POLL).await;
                match link.authorize(&peer, &service) {
                    Ok(Err(refusal)) => return refusal,
                    Ok(Ok(())) => {}
                    Err(error) => tracing::debug!(%error, "hosts.read: open connections are kept"),
                }
            }
        }
    }

    pub(crate) fn credentials(&self) -> io::Result<Credentials> {
        Credentials::load(&self.folder, self.role)
    }

    /// The credentials for a peer in this region or in another one, and the cluster ID that its certificate must name.
    fn credentials_for(&self, region: Option<PeerRegion>) -> io::Result<(Credentials, String)> {
        let mut credentials = self.credentials()?;
        let cluster = match region {
            Some(region) => credentials.trust_only(&region.trusted).map(|()| region.cluster)?,
            None => credentials.identity.cluster.clone(),
        };
        Ok((credentials, cluster))
    }

    fn peer_region(&self, name: &str) -> io::Result<PeerRegion> {
        (self.regions)(name)?.ok_or_else(|| Refusal::NotPeer(name.to_owned()).into())
    }

    /// Decides on a client whose certificate is valid. It fails if the members or the regions cannot be read.
    fn authorize(&self, peer: &Identity, service: &Service) -> io::Result<Result<(), Refusal>> {
        Ok(match peer.region() {
            Some(name) => peer.authorize_foreign(service, name, (self.regions)(name)?),
            None => peer.authorize_member(service, &(self.members)()?),
        })
    }

    pub(crate) async fn dial_route(&self, host: &str, mut route: Route) -> io::Result<Stream> {
        let (region, member) = split_host(host);
        let region = region.map(|name| self.peer_region(name)).transpose()?;
        let (address, limit) = match &region {
            Some(region) => (region.hosts.get(member).cloned(), REGION_CONNECT_TIMEOUT),
            None => ((self.members)()?.remove(member), CONNECT_TIMEOUT),
        };
        let address = address.ok_or_else(|| Refusal::NotMember(host.to_owned()))?;
        let mut socket = prepare(connect(address, limit).await?)?;
        route.region = region.as_ref().map(|region| region.own_region.clone());
        message::write(&mut socket, &route).await?;
        let (credentials, cluster) = self.credentials_for(region)?;
        let peer = Identity {
            cluster,
            host: host.to_owned(),
            role: Role::serving(&route.service),
        };
        let name = ServerName::try_from(dns_name(&peer.cluster, member, peer.role)).map_err(io::Error::other)?;
        let tls = credentials.connector()?.connect(name, socket).await.map_err(explain)?;
        let mut stream = Stream {
            tls: Box::new(tls.into()),
            peer,
            service: route.service.clone(),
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
        let region = route.region.as_deref().map(|name| self.peer_region(name)).transpose()?;
        let (credentials, cluster) = self.credentials_for(region)?;
        let acceptor = credentials.acceptor(Clients::Authenticated)?;
        let tls = acceptor.accept(prepare(socket)?).await.map_err(explain)?;
        let chain = tls.get_ref().1.peer_certificates().unwrap_or_default();
        let mut peer = chain.first().and_then(Identity::of).ok_or(Refusal::WrongName)?;
        if let Some(region) = &route.region {
            peer.host = foreign_host(region, &peer.host);
        }
        let authorized = match peer.cluster == cluster {
            true => self.authorize(&peer, &route.service)?.and(common_version(&route)),
            false => Err(Refusal::OtherCluster),
        };
        let verdict = match &authorized {
            Ok(version) => Verdict::Accepted {
                route: route.clone(),
                version: *version,
            },
            Err(refusal) => Verdict::Refused {
                reason: refusal.to_string(),
            },
        };
        let mut stream = Stream {
            tls: Box::new(tls.into()),
            peer,
            service: route.service,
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

fn handshake_timeout(region: Option<&str>) -> Duration {
    region.map_or(HANDSHAKE_TIMEOUT, |_| REGION_HANDSHAKE_TIMEOUT)
}

fn common_version(route: &Route) -> Result<u32, Refusal> {
    let disjoint = Refusal::NoCommonVersion(route.versions.min..=route.versions.max, VERSIONS.min..=VERSIONS.max);
    VERSIONS.newest_common(route.versions).ok_or(disjoint)
}

/// Resolves the name, and returns the first of its addresses that answers.
async fn connect(address: (String, u16), limit: Duration) -> io::Result<TcpStream> {
    let mut attempts = JoinSet::new();
    for (index, address) in (0..ADDRESSES_MAX).zip(tokio::net::lookup_host(address).await?) {
        attempts.spawn(async move {
            if 0 < index {
                sleep(index * ATTEMPT_DELAY).await;
            }
            timeout(limit, TcpStream::connect(address)).await?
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
