//! The settings of this host's API process, and the address at which it listens.

use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::layout::{Layout, write_atomically};
use serde::{Deserialize, Serialize};
use supervision::Process;

use crate::setup::configuration::HostSettings;

/// The daemon's name.
pub const NAME: &str = "api";
/// The port that it prefers.
pub const USUAL_PORT: u16 = 5482;

/// `DIR/config/api.json`, which is optional and belongs to one host.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ApiConfig {
    /// The port. Without one, the process chooses a free one and keeps it while it can.
    pub port: Option<u16>,
    /// It also listens on the addresses of the endpoints, for the networks that they allow.
    pub remote: bool,
}

/// Where the last API process has listened.
#[derive(Debug, Serialize, Deserialize)]
pub struct Address {
    /// The process.
    pub pid: u32,
    /// Its port.
    pub port: u16,
    /// The URL for clients.
    pub url: String,
}

impl HostSettings for ApiConfig {
    const NAME: &str = NAME;
}

impl Address {
    /// `None` if no API process has listened yet. An undecodable file counts as none, because the next process rewrites it.
    pub fn load(layout: &Layout) -> Result<Option<Address>> {
        let path = address_file(layout);
        match std::fs::read(&path) {
            Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("read {}", path.display())),
        }
    }

    /// Announces that the process listens.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        write_atomically(&address_file(layout), &serde_json::to_vec(self)?)
    }
}

/// The API's URL, while its process listens.
pub fn url(layout: &Layout) -> Result<Option<String>> {
    let home = layout.home();
    let pid = Process::from_file(&home.pid_file(NAME), home.directory()).map(|process| process.pid());
    Ok(Address::load(layout)?
        .filter(|address| Some(address.pid) == pid)
        .map(|address| address.url))
}

fn address_file(layout: &Layout) -> PathBuf {
    layout.home().directory().join("run/api-address.json")
}
