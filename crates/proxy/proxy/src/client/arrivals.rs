//! Serves what other proxies bring to an endpoint: their clients, their cancel requests, and the clients of a predecessor.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use metadata_store::message::Instance;
use pg_session::{DetachedSession, fields};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use wire_format::handover::CancelKey;

use super::attachment::Next;
use super::detached::Detached;
use super::{Endpoint, Protocol};
use crate::boxed::boxed;
use crate::hosts::keeper::Deposit;
use crate::hosts::link::{Connection, Frame, Link, unexpected};
use crate::hosts::peers::{Arrival, OPEN_TIMEOUT, Tunnel, becomes};
use crate::hosts::relay::{Relay, Relayed};
use crate::hosts::topology::Liveness;
use crate::metrics::RELAYED;
use crate::mysql_file::decode_key;
use crate::pooled_session::Notes;
use crate::shutdown::TRANSACTION_GRACE;
use crate::startup::{Startup, StartupError};

/// How long a client waits for this proxy to agree on its instance. The other proxy may have learnt of a change first.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(500);
const AGREEMENT_PAUSE: Duration = Duration::from_millis(10);

/// A session that another host has sent.
#[allow(clippy::large_enum_variant, reason = "it is taken apart at once")]
enum Arrived {
    Postgresql((Notes, DetachedSession)),
    Mysql(CancelKey, innodb_session::DetachedSession),
}

impl Endpoint {
    pub(crate) async fn serve_arrival(&self, arrival: Arrival) -> Result<(), StartupError> {
        let role = match &arrival {
            Arrival::Orphan { client, .. } | Arrival::Kept(Deposit { client, .. }) => self.role(client)?,
            Arrival::Client { .. } | Arrival::Cancel(..) | Arrival::Aliased(..) => None,
        };
        match role {
            Some(role) => boxed(role.serve(boxed(self.take_arrival(arrival)))).await,
            None => self.take_arrival(arrival).await,
        }
    }

    async fn take_arrival(&self, arrival: Arrival) -> Result<(), StartupError> {
        match arrival {
            Arrival::Client {
                tunnel,
                instance,
                host_address,
            } => self.relay(tunnel, &instance, host_address).await,
            Arrival::Aliased(client, _place) => boxed(self.serve(client, true)).await,
            Arrival::Cancel(mut link, request) => {
                let request = Startup::of(request).filter(Startup::is_cancel).ok_or_else(unexpected)?;
                if !self.cancel_pooled(&request).await {
                    self.cancel_on_instances(&request).await;
                }
                link.queue(&Frame::Accepted);
                Ok(timeout(OPEN_TIMEOUT, link.flush()).await.map_err(io::Error::from)??)
            }
            Arrival::Orphan {
                client,
                line,
                file,
                key,
                instance,
            } => Ok(boxed(self.adopt_mysql(client, line, file, key, instance)).await?),
            Arrival::Kept(deposit) if self.protocol == Protocol::Mysql => Ok(boxed(self.collect_mysql(deposit)).await?),
            Arrival::Kept(Deposit { client, state }) => {
                let [notes, session, input] = fields::take(&mut &state[..]).ok_or_else(unexpected)?;
                let (notes, session) = decode(notes, session)?;
                let pooled = self.register(notes, client.peer_addr().ok());
                pooled.note_detached(&session);
                let kept = Detached::with_input(TcpStream::from_std(client)?, session, input.to_vec());
                drop(state);
                self.watch(Next::Detached(kept), pooled).await
            }
        }
    }

    /// Serves a client of another host until it ends or returns there.
    async fn relay(
        &self,
        Tunnel { mut link, contact }: Tunnel,
        instance: &str,
        host_address: IpAddr,
    ) -> Result<(), StartupError> {
        if self.protocol == Protocol::Postgresql && self.pools.is_none() {
            return Err(io::Error::other("a client of another host needs handover_socket").into());
        }
        let instance = timeout(AGREEMENT_TIMEOUT, self.local_instance(instance))
            .await
            .map_err(io::Error::from)?;
        link.queue(&Frame::Accepted);
        let (connection, session) = timeout(OPEN_TIMEOUT, beginning(&mut link, self.protocol))
            .await
            .map_err(io::Error::from)??;
        let (mut relay, socket) = Relay::new(link, instance, as_presented(connection, host_address, self.protocol))?;
        let (client, _counted) = (relay.client.clone(), RELAYED.hold());
        let mut serving = pin!(async {
            match session {
                Some(Arrived::Postgresql((notes, session))) => self.resume(socket, &client, notes, session).await,
                Some(Arrived::Mysql(key, session)) => {
                    self.end_previous_copy(key).await?;
                    Ok(boxed(self.resume_mysql(socket, &client, key, session)).await?)
                }
                None => self.serve_from(socket, true, Some(&client)).await,
            }
        });
        let mut is_lost = pin!(becomes(contact, Liveness::Lost));
        let is_stopping = async {
            self.shutdown.begun().await;
            client.recall();
            sleep(TRANSACTION_GRACE).await;
        };
        tokio::select! {
            biased;
            served = &mut serving => return tokio::select! {
                finished = relay.finish() => served.and(finished.map_err(StartupError::from)),
                () = is_lost => served,
            },
            Err(error) = relay.run() => tracing::debug!(%error, "proxy.relay"),
            () = &mut is_lost => {}
            () = is_stopping => {}
        }
        // The session may go on elsewhere, so this copy must release its locks.
        drop(relay);
        if let Some(key) = client.key() {
            self.handovers.pooled_sessions.abandon(key);
        }
        serving.await
    }

