//! The proxies of the other hosts: connections to and from them, and heartbeats.
//!
//! A host of another region is a peer only while it has the writer or shares a tunnel with this one. Its silence never cuts this host off.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use metadata_store::message::Instance;
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use wire_format::handover::CancelKey;

use super::keeper::Deposit;
use super::link::{CHUNK_BYTES, Frame, Link, Purpose, Stream, unexpected};
use super::regions::{Regions, foreign_region, name_within_region};
use super::topology::{Contact, Disadvantage, HEARTBEAT_PAUSE, Liveness, Topology};
use crate::lock::locked;
use crate::mysql_file::MysqlFile;

/// How long the other proxy may take for its first frames.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// A connection for heartbeats is replaced after this silence, because TCP retransmits ever more rarely.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a failed attempt, each of which costs a TLS handshake.
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// Connections that wait for one endpoint.
const ARRIVALS_MAX: usize = 128;

/// A connection that is being made.
pub type Dialling = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// How the proxy reaches other hosts.
pub struct Network {
    /// `None` as long as there is one host.
    pub topology: watch::Receiver<Option<Topology>>,
    /// `None` unless the cluster is a member of a global database.
    pub regions: watch::Receiver<Option<Regions>>,
    /// Connects to this cluster's proxy on the host with this name.
    pub dial: Box<dyn Fn(&str) -> Dialling + Send + Sync>,
    /// Where [`keeper::serve`](super::keeper::serve) listens.
    pub keeper_socket: PathBuf,
    /// A file that exists during a rolling upgrade, in which a single host has a keeper, too.
    pub upgrade_marker: PathBuf,
}

/// A connection from the proxy of another host.
pub struct Incoming {
    /// The name in its certificate.
    pub host: String,
    /// Where the connection comes from.
    pub address: IpAddr,
    /// The connection.
    pub stream: Box<dyn Stream>,
}

/// A connection for one client, at either end.
pub(crate) struct Tunnel {
    pub(crate) link: Link,
    /// It changes only with its [`Liveness`].
    pub(crate) contact: watch::Receiver<Contact>,
}

/// What reaches an endpoint other than through its port.
pub(crate) enum Arrival {
    Client {
        tunnel: Tunnel,
        instance: String,
        host_address: IpAddr,
    },
    Cancel(Link, Vec<u8>),
    /// A client of the previous proxy of this host.
    Kept(Deposit),
    /// One that has stayed with its MariaDB server, and the new connection to that server's library.
    Orphan {
        client: std::net::TcpStream,
        line: UnixStream,
        file: MysqlFile,
        key: CancelKey,
        instance: Instance,
    },
    /// A client that has connected at this endpoint's alias, with its place among the cluster endpoint's connections.
    Aliased(TcpStream, OwnedSemaphorePermit),
}

/// See the module.
pub(crate) struct Peers {
    pub(crate) network: Network,
    pub(crate) store_answers: AtomicBool,
    /// Whether the endpoints accept clients beyond loopback.
    pub(crate) is_public: watch::Sender<bool>,
    writer: watch::Receiver<Option<Instance>>,
    /// The port of the cluster endpoint, which differs between regions.
    cluster_port: u16,
    contacts: Mutex<HashMap<String, watch::Sender<Contact>>>,
    /// For a tunnel within this process. It never becomes silent.
    own_contact: watch::Sender<Contact>,
    endpoints: Mutex<HashMap<u16, mpsc::Sender<Arrival>>>,
}

/// Returns once a host has been silent for this long, or was removed.
pub(crate) async fn becomes(mut contact: watch::Receiver<Contact>, liveness: Liveness) {
    drop(contact.wait_for(|contact| liveness <= contact.liveness()).await);
}

impl Peers {
    pub(crate) fn new(network: Network, writer: watch::Receiver<Option<Instance>>, cluster_port: u16) -> Arc<Peers> {
        let is_public = network
            .topology
            .borrow()
            .as_ref()
            .is_none_or(|topology| topology.has_endpoint_role);
        Arc::new(Peers {
            network,
            store_answers: AtomicBool::new(true),
            is_public: watch::Sender::new(is_public),
            writer,
            cluster_port,
            contacts: Mutex::default(),
            own_contact: watch::Sender::default(),
            endpoints: Mutex::default(),
        })
    }

    /// Whether the cluster spans hosts.
    pub(crate) fn exist(&self) -> bool {
        self.network.topology.borrow().is_some()
    }

