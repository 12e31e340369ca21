//! Another host: whether it is reachable, and the idle tunnels to it.
//!
//! Silence is detected on a connection of its own, by the kernel's acknowledgements. A busy gateway or a daemon that does not read is
//! therefore not mistaken for a dead host.

use std::cell::{Cell, RefCell};
use std::io;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use host_link::{HostLink, Service, Stream, message};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::{Notify, Semaphore, watch};

use crate::config::{
    HEARTBEAT_BYTES, HEARTBEAT_INTERVAL, IDLE_TUNNELS_MAX, INCOMING_MAX, LINK_TRIAL, RETRANSMISSION_DELAY, SILENCE_MAX,
    TUNNEL_AGE_MAX,
};
use crate::metrics::TUNNELS_OPENED;
use crate::routes::Target;
use crate::tunnel;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Connected,
    /// There is no heartbeat connection, but dialling would not have to wait for a timeout, as far as is known.
    Disconnected,
    Silent,
    /// Connections succeed, but soon time out. Using them would let the metadata store keep a leader that cannot replicate.
    Lossy,
}

pub(crate) struct Peer {
    name: String,
    link: HostLink,
    contact: Cell<Contact>,
    /// Where its last connection came from.
    pub(crate) source: Cell<Option<IpAddr>>,
    /// Each with the time at which it was opened.
    idle: RefCell<Vec<(Stream, Instant)>>,
    /// Notified when the heartbeat connection breaks.
    lost: Notify,
    /// Notified when the link is found to be lossy.
    pub(crate) lossy: Notify,
    is_removed: watch::Sender<bool>,
    /// Limits the connections that it has open to this gateway.
    pub(crate) incoming: Semaphore,
}

impl Peer {
    /// Monitors the host until [`Peer::remove`] is called.
    pub(crate) fn start(name: &str, link: &HostLink) -> Rc<Peer> {
        let peer = Rc::new(Peer {
            name: name.to_owned(),
            link: link.clone(),
            contact: Cell::new(Contact::Disconnected),
            source: Cell::default(),
            idle: RefCell::default(),
            lost: Notify::new(),
            lossy: Notify::new(),
            is_removed: watch::Sender::new(false),
            incoming: Semaphore::new(INCOMING_MAX),
        });
        let monitored = peer.clone();
        tokio::task::spawn_local(async move { monitored.while_member(monitored.monitor()).await });
        peer
    }

    /// Ends all connections with the host.
    pub(crate) fn remove(&self) {
        self.is_removed.send_replace(true);
    }

    pub(crate) fn is_lossy(&self) -> bool {
        self.contact.get() == Contact::Lossy
    }

    pub(crate) fn is_reachable(&self) -> bool {
        self.contact.get() == Contact::Connected
    }

    /// Runs `work` until the host is removed.
    pub(crate) async fn while_member<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut is_removed = self.is_removed.subscribe();
        tokio::select! {
            result = work => result,
            _ = is_removed.wait_for(|is_removed| *is_removed) => Err(io::Error::other("the host was removed")),
        }
    }

    /// Runs `work` until the host is removed or becomes unreachable.
    pub(crate) async fn while_reachable<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        if self.is_lossy() {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        tokio::select! {
            biased;
            result = self.while_member(work) => result,
            () = self.lost.notified() => Err(io::ErrorKind::HostUnreachable.into()),
        }
    }

    /// Relays a local connection to a socket of the host.
    pub(crate) async fn forward(&self, socket: UnixStream, target: &Target) -> io::Result<()> {
        if self.contact.get() == Contact::Silent {
            return Err(io::ErrorKind::HostUnreachable.into());
        }
        let relay = async {
            let (mut tunnel, opened_at) = self.take_tunnel().await?;
            message::write(&mut tunnel, target).await?;
            tunnel::relay(&mut tunnel, socket).await?;
            let mut idle = self.idle.borrow_mut();
            if idle.len() < IDLE_TUNNELS_MAX && opened_at.elapsed() < TUNNEL_AGE_MAX {
                idle.push((tunnel, opened_at));
            }
            Ok(())
        };
        self.while_reachable(relay).await
    }

    async fn take_tunnel(&self) -> io::Result<(Stream, Instant)> {
        let reusable = std::iter::from_fn(|| self.idle.borrow_mut().pop()).find(|(idle, _)| tunnel::is_open(idle));
        if let Some(reusable) = reusable {
            return Ok(reusable);
        }
        let tunnel = self.link.dial(&self.name, &Service::Tunnel).await?;
        tunnel.set_user_timeout(None)?;
        TUNNELS_OPENED.increment();
        Ok((tunnel, Instant::now()))
    }

    async fn monitor(&self) -> io::Result<!> {
        use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
        let (mut last_reason, mut has_timed_out) = (String::new(), false);
        loop {
            let mut connected_at = None;
            let Err(error) = self.send_heartbeats(&mut connected_at, has_timed_out).await;
            let is_silent = matches!(error.kind(), HostUnreachable | NetworkUnreachable | TimedOut);
            let contact = match connected_at {
                _ if !is_silent => Contact::Disconnected,
                Some(at) if at.elapsed() < LINK_TRIAL => Contact::Lossy,
                _ => Contact::Silent,
            };
            has_timed_out = is_silent && connected_at.is_some();
            let previous = self.contact.replace(contact);
            if previous == Contact::Connected || (is_silent && previous != contact) {
                self.idle.borrow_mut().clear();
                self.lost.notify_waiters();
                if contact == Contact::Lossy {
                    self.lossy.notify_waiters();
                }
            }
            if previous != contact || (!is_silent && error.to_string() != last_reason) {
                tracing::warn!(host = self.name, %error, "host.unreachable");
                last_reason = error.to_string();
            }
            tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    /// `has_timed_out` says that the previous connection has just done so.
    async fn send_heartbeats(&self, connected_at: &mut Option<Instant>, has_timed_out: bool) -> io::Result<!> {
        let dialed_at = Instant::now();
        let mut stream = self.link.dial(&self.name, &Service::Heartbeat).await?;
        // If the next one succeeds without a retransmission, the link has lost only some packets.
        if has_timed_out
            && dialed_at.elapsed() < RETRANSMISSION_DELAY
            && self.contact.replace(Contact::Lossy) != Contact::Lossy
        {
            tracing::warn!(
                host = self.name,
                "host.lossy: the link is not used until it has worked for a while"
            );
            self.lossy.notify_waiters();
        }
        stream.set_user_timeout(Some(SILENCE_MAX))?;
        let (began, mut sizes) = (*connected_at.insert(Instant::now()), HEARTBEAT_BYTES);
        loop {
            let is_on_trial = self.is_lossy() && began.elapsed() < LINK_TRIAL;
            if !is_on_trial && self.contact.replace(Contact::Connected) != Contact::Connected {
                tracing::info!(host = self.name, "host.connect");
            }
            stream.write_all(&vec![0; sizes[0]]).await?;
            sizes.rotate_left(1);
            stream.flush().await?;
            // The peer sends nothing. Reading notices the end of the connection at once.
            if let Ok(read) = tokio::time::timeout(HEARTBEAT_INTERVAL, stream.read_u8()).await {
                read?;
            }
            self.idle
                .borrow_mut()
                .retain(|(_, opened_at)| opened_at.elapsed() < TUNNEL_AGE_MAX);
        }
    }
}
