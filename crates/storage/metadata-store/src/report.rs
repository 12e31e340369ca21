//! What control processes tell each other, and operators, about the place and the health of the store.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::incarnation::Incarnation;

/// An entry of etcd's member list, or the host of the redb file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Member {
    /// etcd's ID. A host that is added again gets another.
    pub(crate) id: u64,
    pub(crate) host: String,
    pub(crate) is_voter: bool,
    pub(crate) has_started: bool,
}

/// One control process's own state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The latest incarnation that it has heard of.
    pub(crate) incarnation: Incarnation,
    /// etcd is installed.
    pub(crate) has_program: bool,
    /// The ID of the member whose data it has.
    pub(crate) member: Option<u64>,
    /// Its member answers, or it has the file.
    pub(crate) is_running: bool,
    /// Its member knows a leader.
    pub(crate) is_connected: bool,
    /// It answers requests without forwarding them.
    pub(crate) is_serving: bool,
    /// All members, if it has the file or its member is the leader of a majority.
    pub(crate) leads: Option<Vec<Member>>,
    /// The last revision that it has served.
    pub(crate) revision: u64,
    /// Why its last maintenance step failed.
    pub(crate) problem: Option<String>,
}

/// What keeps the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Backend {
    /// A file on one host.
    Redb,
    /// An etcd cluster.
    Etcd,
}

impl fmt::Display for Backend {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Backend::Redb => "redb",
            Backend::Etcd => "etcd",
        })
    }
}

/// The store as one host sees it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoreStatus {
    /// What keeps it.
    pub backend: Backend,
    /// Which store it is.
    pub incarnation: Incarnation,
    /// The hosts that have it, as last known. The list is empty on a single host.
    pub members: Vec<MemberStatus>,
    /// The host of etcd's leader or of the file, if it is reachable.
    pub leader: Option<String>,
    /// Whether this host can read and change it.
    pub is_available: bool,
    /// What needs an operator's attention.
    pub problems: Vec<String>,
}

/// A host that has the store.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberStatus {
    /// Its name.
    pub host: String,
    /// It counts towards the majority. A new member is a learner until it has caught up.
    pub is_voter: bool,
    /// The host and its member answer.
    pub is_reachable: bool,
}

impl StoreStatus {
    /// Whether a majority of the voters remains reachable if these hosts fail too.
    pub fn survives(&self, is_lost: impl Fn(&str) -> bool) -> bool {
        let voters = || self.members.iter().filter(|member| member.is_voter);
        let remaining = voters().filter(|member| member.is_reachable && !is_lost(&member.host));
        voters().count() < 2 * remaining.count()
    }
}
