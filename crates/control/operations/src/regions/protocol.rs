//! What regions ask of each other's agents: one line of JSON for the request, and one for its `Result`.
//!
//! Many of these types hold secrets, so none is `Debug`, and no error quotes a line.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::engine_name::{EngineName, Series};
use cluster_records::layout::Layout;
use cluster_records::primary_settings::Credentials;
use cluster_records::regions::Peer;
use cluster_records::software::Software;
use control_api::regions::ListedDatabase;
use control_api::{Error, error};
use host_link::{Role, Service};
use ipnet::IpNet;
use local_requests::Limits;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::BufReader;

use crate::context::block_on;

/// A reply may have the settings files, as arrays of numbers.
pub(crate) const REPLY_BYTES_MAX: u64 = 32 << 20;
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a request that only reads. A region may make one while it answers another request.
const QUERY_TIMEOUT: Duration = Duration::from_secs(6);

/// A request to the join service, which also serves hosts. Each variant names its result.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum JoinRequest {
    /// Changes nothing: the global database's `EngineName`.
    CheckRegion(NewRegion),
    /// Uses up the token: `Admitted`.
    AdmitRegion(NewRegion),
}

/// A region that wants to join.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct NewRegion {
    /// The secret of its token.
    pub secret: String,
    /// A random secret that stays the same when an interrupted join is repeated.
    pub attempt: String,
    /// Its description, without an index.
    pub peer: Peer,
    pub abilities: Abilities,
}

/// What decides whether a region can hold a secondary.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Abilities {
    /// The directory format of its release.
    pub format_version: u32,
    pub software: Software,
    pub has_master_key: bool,
}

/// The answer to [`JoinRequest::CheckRegion`].
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum PrimaryEngine {
    /// PostgreSQL 15 or MariaDB 10.11, in the form that earlier releases know.
    Name(EngineName),
    /// A later series.
    Later(Series),
}

impl From<Series> for PrimaryEngine {
    fn from(series: Series) -> PrimaryEngine {
        (series.stored()).map_or(PrimaryEngine::Name(series.engine()), PrimaryEngine::Later)
    }
}

impl From<PrimaryEngine> for Series {
    fn from(answer: PrimaryEngine) -> Series {
        match answer {
            PrimaryEngine::Name(engine) => Series::new(engine, None),
            PrimaryEngine::Later(series) => series,
        }
    }
}

/// A request of a peer. Each variant names its result.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PeerRequest {
    /// [`Description`].
    Describe,
    /// Replaces what is known about the sender: `()`.
    Announce(Announcement),
    /// Accepts a region that the sender is admitting: `()`.
    Introduce { name: String, peer: Peer },
    /// Ends the peering with the sender, or with a region whose admission has failed: `()`.
    Forget { name: String, cluster: String },
    /// Checks that the sender can attach a cluster: `PrimarySettings`.
    CheckMember(NewMember),
    /// Admits that cluster: its `Record`.
    AdmitMember(NewMember),
    /// The descriptor of the primary's volume, and the history to which its log belongs: `(String, Shared)`.
    DescribeVolume { database: String },
    /// Removes a member of the sender whose creation was rolled back: `()`.
    Withdraw { database: String, member: String },
}

/// What any peer may know about a region.
#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    /// The share index of each of its peers.
    pub indexes: BTreeMap<String, u8>,
    pub databases: Vec<ListedDatabase>,
}

/// What a region tells one peer about itself.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub peer: Peer,
    /// The global databases that the two share, by ID. A host describes only those whose writer or receiver it runs.
    pub databases: BTreeMap<String, Option<ClusterAccess>>,
}

/// Who may log in to a member.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct ClusterAccess {
    pub networks: Vec<IpNet>,
    /// Only the primary sends them.
    pub credentials: Option<Credentials>,
}

/// A cluster of a peer that is to become a secondary.
#[derive(Serialize, Deserialize)]
pub(crate) struct NewMember {
    /// The ID of the global database.
    pub database: String,
    /// The ID that the member gets.
    pub member: String,
    pub cluster: String,
    /// The peers of its region.
    pub peers: BTreeSet<String>,
    pub abilities: Abilities,
}

/// Asks any host of a peer. `T` is the type that the request's variant names.
pub(crate) fn ask<T: DeserializeOwned + Send>(home: &Layout, region: &str, request: &PeerRequest) -> Result<T> {
    ask_all(home, [&region.to_owned()], request)
        .remove(region)
        .expect("each region has an outcome")
}

/// Asks several peers at once. Each gets a thread, so the caller may be inside a runtime.
pub(super) fn ask_all<'a, T: DeserializeOwned + Send>(
    home: &Layout,
    regions: impl IntoIterator<Item = &'a String>,
    request: &PeerRequest,
) -> BTreeMap<String, Result<T>> {
    std::thread::scope(|scope| {
        let spawn = |region: &'a String| (region, scope.spawn(move || block_on(exchange(home, region, request))));
        let threads = Vec::from_iter(regions.into_iter().map(spawn)).into_iter();
        threads
            .map(|(region, thread)| (region.clone(), thread.join().expect("a request does not panic")))
            .collect()
    })
}

/// The line that answers a request.
pub(super) fn encode_reply(outcome: Result<serde_json::Value>) -> Result<Vec<u8>> {
    let reply = outcome
        .map_err(Error::from)
        .inspect_err(|error| tracing::warn!("region.refuse: {}", error.message));
    Ok((serde_json::to_string(&reply)? + "\n").into_bytes())
}

pub(super) fn other_release() -> Error {
    error!(Unsupported, "the regions run incompatible releases of Borealis"; "install the same release in both")
}

async fn exchange<T: DeserializeOwned>(home: &Layout, region: &str, request: &PeerRequest) -> Result<T> {
    let exchange = async {
        let mut stream = home
            .host_link(Role::Agent)
            .dial_region(region, &Service::Region)
            .await?;
        local_requests::send(&mut stream, request, REPLY_TIMEOUT).await?;
        let line =
            local_requests::receive_line(&mut BufReader::new(stream), Limits::new(REPLY_BYTES_MAX, REPLY_TIMEOUT))
                .await?;
        anyhow::ensure!(line.ends_with(b"\n"), "it closed the connection");
        Ok(line)
    };
    let timeout = if matches!(request, PeerRequest::Describe) {
        QUERY_TIMEOUT
    } else {
        REPLY_TIMEOUT
    };
    let line = tokio::time::timeout(timeout, exchange)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    let line = line.with_context(|| {
        error!(Unavailable, "the region {region} is unreachable";
            "start it, or if it is lost, run `borealis global remove {region}` and `borealis global forget {region}` in the primary region")
    })?;
    let reply: Result<T, Error> = serde_json::from_slice(&line).ok().with_context(other_release)?;
    reply.with_context(|| format!("the region {region} refuses"))
}