    /// Whether another process holds this proxy's clients while it restarts.
    pub(crate) fn have_keeper(&self) -> bool {
        self.exist() || self.network.upgrade_marker.exists()
    }

    /// `None` if the instance runs here.
    pub(crate) fn host_of(&self, instance: &Instance) -> Option<String> {
        if foreign_region(&instance.name).is_some() {
            return Some(instance.address.clone());
        }
        self.network
            .topology
            .borrow()
            .as_ref()?
            .remote_instances
            .get(&instance.name)
            .cloned()
    }

    /// Whether this is a secondary region without readers.
    pub(crate) fn is_region_headless(&self) -> bool {
        let regions = self.network.regions.borrow();
        regions
            .as_ref()
            .is_some_and(|regions| regions.is_secondary() && !regions.has_readers)
    }

    /// Whether the writer runs on this host and, among several hosts, can commit.
    pub(crate) fn has_writer(&self) -> bool {
        let is_working = self
            .network
            .topology
            .borrow()
            .iter()
            .all(|topology| topology.has_working_writer);
        is_working
            && self
                .writer
                .borrow()
                .as_ref()
                .is_some_and(|writer| self.host_of(writer).is_none())
    }

    pub(crate) fn silent_count(&self) -> usize {
        let contacts = self.local_contacts().into_values();
        contacts.filter(|contact| contact.liveness() != Liveness::Heard).count()
    }

    /// The other hosts of this region.
    fn local_contacts(&self) -> HashMap<String, Contact> {
        let contacts = locked(&self.contacts);
        let local = contacts.iter().filter(|(host, _)| foreign_region(host).is_none());
        local.map(|(host, contact)| (host.clone(), *contact.borrow())).collect()
    }

    /// The writer's host, if it is in another region.
    fn foreign_writer_host(&self) -> Option<String> {
        Some(self.network.regions.borrow().as_ref()?.foreign_writer()?.address)
    }

    fn is_foreign_member(&self, host: &str) -> bool {
        let regions = self.network.regions.borrow();
        regions.as_ref().is_some_and(|regions| regions.includes(host))
    }

    /// The hosts of other regions with which heartbeats are needed.
    fn foreign_peers(&self) -> BTreeSet<String> {
        let contacts = locked(&self.contacts);
        let in_use = contacts.iter().filter(|(_, contact)| 0 < contact.receiver_count());
        let hosts = in_use.map(|(host, _)| host.clone()).chain(self.foreign_writer_host());
        hosts.filter(|host| self.is_foreign_member(host)).collect()
    }

    /// What arrives for the endpoint with this port from now on.
    pub(crate) fn arrivals(&self, port: u16) -> mpsc::Receiver<Arrival> {
        let (sender, arrivals) = mpsc::channel(ARRIVALS_MAX);
        locked(&self.endpoints).insert(port, sender);
        arrivals
    }

