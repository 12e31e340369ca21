//! The environment variables of the key services.
//!
//! Daemons are started without secrets in their environment, because the database servers would inherit them. A command passes its
//! variables to the agent instead, which keeps them in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

/// The variable with Vault's token.
pub const VAULT_TOKEN_VARIABLE: &str = "VAULT_TOKEN";
/// The access key ID, the secret key and the session token.
pub(crate) const AWS_KEY_VARIABLES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
/// Each secret, with the variables that are only valid together with it.
const CREDENTIALS: [(&str, &[&str]); 2] = [
    (VAULT_TOKEN_VARIABLE, &[VAULT_TOKEN_VARIABLE]),
    (AWS_KEY_VARIABLES[1], &AWS_KEY_VARIABLES),
];
/// The same for the secrets that are needed in addition to a credentials file.
const ROUTE_SECRETS: [(&str, &[&str]); 5] = [
    (CONTAINER_VARIABLES[0], &CONTAINER_VARIABLES),
    (PROXY_VARIABLES[0], &PROXY_VARIABLES),
    (PROXY_VARIABLES[1], &PROXY_VARIABLES),
    (PROXY_VARIABLES[2], &PROXY_VARIABLES),
    (PROXY_VARIABLES[3], &PROXY_VARIABLES),
];
const CONTAINER_VARIABLES: [&str; 3] = [
    object_store::CONTAINER_TOKEN_VARIABLE,
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
];
const PROXY_VARIABLES: [&str; 6] = [
    "https_proxy",
    "HTTPS_PROXY",
    "all_proxy",
    "ALL_PROXY",
    "no_proxy",
    "NO_PROXY",
];
/// The beginning of the access key IDs of the Borealis API.
pub const API_KEY_PREFIX: &str = "BKIA";
/// The settings that `borealis api environment` exports together with such a key.
const API_VARIABLES: [&str; 4] = ["AWS_ENDPOINT_URL", "AWS_CA_BUNDLE", "AWS_REGION", "AWS_DEFAULT_REGION"];

static ADOPTED: Mutex<Environment> = Mutex::new(Environment(BTreeMap::new()));

/// The credentials in a process's environment. It must never reach a file.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Environment(BTreeMap<String, Option<String>>);

impl Environment {
    /// The credentials that this process would use.
    pub fn of_process() -> Environment {
        Environment::of(&[&CREDENTIALS[..], &ROUTE_SECRETS].concat())
    }

    /// Only those that it would use together with a credentials file: a container's token and a proxy's password.
    pub fn without_keys() -> Environment {
        Environment::of(&ROUTE_SECRETS)
    }

    fn of(secrets: &[(&str, &[&str])]) -> Environment {
        let present = secrets.iter().filter(|(secret, _)| variable(secret).is_some());
        let names = present.flat_map(|(_, names)| *names);
        Environment(names.map(|&name| (name.to_owned(), variable(name))).collect())
    }

    /// Whether it has no credentials.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Makes this process use these credentials from now on. Those of a service for which there are none stay as they are.
    pub fn adopt(self) {
        ADOPTED.lock().unwrap_or_else(PoisonError::into_inner).0.extend(self.0);
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// A variable that is not blank. It is trimmed, because `.env` files and mounted secrets often add a line end.
pub(crate) fn variable(name: &str) -> Option<String> {
    let adopted = ADOPTED
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .0
        .get(name)
        .cloned();
    let value = adopted.unwrap_or_else(|| std::env::var(name).ok().filter(|_| !is_for_own_api(name)))?;
    Some(value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Such a variable must neither direct requests for KMS to that API, nor replace the agent's credentials.
fn is_for_own_api(name: &str) -> bool {
    let has_api_key = std::env::var(AWS_KEY_VARIABLES[0]).is_ok_and(|id| id.starts_with(API_KEY_PREFIX));
    has_api_key && (API_VARIABLES.contains(&name) || AWS_KEY_VARIABLES.contains(&name))
}
