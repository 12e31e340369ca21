//! Questions to the daemons of a cluster.

use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::BytesMut;
use compute::status::InstanceStatus;
use control_plane::Client;
use node_link::{Credentials, Secret, handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use volume::VolumeDescriptor;
use wire_format::message::NodeStatus;
use wire_format::{Request, Response};

use crate::layout::{Cluster, Layout};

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
    let ask = async {
        let (mut stream, mut text) = (
            tokio::net::UnixStream::connect(layout.status_socket(name)).await.ok()?,
            String::new(),
        );
        stream.read_to_string(&mut text).await.ok()?;
        serde_json::from_str(&text).ok()
    };
    tokio::time::timeout(ANSWER_LIMIT, ask).await.ok()?
}

/// Who this command is to storage nodes.
pub fn credentials(layout: &Layout, cluster: &Cluster) -> Result<Credentials> {
    Ok(Credentials {
        cluster: cluster.cluster.parse().map_err(|error| anyhow::anyhow!("{error}"))?,
        secret: Secret::read(&layout.secret_file("cluster")).map_err(anyhow::Error::msg)?,
        name: "command line".to_owned(),
    })
}

/// Asks a storage node something that it answers with its status; `None`: it does not.
pub async fn ask_node(credentials: &Credentials, port: u16, request: &Request) -> Option<NodeStatus> {
    let ask = async {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).await?;
        handshake::greet(&mut stream, credentials).await?;
        for part in handshake::request_frame(1, request) {
            stream.write_all(&part).await?;
        }
        let mut buffer = BytesMut::new();
        loop {
            if let Some((_, response)) = handshake::take_response(&mut buffer)? {
                return Ok::<_, std::io::Error>(response);
            }
            if stream.read_buf(&mut buffer).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
    };
    match tokio::time::timeout(ANSWER_LIMIT, ask).await {
        Ok(Ok(Response::Status(status))) => Some(status),
        _ => None,
    }
}

/// The volume's descriptor; `None` before there is a volume.
pub async fn descriptor(control: &Client) -> Result<Option<VolumeDescriptor>> {
    let stored = control.read().await.context("read the volume's descriptor")?;
    let text = stored.descriptor.as_deref();
    let descriptor = text.map(VolumeDescriptor::parse).transpose();
    descriptor.context("the volume's descriptor")
}

/// The copies on a node, of every list, by their identities.
pub fn copies_on(descriptor: &VolumeDescriptor, name: &str) -> BTreeSet<String> {
    let members = descriptor.groups.iter().flat_map(|group| group.all_members());
    let on_node = members.filter(|member| member.node == name);
    on_node.map(|member| member.segment.to_string()).collect()
}
