//! What the engines' libraries ask and tell their instance process about logins.
//!
//! A connection to the Unix socket [`SOCKET`] carries one [`Request`] as a line of JSON, and its reply.
//!
//! Invariant: no reply contains an access key or the reason for a refusal, because the database server is not trusted with either.

use std::collections::BTreeSet;
use std::io::{self};
use std::path::Path;
use std::time::Duration;

use local_requests::Limits;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The name of the socket in the instance's folder.
pub const SOCKET: &str = "logins";
/// The length of an IAM authentication token.
pub const TOKEN_BYTES_MAX: usize = 4096;
/// The limits of a request and of a reply. JSON may take six bytes for each byte of a text.
pub const LIMITS: Limits = Limits::new(64 << 10, Duration::from_secs(10));

/// A request of a library. It is not `Debug`, because it may hold a token.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// Asks whether the cluster has IAM authentication. The reply is a `bool`.
    IsIamEnabled,
    /// Asks whether a token admits its client. The reply is a `bool`.
    VerifyToken(TokenLogin),
}

/// A login to an account that uses IAM authentication.
#[derive(Serialize, Deserialize)]
pub struct TokenLogin {
    /// The database user.
    pub user: String,
    /// The client's address.
    pub client: String,
    /// The password. A client without TLS is not asked for one.
    pub token: Option<String>,
}

impl TokenLogin {
    /// Takes the texts as a server has them. Of an oversized password it keeps just enough to show that it is too long.
    pub fn new(user: &[u8], client: &[u8], password: Option<&[u8]>) -> TokenLogin {
        let text = |bytes: &[u8]| String::from_utf8_lossy(&bytes[..bytes.len().min(TOKEN_BYTES_MAX + 1)]).into_owned();
        TokenLogin {
            user: text(user),
            client: text(client),
            token: password.map(|bytes| text(bytes.strip_suffix(&[0]).unwrap_or(bytes))),
        }
    }
}

/// Sends a request, and waits for its reply.
pub fn ask<Reply: DeserializeOwned>(socket: &Path, request: &Request) -> io::Result<Reply> {
    local_requests::blocking::ask(socket, request, LIMITS)
}

/// What the endpoint of a DB proxy requires of a login. The proxy cannot read an encrypted one, so it tells the server's library.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LoginRules {
    /// The database users who may log in.
    pub users: BTreeSet<String>,
    /// Whether they must use TLS.
    pub requires_tls: bool,
}

impl LoginRules {
    /// A digit for `requires_tls`, and each user after a zero byte.
    pub fn encode(&self) -> String {
        let users = self.users.iter().filter(|user| !user.contains('\0'));
        users.fold(u8::from(self.requires_tls).to_string(), |text, user| text + "\0" + user)
    }

    /// The inverse of [`LoginRules::encode`].
    pub fn decode(text: &str) -> LoginRules {
        let mut fields = text.split('\0');
        LoginRules {
            requires_tls: fields.next() != Some("0"),
            users: fields.map(str::to_owned).collect(),
        }
    }

    /// Whether this user may log in.
    pub fn admits(&self, user: &[u8]) -> bool {
        str::from_utf8(user).is_ok_and(|user| self.users.contains(user))
    }
}
