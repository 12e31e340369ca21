//! Finds the writer whose volume has all of a cluster's commits, and sends requests to one of several writers.
//!
//! A request and its reply are one line of JSON each, on `DIR/run/NAME.writers`.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use cluster_records::writer_slots::{self, Slot};
use control_api::{error, fail};
use local_requests::Limits;
use metadata_store::message::BackupHold;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::probe;

/// The extension of the socket.
pub const SOCKET_EXTENSION: &str = "writers";
/// How long a writer may take to apply the commits of the others.
pub const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
const REPLY_BYTES_MAX: u64 = 16 << 20;

/// What one of several writers is asked.
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// How far it is.
    Report,
    /// To make all acknowledged commits durable, if its server still has this epoch.
    CatchUp(u64),
    /// For a state from which another writer can join, if it is still in this term.
    Cut(u64),
}

/// The writer whose volume stands for the cluster in clones, backtracks and backups.
#[derive(Clone)]
pub struct Source {
    /// The instance.
    pub name: String,
    /// The cluster's layout, with the control process of that volume.
    pub layout: Layout,
    /// The epoch of its server, if other writers may be ahead of it.
    epoch: Option<u64>,
}

impl Source {
    /// Of several writers, it is the one that has been serving for the longest time. The cluster endpoint leads there, too.
    pub async fn of(layout: &Layout, cluster: &Cluster) -> Result<Source> {
        let source = |name: &str, slot, epoch| Source {
            name: name.to_owned(),
            layout: writer_slots::layout_of(layout, slot),
            epoch,
        };
        let first = || Ok(source(&validation::writer(cluster)?.name, Slot::CLUSTER, None));
        let Some(group) = writer_slots::group(layout, cluster).await? else {
            return first();
        };
        let mut members = Vec::from_iter(group.members);
        members.sort_by_key(|(_, member)| member.epoch);
        for (slot, member) in members.iter().filter(|(_, member)| member.epoch.is_some()) {
            let status = probe::instance_status(layout, &member.name).await;
            if status.is_ok_and(|status| status.accepts_clients() && status.epoch == member.epoch) {
                return Ok(source(&member.name, *slot, member.epoch));
            }
        }
        match &members[..] {
            [(Slot::CLUSTER, _)] => first(),
            [(slot, member)] => Ok(source(&member.name, *slot, None)),
            _ => {
                fail!(Unavailable, "no writer of {} is available, so it is unknown which volume has the latest commits", layout.name();
                "start one of them; `borealis status` shows their states")
            }
        }
    }

    /// Whether other writers may have commits that its volume lacks.
    pub fn has_peers(&self) -> bool {
        self.epoch.is_some()
    }

    /// Returns when its volume has every commit that any writer had acknowledged before the call.
    pub async fn catch_up(&self) -> Result<()> {
        let Some(epoch) = self.epoch else { return Ok(()) };
        let caught_up = ask(&self.layout, &self.name, Request::CatchUp(epoch)).await;
        caught_up.context(
            error!(Unavailable, "{} has not caught up with the other writers", self.name; "try again in a moment"),
        )
    }
}

/// The name of the [`Source`], or else of the first writer, whose status then shows what is wrong.
pub async fn leading(layout: &Layout, cluster: &Cluster) -> Option<String> {
    let source = Source::of(layout, cluster).await.ok();
    source
        .map(|source| source.name)
        .or_else(|| Some(cluster.writer()?.name.clone()))
}

/// Returns when each of several writers that serves has applied all acknowledged commits. A login does not wait for them by itself.
pub async fn catch_up_all(layout: &Layout) -> Result<()> {
    let cluster = Cluster::load(layout)?;
    for entry in cluster
        .instances
        .iter()
        .filter(|entry| cluster.has_several_writers() && !entry.retired)
    {
        let status = probe::instance_status(layout, &entry.name).await.unwrap_or_default();
        let epoch = status.epoch.filter(|_| status.accepts_clients());
        Source {
            name: entry.name.clone(),
            layout: layout.clone(),
            epoch,
        }
        .catch_up()
        .await?;
    }
    Ok(())
}

/// Makes one volume of a cluster keep what its backup still needs, and releases the others. `None` releases all of them.
pub async fn set_backup_hold(layout: &Layout, hold: Option<(&Layout, BackupHold)>) -> Result<()> {
    for slot in writer_slots::layouts(layout, &Cluster::load(layout)?).await? {
        let own = hold.filter(|(holder, _)| holder.key() == slot.key());
        slot.control().set_backup_hold(own.map(|(_, hold)| hold)).await?;
    }
    Ok(())
}

/// Where a writer listens.
pub fn socket(layout: &Layout, instance: &str) -> PathBuf {
    layout.status_socket(instance).with_extension(SOCKET_EXTENSION)
}

/// Sends a request to a writer.
pub async fn ask<T: DeserializeOwned>(layout: &Layout, instance: &str, request: Request) -> Result<T> {
    let limits = Limits::new(REPLY_BYTES_MAX, REPLY_TIMEOUT);
    let reply: Result<T, String> = local_requests::ask(&socket(layout, instance), &request, limits).await?;
    reply.map_err(anyhow::Error::msg)
}
