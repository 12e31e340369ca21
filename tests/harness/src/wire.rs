//! A client that speaks PostgreSQL's protocol message by message, and shows every one that it gets.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore};
use tokio_postgres::Config;
use tokio_postgres::config::Host;

use crate::SOON;

const PROTOCOL: u32 = 3 << 16;
const CANCEL_REQUEST: u32 = 80_877_102;
const SSL_REQUEST: u32 = 80_877_103;
/// In a URL, before the path of a certificate authority.
const VERIFIED: &str = "?sslmode=verify-full&sslrootcert=";

/// At the end of an [`encrypted`] URL, this limits the client to TLS 1.2.
pub const TLS_1_2: &str = "&ssl_max_protocol_version=TLSv1.2";

/// At the end of an [`encrypted`] URL, this makes the client begin with its TLS handshake.
pub const DIRECT_TLS: &str = "&sslnegotiation=direct";

/// One connection.
pub struct Wire {
    stream: TcpStream,
    encryption: Option<(ClientConnection, Arc<ClientConfig>)>,
    key: Vec<u8>,
    parameters: BTreeSet<String>,
}

/// A whole message.
pub fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind], &(body.len() as u32 + 4).to_be_bytes()[..], body].concat()
}

/// A `Query`.
pub fn query(text: &str) -> Vec<u8> {
    message(b'Q', format!("{text}\0").as_bytes())
}

/// A `Parse` without types.
pub fn parse(name: &str, text: &str) -> Vec<u8> {
    message(b'P', format!("{name}\0{text}\0\0\0").as_bytes())
}

/// `Bind` without parameters, and `Execute`.
pub fn execute(name: &str) -> Vec<u8> {
    [
        message(b'B', format!("\0{name}\0\0\0\0\0\0\0").as_bytes()),
        message(b'E', &[0; 5]),
    ]
    .concat()
}

/// A `Sync`.
pub fn sync() -> Vec<u8> {
    message(b'S', &[])
}

/// The same URL for a client with TLS, who trusts the authority of the cluster in this directory.
pub fn encrypted(url: &str, directory: &Path) -> String {
    format!("{url}{VERIFIED}{}", directory.join("tls/ca.crt").display())
}

/// A URL's settings, and those for TLS if it is [`encrypted`].
pub fn settings(url: &str) -> Result<(Config, Option<Arc<ClientConfig>>)> {
    let Some((url, authority)) = url.split_once(VERIFIED) else {
        return Ok((url.parse()?, None));
    };
    let direct = authority.strip_suffix(DIRECT_TLS);
    let authority = direct.unwrap_or(authority);
    let (authority, version) = match authority.strip_suffix(TLS_1_2) {
        Some(authority) => (authority, &rustls::version::TLS12),
        None => (authority, &rustls::version::TLS13),
    };
    let mut authorities = RootCertStore::empty();
    authorities.add(CertificateDer::from_pem_file(authority)?)?;
    #[allow(deprecated, reason = "tests need no post-quantum keys, which take another C library")]
    let trust = ClientConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    let trust = trust
        .with_protocol_versions(&[version])?
        .with_root_certificates(authorities);
    let mut trust = trust.with_no_client_auth();
    trust.alpn_protocols.extend(direct.map(|_| b"postgresql".to_vec()));
    Ok((url.parse()?, Some(Arc::new(trust))))
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

fn first_message(code: u32, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 8).to_be_bytes()[..], &code.to_be_bytes(), body].concat()
}

