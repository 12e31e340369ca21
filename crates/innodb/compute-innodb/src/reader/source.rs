//! The replication source of a reader's own server: as much of the protocol as a replica needs to receive events.
//!
//! Invariant: events go to one connection, which knows a password that only the server was told.
//!
//! Source: slave.cc (`get_master_version_and_clock`, `request_dump`) of MariaDB 10.11.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::binlog::Event;

/// Where the first event of a binlog is. The source presents all events as one file.
pub(super) const FIRST_POSITION: u32 = 4;
/// A longer payload continues in the next packet.
const PAYLOAD_BYTES_MAX: usize = 0xff_ffff;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Protocol 10 with the capabilities `PROTOCOL_41` and `SECURE_CONNECTION`. A password is used once, so the scramble is constant.
const GREETING: &[u8] =
    b"\x0a10.11.0-MariaDB\0\x01\0\0\0scramble\0\x01\x82\x21\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\0scramblerest\0";
/// The same with `PLUGIN_AUTH`.
const MYSQL_GREETING: &[u8] =
    b"\x0a8.4.0\0\x01\0\0\0scramble\0\x01\x82\x21\x02\0\x08\0\x15\0\0\0\0\0\0\0\0\0\0scramblerest\0caching_sha2_password\0";
/// With this, `caching_sha2_password` says that it needs no more.
const FAST_LOGIN: &[u8] = b"\x01\x03";
const SCRAMBLE: &[u8] = b"scramblescramblerest";
const USER: &str = "reader";
/// Where the answer to the greeting has the user's name.
const USER_AT: usize = 32;
const OK: &[u8] = b"\0\0\0\x02\0\0\0";
const EOF: &[u8] = b"\xfe\0\0\x02\0";
/// A text column without a name.
const COLUMN: &[u8] = b"\x03def\0\0\0\0\0\x0c\x21\0\xff\0\0\0\xfd\0\0\0\0\0";
const NULL: &[u8] = b"\xfb";
const COM_QUERY: u8 = 3;
const COM_BINLOG_DUMP: u8 = 18;

/// What a replica expects of its source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// It logs in with `mysql_native_password`.
    Mariadb,
    /// It logs in with `caching_sha2_password`, and reports its position after an event outside a transaction.
    Mysql,
}

/// How a replica reaches its source.
pub struct SourceLogin {
    pub(super) port: u16,
    pub(super) password: String,
}

impl SourceLogin {
    /// The options of the statement that names the source. Each begins with the server's word for that.
    pub fn options(&self, word: &str) -> String {
        let SourceLogin { port, password } = self;
        format!(
            "{word}_HOST = '127.0.0.1', {word}_PORT = {port}, {word}_USER = '{USER}', {word}_PASSWORD = '{password}', {word}_SSL = 0, \
             {word}_CONNECT_RETRY = 1, {word}_HEARTBEAT_PERIOD = 0, {word}_LOG_FILE = 'volume', {word}_LOG_POS = {FIRST_POSITION}"
        )
    }
}

/// The connection to the replica's I/O thread.
pub(super) struct Source {
    protocol: Protocol,
    stream: TcpStream,
    sequence: u8,
    output: Vec<u8>,
    position: u32,
}

impl Source {
    /// Returns when the replica with this password waits for events.
    pub(super) async fn accept(listener: &TcpListener, protocol: Protocol, password: &str) -> io::Result<Source> {
        loop {
            let (stream, _) = local_requests::accept(|| listener.accept()).await;
            let mut source = Source {
                protocol,
                stream,
                sequence: 0,
                output: Vec::new(),
                position: FIRST_POSITION,
            };
            match timeout(LOGIN_TIMEOUT, source.log_in(password))
                .await
                .map_err(io::Error::from)
                .flatten()
            {
                Ok(()) => return Ok(source),
                Err(error) => tracing::warn!(%error, "replication.accept: the connection is closed"),
            }
        }
    }

