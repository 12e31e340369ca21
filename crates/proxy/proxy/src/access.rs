//! Where the endpoints listen, and which clients they admit.
//!
//! Invariants:
//! - A client beyond loopback reaches no server unless its address is in an allowed network.
//! - A client of another cluster's address reaches no server, although a wildcard socket may accept it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;

use ipnet::IpNet;
use login_messages::LoginRules;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// The kernel lowers this to `net.core.somaxconn`.
const BACKLOG: i32 = 4096;

/// The default admits loopback clients only.
#[derive(Clone, Debug, Default)]
pub struct Access {
    /// The addresses on which each endpoint listens in addition to its loopback address.
    pub listen: Vec<IpAddr>,
    /// The part that changes while the proxy runs.
    pub admission: watch::Sender<Admission>,
    /// Whether clients beyond loopback may log in without TLS.
    pub allows_plaintext: bool,
}

/// Which clients are admitted, and to which endpoint. A change affects only new connections.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Admission {
    /// The networks whose clients may try to log in.
    pub allow: Vec<IpNet>,
    /// Whether a client must also be in a private range.
    pub is_private: bool,
    /// Further addresses, each with the port of the endpoint that it belongs to, if any. The cluster endpoint listens on them.
    pub aliases: BTreeMap<SocketAddr, Option<u16>>,
    /// Those of the reader endpoint.
    pub reader_addresses: BTreeSet<IpAddr>,
    /// The networks in which only the aliases belong to this cluster.
    pub reserved: Vec<IpNet>,
    /// What the endpoints of DB proxies require, by their ports.
    pub rules: BTreeMap<u16, Arc<LoginRules>>,
}

/// An endpoint could not listen.
#[derive(Debug, thiserror::Error)]
#[error("listen on {address}: {error}")]
pub struct ListenError {
    /// The address and port.
    pub address: String,
    /// The kernel's reason.
    pub error: io::Error,
}

impl Access {
    pub(crate) fn admits(&self, client: IpAddr) -> bool {
        let admission = self.admission.borrow();
        let is_allowed = || admission.allow.iter().any(|network| network.contains(&client));
        client.is_loopback() || (is_allowed() && (!admission.is_private || is_private(client)))
    }

    /// The port of the endpoint that serves the clients of this local address.
    pub(crate) fn endpoint_at(&self, local: SocketAddr) -> io::Result<u16> {
        let admission = self.admission.borrow();
        let is_reserved = || admission.reserved.iter().any(|network| network.contains(&local.ip()));
        let port = admission.aliases.get(&local).copied();
        let port = port.unwrap_or_else(|| (!is_reserved()).then_some(local.port()));
        port.ok_or_else(|| io::Error::other(format!("no endpoint has the address {local}")))
    }

    pub(crate) fn is_of_readers(&self, local: SocketAddr) -> bool {
        let admission = self.admission.borrow();
        admission.reader_addresses.contains(&local.ip()) && admission.aliases.contains_key(&local)
    }

    /// What the endpoint with this port requires of a login, if it belongs to a DB proxy.
    pub(crate) fn rules(&self, port: u16) -> Option<Arc<LoginRules>> {
        self.admission.borrow().rules.get(&port).cloned()
    }

    /// The aliases that belong to an endpoint.
    fn aliases(&self) -> Vec<SocketAddr> {
        let admission = self.admission.borrow();
        let used = admission.aliases.iter().filter(|(_, target)| target.is_some());
        used.map(|(alias, _)| *alias).collect()
    }

    /// Opens all sockets of the endpoint that has this loopback address.
    pub fn bind(&self, loopback: SocketAddr) -> Result<Vec<std::net::TcpListener>, ListenError> {
        let bind = |ip| {
            let address = SocketAddr::new(ip, loopback.port());
            listen(address).map_err(|error| ListenError {
                address: address.to_string(),
                error,
            })
        };
        self.addresses(&[loopback.ip()]).into_iter().map(bind).collect()
    }

    /// A wildcard replaces the other addresses of its family, because the kernel refuses to bind both.
    fn addresses(&self, own: &[IpAddr]) -> Vec<IpAddr> {
        let mut addresses = [&self.listen[..], own].concat();
        addresses.sort_unstable();
        addresses.dedup_by(|next, kept| next == kept || (kept.is_unspecified() && kept.is_ipv4() == next.is_ipv4()));
        addresses
    }
}

/// Whether an address is not routed on the internet: RFC 1918, 3927, 4193, 4291 and 6598.
pub fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => {
            address.is_private() || address.is_link_local() || matches!(address.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(address) => address.is_unique_local() || address.is_unicast_link_local(),
    }
}

