//! The first messages of a client, each of which is kept until a writer takes it.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use pg_session::message;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use wire_format::handover::{CANCEL_REQUEST, CancelKey, RETURNING_OPTION, STARTUP_BYTES_MAX};

use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::origin::Origin;
use crate::slots::PoolKey;

/// How long a client may take for a message with which it begins, as PostgreSQL's `authentication_timeout`.
const STARTUP_LIMIT: Duration = Duration::from_secs(60);
/// The first byte of a TLS handshake record. No length of a startup message begins with it.
const HANDSHAKE: u8 = 0x16;
/// 3.0.
const PROTOCOL: u32 = 3 << 16;
const SSL_REQUEST: u32 = 80_877_103;
const GSS_REQUEST: u32 = 80_877_104;
/// PostgreSQL's answers to who asks for encryption.
pub(crate) const ACCEPTED: &[u8] = b"S";
pub(crate) const DECLINED: &[u8] = b"N";

/// Why a connection came to nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StartupError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error("the first message has {0} bytes")]
    Length(u32),
    #[error("the writer is starting")]
    Starting,
    #[error("the client has gone")]
    Gone,
}

/// A message with which a client begins, whole.
pub(crate) struct Startup {
    message: Arc<[u8]>,
    /// `None` for the `ClientHello` of a client that begins with TLS (`sslnegotiation=direct`).
    code: Option<u32>,
    /// The client was let in with it before, and has lost its backend.
    pub(crate) is_returning: bool,
    /// `None` for a client from 127.0.0.1, and for a returning one, which is not authenticated again.
    pub(crate) origin: Option<Origin>,
}

impl Startup {
    /// Reads it. Only encryption by GSSAPI is declined at once.
    pub(crate) async fn read(client: &mut TcpStream) -> Result<Startup, StartupError> {
        loop {
            let startup = Startup::read_any(client).await?;
            if startup.code != Some(GSS_REQUEST) {
                return Ok(startup);
            }
            client.write_all(DECLINED).await?;
        }
    }

    /// Reads it, whatever it asks for.
    pub(crate) async fn read_any(client: &mut (impl AsyncRead + Unpin)) -> Result<Startup, StartupError> {
        let length = client.read_u32().await?;
        if let start @ [HANDSHAKE, ..] = length.to_be_bytes() {
            return Startup::of(read_hello(start.chain(client)).await?).ok_or(StartupError::Length(length));
        }
        if !(8..=STARTUP_BYTES_MAX as u32).contains(&length) {
            return Err(StartupError::Length(length));
        }
        let mut message = length.to_be_bytes().to_vec();
        message.resize(length as usize, 0);
        client.read_exact(&mut message[4..]).await?;
        Startup::of(message).ok_or(StartupError::Length(length))
    }

    /// `None` if it is too short for a code.
    pub(crate) fn of(message: Vec<u8>) -> Option<Startup> {
        Some(Startup {
            code: (*message.first()? != HANDSHAKE).then_some(u32::from_be_bytes(*message.get(4..)?.first_chunk()?)),
            message: message.into(),
            is_returning: false,
            origin: None,
        })
    }

    /// The same for the next backend of a client that was let in with it.
    pub(crate) fn returning(&self) -> Startup {
        // Length and version come first, then the options in any order.
        let mut message = [&self.message[..8], RETURNING_OPTION, &self.message[8..]].concat();
        let length = message.len() as u32;
        message[..4].copy_from_slice(&length.to_be_bytes());
        Startup {
            message: message.into(),
            code: self.code,
            is_returning: true,
            origin: None,
        }
    }

    /// The login of a client beyond loopback.
    pub(crate) fn login(&self) -> Option<&PendingLogin> {
        self.origin.as_ref()?.login.as_deref()
    }

    /// The relay's side of a new client of another host.
    pub(crate) fn relayed(&self) -> Option<&Arc<Relayed>> {
        self.origin.as_ref()?.relayed.as_ref()
    }

    /// Runs a step of the client's login that waits for the server.
    pub(crate) async fn wait_for_server<T>(&self, step: impl Future<Output = T>) -> T {
        match self.login() {
            Some(login) => Box::pin(login.wait_for_server(step)).await,
            None => step.await,
        }
    }

    /// Whether a reused backend may authenticate the client. It matches `pg_hba.conf` against the address of its first client, so
    /// both must come from 127.0.0.1.
    pub(crate) fn can_reuse_backend(&self) -> bool {
        !self.is_returning && self.origin.is_none()
    }

    /// Whose query it asks to cancel. Of a longer key of protocol 3.2, the proxy knows as much as protocol 3.0 has.
    pub(crate) fn cancel_key(&self) -> Option<CancelKey> {
        let key = self.message[8..].first_chunk().copied().filter(|_| self.is_cancel());
        key.map(CancelKey::from_be_bytes)
    }

