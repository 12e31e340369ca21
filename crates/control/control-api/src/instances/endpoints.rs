//! The endpoints of a cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Lists the cluster endpoint, the reader endpoint and the custom endpoints.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListEndpoints;

/// An address at which clients connect.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Endpoint {
    /// `cluster`, `reader`, or the name of a custom endpoint.
    pub name: String,
    /// The permanent identifier of a custom endpoint. The other two have none.
    pub id: Option<String>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
    /// Its URL, with the administrator's password.
    pub url: String,
    /// Its port.
    pub port: u16,
    /// The instances that are its members now.
    pub instances: Vec<String>,
}

/// Which of its members a custom endpoint uses.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndpointKind {
    /// All of them.
    #[default]
    Any,
    /// Those that are readers at the moment.
    Reader,
    /// Its only member. The endpoint is removed with the instance.
    Instance,
}

impl EndpointKind {
    /// Whether it is the kind that files leave out.
    pub fn is_default(&self) -> bool {
        *self == EndpointKind::Any
    }
}

/// Adds a custom endpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AddEndpoint {
    /// Its name.
    pub name: String,
    /// Its members.
    pub instances: Vec<String>,
    /// Its members are all other instances instead, including those that are added later.
    pub is_exclusion: bool,
    /// Which of its members it uses.
    #[serde(default, skip_serializing_if = "EndpointKind::is_default")]
    pub kind: EndpointKind,
}

/// Gives a custom endpoint a new definition. It keeps its addresses and its open sessions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangeEndpoint(pub AddEndpoint);

/// Removes a custom endpoint. Its open sessions continue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoveEndpoint {
    /// The endpoint.
    pub name: String,
}
