//! Where a client comes from, if that is not 127.0.0.1. Its backend asks for this before it consults `pg_hba.conf`.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use login_messages::LoginRules;
use tokio::net::{TcpSocket, TcpStream};

use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;

/// Both ends of the client's connection.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) client: SocketAddr,
    pub(crate) endpoint: SocketAddr,
    /// Only a client beyond loopback has one.
    pub(crate) login: Option<Arc<PendingLogin>>,
    /// Only a client of another host has one.
    pub(crate) relayed: Option<Arc<Relayed>>,
    /// Only a client of a DB proxy has them.
    pub(crate) rules: Option<Arc<LoginRules>>,
    /// It is decided for each connection to a backend.
    pub(crate) is_read_only: bool,
}

impl Origin {
    /// `None` for 127.0.0.1 on this host, which is the address that PostgreSQL sees anyway, unless there are rules.
    pub(crate) fn of(
        stream: &TcpStream,
        relayed: Option<&Arc<Relayed>>,
        rules: Option<Arc<LoginRules>>,
    ) -> io::Result<Option<Origin>> {
        let (client, endpoint) = match relayed {
            Some(relayed) => (relayed.connection.client, relayed.connection.endpoint),
            None => (stream.peer_addr()?, stream.local_addr()?),
        };
        Ok(
            (client.ip() != Ipv4Addr::LOCALHOST || relayed.is_some() || rules.is_some()).then_some(Origin {
                client,
                endpoint,
                login: None,
                relayed: relayed.cloned(),
                rules,
                is_read_only: false,
            }),
        )
    }
}

/// Connects to PostgreSQL from an address that tells the backend something about its client. `source` gives one of 256 such addresses.
pub(crate) async fn connect_from(source: fn(u8) -> IpAddr, server: &str) -> io::Result<TcpStream> {
    // The kernel does not reuse the port of a bound socket during TIME_WAIT, so a single address would run out of ports.
    static NEXT: AtomicU8 = AtomicU8::new(0);
    let socket = TcpSocket::new_v4()?;
    socket.bind(SocketAddr::new(source(NEXT.fetch_add(1, Ordering::Relaxed)), 0))?;
    socket.connect(server.parse().map_err(io::Error::other)?).await
}
