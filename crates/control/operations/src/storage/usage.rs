//! Asks the storage nodes what each cluster's layer files are needed for.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use cluster_records::layout::{Cluster, Layout};
use compute::status::InstanceStatus;
use control_api::storage::{ClusterUsage, MeasureStorageUsage, StorageUsage};
use daemon_clients::{probe, writers};
use node_link::Caller;
use units::{Lsn, VolumeId};
use volume::VolumeDescriptor;
use wire_format::usage::{Usage, UsageAsked};
use wire_format::{Request, Response};

use super::nodes::control_unavailable;
use crate::context::{Context, Query, block_on};

/// How long a node may take for one cluster. It reads some hundred blocks.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(25);

impl Query for MeasureStorageUsage {
    fn run(self, context: &Context<'_>) -> Result<StorageUsage> {
        let (host, caller) = (context.host()?, probe::caller(context.home)?);
        let selected = context.cluster.is_some().then(|| context.layout()).transpose()?;
        let mut questions = block_on(questions(context.home)).with_context(control_unavailable)?;
        questions.retain(|(cluster, _)| selected.iter().all(|layout| layout.name() == cluster.name));
        let (clusters, asked): (Vec<_>, Vec<_>) = questions.into_iter().unzip();
        let mut total = StorageUsage {
            clusters,
            journal_bytes: 0,
            missing_nodes: Vec::new(),
        };
        block_on(async {
            let nodes = Vec::from_iter(host.storage.iter().map(|node| &node.name));
            let start = |node: &&String| tokio::spawn(ask(caller.clone(), (*node).clone(), asked.clone()));
            for (node, task) in nodes.iter().zip(Vec::from_iter(nodes.iter().map(start))) {
                match task.await? {
                    Ok((journal_bytes, usages)) => {
                        total.journal_bytes += journal_bytes;
                        total.clusters.iter_mut().zip(usages).for_each(add);
                    }
                    Err(error) => {
                        context.warn(format!("{node} is not included: {error:#}"));
                        total.missing_nodes.push((*node).clone());
                    }
                }
            }
            Ok(total)
        })
    }
}

/// Each cluster with its size, and the question for the nodes. The oldest comes first.
async fn questions(home: &Layout) -> Result<Vec<(ClusterUsage, UsageAsked)>> {
    let (volumes, mut clusters) = (probe::volumes(home).await?, home.clusters()?);
    clusters.sort_by_key(|(_, cluster)| cluster.identity.created_at());
    let (mut questions, mut older) = (Vec::new(), Vec::<VolumeId>::new());
    for (layout, cluster) in clusters.iter().filter(|(_, cluster)| cluster.exists()) {
        let (mut current, mut abandoned) = (Vec::new(), Vec::new());
        for (slot, descriptor) in volumes
            .iter()
            .filter(|(slot, _)| slot.directory() == layout.directory())
        {
            current.push(descriptor.volume);
            for left in slot.control().histories().await?.left {
                abandoned.push(VolumeDescriptor::parse(&left.descriptor)?.volume);
            }
        }
        let writer = writer_status(layout, cluster).await;
        // Without these, everything above the GC horizon counts as history. The LSNs of several writers cannot be compared.
        let holds = writer.as_ref().filter(|_| !cluster.has_several_writers());
        let asked = UsageAsked {
            current,
            abandoned,
            older: older.clone(),
            retained_from: Lsn::from_raw(holds.map_or(0, |status| status.retained_from)),
            unarchived_from: Lsn::from_raw(holds.map_or(0, |status| status.unarchived_from)),
        };
        older.extend(asked.current.iter().chain(&asked.abandoned));
        let usage = ClusterUsage {
            name: layout.name().to_owned(),
            size_bytes: writer.map(|status| status.size_bytes).filter(|bytes| 0 < *bytes),
            ..ClusterUsage::default()
        };
        questions.push((usage, asked));
    }
    Ok(questions)
}

async fn writer_status(layout: &Layout, cluster: &Cluster) -> Option<InstanceStatus> {
    let name = writers::leading(layout, cluster).await?;
    probe::instance_status(layout, &name).await.ok()
}

/// The size of a node's journal, and its answer to each question.
async fn ask(caller: Caller, node: String, questions: Vec<UsageAsked>) -> Result<(u64, Vec<Usage>)> {
    let (status, mut usages) = (probe::ask_node(&caller, &node, &Request::Status).await?, Vec::new());
    for asked in questions {
        let request = [Request::MeasureUsage { asked }];
        match probe::ask_node_within(CLUSTER_TIMEOUT, &caller, &node, &request)
            .await?
            .pop()
        {
            Some(Response::Usage(usage)) => usages.push(usage),
            Some(Response::Refused(refusal)) => bail!(refusal),
            _ => bail!("its answer is not a measurement"),
        }
    }
    Ok((status.journal_bytes, usages))
}

fn add((total, usage): (&mut ClusterUsage, Usage)) {
    total.live_bytes += usage.live;
    total.history_bytes += usage.history;
    total.backup_bytes += usage.backup;
    total.replication_bytes += usage.replication;
    total.clone_bytes += usage.clones;
    total.reclaimable_bytes += usage.reclaimable;
}
