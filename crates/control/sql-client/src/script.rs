//! A session of MariaDB or MySQL that takes statements as bytes. A dump contains binary strings, and the driver sends only UTF-8.
//!
//! Source: "Client/Server Protocol" in MariaDB's documentation.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::net::TcpStream;

use cluster_records::layout::Layout;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};

use crate::connection::endpoint;
use crate::driver::{MESSAGE_BYTES_MAX, READ_TIMEOUT};
use crate::tls::{self, Stream};

/// `MYSQL`, `PROTOCOL_41`, `TRANSACTIONS`, `SECURE_CONNECTION`, `MULTI_STATEMENTS`, `MULTI_RESULTS` and `PLUGIN_AUTH`. Without
/// `LOCAL_FILES`, the server refuses `LOAD DATA LOCAL`.
const CAPABILITIES: u32 = 1 | 1 << 9 | 1 << 13 | 1 << 15 | 1 << 16 | 1 << 17 | 1 << 19;
const SSL: u32 = 1 << 11;
const UTF8MB4: u8 = 45;
const NATIVE: &[u8] = b"mysql_native_password\0";
const SHA2: &[u8] = b"caching_sha2_password\0";
/// With these, that plugin accepts the proof, or asks for the password itself.
const IS_PROVEN: [u8; 2] = [1, 3];
const NEEDS_PASSWORD: [u8; 2] = [1, 4];
const PACKET_BYTES_MAX: usize = 0xff_ffff;
const QUIT: u8 = 1;
const QUERY: u8 = 3;
const IN_TRANSACTION: u64 = 1;
const MORE_RESULTS: u64 = 8;

/// A session of the administrator on the writer.
pub struct ScriptSession {
    stream: BufReader<Box<dyn Stream>>,
    sequence: u8,
}

/// What a statement has done.
#[derive(Default)]
pub struct Outcome {
    /// The rows that it has changed.
    pub changed_count: u64,
    /// Whether it has left warnings or notes.
    pub has_warnings: bool,
    /// Whether a transaction is open afterwards.
    pub is_in_transaction: bool,
    /// The first few megabytes of its rows. A null value is empty.
    pub rows: Vec<Vec<String>>,
}

/// Why a login or a statement has failed.
#[derive(Debug, thiserror::Error)]
pub enum ScriptError {
    /// The server has reported an error.
    #[error("{message} (error {code})")]
    Server {
        /// MariaDB's number.
        code: u64,
        /// Its text.
        message: String,
    },
    /// The connection has failed. A statement may have taken effect.
    #[error("the connection to the writer has failed: {0}")]
    Connection(io::Error),
}

impl From<io::Error> for ScriptError {
    fn from(error: io::Error) -> ScriptError {
        ScriptError::Connection(error)
    }
}

impl ScriptSession {
    /// Logs in with the stored password. If that fails, the error is a [`ScriptError`].
    pub fn open(layout: &Layout) -> anyhow::Result<ScriptSession> {
        let stream = TcpStream::connect(endpoint(layout)?.1).map_err(ScriptError::from)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        let mut session = ScriptSession {
            stream: BufReader::new(Box::new(stream.try_clone()?)),
            sequence: 0,
        };
        session.log_in(stream, &layout.administrator()?, &layout.password()?)?;
        Ok(session)
    }

    /// Runs a text, and reads all of its results.
    pub fn run(&mut self, sql: &[u8]) -> Result<Outcome, ScriptError> {
        self.sequence = 0;
        self.send(&[QUERY], sql)?;
        let (mut outcome, mut room_bytes) = (Outcome::default(), MESSAGE_BYTES_MAX);
        loop {
            let first = self.receive()?;
            let mut fields = Fields(&first);
            let (status, warnings_count) = if fields.number()? == 0 {
                outcome.changed_count = outcome.changed_count.saturating_add(fields.number()?);
                let _generated_id = fields.number()?;
                (fields.fixed(2)?, fields.fixed(2)?)
            } else {
                // The definitions of the columns come first.
                self.receive_rows(&mut Vec::new(), &mut 0)?;
                self.receive_rows(&mut outcome.rows, &mut room_bytes)?
            };
            outcome.has_warnings |= warnings_count != 0;
            outcome.is_in_transaction = status & IN_TRANSACTION != 0;
            if status & MORE_RESULTS == 0 {
                return Ok(outcome);
            }
        }
    }

    /// Uses TLS if the server offers it, because `require_secure_transport` may be on.
    fn log_in(&mut self, socket: TcpStream, user: &str, password: &str) -> Result<(), ScriptError> {
        let greeting = self.receive()?;
        let mut fields = Fields(greeting.splitn(2, |byte| *byte == 0).nth(1).unwrap_or_default());
        let [_id, first, _filler, flags, _others, second] = [4, 8, 1, 2, 16, 12].map(|count| fields.bytes(count));
        let method = if greeting.ends_with(SHA2) { SHA2 } else { NATIVE };
        let proof = proof(method, password, &[first?, second?].concat());
        let ssl = Fields(flags?).fixed(2)? as u32 & SSL;
        let head = [
            &(CAPABILITIES | ssl).to_le_bytes()[..],
            &(1_u32 << 30).to_le_bytes(),
            &[UTF8MB4],
            &[0; 23],
        ]
        .concat();
        if ssl != 0 {
            self.send(&head, &[])?;
            let address = socket.peer_addr()?;
            self.stream = BufReader::new(tls::begin(socket, address)?);
        }
        self.send(
            &head,
            &[user.as_bytes(), &[0, proof.len() as u8], &proof, method].concat(),
        )?;
        let mut answer = self.receive()?;
        if answer == NEEDS_PASSWORD && ssl != 0 {
            self.send(password.as_bytes(), &[0])?;
            answer = self.receive()?;
        } else if answer == IS_PROVEN {
            answer = self.receive()?;
        }
        match answer.first() {
            Some(0) => Ok(()),
            _ => Err(io::Error::other(
                "the administrator's account needs the server's default authentication plugin, and on MySQL also TLS",
            )
            .into()),
        }
    }

