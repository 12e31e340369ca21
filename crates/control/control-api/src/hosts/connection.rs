//! What a client needs to connect to a cluster. The results hold the password, so they are not `Debug`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Reports how to connect to an endpoint. The cluster may be stopped.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetConnectionString {
    /// `cluster`, `reader`, or the name of a custom endpoint.
    pub endpoint: String,
}

/// How to connect to an endpoint as the administrator.
#[derive(Clone, Serialize, Deserialize)]
pub struct ConnectionString {
    /// The endpoint's name.
    pub endpoint: String,
    /// Its URL, with the password.
    pub url: String,
    /// Its port.
    pub port: u16,
    /// The administrator's password.
    pub password: String,
}

/// Reports how to run the engine's own client on the cluster endpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GetClientCommand {
    /// The request fails unless the client is psql.
    pub requires_psql: bool,
}

/// How to run an engine's client so that it logs in as the administrator, unless the user names another account.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClientCommand {
    /// The client.
    pub program: PathBuf,
    /// Variables to set, or to remove if they have no value.
    pub environment: BTreeMap<String, Option<String>>,
    /// Variables to set unless the user has set them.
    pub default_environment: BTreeMap<String, String>,
    /// The content of a private file from which the client reads the password.
    pub credentials: String,
    /// How the client gets the path of that file.
    pub credentials_path: CredentialsPath,
}

/// How a client gets the path of its credentials file.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CredentialsPath {
    /// In this environment variable.
    Variable(String),
    /// As the value of this option, which must be the first argument.
    Option(String),
}

/// Returns a hint if a client's exit code means that it could not connect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DiagnoseClient {
    /// The client's exit code.
    pub exit_code: i32,
}
