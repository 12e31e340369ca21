//! Clients of MariaDB. Its server speaks first, so the endpoint holds a client without a word, and then hands its socket to the
//! library in the writer (`mariadb_messages::socket::CLIENTS`). No byte of theirs reaches a port that another program may have,
//! or passes through the proxy unless the instance is on another host.
//!
//! Invariant: a client is given to a second server only when the first one has dropped it unseen.

use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd;

use mariadb_messages::socket::{CLIENTS, LOCAL_CLIENT, REMOTE_CLIENT, REMOTE_TLS_CLIENT};
use metadata_store::message::Instance;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep, timeout_at};

use super::Endpoint;
use super::forwarding::Remote;
use super::routing::{RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, Refusal, gone};
use crate::awake::AwakeLock;
use crate::boxed::boxed;
use crate::hosts::mirror::Portable;
use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::metrics::{CUT, HANDED_OVER, HELD, HOLD_SECONDS, Reason};
use crate::refusals;

/// MySQL's errors: `ER_CON_COUNT_ERROR`, `ER_SERVER_SHUTDOWN` and `ER_HOST_NOT_PRIVILEGED`.
const TOO_MANY_CONNECTIONS: u16 = 1040;
const NO_SERVER: u16 = 1053;
const HOST_NOT_ALLOWED: u16 = 1130;

/// A server that takes a client.
enum Ready {
    Local(Instance, UnixStream, AwakeLock),
    Remote(Box<Remote>),
}

impl Endpoint {
    /// Serves a client to its end.
    pub(super) async fn serve_mysql(
        &self,
        client: tokio::net::TcpStream,
        has_place: bool,
        relayed: Option<&Relayed>,
    ) -> io::Result<()> {
        let (address, requires_tls) = match relayed {
            Some(relayed) => (relayed.connection.client.ip(), relayed.connection.requires_tls),
            None => (client.peer_addr()?.ip(), !self.access.allows_plaintext),
        };
        if !has_place {
            return refuse(client, address, Refusal::without_place()).await;
        }
        if self.is_headless() {
            return refuse(client, address, Refusal::headless()).await;
        }
        let login = if address.is_loopback() {
            None
        } else {
            match self.logins.register(address) {
                Some(login) if self.start_login(&login, &client).await => Some(login),
                _ => return refuse(client, address, Refusal::too_many_logins()).await,
            }
        };
        let kind = match login {
            None => LOCAL_CLIENT,
            Some(_) if !requires_tls => REMOTE_CLIENT,
            Some(_) => REMOTE_TLS_CLIENT,
        };
        let (came, mut client) = (Instant::now(), client);
        loop {
            let found = tokio::select! {
                found = timeout_at(came + self.hold, self.ready_server(relayed)) => found,
                () = self.must_return(relayed) => {
                    relayed.expect("only such a client returns").give_back(Vec::new());
                    return Ok(());
                }
                () = gone(&client) => return Ok(()),
            };
            let (instance, mut line, _awake) = match found {
                Ok(Ready::Local(instance, line, awake)) => (instance, line, awake),
                Ok(Ready::Remote(remote)) => {
                    // The instance's proxy counts the login from here on.
                    login.iter().for_each(PendingLogin::finish);
                    match boxed(self.forward(&mut client, Portable::New(Vec::new()), *remote)).await? {
                        Some(_) => continue,
                        None => return Ok(()),
                    }
                }
                Err(_) => return refuse(client, address, self.without_server()).await,
            };
            // What the client sends from now on wakes nobody here.
            let handed = client.into_std()?;
            let was_taken = tokio::select! {
                was_taken = hand_over(&mut line, &handed, kind, login.as_ref(), came) => was_taken,
                () = self.replaced(&instance) => {
                    CUT.increment();
                    true
                }
            };
            if was_taken {
                // A writer that sleeps still has the socket. One that the client has closed cannot be shut.
                drop(handed.shutdown(Shutdown::Both));
                return Ok(());
            }
            client = tokio::net::TcpStream::from_std(handed)?;
            sleep(RETRY_PAUSE_MIN).await;
        }
    }

    /// Waits until an instance of this endpoint says that it takes a client.
    async fn ready_server(&self, relayed: Option<&Relayed>) -> Ready {
        let (mut pause, _counted) = (RETRY_PAUSE_MIN, HELD.hold());
        loop {
            let named = match (relayed, &self.spread) {
                (Some(relayed), _) => Some(relayed.instance.clone()),
                (None, Some(spread)) => spread.next(),
                (None, None) => self.writer.borrow().clone(),
            };
            if let Some(instance) = named {
                let asking = async {
                    if relayed.is_none() && self.peers.host_of(&instance).is_some() {
                        return self.open_tunnel(&instance).await.map(Ready::Remote);
                    }
                    let awake = self.postmasters.keep_awake(&instance)?;
                    let mut line = UnixStream::connect(self.postmasters.folder(&instance).join(CLIENTS)).await?;
                    server_user::verify_peer(&line)?;
                    line.read_u8()
                        .await
                        .map(|_| Ready::Local(instance.clone(), line, awake))
                };
                tokio::select! {
                    ready = asking => match ready {
                        Ok(ready) => return ready,
                        Err(error) => tracing::debug!(%error, writer = %instance.name, "proxy.hold"),
                    },
                    () = self.unfit(&instance), if relayed.is_none() => continue,
                }
            }
            self.demand.notify_one();
            sleep(pause).await;
            pause = (pause + pause / 32).min(RETRY_PAUSE_MAX);
        }
    }
}

/// Returns when the server is done with the client. `false`: it has never had it.
async fn hand_over(
    line: &mut UnixStream,
    client: &TcpStream,
    kind: u8,
    login: Option<&PendingLogin>,
    came: Instant,
) -> bool {
    let send = || Ok(file_passing::send(&*line, &[kind], &[client.as_fd()])?);
    if line.async_io(Interest::WRITABLE, send).await.is_err() || line.read_u8().await.is_err() {
        return false;
    }
    HANDED_OVER.increment();
    HOLD_SECONDS.observe_duration(came.elapsed());
    while line.read_u8().await.is_ok() {
        if let Some(login) = login {
            login.finish();
        }
    }
    true
}

/// Sends an error in the place of the server's greeting.
pub(super) async fn refuse(
    mut client: tokio::net::TcpStream,
    address: std::net::IpAddr,
    Refusal { reason, text }: Refusal,
) -> io::Result<()> {
    refusals::record_address(reason, address);
    let code = match reason {
        Reason::NoWriter => NO_SERVER,
        Reason::NotAllowed => HOST_NOT_ALLOWED,
        _ => TOO_MANY_CONNECTIONS,
    };
    let packet = [&[0xff][..], &code.to_le_bytes(), text.as_bytes()].concat();
    // Three bytes of length, and the packet's number: 0.
    client
        .write_all(&[&(packet.len() as u32).to_le_bytes()[..], &packet].concat())
        .await
}