    /// Waits a while for the endpoint, which this proxy may not have opened yet.
    pub(crate) async fn deliver(&self, port: u16, arrival: Arrival) -> io::Result<()> {
        let delivering = async {
            loop {
                let endpoint = locked(&self.endpoints).get(&port).cloned();
                if let Some(endpoint) = endpoint
                    && let Ok(permit) = endpoint.reserve().await
                {
                    return permit.send(arrival);
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(OPEN_TIMEOUT, delivering)
            .await
            .map_err(|_| io::Error::other(format!("no endpoint has port {port}")))
    }

    /// Returns when the proxy of the instance, which may be this one, takes a client of the endpoint with this port.
    pub(crate) async fn open(&self, port: u16, instance: &Instance) -> io::Result<Tunnel> {
        let (host, instance) = (self.host_of(instance), name_within_region(&instance.name).to_owned());
        let opened = match host {
            Some(host) => self.request(&host, Purpose::Client { port, instance }).await,
            None => self.open_locally(port, instance).await,
        };
        if opened.is_err() {
            sleep(RETRY_PAUSE).await;
        }
        opened
    }

    async fn open_locally(&self, port: u16, instance: String) -> io::Result<Tunnel> {
        let ends: [_; 2] = tokio::io::duplex(CHUNK_BYTES).into();
        let [near, tunnel] = ends.map(|end| Tunnel {
            link: Link::new(Box::new(end)),
            contact: self.own_contact.subscribe(),
        });
        let host_address = Ipv4Addr::UNSPECIFIED.into();
        self.deliver(
            port,
            Arrival::Client {
                tunnel,
                instance,
                host_address,
            },
        )
        .await?;
        accepted(near).await
    }

    /// Has all proxies that may have the session carry out a cancel request, and waits for those that are not silent.
    pub(crate) async fn cancel(self: &Arc<Peers>, port: u16, request: &[u8]) {
        let mut requests = JoinSet::new();
        let foreign = self.foreign_writer_host().filter(|_| port == self.cluster_port);
        for host in self.local_contacts().into_keys().chain(foreign) {
            let (peers, request) = (self.clone(), request.to_vec());
            requests.spawn(async move {
                if let Err(error) = peers.request(&host, Purpose::Cancel { port, request }).await {
                    tracing::debug!(host, %error, "proxy.cancel");
                }
            });
        }
        requests.join_all().await;
    }

    async fn request(&self, host: &str, purpose: Purpose) -> io::Result<Tunnel> {
        let contact = self.subscribe(host)?;
        let is_silent = becomes(contact.clone(), Liveness::Silent);
        let requesting = async {
            accepted(Tunnel {
                link: self.dial(host, purpose).await?,
                contact,
            })
            .await
        };
        tokio::select! {
            biased;
            () = is_silent => Err(ErrorKind::HostUnreachable.into()),
            tunnel = timeout(OPEN_TIMEOUT, requesting) => tunnel?,
        }
    }

    async fn dial(&self, host: &str, purpose: Purpose) -> io::Result<Link> {
        let mut link = Link::new((self.network.dial)(host).await?);
        link.queue(&Frame::Open(purpose));
        Ok(link)
    }

    /// Follows the liveness of a host for a tunnel.
    fn subscribe(&self, host: &str) -> io::Result<watch::Receiver<Contact>> {
        if self.is_foreign_member(host) {
            return Ok(locked(&self.contacts).entry(host.to_owned()).or_default().subscribe());
        }
        Ok(self.contact(host)?.subscribe())
    }

    fn contact(&self, host: &str) -> io::Result<watch::Sender<Contact>> {
        let contact = locked(&self.contacts).get(host).cloned();
        contact.ok_or_else(|| io::Error::other(format!("{host} is not known to run a proxy")))
    }

    fn change_contact(&self, host: &str, change: impl FnOnce(&mut Contact)) {
        let Ok(contact) = self.contact(host) else { return };
        contact.send_if_modified(|contact| {
            let before = contact.liveness();
            change(contact);
            let has_changed = contact.liveness() != before;
            if has_changed {
                tracing::info!(host, state = ?contact.liveness(), "proxy.peer");
            }
            has_changed
        });
    }

    fn writer_host(&self) -> Liveness {
        let Some(writer) = self.writer.borrow().clone() else {
            return Liveness::Silent;
        };
        let Some(host) = self.host_of(&writer).filter(|host| foreign_region(host).is_none()) else {
            return Liveness::Heard;
        };
        self.contact(&host)
            .map_or(Liveness::Silent, |contact| contact.borrow().liveness())
    }

    /// Answers the other proxies.
    pub(crate) async fn serve(self: Arc<Peers>, mut incoming: mpsc::Receiver<Incoming>) {
        while let Some(connection) = incoming.recv().await {
            let (peers, host) = (self.clone(), connection.host.clone());
            tokio::spawn(async move {
                match peers.answer(connection).await {
                    Err(error) if error.kind() == ErrorKind::Unsupported => tracing::warn!(host, %error, "proxy.peer"),
                    Err(error) => tracing::debug!(host, %error, "proxy.peer"),
                    Ok(()) => {}
                }
            });
        }
    }

    async fn answer(&self, Incoming { host, address, stream }: Incoming) -> io::Result<()> {
        let mut link = Link::new(stream);
        let Frame::Open(purpose) = timeout(OPEN_TIMEOUT, link.receive()).await?? else {
            return Err(unexpected());
        };
        self.change_contact(&host, |contact| contact.silent_ticks = 0);
        // Another region reaches only the cluster endpoint, and only while it is a member.
        let is_admitted = || foreign_region(&host).is_none() || self.is_foreign_member(&host);
        let local_port = |port| foreign_region(&host).map_or(port, |_| self.cluster_port);
        match purpose {
            _ if !is_admitted() => Err(io::Error::other("its region is not a member of the global database")),
            Purpose::Heartbeats => {
                while is_admitted() {
                    self.receive_heartbeat(&host, &mut link).await?;
                    link.queue(&self.heartbeat());
                }
                Ok(())
            }
            Purpose::Cancel { port, request } => self.deliver(local_port(port), Arrival::Cancel(link, request)).await,
            Purpose::Client { port, instance } => {
                let tunnel = Tunnel {
                    link,
                    contact: self.subscribe(&host)?,
                };
                self.deliver(
                    local_port(port),
                    Arrival::Client {
                        tunnel,
                        instance,
                        host_address: address,
                    },
                )
                .await
            }
        }
    }

    fn reaches_writer(&self) -> bool {
        let is_working = self
            .network
            .topology
            .borrow()
            .iter()
            .all(|topology| topology.reaches_working_writer);
        is_working && self.writer_host() == Liveness::Heard
    }

    fn heartbeat(&self) -> Frame {
        Frame::Heartbeat {
            reaches_writer: self.reaches_writer(),
        }
    }

    async fn receive_heartbeat(&self, host: &str, link: &mut Link) -> io::Result<()> {
        let Frame::Heartbeat { reaches_writer } = timeout(HEARTBEAT_TIMEOUT, link.receive()).await?? else {
            return Err(unexpected());
        };
        self.change_contact(host, |contact| {
            *contact = Contact {
                silent_ticks: 0,
                reaches_writer,
            }
        });
        Ok(())
    }

    async fn send_heartbeats(self: Arc<Peers>, host: String) {
        loop {
            let Err(error) = self.keep_in_touch(&host).await;
            tracing::debug!(host, %error, "proxy.heartbeat");
            sleep(HEARTBEAT_PAUSE).await;
        }
    }

    async fn keep_in_touch(&self, host: &str) -> io::Result<!> {
        let mut link = timeout(HEARTBEAT_TIMEOUT, self.dial(host, Purpose::Heartbeats)).await??;
        loop {
            link.queue(&self.heartbeat());
            self.receive_heartbeat(host, &mut link).await?;
            sleep(HEARTBEAT_PAUSE).await;
        }
    }

    /// Exchanges heartbeats with every other proxy, and decides whether the endpoints are cut off.
    pub(crate) async fn monitor(self: Arc<Peers>) {
        let (mut tasks, mut running) = (JoinSet::new(), HashMap::<String, AbortHandle>::new());
        let (mut topologies, mut disadvantage) = (self.network.topology.clone(), Disadvantage::default());
        while let Ok(Some(topology)) = topologies.wait_for(Option::is_some).await.map(|known| known.clone()) {
            let hosts = &topology.peers | &self.foreign_peers();
            for (_, task) in running.extract_if(|host, _| !hosts.contains(host)) {
                task.abort();
            }
            locked(&self.contacts).retain(|host, _| hosts.contains(host));
            while tasks.try_join_next().is_some() {}
            for host in &hosts {
                locked(&self.contacts).entry(host.clone()).or_default();
                running
                    .entry(host.clone())
                    .or_insert_with(|| tasks.spawn(self.clone().send_heartbeats(host.clone())));
                self.change_contact(host, |contact| {
                    contact.silent_ticks = contact.silent_ticks.saturating_add(1)
                });
            }
            let contacts = Vec::from_iter(self.local_contacts().into_values());
            // A writer that only its own host reaches is about to be replaced.
            let writer = self.writer.borrow().clone();
            let writers_host = writer.and_then(|writer| self.host_of(&writer));
            let others = self
                .local_contacts()
                .into_iter()
                .filter(|(host, _)| Some(host) != writers_host.as_ref());
            let witnesses = Vec::from_iter(others.map(|(_, contact)| contact));
            let is_cut_off = disadvantage.tick(self.reaches_writer(), &witnesses)
                || topology.is_cut_off(
                    &contacts,
                    self.writer_host(),
                    self.store_answers.load(Ordering::Relaxed),
                );
            let is_public = topology.has_endpoint_role && !is_cut_off;
            if self
                .is_public
                .send_if_modified(|was| std::mem::replace(was, is_public) != is_public)
            {
                tracing::info!(accepts_remote_clients = is_public, is_cut_off, "proxy.listen");
            }
            sleep(HEARTBEAT_PAUSE).await;
        }
    }
}

async fn accepted(mut tunnel: Tunnel) -> io::Result<Tunnel> {
    match tunnel.link.receive().await? {
        Frame::Accepted => Ok(tunnel),
        _ => Err(unexpected()),
    }
}
