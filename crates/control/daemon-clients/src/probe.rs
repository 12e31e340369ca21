//! Queries the daemons of a cluster for their state, and reports why one does not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::BytesMut;
use cluster_records::layout::{Cluster, Layout, Stage};
use cluster_records::links::Role;
use compute::status::InstanceStatus;
use local_requests::Limits;
use local_requests::blocking::Connection;
use metadata_store::message::{Roster, StorageNode};
use metadata_store::{Client, ControlError};
use node_link::{Caller, Credentials, Secret, handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use volume::VolumeDescriptor;
use wire_format::frame::call_number;
use wire_format::message::NodeStatus;
use wire_format::{Request, Response};

/// How long one daemon may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// A status has an entry for each segment of the volume.
const STATUS_BYTES_MAX: u64 = 256 << 20;
/// How long after its start the control process may lack the heartbeat of a running storage node.
const FIRST_HEARTBEAT_MS_MAX: u64 = 3_000;
const ROSTER_POLL: Duration = Duration::from_millis(20);

/// Why a daemon gave no usable answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProbeError {
    /// Nothing listens at its address, or it ended before it answered.
    #[error("it is not running")]
    NotRunning,
    /// It did not answer in time.
    #[error("the request timed out")]
    Timeout,
    /// Authentication failed, or this user may not open its socket.
    #[error("access was denied: {0}")]
    Denied(String),
    /// The answer cannot be decoded, or belongs to another request.
    #[error("its answer is invalid: {0}")]
    InvalidAnswer(String),
    /// The connection failed for another reason, such as a lack of file descriptors.
    #[error("the connection failed: {0}")]
    Connection(String),
}

impl ProbeError {
    /// The reason in words, unless the daemon is merely not running.
    pub fn fault(&self) -> Option<String> {
        (*self != ProbeError::NotRunning).then(|| self.to_string())
    }
}

impl From<io::Error> for ProbeError {
    fn from(error: io::Error) -> ProbeError {
        match error.kind() {
            ErrorKind::NotFound
            | ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::UnexpectedEof => ProbeError::NotRunning,
            // An asynchronous connection fails with `WouldBlock` if the queue of a frozen process is full.
            ErrorKind::TimedOut | ErrorKind::WouldBlock => ProbeError::Timeout,
            ErrorKind::PermissionDenied => ProbeError::Denied(error.to_string()),
            ErrorKind::InvalidData => ProbeError::InvalidAnswer(error.to_string()),
            _ => ProbeError::Connection(error.to_string()),
        }
    }
}

/// The status that an instance reports.
pub fn instance_status_blocking(layout: &Layout, name: &str) -> Result<InstanceStatus, ProbeError> {
    let limits = Limits::new(STATUS_BYTES_MAX, ANSWER_TIMEOUT);
    decode_status(&Connection::open(&layout.status_socket(name), limits)?.receive_to_end()?)
}

/// The same, without blocking.
pub async fn instance_status(layout: &Layout, name: &str) -> Result<InstanceStatus, ProbeError> {
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, instance_status_without_timeout(layout, name)).await;
    answer.unwrap_or(Err(ProbeError::Timeout))
}

/// The same, waiting for as long as the instance takes.
pub async fn instance_status_without_timeout(layout: &Layout, name: &str) -> Result<InstanceStatus, ProbeError> {
    let mut stream = tokio::io::BufReader::new(tokio::net::UnixStream::connect(layout.status_socket(name)).await?);
    decode_status(&local_requests::receive_to_end(&mut stream, Limits::new(STATUS_BYTES_MAX, Duration::MAX)).await?)
}

fn decode_status(answer: &[u8]) -> Result<InstanceStatus, ProbeError> {
    serde_json::from_slice(answer).map_err(|error| match error.is_eof() {
        true => ProbeError::NotRunning,
        false => ProbeError::InvalidAnswer(error.to_string()),
    })
}

/// How the agent or the command line finds storage nodes and authenticates to them.
pub fn caller(layout: &Layout) -> Result<Caller> {
    caller_as(layout, Role::Agent)
}

/// The same for a process of another role.
pub fn caller_as(layout: &Layout, role: Role) -> Result<Caller> {
    let cluster = Cluster::load(&layout.home())?.cluster;
    let credentials = Credentials {
        cluster: cluster.parse().map_err(|error| anyhow::anyhow!("{error}"))?,
        secret: Secret::read(&layout.cluster_secret_file()).map_err(anyhow::Error::msg)?,
        name: role.to_string(),
    };
    Ok(Caller {
        credentials,
        addresses: layout.addresses(role),
    })
}

/// Sends a request that a storage node answers with its status.
pub async fn ask_node(caller: &Caller, node: &str, request: &Request) -> Result<NodeStatus, ProbeError> {
    let mut responses = ask_node_all(caller, node, std::slice::from_ref(request)).await?;
    match responses.pop() {
        Some(Response::Status(status)) => Ok(status),
        Some(Response::Refused(refusal)) => Err(ProbeError::InvalidAnswer(refusal.to_string())),
        _ => Err(ProbeError::InvalidAnswer("it is not a status".to_owned())),
    }
}

/// Sends several requests to a storage node at once. The responses have the order of the requests.
pub async fn ask_node_all(caller: &Caller, node: &str, requests: &[Request]) -> Result<Vec<Response>, ProbeError> {
    ask_node_within(ANSWER_TIMEOUT, caller, node, requests).await
}