impl Wire {
    fn connect(address: SocketAddr, trust: Option<Arc<ClientConfig>>) -> Result<Wire> {
        let stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(SOON))?;
        let mut wire = Wire {
            stream,
            encryption: None,
            key: Vec::new(),
            parameters: BTreeSet::new(),
        };
        if let Some(trust) = trust {
            wire.stream.set_nodelay(true)?;
            if trust.alpn_protocols.is_empty() {
                let mut answer = [0];
                wire.send(&first_message(SSL_REQUEST, &[]))?;
                wire.stream.read_exact(&mut answer)?;
                ensure!(answer == *b"S", "the server does not encrypt");
            }
            wire.encryption = Some((ClientConnection::new(trust.clone(), address.ip().into())?, trust));
        }
        Ok(wire)
    }

    fn with_stream<R>(&mut self, step: impl FnOnce(&mut dyn Stream) -> R) -> R {
        match &mut self.encryption {
            Some((connection, _)) => step(&mut rustls::Stream::new(connection, &mut self.stream)),
            None => step(&mut self.stream),
        }
    }

    /// Connects, and sends a startup message with these further bytes.
    pub fn knock(url: &str, options: &[u8]) -> Result<Wire> {
        Wire::knock_speaking(0, url, options)
    }

    fn knock_speaking(minor: u32, url: &str, options: &[u8]) -> Result<Wire> {
        let (config, trust) = settings(url)?;
        let (user, database) = config.get_user().zip(config.get_dbname()).context("a URL names both")?;
        let body = [
            format!("user\0{user}\0database\0{database}\0").as_bytes(),
            options,
            &[0],
        ]
        .concat();
        let host = match config.get_hosts() {
            [Host::Tcp(host), ..] => host.parse().ok(),
            _ => None,
        };
        let host = host.unwrap_or(IpAddr::from([127, 0, 0, 1]));
        let mut wire = Wire::connect((host, config.get_ports()[0]).into(), trust)?;
        wire.send(&first_message(PROTOCOL | minor, &body))?;
        Ok(wire)
    }

    /// Connects, and logs in with the URL's password.
    pub fn open(url: &str) -> Result<Wire> {
        Wire::open_with(url, b"application_name\0wire\0")
    }

    /// The same with these bytes in the startup message.
    pub fn open_with(url: &str, options: &[u8]) -> Result<Wire> {
        Wire::open_speaking(0, url, options)
    }

    /// The same with this minor version of protocol 3.
    pub fn open_speaking(minor: u32, url: &str, options: &[u8]) -> Result<Wire> {
        let mut wire = Wire::knock_speaking(minor, url, options)?;
        let (config, _) = settings(url)?;
        let mut scram = ScramSha256::new(config.get_password().unwrap_or_default(), ChannelBinding::unsupported());
        loop {
            match wire.read()?.context("the server has closed the connection")? {
                (b'R', body) if body[3] == 10 => {
                    let length = (scram.message().len() as u32).to_be_bytes();
                    wire.send(&message(
                        b'p',
                        &[SCRAM_SHA_256.as_bytes(), &[0], &length, scram.message()].concat(),
                    ))?;
                }
                (b'R', body) if body[3] == 11 => {
                    scram.update(&body[4..])?;
                    wire.send(&message(b'p', scram.message()))?;
                }
                (b'K', key) => wire.key = key,
                (b'S', body) => drop(
                    wire.parameters
                        .insert(String::from_utf8_lossy(&body).replace('\0', "=")),
                ),
                (b'E', body) => bail!("{}", String::from_utf8_lossy(&body)),
                (b'Z', _) => return Ok(wire),
                _ => {}
            }
        }
    }

    /// Sends any bytes.
    pub fn send(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.with_stream(|stream| stream.write_all(bytes).and_then(|()| stream.flush()))?)
    }

    /// Sends bytes past the encryption.
    pub fn send_unencrypted(&mut self, bytes: &[u8]) -> Result<()> {
        Ok(self.stream.write_all(bytes)?)
    }

    /// Goes on with the next key of its TLS, and asks the server to do the same.
    pub fn update_keys(&mut self) -> Result<()> {
        let (connection, _) = self.encryption.as_mut().context("it is plain")?;
        Ok(connection.refresh_traffic_keys()?)
    }

    fn read(&mut self) -> Result<Option<(u8, Vec<u8>)>> {
        let mut head = [0; 5];
        match self.with_stream(|stream| stream.read_exact(&mut head)) {
            // So rustls says that the connection has ended without its encryption.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof && error.get_ref().is_some() => bail!("cut off"),
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                return Ok(None);
            }
            read => read?,
        }
        let [kind, length @ ..] = head;
        let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
        self.with_stream(|stream| stream.read_exact(&mut body))
            .context("half a message")?;
        Ok(Some((kind, body)))
    }

    /// The next message as its letter, with what tells it from others; `closed` at the end of the connection.
    pub fn hear(&mut self) -> Result<String> {
        let Some((kind, body)) = self.read()? else {
            return Ok("closed".to_owned());
        };
        let text = String::from_utf8_lossy(&body);
        let field = |letter| {
            text.split('\0')
                .find_map(|field| field.strip_prefix(letter))
                .unwrap_or_default()
        };
        let said = match kind {
            b'C' | b'Z' | b'S' => text.trim_end_matches('\0').replace('\0', "="),
            // The first column.
            b'D' => String::from_utf8_lossy(&body[6..]).into_owned(),
            b'E' if field('V') == "FATAL" => format!("{} {}", field('C'), field('M')),
            b'E' | b'N' => field('C').to_owned(),
            _ => return Ok(char::from(kind).to_string()),
        };
        Ok(format!("{} {said}", char::from(kind)))
    }

    /// All messages up to `ReadyForQuery` or the end, with commas between them.
    pub fn answer(&mut self) -> Result<String> {
        let mut heard = vec![self.hear()?];
        while heard
            .last()
            .is_some_and(|last| !last.starts_with("Z ") && last != "closed")
        {
            heard.push(self.hear()?);
        }
        Ok(heard.join(", "))
    }

    /// The answer to these messages and a `Sync`.
    pub fn ask(&mut self, messages: &[Vec<u8>]) -> Result<String> {
        self.send(&[messages.concat(), sync()].concat())?;
        self.answer()
    }

    /// The answer to a `Query`.
    pub fn sql(&mut self, text: &str) -> Result<String> {
        self.send(&query(text))?;
        self.answer()
    }

    /// The parameters of the server's greeting, in the order of their names.
    pub fn greeting(&self) -> String {
        self.parameters.iter().cloned().collect()
    }

    /// The pid that the server gave with its greeting.
    pub fn first_pid(&self) -> u32 {
        u32::from_be_bytes(*self.key.first_chunk().expect("a greeting has a key"))
    }

    /// Asks to cancel the query at hand, with the key of the greeting, and with TLS if it has that.
    pub fn cancel(&self) -> Result<()> {
        self.cancel_at(self.stream.peer_addr()?)
    }

    /// The same at another address.
    pub fn cancel_at(&self, address: SocketAddr) -> Result<()> {
        let trust = self.encryption.as_ref().map(|(_, trust)| trust.clone());
        let mut other = Wire::connect(address, trust)?;
        other.send(&first_message(CANCEL_REQUEST, &self.key))?;
        // Like libpq, this fails if TLS ends without `close_notify`.
        Ok(other
            .with_stream(|stream| stream.read_to_end(&mut Vec::new()))
            .map(drop)?)
    }
}
