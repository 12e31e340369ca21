//! Asks all reachable storage nodes what their segments know about timelines and members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use daemon_clients::probe::{self, ask_node, ask_node_within};
use node_link::Caller;
use timeline::Path;
use units::{Epoch, GroupId, Position, VolumeId};
use volume::VolumeDescriptor;
use volume::reconciliation::{Witness, reconcile};
use wire_format::message::{Request, Response, SegmentStatus};

use crate::context::block_on;

const TIMEOUT: Duration = Duration::from_secs(30);
/// How many requests are sent to a node together.
const BATCH_REQUESTS_MAX: usize = 64;

/// An epoch, and the volumes that are to promise it.
type Fence = (Epoch, BTreeSet<VolumeId>);

/// The segments of the nodes that have answered completely, by volume.
pub(super) struct Survey(BTreeMap<VolumeId, Vec<Report>>);

struct Report {
    status: SegmentStatus,
    witness: Witness,
    /// Only group 0 is asked for it, because it takes part in every flush.
    path: Option<Path>,
}

impl Survey {
    /// With a fence, each node reports only after it has promised.
    pub(super) fn take(home: &Layout, fence: Option<Fence>) -> Result<Survey> {
        let (caller, nodes) = (probe::caller(home)?, Cluster::load(home)?.storage);
        block_on(async {
            let tasks = nodes
                .into_iter()
                .map(|node| tokio::task::spawn_local(ask(caller.clone(), node.name, fence.clone())));
            let mut volumes: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for task in Vec::from_iter(tasks) {
                for report in task.await?.into_iter().flatten() {
                    volumes.entry(report.status.volume).or_default().push(report);
                }
            }
            Ok(Survey(volumes))
        })
    }

    /// The highest epoch that any segment has promised.
    pub(super) fn promised(&self) -> Epoch {
        self.0
            .values()
            .flatten()
            .map(|report| report.status.promised)
            .max()
            .unwrap_or(Epoch::ZERO)
    }

    pub(super) fn written_volumes(&self) -> impl Iterator<Item = VolumeId> {
        self.0
            .values()
            .flatten()
            .filter(|report| report.witness.is_written)
            .map(|report| report.status.volume)
    }

    pub(super) fn reconcile(&self, stored: &VolumeDescriptor) -> (VolumeDescriptor, Vec<GroupId>) {
        let reports = || self.0.get(&stored.volume).into_iter().flatten();
        let paths = reports().filter_map(|report| report.path.as_ref());
        let witnesses = Vec::from_iter(reports().map(|report| report.witness.clone()));
        reconcile(stored, paths.max_by_key(|path| path.epoch()), &witnesses)
    }
}

/// `None` means that the node does not count. The caller reports the quorums that are missing because of that.
async fn ask(caller: Caller, node: String, fence: Option<Fence>) -> Option<Vec<Report>> {
    let ask_all = async |requests: &[Request]| ask_node_within(TIMEOUT, &caller, &node, requests).await.ok();
    let segments = ask_node(&caller, &node, &Request::Status).await.ok()?.segments;
    let votes = |status: &SegmentStatus| status.vouches && !status.copying;
    let mut paths = BTreeMap::new();
    for status in segments
        .iter()
        .filter(|status| status.group == GroupId::LEAD && votes(status))
    {
        let segment = status.segment;
        let Response::Standing(standing) = ask_all(&[Request::TellStanding { segment }]).await?.pop()? else {
            return None;
        };
        let (mut path, above) = (standing.path, standing.durable);
        if let Some((epoch, _)) = fence.as_ref().filter(|(_, volumes)| volumes.contains(&status.volume)) {
            let promise = Request::Promise {
                segment,
                epoch: *epoch,
                path,
                above,
            };
            let Response::Promised(promised) = ask_all(&[promise]).await?.pop()? else {
                return None;
            };
            path = promised.path;
        }
        paths.insert(segment, path);
    }
    let mut reports = Vec::new();
    for batch in segments.chunks(BATCH_REQUESTS_MAX) {
        let requests = Vec::from_iter(batch.iter().map(|status| Request::ListMembers {
            segment: status.segment,
        }));
        for (status, response) in batch.iter().zip(ask_all(&requests).await?) {
            // A segment may have been removed meanwhile.
            let Response::Members(members) = response else { continue };
            let witness = Witness {
                segment: status.segment,
                group: status.group,
                votes: votes(status),
                is_written: status.complete != Position::ZERO,
                members,
            };
            reports.push(Report {
                status: status.clone(),
                witness,
                path: paths.remove(&status.segment),
            });
        }
    }
    Some(reports)
}
