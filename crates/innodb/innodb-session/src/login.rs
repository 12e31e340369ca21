//! What a client has said at its login, without its password, so that the next server can be told the same.
//!
//! Source: sql_acl.cc (`parse_client_handshake_packet`, `parse_com_change_user_packet`) of MariaDB 10.11.

use session_codec::fields;
use session_codec::fixed::Fixed;

use crate::config::LOGIN_BYTES_MAX;
use crate::packet::{self, HEADER_BYTES, OK, take_string, take_terminated};

/// Capabilities. A client with the first one has no extended capabilities.
const MYSQL: u32 = 1;
const WITH_DATABASE: u32 = 1 << 3;
const COMPRESSION: u32 = 1 << 5;
const PROTOCOL_41: u32 = 1 << 9;
pub(crate) const TLS: u32 = 1 << 11;
const SECURE_CONNECTION: u32 = 1 << 15;
pub(crate) const MULTIPLE_STATEMENTS: u32 = 1 << 16;
const PLUGIN_NAME: u32 = 1 << 19;
const LONG_PASSWORD: u32 = 1 << 21;
pub(crate) const DEPRECATE_EOF: u32 = 1 << 24;
/// Only MySQL has the next three. Its clients also name them to other servers.
const OPTIONAL_METADATA: u32 = 1 << 25;
const ZSTD_COMPRESSION: u32 = 1 << 26;
const QUERY_ATTRIBUTES: u32 = 1 << 27;
/// What precedes a query without attributes, if the client could send some.
const NO_ATTRIBUTES: &[u8] = &[0, 1];
/// An extended capability, in the byte at [`EXTENDED_AT`].
const CACHE_METADATA: u8 = 1 << 4;
const COLLATION_AT: usize = 8;
const EXTENDED_AT: usize = 28;
/// It has the length of a response of `mysql_native_password`. The plugin looks at the [`Account`] instead.
pub(crate) const NO_PASSWORD: [u8; 20] = [0; 20];

/// The account with which a session has logged in.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Account {
    /// `user@host`.
    pub name: Vec<u8>,
    /// A digest of its authentication method and its stored hash. No client can log in with it.
    pub fingerprint: Vec<u8>,
}

/// Records the plaintext that the server reads during a login.
#[derive(Default)]
pub struct Handshake(Vec<u8>);

impl Handshake {
    /// The server has read these bytes.
    pub fn note_input(&mut self, bytes: &[u8]) {
        self.0.extend(bytes.iter().take(LOGIN_BYTES_MAX - self.0.len()));
    }

