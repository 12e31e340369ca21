//! Starts a scrub on storage nodes, and follows it to its end.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, StorageEntry};
use control_api::storage::{ScrubOutcome, ScrubReport, ScrubStorage, ScrubbedNode, UnreachableNode};
use control_api::{Plan, error, require};
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};
use node_link::Caller;
use wire_format::Request;
use wire_format::message::{NodeStatus, ScrubStatus};

use super::nodes::find;
use crate::context::{Change, Context, block_on};

const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node may be unreachable during its scrub.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the operation waits for repairs. They continue after that.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(600);
const MIB: u64 = 1 << 20;

impl Change for ScrubStorage {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let host = context.host()?;
        let nodes = chosen(&host, self.name.as_deref())?;
        let daemons = daemon::observe(context.home)?.daemons;
        let can_answer = |name: &&str| daemons.iter().any(|daemon| daemon.name == *name && daemon.can_answer());
        let names: Vec<&str> = nodes.iter().map(|node| node.name.as_str()).filter(can_answer).collect();
        require!(!names.is_empty(), Unavailable, "no storage node to scrub is running";
            "`borealis status` shows the storage nodes");
        Ok(Plan::new(format!("scrub {}", names.join(", "))))
    }

    fn apply(self, context: &Context<'_>) -> Result<ScrubReport> {
        let host = context.host()?;
        let nodes = chosen(&host, self.name.as_deref())?;
        let caller = probe::caller(context.home)?;
        block_on(async {
            let (mut report, mut started) = (ScrubReport::default(), Vec::new());
            for node in nodes {
                let name = node.name.clone();
                match probe::ask_node(&caller, &node.name, &Request::Scrub).await {
                    Ok(status) => {
                        context.step(format!("{name}: scrubbing {} MiB", stored_bytes(&status).div_ceil(MIB)));
                        started.push((node, status.scrub));
                    }
                    Err(error) => {
                        let reason = error.to_string();
                        report.unreachable.push(UnreachableNode { name, reason });
                    }
                }
            }
            for (node, before) in started {
                let outcome = match self.waits {
                    true => Some(wait(context, &caller, node, &before).await?),
                    false => None,
                };
                let name = node.name.clone();
                report.nodes.push(ScrubbedNode { name, outcome });
            }
            Ok(report)
        })
    }
}

fn chosen<'a>(host: &'a Cluster, name: Option<&str>) -> Result<Vec<&'a StorageEntry>> {
    Ok(match name {
        Some(name) => vec![find(host, name)?],
        None => host.storage.iter().collect(),
    })
}

fn stored_bytes(status: &NodeStatus) -> u64 {
    let layers: u64 = status.segments.iter().map(|segment| segment.layer_bytes).sum();
    status.journal_bytes + layers
}

/// Waits until the scrub and its repairs have ended. `before` is the node's answer to the request that started it.
async fn wait(
    context: &Context<'_>,
    caller: &Caller,
    node: &StorageEntry,
    before: &ScrubStatus,
) -> Result<ScrubOutcome> {
    let name = &node.name;
    let (mut reported_at, mut ended_at) = (Instant::now(), None);
    let mut wait = Wait::up_to(UNREACHABLE_TIMEOUT).with_costly_probes();
    loop {
        let status = match probe::ask_node(caller, &node.name, &Request::Status).await {
            Err(_) if wait.pause_async().await => continue,
            answer => answer.with_context(
                || error!(Unavailable, "{name} no longer answers"; "`borealis logs {name}` may show why"),
            )?,
        };
        wait.note_progress();
        require!(before.asked <= status.scrub.asked, Unavailable, "{name} was restarted during its scrub";
            "run `borealis storage scrub {name} --wait` again");
        if before.asked <= status.scrub.ended {
            let (since, outcome) = (*ended_at.get_or_insert_with(Instant::now), outcome(&status, before));
            if !outcome.is_repairing || REPAIR_TIMEOUT < since.elapsed() {
                return Ok(outcome);
            }
        }
        if REPORT_INTERVAL < reported_at.elapsed() {
            reported_at = Instant::now();
            let [read, total] = [status.scrub.bytes, status.scrub.bytes_expected].map(|bytes| bytes.div_ceil(MIB));
            context.step(match ended_at {
                Some(_) => format!("  {name}: repairing the damaged files"),
                None => format!("  {name}: {read} of {total} MiB"),
            });
        }
        wait.pause_async().await;
    }
}

fn outcome(status: &NodeStatus, before: &ScrubStatus) -> ScrubOutcome {
    ScrubOutcome {
        bytes_checked: status.scrub.bytes,
        files_damaged: status.scrub.damaged.saturating_sub(before.damaged),
        files_repaired: status.scrub.mended.saturating_sub(before.mended),
        segments_excluded: status.segments.iter().filter(|segment| !segment.vouches).count(),
        is_repairing: status.segments.iter().any(|segment| segment.mending),
        failure: status.scrub.failed.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outcome_counts_only_what_this_scrub_has_found() {
        let counters = |damaged, mended| ScrubStatus {
            damaged,
            mended,
            ..ScrubStatus::default()
        };
        let status = NodeStatus {
            fetch_error: None,
            segments: Vec::new(),
            journal_bytes: 0,
            memory_table_bytes: 0,
            pages_read: 0,
            stopped: None,
            scrub: counters(5, 4),
        };
        let outcome = outcome(&status, &counters(3, 3));
        assert_eq!((outcome.files_damaged, outcome.files_repaired), (2, 1));
    }
}
