//! What the endpoint requires of a client beyond loopback before a server sees it.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use login_messages::LoginRules;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::routing::Refusal;
use super::{Endpoint, Protocol, mysql};
use crate::hosts::relay::Relayed;
use crate::metrics::Reason;
use crate::origin::Origin;
use crate::refusals;
use crate::startup::{self, Startup, StartupError, next_message};

/// How long a client that is refused may take for its first message.
const REFUSAL_LIMIT: Duration = Duration::from_secs(1);

impl Endpoint {
    /// What a DB proxy requires of a login. One that has just been removed admits nobody.
    pub(super) fn rules(&self) -> Option<Arc<LoginRules>> {
        let closed = || LoginRules {
            users: Default::default(),
            requires_tls: false,
        };
        self.is_of_db_proxy
            .then(|| self.access.rules(self.port).unwrap_or_else(|| closed().into()))
    }

    /// Refuses a client whose address is not allowed.
    pub(crate) async fn refuse_address(&self, mut client: TcpStream, address: IpAddr) -> Result<(), StartupError> {
        let setting = match self.access.admission.borrow().is_private && !crate::access::is_private(address) {
            true => "`borealis config get public-access`",
            false => "`borealis up --allow`",
        };
        let refusal = Refusal {
            reason: Reason::NotAllowed,
            text: format!("borealis: address {address} is not allowed to connect (see {setting})"),
        };
        match self.protocol {
            Protocol::Mysql => Ok(mysql::refuse(client, address, refusal).await?),
            Protocol::Postgresql => refuse_unread(&mut client, address, refusal).await,
        }
    }

    /// Refuses a client that wants a reader in a region without any.
    pub(super) async fn refuse_headless(&self, mut client: TcpStream) -> Result<(), StartupError> {
        if self.protocol == Protocol::Mysql {
            let address = client.peer_addr()?.ip();
            return Ok(mysql::refuse(client, address, Refusal::headless()).await?);
        }
        match self.first_message(&mut client, None).await? {
            Some(startup) => self.refuse(client, &startup, Refusal::headless()).await.map(drop),
            None => Ok(()),
        }
    }

    /// Reads a client's first message, and waits until its address may start a login. `None`: the client was refused.
    pub(super) async fn first_message(
        &self,
        client: &mut TcpStream,
        relayed: Option<&Arc<Relayed>>,
    ) -> Result<Option<Startup>, StartupError> {
        let mut origin = Origin::of(client, relayed, self.rules())?;
        match &mut origin {
            Some(remote) if !remote.client.ip().is_loopback() => match self.logins.register(remote.client.ip()) {
                Some(login) => remote.login = Some(Arc::new(login)),
                None => {
                    return refuse_unread(client, remote.client.ip(), Refusal::too_many_logins())
                        .await
                        .map(|()| None);
                }
            },
            // Without the handover socket no backend could ask for the address.
            _ if self.pools.is_none() && !self.is_of_db_proxy => origin = None,
            _ => {}
        }
        let startup = next_message(client, origin).await?;
        if let Some(login) = startup.login().filter(|_| !startup.is_cancel())
            && !self.start_login(login, client).await
        {
            let Refusal { reason, text } = Refusal::too_many_logins();
            refusals::record(reason, &startup);
            return startup::refuse(client, reason.code(), &text).await.map(|()| None);
        }
        Ok(Some(startup))
    }

    /// Why a client may not log in with this unencrypted message, if it may not.
    pub(super) fn plaintext_refusal(&self, startup: &Startup) -> Option<Refusal> {
        let requires_tls = match startup.relayed() {
            Some(relayed) => relayed.connection.requires_tls,
            None => startup.login().is_some() && !self.access.allows_plaintext,
        };
        requires_tls.then(|| Refusal {
            reason: Reason::NoTls,
            text:
                "borealis: remote connections require TLS (sslmode=verify-full on the client, ssl = on on the server)"
                    .to_owned(),
        })
    }
}

async fn refuse_unread(
    client: &mut TcpStream,
    address: IpAddr,
    Refusal { reason, text }: Refusal,
) -> Result<(), StartupError> {
    refusals::record_address(reason, address);
    // Closing a socket with unread input resets the connection, and the client would lose the error.
    timeout(REFUSAL_LIMIT, Startup::read(client))
        .await
        .map_err(std::io::Error::from)??;
    startup::refuse(client, reason.code(), &text).await
}
