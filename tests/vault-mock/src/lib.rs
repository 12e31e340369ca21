//! Vault's transit engine on a loopback port, with the faults of a key service. Every name under the mount `transit` is a key.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encryption::{DataKey, Purpose, Salt};
use serde_json::{Value, json};

/// The only token that is accepted.
pub const TOKEN: &str = "hvs.token-of-the-mock";
const CIPHERTEXT_PREFIX: &str = "vault:v1:";

/// How the server responds.
#[derive(Clone, PartialEq, Debug)]
pub enum Mode {
    /// As Vault does.
    Normal,
    /// It closes each connection without a response.
    Down,
    /// It sends a response that never ends, one byte at a time.
    Slow,
    /// It reports success, but decrypts everything to a random key.
    OtherKey,
    /// It gives this status and body to every request.
    Fixed(u16, String),
}

/// A server that runs until the process ends.
#[derive(Clone)]
pub struct Vault {
    url: String,
    root_key: DataKey,
    state: Arc<Mutex<State>>,
}

struct State {
    mode: Mode,
    requests: Vec<String>,
}

impl Vault {
    /// Listens on a free port.
    pub fn start() -> Vault {
        let listener = TcpListener::bind("127.0.0.1:0").expect("loopback has a free port");
        let vault = Vault {
            url: format!("http://{}", listener.local_addr().expect("a listener has an address")),
            root_key: DataKey::generate(),
            state: Arc::new(Mutex::new(State {
                mode: Mode::Normal,
                requests: Vec::new(),
            })),
        };
        let server = vault.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let server = server.clone();
                std::thread::spawn(move || {
                    if let Err(error) = stream.and_then(|stream| server.serve(&stream)) {
                        eprintln!("vault: {error}");
                    }
                });
            }
        });
        vault
    }

    /// The value for `VAULT_ADDR`.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Changes how it responds. Slow responses in progress are broken off.
    pub fn set(&self, mode: Mode) {
        self.state().mode = mode;
    }

    /// The text of each request so far.
    pub fn requests(&self) -> Vec<String> {
        self.state().requests.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics with the lock")
    }

    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let (mut reader, mut head, mut body) = (BufReader::new(stream), String::new(), String::new());
        while !head.ends_with("\r\n\r\n") && 0 < reader.read_line(&mut head)? {}
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        reader.take(length.unwrap_or(0)).read_to_string(&mut body)?;
        self.state().requests.push(format!("{head}{body}"));
        let mode = self.state().mode.clone();
        let (status, body) = match mode {
            Mode::Down => return Ok(()),
            Mode::Slow => {
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 60000\r\n\r\n")?;
                while self.state().mode == Mode::Slow {
                    stream.write_all(b" ")?;
                    std::thread::sleep(Duration::from_millis(100));
                }
                return Ok(());
            }
            Mode::Fixed(status, body) => (status, body),
            Mode::Normal | Mode::OtherKey => match self.transit(&head, &serde_json::from_str(&body)?, &mode) {
                Ok(data) => (200, json!({ "data": data }).to_string()),
                Err((status, message)) => (status, json!({ "errors": [message] }).to_string()),
            },
        };
        // The location matters only with the status of a redirect.
        let headers = format!(
            "connection: close\r\nlocation: {}/\r\ncontent-length: {}",
            self.url,
            body.len()
        );
        stream.write_all(format!("HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").as_bytes())
    }

    fn transit(&self, head: &str, request: &Value, mode: &Mode) -> Result<Value, (u16, &'static str)> {
        if !head.contains(&format!("x-vault-token: {TOKEN}\r\n")) {
            return Err((403, "permission denied"));
        }
        let route = head
            .strip_prefix("POST /v1/transit/")
            .and_then(|rest| rest.split_once(' ')?.0.split_once('/'));
        let field = |name: &str| {
            let text = request[name].as_str().unwrap_or_default();
            STANDARD
                .decode(text.trim_start_matches(CIPHERTEXT_PREFIX))
                .map_err(|_| (400, "failed to base64-decode"))
        };
        // One key serves all names. As in Vault, a ciphertext is valid only under its own name.
        let key = &self.root_key;
        let context = |name: &str| field("context").map(|context| [name.as_bytes(), b"/", &context].concat());
        match route {
            Some(("encrypt", name)) => {
                let ciphertext = key.encrypt(Salt::random(), Purpose::Keys, &context(name)?, &field("plaintext")?);
                Ok(json!({ "ciphertext": CIPHERTEXT_PREFIX.to_owned() + &STANDARD.encode(ciphertext) }))
            }
            Some(("decrypt", _)) if *mode == Mode::OtherKey => {
                Ok(json!({ "plaintext": STANDARD.encode(DataKey::generate().secret()) }))
            }
            Some(("decrypt", name)) => match key.decrypt(Purpose::Keys, &context(name)?, &field("ciphertext")?) {
                Ok(plaintext) => Ok(json!({ "plaintext": STANDARD.encode(plaintext) })),
                Err(_) => Err((400, "cipher: message authentication failed")),
            },
            _ => Err((404, "no handler for route")),
        }
    }
}
