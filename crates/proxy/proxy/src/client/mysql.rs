//! Clients of MariaDB. Its server speaks first, so the endpoint holds a client without a word, and then hands its socket to the
//! library in the writer (`innodb_messages::socket::CLIENTS`). No byte of theirs reaches a port that another program may have,
//! or passes through the proxy unless the instance is on another host.
//!
//! Invariant: a client is given to a second server only when the first one is done with it.

mod attachment;
mod moves;
mod servers;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use innodb_messages::socket::{LOCAL_CLIENT, REMOTE_CLIENT, REMOTE_TLS_CLIENT};
use innodb_session::DetachedSession;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout_at};

use super::Endpoint;
use super::routing::{RETRY_PAUSE_MIN, Refusal, gone};
use crate::boxed::boxed;
use crate::connection_ids::random;
use crate::hosts::mirror::Portable;
use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::metrics::{HANDED_OVER, HELD, HOLD_SECONDS, Reason};
use crate::mysql_file::MysqlFile;
use crate::refusals;
use attachment::Attachment;
use moves::Moving;
use servers::Ready;

/// MySQL's errors: `ER_CON_COUNT_ERROR`, `ER_SERVER_SHUTDOWN` and `ER_HOST_NOT_PRIVILEGED`.
const TOO_MANY_CONNECTIONS: u16 = 1040;
const NO_SERVER: u16 = 1053;
const HOST_NOT_ALLOWED: u16 = 1130;

impl Endpoint {
    /// Serves a client to its end.
    pub(super) async fn serve_mysql(
        &self,
        client: TcpStream,
        has_place: bool,
        relayed: Option<&Arc<Relayed>>,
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
        let kind = match (&login, self.rules()) {
            (None, None) => LOCAL_CLIENT,
            (Some(_), _) if requires_tls => REMOTE_TLS_CLIENT,
            (_, Some(rules)) if rules.requires_tls => REMOTE_TLS_CLIENT,
            _ => REMOTE_CLIENT,
        };
        let moving = boxed(self.serve_first_server(client, address, kind, login, relayed)).await?;
        self.follow_mysql(moving).await
    }

    /// Serves a new client until its first server is done with it. `None`: it has no session to continue.
    async fn serve_first_server(
        &self,
        mut client: TcpStream,
        address: IpAddr,
        kind: u8,
        login: Option<PendingLogin>,
        relayed: Option<&Arc<Relayed>>,
    ) -> io::Result<Option<Moving>> {
        let (came, key) = (Instant::now(), random());
        loop {
            let counted = HELD.hold();
            let found = tokio::select! {
                found = timeout_at(came + self.hold, self.ready_server(relayed.map(Arc::as_ref), None, false)) => found,
                () = self.must_return(relayed.map(Arc::as_ref)) => {
                    relayed.expect("only such a client returns").give_back(Vec::new());
                    return Ok(None);
                }
                () = gone(&client) => return Ok(None),
            };
            drop(counted);
            let mut server = match found {
                Ok(Ready::Local(server)) => server,
                Ok(Ready::Remote(remote)) => {
                    // The instance's proxy counts the login from here on.
                    login.iter().for_each(PendingLogin::finish);
                    match boxed(self.forward(&mut client, Portable::New(Vec::new()), *remote)).await? {
                        Some(Portable::Mysql { key, session }) => {
                            return Ok(Some(self.moving(client, key, *session, None)));
                        }
                        Some(_) => continue,
                        None => return Ok(None),
                    }
                }
                Err(_) => return refuse(client, address, self.without_server()).await.map(|()| None),
            };
            server.keeps_sessions &= relayed.is_none_or(|relayed| relayed.connection.keeps_mysql_sessions);
            let session = DetachedSession::new(self.connection_ids.next());
            let file = MysqlFile::new(&session, key, &server.instance)?;
            let mut attachment = Attachment {
                client: client.into_std()?,
                server,
                file,
            };
            if self.hand_over(&mut attachment, kind).await? {
                HANDED_OVER.increment();
                HOLD_SECONDS.observe_duration(came.elapsed());
                if let Some(relayed) = relayed.filter(|_| attachment.server.keeps_sessions) {
                    relayed.begin_mysql(key, session.positions());
                    relayed.set_mysql_file(attachment.file.clone());
                }
                let listed = self.list_mysql(key, attachment.client.peer_addr(), relayed);
                return self.take_from_server(attachment, listed, login.as_ref()).await;
            }
            client = attachment.into_client()?;
            sleep(RETRY_PAUSE_MIN).await;
        }
    }
}

/// Sends an error in the place of the server's greeting.
pub(super) async fn refuse(
    mut client: TcpStream,
    address: IpAddr,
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
