//! What the proxy tells a server about its sessions, for `pg_stat_activity`.

use std::net::SocketAddr;

use crate::{Identity, fields};

/// The numbers of sessions begin here, above every process ID.
pub const FIRST_NUMBER: i32 = 1 << 30;

/// A session that has finished its login.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListedSession {
    /// Its cancel key, by which the proxy finds it.
    pub key: u64,
    /// Stands for a process ID while it has no backend of its own.
    pub number: i32,
    /// The backend that serves it alone.
    pub backend: Option<i32>,
    /// Its role and its database.
    pub identity: Identity,
    /// Its client.
    pub address: Option<SocketAddr>,
    /// The `application_name` that it began with.
    pub application: String,
}

impl ListedSession {
    /// Sessions can follow each other.
    pub fn encode(&self) -> Vec<u8> {
        let address = self.address.map(|address| address.to_string());
        fields::join(&[
            &self.key.to_le_bytes(),
            &self.number.to_le_bytes(),
            &self.backend.unwrap_or(0).to_le_bytes(),
            &self.identity.role.to_le_bytes(),
            &self.identity.database.to_le_bytes(),
            address.unwrap_or_default().as_bytes(),
            self.application.as_bytes(),
        ])
    }

    /// Takes the first one off `bytes`.
    pub fn take(bytes: &mut &[u8]) -> Option<ListedSession> {
        let [key, number, backend, role, database, address, application] = fields::take(bytes)?;
        let word = |field: &[u8]| field.try_into().ok().map(u32::from_le_bytes);
        Some(ListedSession {
            key: u64::from_le_bytes(key.try_into().ok()?),
            number: word(number)?.cast_signed(),
            backend: Some(word(backend)?.cast_signed()).filter(|pid| *pid != 0),
            identity: Identity {
                role: word(role)?,
                database: word(database)?,
            },
            address: str::from_utf8(address).ok()?.parse().ok(),
            application: str::from_utf8(application).ok()?.to_owned(),
        })
    }
}