fn listen(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let family = if address.is_ipv4() {
        AddressFamily::INET
    } else {
        AddressFamily::INET6
    };
    let socket = rustix::net::socket_with(
        family,
        SocketType::STREAM,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;
    sockopt::set_socket_reuseaddr(&socket, true)?;
    if address.is_ipv6() {
        // An IPv4 client must not appear as `::ffff:a.b.c.d`, which no IPv4 rule matches.
        sockopt::set_ipv6_v6only(&socket, true)?;
    }
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// The listening sockets of one endpoint.
pub(crate) struct Listeners {
    sockets: Vec<TcpListener>,
    loopback: IpAddr,
    pub(crate) port: u16,
    /// They are the cluster endpoint's, which also accepts the clients of the aliases.
    pub(crate) has_aliases: bool,
}

impl Listeners {
    pub(crate) fn bind(loopback: &str, access: &Access) -> Result<Listeners, ListenError> {
        let failed = |error| ListenError {
            address: loopback.to_owned(),
            error,
        };
        let address: SocketAddr = loopback.parse().map_err(io::Error::other).map_err(failed)?;
        let sockets = access.bind(address)?.into_iter().map(TcpListener::from_std);
        Ok(Listeners {
            sockets: sockets.collect::<io::Result<_>>().map_err(failed)?,
            loopback: address.ip(),
            port: address.port(),
            has_aliases: false,
        })
    }

    /// Listens on the addresses of `access`, or on loopback alone. A socket that stays keeps the connections in its backlog.
    pub(crate) fn set_public(&mut self, access: &Access, is_public: bool) -> io::Result<()> {
        let aliases = if self.has_aliases { access.aliases() } else { Vec::new() };
        let (beside, mut missing): (Vec<_>, Vec<_>) = aliases.into_iter().partition(|alias| alias.port() == self.port);
        let own = Vec::from_iter(beside.iter().map(SocketAddr::ip).chain([self.loopback]));
        let own = if is_public { access.addresses(&own) } else { own };
        missing.extend(own.into_iter().map(|address| SocketAddr::new(address, self.port)));
        missing.retain(|address| is_public || address.ip().is_loopback());
        self.sockets.retain(|socket| {
            let own = socket.local_addr().ok();
            missing.extract_if(.., |address| Some(*address) == own).count() != 0
        });
        let mut outcome = Ok(());
        for address in missing {
            match listen(address).and_then(TcpListener::from_std) {
                Ok(socket) => self.sockets.push(socket),
                Err(error) => outcome = Err(io::Error::other(format!("{address}: {error}"))),
            }
        }
        outcome
    }

    /// The sockets take turns, so that a busy one does not hide the others. Cancel-safe.
    pub(crate) async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        if !self.sockets.is_empty() {
            self.sockets.rotate_left(1);
        }
        local_requests::accept(|| {
            std::future::poll_fn(|context| {
                let mut polled = self.sockets.iter().map(|socket| socket.poll_accept(context));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> Vec<T> {
        text.split_whitespace().map(|word| word.parse().unwrap()).collect()
    }

    #[test]
    fn only_loopback_and_allowed_networks_are_admitted() {
        let admitted = |allow| {
            let access = Access::default();
            access.admission.send_modify(|admission| admission.allow = list(allow));
            let mut clients: Vec<IpAddr> = list("127.0.0.9 ::1 192.0.2.3 192.0.2.4 2001:db8::1");
            clients.retain(|client| access.admits(*client));
            clients
        };
        assert_eq!(admitted(""), list::<IpAddr>("127.0.0.9 ::1"));
        assert_eq!(admitted("192.0.2.0/30"), list::<IpAddr>("127.0.0.9 ::1 192.0.2.3"));
        assert_eq!(admitted("::/0"), list::<IpAddr>("127.0.0.9 ::1 2001:db8::1"));
    }

    #[test]
    fn a_private_cluster_admits_no_public_address_that_is_allowed() {
        let access = Access::default();
        access
            .admission
            .send_modify(|admission| (admission.allow, admission.is_private) = (list("0.0.0.0/0 ::/0"), true));
        let mut clients: Vec<IpAddr> = list("10.1.2.3 100.64.0.1 fd00::1 100.128.0.1 172.32.0.1 192.0.2.3 2001:db8::1");
        clients.retain(|client| access.admits(*client));
        assert_eq!(clients, list::<IpAddr>("10.1.2.3 100.64.0.1 fd00::1"));
    }

    #[test]
    fn loopback_is_always_served_and_no_address_is_bound_twice() {
        for (listen, bound) in [
            ("", "127.0.0.1"),
            ("192.0.2.1 127.0.0.1 192.0.2.1", "127.0.0.1 192.0.2.1"),
            ("::1 192.0.2.1 0.0.0.0", "0.0.0.0 ::1"),
            ("::1 ::", "127.0.0.1 ::"),
        ] {
            let access = Access {
                listen: list(listen),
                ..Access::default()
            };
            assert_eq!(access.addresses(&list("127.0.0.1")), list::<IpAddr>(bound));
        }
    }
}