    /// Waits until the instance of this name runs here and serves this endpoint.
    async fn local_instance(&self, name: &str) -> Instance {
        loop {
            let mut instances = self.instances().into_iter();
            if let Some(found) = instances.find(|known| known.name == name && self.peers.host_of(known).is_none()) {
                return found;
            }
            self.asking.notify_one();
            sleep(AGREEMENT_PAUSE).await;
        }
    }

    /// After a failed tunnel, this host may still have the previous copy of a session.
    async fn end_previous_copy(&self, key: CancelKey) -> io::Result<()> {
        let is_unique = async {
            while self.handovers.pooled_sessions.abandon(key) {
                sleep(AGREEMENT_PAUSE).await;
            }
        };
        Ok(timeout(self.hold, is_unique).await?)
    }

    async fn resume(
        &self,
        socket: TcpStream,
        client: &Arc<Relayed>,
        mut notes: Notes,
        session: DetachedSession,
    ) -> Result<(), StartupError> {
        self.end_previous_copy(notes.key).await?;
        (notes.instance, notes.relayed) = (client.instance.clone(), Some(client.clone()));
        let pooled = self.register(notes, None);
        pooled.announce(&session)?;
        pooled.note_detached(&session);
        self.watch(Next::Detached(Detached::new(socket, session)), pooled).await
    }
}

async fn beginning(link: &mut Link, protocol: Protocol) -> io::Result<(Connection, Option<Arrived>)> {
    match link.receive().await? {
        Frame::Begin { connection, .. } => Ok((connection, None)),
        Frame::Notes(notes) => match link.receive().await? {
            Frame::Begin { connection, session } => {
                let decoded = match protocol {
                    Protocol::Postgresql => decode(&notes, &session).map(Arrived::Postgresql),
                    Protocol::Mysql => innodb_session::DetachedSession::decode(&session)
                        .and_then(|session| Ok(Arrived::Mysql(decode_key(&notes)?, session))),
                };
                if decoded.is_err() {
                    // Otherwise the other proxy would try again.
                    link.queue(&Frame::Closed);
                    while link.receive().await.is_ok() {}
                }
                Ok((connection, Some(decoded?)))
            }
            _ => Err(unexpected()),
        },
        _ => Err(unexpected()),
    }
}

fn decode(notes: &[u8], session: &[u8]) -> io::Result<(Notes, DetachedSession)> {
    let decoded = DetachedSession::decode(session, SystemTime::now())
        .and_then(|session| Ok((Notes::decode(notes).ok_or_else(unexpected)?, session)));
    decoded.inspect_err(|error| tracing::warn!(%error, "proxy.resume: closing the client"))
}

/// The addresses that the server sees. A loopback client of another host must not pass for a local one. MariaDB sees that host's
/// address. PostgreSQL applies its loopback rules, but refuses `trust` and `ident` because the endpoint is not on loopback.
fn as_presented(mut connection: Connection, host_address: IpAddr, protocol: Protocol) -> Connection {
    if connection.client.ip().is_loopback() {
        let host_address = Some(host_address.to_canonical()).filter(|address| !address.is_loopback());
        connection
            .endpoint
            .set_ip(host_address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()));
        if protocol == Protocol::Mysql {
            connection.client.set_ip(connection.endpoint.ip());
        }
    }
    connection
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loopback_client_of_another_host_never_looks_local() {
        let seen = |client: &str, host: &str, protocol| {
            let client = client.parse().unwrap();
            let connection = Connection {
                client,
                endpoint: client,
                requires_tls: false,
                keeps_mysql_sessions: true,
            };
            let seen = as_presented(connection, host.parse().unwrap(), protocol);
            format!("{} {}", seen.client.ip(), seen.endpoint.ip())
        };
        assert_eq!(seen("192.0.2.9:1", "192.0.2.1", Protocol::Mysql), "192.0.2.9 192.0.2.9");
        assert_eq!(seen("[::1]:1", "192.0.2.1", Protocol::Mysql), "192.0.2.1 192.0.2.1");
        assert_eq!(
            seen("127.0.0.1:1", "192.0.2.1", Protocol::Postgresql),
            "127.0.0.1 192.0.2.1"
        );
        assert_eq!(
            seen("127.0.0.1:1", "::ffff:127.0.0.1", Protocol::Mysql),
            "0.0.0.0 0.0.0.0"
        );
    }
}