    /// Whether this output of the server ends the login successfully.
    pub fn is_accepted_by(&self, output: &[u8]) -> bool {
        !self.0.is_empty() && output.get(HEADER_BYTES) == Some(&OK)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Login {
    /// The capabilities, the largest packet and the collation.
    options: [u8; 32],
    pub(crate) user: Vec<u8>,
    attributes: Vec<u8>,
    pub(crate) account: Account,
    pub(crate) history: Vec<u8>,
    pub(crate) is_read_only: bool,
    pub(crate) is_mysql: bool,
}

impl Login {
    pub(crate) fn parse(handshake: &Handshake, is_mysql: bool) -> Option<Login> {
        let mut input = &handshake.0[..];
        let mut payload = packet::take(&mut input)?;
        // MariaDB takes the options from the request for TLS, if there is one.
        let mut login = Login {
            options: *payload.first_chunk()?,
            is_mysql,
            ..Login::default()
        };
        if login.has(TLS) {
            payload = packet::take(&mut input)?;
        }
        login.options[COLLATION_AT] = payload.split_off(..login.options.len())?[COLLATION_AT];
        login.user = take_terminated(&mut payload)?.to_vec();
        match login.has(LONG_PASSWORD) {
            true => take_string(&mut payload)?,
            false => take_short_string(&mut payload)?,
        };
        for capability in [WITH_DATABASE, PLUGIN_NAME] {
            if login.has(capability) && take_terminated(&mut payload).is_none() {
                payload = &[];
            }
        }
        login.attributes = payload.to_vec();
        (login.has(PROTOCOL_41 | SECURE_CONNECTION) && !(is_mysql && login.has(OPTIONAL_METADATA))).then_some(login)
    }

    /// The login after a `COM_CHANGE_USER` with these arguments.
    pub(crate) fn changed(&self, mut arguments: &[u8]) -> Option<Login> {
        let mut login = self.clone();
        login.user = take_terminated(&mut arguments)
            .filter(|user| user.len() < LOGIN_BYTES_MAX)?
            .to_vec();
        take_short_string(&mut arguments)?;
        take_terminated(&mut arguments)?;
        if let Some(collation) = u16::get(arguments) {
            login.options[COLLATION_AT] = collation.try_into().ok()?;
        }
        Some(login)
    }

    pub(crate) fn has(&self, capabilities: u32) -> bool {
        u32::get(&self.options).is_some_and(|all| all & capabilities == capabilities)
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.has(COMPRESSION) || (self.is_mysql && self.has(ZSTD_COMPRESSION))
    }

    /// Whether queries may have attributes, and parameters have names.
    pub(crate) fn has_attributes(&self) -> bool {
        self.is_mysql && self.has(QUERY_ATTRIBUTES)
    }

    /// What stands between the command and the text of a query without attributes.
    pub(crate) fn query_prefix(&self) -> &'static [u8] {
        if self.has_attributes() { NO_ATTRIBUTES } else { &[] }
    }

    /// Whether each result tells the client if column definitions follow.
    pub(crate) fn caches_metadata(&self) -> bool {
        !self.is_mysql && !self.has(MYSQL) && self.options[EXTENDED_AT] & CACHE_METADATA != 0
    }

    /// The attribute `program_name`.
    pub(crate) fn program(&self) -> Option<&[u8]> {
        let mut pairs = take_string(&mut &self.attributes[..])?;
        loop {
            if let (b"program_name", value) = (take_string(&mut pairs)?, take_string(&mut pairs)?) {
                return Some(value);
            }
        }
    }

    /// The packets that answer the next server's greeting.
    pub(crate) fn response(&self, database: &[u8]) -> Vec<u8> {
        let mut options = self.options;
        options[0] |= WITH_DATABASE as u8;
        // That server cannot know which column definitions the client has, so it always sends them.
        options[EXTENDED_AT] &= !CACHE_METADATA;
        let plugin: &[u8] = if self.has(PLUGIN_NAME) {
            b"mysql_native_password\0"
        } else {
            b""
        };
        let parts: [&[u8]; 8] = [
            &options,
            &self.user,
            &[0, NO_PASSWORD.len() as u8],
            &NO_PASSWORD,
            database,
            &[0],
            plugin,
            &self.attributes,
        ];
        match self.has(TLS) {
            true => [packet::build(1, &[&options]), packet::build(2, &parts)].concat(),
            false => packet::build(1, &parts),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let Account { name, fingerprint } = &self.account;
        fields::join(&[
            &self.options,
            &self.user,
            &self.attributes,
            name,
            fingerprint,
            &self.history,
            &[self.is_read_only.into()],
            &[self.is_mysql.into()],
        ])
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Login> {
        let [options, user, attributes, name, fingerprint, history] = fields::take(&mut bytes)?.map(<[u8]>::to_vec);
        Some(Login {
            options: options.try_into().ok()?,
            user,
            attributes,
            account: Account { name, fingerprint },
            history,
            // Earlier versions lack these fields.
            is_read_only: matches!(fields::take(&mut bytes), Some([[1]])),
            is_mysql: matches!(fields::take(&mut bytes), Some([[1]])),
        })
    }
}

fn take_short_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let count = *bytes.split_off_first()?;
    bytes.split_off(..usize::from(count))
}
