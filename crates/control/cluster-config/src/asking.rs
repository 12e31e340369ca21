//! Questions to the daemons of a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use compute::status::InstanceStatus;
use metadata_store::Client;
use node_link::{Caller, Credentials, Secret, handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use volume::VolumeDescriptor;
use wire_format::frame::call_number;
use wire_format::message::NodeStatus;
use wire_format::{Request, Response};

use crate::layout::{Cluster, Layout, Stage};

/// How long one daemon may take for its answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);

/// What an instance tells about itself; `None`: it does not.
pub fn instance_status_blocking(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    let mut stream = UnixStream::connect(layout.status_socket(name)).ok()?;
    stream.set_read_timeout(Some(ANSWER_LIMIT)).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    serde_json::from_str(&text).ok()
}

/// The same, without blocking.
pub async fn instance_status(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    tokio::time::timeout(ANSWER_LIMIT, instance_status_without_timeout(layout, name))
        .await
        .ok()?
}

/// The same, waiting for as long as the instance takes.
pub async fn instance_status_without_timeout(layout: &Layout, name: &str) -> Option<InstanceStatus> {
    let mut stream = tokio::net::UnixStream::connect(layout.status_socket(name)).await.ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await.ok()?;
    serde_json::from_str(&text).ok()
}

/// Who this command is to storage nodes.
pub fn credentials(layout: &Layout, cluster: &Cluster) -> Result<Credentials> {
    Ok(Credentials {
        cluster: cluster.cluster.parse().map_err(|error| anyhow::anyhow!("{error}"))?,
        secret: Secret::read(&layout.cluster_secret_file()).map_err(anyhow::Error::msg)?,
        name: "command line".to_owned(),
    })
}

/// The same, with where they listen.
pub fn caller(layout: &Layout) -> Result<Caller> {
    Ok(Caller {
        credentials: credentials(layout, &Cluster::load(layout)?)?,
        addresses: layout.addresses(),
    })
}

/// Asks a storage node something that it answers with its status; `None`: it does not.
pub async fn ask_node(credentials: &Credentials, port: u16, request: &Request) -> Option<NodeStatus> {
    match ask_node_all(credentials, port, std::slice::from_ref(request))
        .await?
        .pop()
    {
        Some(Response::Status(status)) => Some(status),
        _ => None,
    }
}

/// Asks a storage node several things at once. The answers are in their order; `None`: it does not answer all of them.
pub async fn ask_node_all(credentials: &Credentials, port: u16, requests: &[Request]) -> Option<Vec<Response>> {
    ask_node_within(ANSWER_LIMIT, credentials, port, requests).await
}

/// The same, for what may take longer.
pub async fn ask_node_within(
    limit: Duration,
    credentials: &Credentials,
    port: u16,
    requests: &[Request],
) -> Option<Vec<Response>> {
    let ask = async {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        handshake::greet(&mut stream, credentials).await?;
        let frames = (0..)
            .zip(requests)
            .flat_map(|(calls, request)| handshake::request_frame(call_number(calls), request));
        stream.write_all(&frames.collect::<Vec<_>>().concat()).await?;
        let (mut buffer, mut responses) = (BytesMut::new(), BTreeMap::new());
        while responses.len() < requests.len() {
            if let Some((number, response)) = handshake::take_response(&mut buffer)? {
                responses.insert(number, response);
            } else if stream.read_buf(&mut buffer).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok::<_, std::io::Error>(responses.into_values().collect())
    };
    tokio::time::timeout(limit, ask).await.ok()?.ok()
}

/// The volume's descriptor; `None` before there is a volume.
pub async fn descriptor(control: &Client) -> Result<Option<VolumeDescriptor>> {
    let stored = control.read().await.context("read the volume's descriptor")?;
    let text = stored.descriptor.as_deref();
    let descriptor = text.map(VolumeDescriptor::parse).transpose();
    descriptor.context("the volume's descriptor")
}

/// The clusters that have a volume, each with it.
pub async fn volumes(layout: &Layout) -> Result<Vec<(Layout, VolumeDescriptor)>> {
    let mut volumes = Vec::new();
    for (layout, cluster) in layout.clusters()? {
        let descriptor = match descriptor(&layout.control()).await {
            // The control process may not know it yet, or not any more.
            Err(_) if matches!(cluster.stage(), Stage::Unfinished | Stage::Removed) => None,
            read => read?,
        };
        volumes.extend(descriptor.map(|descriptor| (layout, descriptor)));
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