    /// Reads up to an EOF packet, and returns its status and its number of warnings.
    fn receive_rows(&mut self, rows: &mut Vec<Vec<String>>, room_bytes: &mut usize) -> Result<(u64, u64), ScriptError> {
        loop {
            let packet = self.receive()?;
            if let [0xfe, _, _, _, _] = packet[..] {
                return Ok((Fields(&packet[3..]).fixed(2)?, Fields(&packet[1..]).fixed(2)?));
            }
            // Each byte may be a value.
            *room_bytes = room_bytes.saturating_sub((packet.len() + 1) * size_of::<String>());
            if *room_bytes != 0 {
                rows.push(Fields(&packet).texts()?);
            }
        }
    }

    /// Sends one message, which consists of a short head and a body.
    fn send(&mut self, mut head: &[u8], mut body: &[u8]) -> io::Result<()> {
        let mut stream = BufWriter::new(self.stream.get_mut());
        loop {
            let length = PACKET_BYTES_MAX.min(head.len() + body.len());
            let (piece, rest) = body.split_at(length - head.len());
            for bytes in [&length.to_le_bytes()[..3], &[self.sequence], head, piece] {
                stream.write_all(bytes)?;
            }
            (head, body, self.sequence) = (&[], rest, self.sequence.wrapping_add(1));
            if length < PACKET_BYTES_MAX {
                return stream.flush();
            }
        }
    }

    /// Returns the first packet of the next message, and discards any others.
    fn receive(&mut self) -> Result<Vec<u8>, ScriptError> {
        let first = self.receive_packet()?;
        let mut length = first.len();
        while length == PACKET_BYTES_MAX {
            length = self.receive_packet()?.len();
        }
        let [0xff, error @ ..] = &first[..] else {
            return Ok(first);
        };
        let mut fields = Fields(error);
        let code = fields.fixed(2)?;
        let _state = fields.bytes(if fields.0.starts_with(b"#") { 6 } else { 0 })?;
        Err(ScriptError::Server {
            code,
            message: String::from_utf8_lossy(fields.0).replace(char::is_control, " "),
        })
    }

    fn receive_packet(&mut self) -> io::Result<Vec<u8>> {
        let mut header = [0; 4];
        self.stream
            .read_exact(&mut header)
            .map_err(|error| match error.kind() {
                io::ErrorKind::UnexpectedEof => io::ErrorKind::ConnectionReset.into(),
                _ => error,
            })?;
        self.sequence = header[3].wrapping_add(1);
        let mut packet = vec![0; Fields(&header).fixed(3)? as usize];
        self.stream.read_exact(&mut packet).map(|()| packet)
    }
}

impl Drop for ScriptSession {
    fn drop(&mut self) {
        self.sequence = 0;
        // This only spares the server a warning, and the connection may have failed already.
        drop(self.send(&[QUIT], &[]));
    }
}

/// The unread part of a packet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn bytes(&mut self, count: usize) -> io::Result<&'a [u8]> {
        self.0
            .split_off(..count)
            .ok_or_else(|| io::Error::other("the server has sent a malformed packet"))
    }

    fn fixed(&mut self, count: usize) -> io::Result<u64> {
        Ok(self
            .bytes(count)?
            .iter()
            .rfold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// A length-encoded integer. Null is zero.
    fn number(&mut self) -> io::Result<u64> {
        match self.fixed(1)? {
            0xfb => Ok(0),
            0xfc => self.fixed(2),
            0xfd => self.fixed(3),
            0xfe => self.fixed(8),
            small => Ok(small),
        }
    }

    fn texts(mut self) -> io::Result<Vec<String>> {
        let mut texts = Vec::new();
        while !self.0.is_empty() {
            let length = self.number()? as usize;
            texts.push(String::from_utf8_lossy(self.bytes(length)?).into_owned());
        }
        Ok(texts)
    }
}

fn proof(method: &[u8], password: &str, challenge: &[u8]) -> Vec<u8> {
    let algorithm = if method == SHA2 {
        &SHA256
    } else {
        &SHA1_FOR_LEGACY_USE_ONLY
    };
    let hash = |bytes: &[u8]| digest(algorithm, bytes).as_ref().to_vec();
    let secret = hash(password.as_bytes());
    let stored = hash(&secret);
    let mask = hash(
        &if method == SHA2 {
            [&stored, challenge]
        } else {
            [challenge, &stored]
        }
        .concat(),
    );
    secret.iter().zip(mask).map(|(secret, mask)| secret ^ mask).collect()
}