/// The same, for requests that may take longer.
pub async fn ask_node_within(
    timeout: Duration,
    caller: &Caller,
    node: &str,
    requests: &[Request],
) -> Result<Vec<Response>, ProbeError> {
    let exchange = async {
        let mut connection = caller.connect(node, None).await?;
        let stream = connection.duplex();
        let frames = (0..)
            .zip(requests)
            .flat_map(|(calls, request)| handshake::request_frame(call_number(calls), request));
        stream.write_all(&frames.collect::<Vec<_>>().concat()).await?;
        stream.flush().await?;
        let (mut buffer, mut responses) = (BytesMut::new(), BTreeMap::new());
        while responses.len() < requests.len() {
            if let Some((number, response)) = handshake::take_response(&mut buffer)? {
                responses.insert(number, response);
            } else if stream.read_buf(&mut buffer).await? == 0 {
                return Err(ProbeError::NotRunning);
            }
        }
        Ok(responses.into_values().collect())
    };
    let responses = tokio::time::timeout(timeout, exchange).await;
    responses.unwrap_or(Err(ProbeError::Timeout))
}

/// The storage nodes. A control process that has just started is given the time to receive their heartbeats.
pub async fn roster(control: &Client) -> Result<Roster, ControlError> {
    let is_awaited = |node: &StorageNode| !node.is_alive && node.silent_ms < FIRST_HEARTBEAT_MS_MAX;
    let deadline = Instant::now() + Duration::from_millis(FIRST_HEARTBEAT_MS_MAX);
    loop {
        let roster = control.storage().await?;
        let is_complete = !roster.nodes.is_empty() && !roster.nodes.iter().any(is_awaited);
        if is_complete || deadline < Instant::now() {
            return Ok(roster);
        }
        tokio::time::sleep(ROSTER_POLL).await;
    }
}

/// The volume's descriptor; `None` before there is a volume.
pub async fn descriptor(control: &Client) -> Result<Option<VolumeDescriptor>> {
    let stored = control.read().await.context("read the volume's descriptor")?;
    let text = stored.descriptor.as_deref();
    let descriptor = text.map(VolumeDescriptor::parse).transpose();
    descriptor.context("the volume's descriptor")
}

/// The clusters that have a volume, each with it. A cluster with several writers is listed for the volume of each.
pub async fn volumes(layout: &Layout) -> Result<Vec<(Layout, VolumeDescriptor)>> {
    let mut volumes = Vec::new();
    for (layout, cluster) in layout.clusters()? {
        for layout in cluster_records::writer_slots::layouts(&layout, &cluster).await? {
            let descriptor = match descriptor(&layout.control()).await {
                // The control process may not know it yet, or not any more.
                Err(_) if matches!(cluster.stage(), Stage::Unfinished | Stage::Removed) => None,
                read => read?,
            };
            volumes.extend(descriptor.map(|descriptor| (layout, descriptor)));
        }
    }
    Ok(volumes)
}

/// The copies on a node that each of those volumes has.
pub async fn copies_of_clusters(layout: &Layout, node: &str) -> Result<Vec<(Layout, BTreeSet<String>)>> {
    let volumes = volumes(layout).await?.into_iter();
    Ok(volumes
        .map(|(layout, descriptor)| (layout, copies_on(&descriptor, node)))
        .collect())
}

/// The copies on a node, of every list, by their identities.
fn copies_on(descriptor: &VolumeDescriptor, name: &str) -> BTreeSet<String> {
    let members = descriptor.groups.iter().flat_map(|group| group.all_members());
    let on_node = members.filter(|member| member.node == name);
    on_node.map(|member| member.segment.to_string()).collect()
}

/// Every volume that is kept: those of the clusters, and those that their backtracks have left.
pub async fn kept_volumes(layout: &Layout) -> Result<Vec<VolumeDescriptor>> {
    let mut kept = Vec::new();
    for (layout, present) in volumes(layout).await? {
        kept.push(present);
        for left in layout.control().histories().await?.left {
            kept.push(VolumeDescriptor::parse(&left.descriptor)?);
        }
    }
    Ok(kept)
}

/// How many copies of these volumes a node has.
pub fn copies_count<'a>(volumes: impl IntoIterator<Item = &'a VolumeDescriptor>, node: &str) -> usize {
    let counts = volumes.into_iter().map(|descriptor| copies_on(descriptor, node).len());
    counts.sum()
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn an_absent_a_silent_and_a_garbled_instance_are_told_apart() {
        let directory = std::env::temp_dir().join(format!("borealis-probe-{}", std::process::id()));
        std::fs::create_dir_all(directory.join("run")).unwrap();
        let layout = Layout::new(directory.clone());
        let listen = |name| UnixListener::bind(layout.status_socket(name)).unwrap();
        let probe = |name| instance_status_blocking(&layout, name).unwrap_err();

        assert_eq!(probe("absent"), ProbeError::NotRunning);
        drop(listen("dead"));
        assert_eq!(probe("dead"), ProbeError::NotRunning);
        let _silent = listen("silent");
        assert_eq!(probe("silent"), ProbeError::Timeout);
        let garbled = listen("garbled");
        let server = std::thread::spawn(move || garbled.accept()?.0.write_all(b"ready\n"));
        assert!(matches!(probe("garbled"), ProbeError::InvalidAnswer(_)));

        server.join().unwrap().unwrap();
        std::fs::remove_dir_all(directory).unwrap();
    }
}