    /// Returns the position that the replica reports once it has applied everything so far.
    pub(super) async fn send(&mut self, events: Vec<Event>) -> io::Result<u32> {
        let marker = (self.protocol == Protocol::Mysql && !events.is_empty()).then(Event::marker);
        for event in events.into_iter().chain(marker) {
            let bytes = event.append_at(&mut self.position).ok_or(io::ErrorKind::FileTooLarge)?;
            self.put(&[&[0], &bytes[..]].concat());
        }
        self.flush().await.map(|()| self.position)
    }

    async fn log_in(&mut self, password: &str) -> io::Result<()> {
        self.stream.set_nodelay(true)?;
        let is_mysql = self.protocol == Protocol::Mysql;
        self.put(if is_mysql { MYSQL_GREETING } else { GREETING });
        let expected = credentials(self.protocol, password);
        if self.exchange().await?.get(USER_AT..USER_AT + expected.len()) != Some(&expected) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        if is_mysql {
            self.put(FAST_LOGIN);
        }
        self.put(OK);
        loop {
            match &self.exchange().await?[..] {
                [COM_BINLOG_DUMP, ..] => return Ok(()),
                [COM_QUERY, query @ ..] if !query.starts_with(b"SET ") => self.answer(query),
                _ => self.put(OK),
            }
        }
    }

    fn answer(&mut self, query: &[u8]) {
        let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
        let fields = match query {
            b"SELECT UNIX_TIMESTAMP()" => vec![text(&UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string())],
            b"SHOW VARIABLES LIKE 'SERVER_ID'" => vec![text("server_id"), text("1")],
            b"SELECT @@GLOBAL.SERVER_ID" => vec![text("1")],
            b"SELECT @@GLOBAL.SERVER_UUID" => vec![text("00000000-0000-0000-0000-000000000001")],
            b"SELECT @@GLOBAL.GTID_MODE" => vec![text("OFF_PERMISSIVE")],
            b"SELECT @master_binlog_checksum" | b"SELECT @source_binlog_checksum" => vec![text("NONE")],
            // The replica asks for the GTID position, which it has already.
            _ => vec![NULL.to_vec()],
        };
        self.put(&[fields.len() as u8]);
        for packet in fields.iter().map(|_| COLUMN).chain([EOF, &fields.concat(), EOF]) {
            self.put(packet);
        }
    }

    fn put(&mut self, payload: &[u8]) {
        let terminator = payload.len().is_multiple_of(PAYLOAD_BYTES_MAX).then_some(&[][..]);
        for part in payload.chunks(PAYLOAD_BYTES_MAX).chain(terminator) {
            self.output.extend_from_slice(&part.len().to_le_bytes()[..3]);
            self.output.push(self.sequence);
            self.output.extend_from_slice(part);
            self.sequence = self.sequence.wrapping_add(1);
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(&std::mem::take(&mut self.output)).await
    }

    /// Sends the output, and receives one packet.
    async fn exchange(&mut self) -> io::Result<Vec<u8>> {
        self.flush().await?;
        let [low, high, 0, sequence] = self.stream.read_u32_le().await?.to_le_bytes() else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        self.sequence = sequence.wrapping_add(1);
        let mut payload = vec![0; u16::from_le_bytes([low, high]).into()];
        self.stream.read_exact(&mut payload).await?;
        Ok(payload)
    }
}

/// The user's name, and the answer of the authentication plugin with its length.
fn credentials(protocol: Protocol, password: &str) -> Vec<u8> {
    let algorithm = if protocol == Protocol::Mysql {
        &SHA256
    } else {
        &SHA1_FOR_LEGACY_USE_ONLY
    };
    let hash_of = |bytes: &[u8]| digest(algorithm, bytes).as_ref().to_vec();
    let hash = hash_of(password.as_bytes());
    let mask = hash_of(&match protocol {
        Protocol::Mariadb => [SCRAMBLE, &hash_of(&hash)].concat(),
        Protocol::Mysql => [&hash_of(&hash), SCRAMBLE].concat(),
    });
    let answer = hash.iter().zip(mask).map(|(byte, mask)| byte ^ mask);
    USER.bytes().chain([0, hash.len() as u8]).chain(answer).collect()
}
