//! The endpoints of a cluster.

use std::collections::{BTreeMap, BTreeSet};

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
    /// The address or host name that belongs to it alone, with the port there.
    #[serde(default)]
    pub own_address: String,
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

/// Gives an instance its identifier and an instance endpoint, or removes the identifier.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NameInstance {
    /// The instance.
    pub name: String,
    /// What the AWS API, SQL and the command line call it.
    pub identifier: Option<String>,
}

/// Replaces the endpoints of the DB proxies that lead to the cluster. Open sessions continue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SetProxyEndpoints {
    /// All of them.
    pub endpoints: Vec<ProxyEndpoint>,
}

/// An endpoint of a DB proxy, which admits only some users.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProxyEndpoint {
    /// It is unique in the directory, and determines the address.
    pub number: u16,
    /// It leads to the readers and never to the writer. Otherwise it leads to the writer.
    pub is_read_only: bool,
    /// The database users who may log in.
    pub users: BTreeSet<String>,
    /// Whether all its clients must use TLS.
    pub requires_tls: bool,
}