    /// The value that it gives an option: the last, as PostgreSQL takes it.
    pub(crate) fn option(&self, name: &str) -> Option<Cow<'_, str>> {
        let mut texts = self.message[8..].split(|byte| *byte == 0);
        let options = std::iter::from_fn(|| texts.next().zip(texts.next()));
        let (_, value) = options.filter(|(known, _)| *known == name.as_bytes()).last()?;
        Some(String::from_utf8_lossy(value))
    }

    /// That of a client which begins with it.
    pub(crate) fn pool_key(&self) -> PoolKey {
        let role = self.option("user").unwrap_or_default();
        let database = self.option("database").filter(|database| !database.is_empty());
        PoolKey {
            database: database.as_ref().unwrap_or(&role).as_ref().into(),
            role: role.into(),
            fingerprint: None,
        }
    }

    /// Whether it asks for another version of the protocol than 3.0, or for options. Only a new process answers that.
    pub(crate) fn needs_negotiation(&self) -> bool {
        let mut texts = self.message[8..].split(|byte| *byte == 0);
        self.code != Some(PROTOCOL) || texts.any(|text| text.starts_with(b"_pq_."))
    }

    /// Whether it asks to cancel another connection's query. PostgreSQL answers by closing the connection.
    pub(crate) fn is_cancel(&self) -> bool {
        self.code == Some(CANCEL_REQUEST)
    }

    /// Whether it asks for encryption, which PostgreSQL begins or declines: then the client goes on in plain, or goes.
    pub(crate) fn asks_for_encryption(&self) -> bool {
        self.code == Some(SSL_REQUEST)
    }

    /// Whether the client has begun its TLS handshake without asking, which PostgreSQL accepts from version 17 on.
    pub(crate) fn is_direct_tls(&self) -> bool {
        self.code.is_none()
    }

    /// Whether it may ask for a walsender, which takes no pool slot and keeps its client until either ends.
    pub(crate) fn is_replication(&self) -> bool {
        self.option("replication")
            .is_some_and(|value| !["false", "off", "no", "0"].contains(&&*value))
    }

    /// Whether it names a role and a database.
    pub(crate) fn begins_session(&self) -> bool {
        !self.is_cancel() && !self.asks_for_encryption() && !self.is_direct_tls()
    }

    pub(crate) fn message(&self) -> &Arc<[u8]> {
        &self.message
    }
}

/// Reads the TLS records of a `ClientHello`, all of which the server needs before it answers (RFC 8446, sections 4 and 5.1).
async fn read_hello(mut client: impl AsyncRead + Unpin) -> Result<Vec<u8>, StartupError> {
    let (mut records, mut hello) = (Vec::new(), Vec::new());
    loop {
        let mut header = [0; 5];
        client.read_exact(&mut header).await?;
        records.extend(header);
        let start = records.len();
        let end = start + usize::from(u16::from_be_bytes([header[3], header[4]]));
        if STARTUP_BYTES_MAX < end {
            return Err(StartupError::Length(end as u32));
        }
        records.resize(end, 0);
        client.read_exact(&mut records[start..]).await?;
        hello.extend_from_slice(&records[start..]);
        if let [_, high, middle, low, ref body @ ..] = hello[..]
            && u32::from_be_bytes([0, high, middle, low]) as usize <= body.len()
        {
            return Ok(records);
        }
    }
}

/// Tells a client that there is no encryption. Gives what it says then: it goes on in plain, or goes.
pub(crate) async fn decline(client: &mut TcpStream, request: &Startup) -> Result<Startup, StartupError> {
    client.write_all(DECLINED).await?;
    next_message(client, request.origin.clone()).await
}

pub(crate) async fn next_message(client: &mut TcpStream, origin: Option<Origin>) -> Result<Startup, StartupError> {
    let startup = tokio::time::timeout(STARTUP_LIMIT, Startup::read(client)).await;
    let mut startup = startup.map_err(std::io::Error::from)??;
    startup.origin = origin;
    Ok(startup)
}

/// An error that ends a session, whole.
pub(crate) fn fatal(code: &str, text: &str) -> Vec<u8> {
    let body = message::error("FATAL", code, text, "");
    [&message::head(message::ERROR, body.len())[..], &body].concat()
}

/// Ends a connection with an error that PostgreSQL's clients understand.
pub(crate) async fn refuse(client: &mut TcpStream, code: &str, text: &str) -> Result<(), StartupError> {
    client.write_all(&fatal(code, text)).await?;
    Ok(client.shutdown().await?)
}
