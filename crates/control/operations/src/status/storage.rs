//! The status of the storage nodes, and the quorums that follow from it.

use std::collections::BTreeSet;

use anyhow::Result;
use cluster_records::{hosts, locations};
use control_api::backups::Unfetched;
use control_api::instances::State;
use control_api::status::{Quorum, Quorums, Scrub, Segment, Storage};
use daemon_clients::daemon::{self, Listed};
use daemon_clients::keys;
use daemon_clients::probe::{self, ProbeError};
use units::{Lsn, SegmentId, SegmentKind, VolumeId};
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;
use volume::tolerance::{self, Tolerance};
use wire_format::Request;
use wire_format::message::NodeStatus;

use super::survey::Survey;

/// A node that lags further than this is catching up.
const LAG_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Nodes {
    pub storage: Vec<Storage>,
    pub segments: Vec<Segment>,
    pub quorums: Quorums,
    pub tolerance: Option<Tolerance>,
    pub unfetched: Option<Unfetched>,
}

/// Without a descriptor, each node is expected to have the segments that it reports.
pub(super) async fn collect(
    survey: &Survey,
    descriptor: Option<&VolumeDescriptor>,
    durable: Option<Lsn>,
) -> Result<Nodes> {
    // If the key file is unreadable, the cluster may be encrypted.
    let encrypted = descriptor.filter(|_| !matches!(keys::master_key(&survey.layout), Ok(None)));
    let answers = probe_all(survey, encrypted.map(|descriptor| descriptor.volume)).await?;
    let unfetched = descriptor.and_then(|descriptor| unfetched(answers.iter().flatten(), descriptor));
    let (mut storage, mut missing, mut voting) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (node, answer) in survey.host.storage.iter().zip(answers) {
        let held = answer.iter().flat_map(|status| &status.segments);
        if answer.as_ref().is_ok_and(|status| status.stopped.is_none()) {
            let intact = held.clone().filter(|segment| segment.vouches && !segment.copying);
            voting.extend(intact.map(|segment| segment.segment));
        }
        let members: BTreeSet<SegmentId> = match descriptor {
            Some(descriptor) => {
                let on_node = descriptor.listed().filter(|member| member.node == node.name);
                on_node.map(|member| member.segment).collect()
            }
            None => held.map(|segment| segment.segment).collect(),
        };
        if (descriptor.is_none() && answer.is_err()) || !members.is_subset(&voting) {
            missing.push(node.name.clone());
        }
        let probe_error = answer.as_ref().err().and_then(ProbeError::fault);
        let reported = answer.ok().map(|status| describe(status, &members, durable));
        storage.push(Storage {
            name: node.name.clone(),
            zone: node.zone.clone(),
            pid: survey.pid(&node.name),
            state: daemon::state(survey.daemon(&node.name), reported.as_ref().map(|node| node.state)),
            probe_error,
            host: hosts::host_of(survey.hosts.as_ref(), &node.host),
            address: hosts::address_of(survey.hosts.as_ref(), &node.host, node.port),
            metrics: survey.host.metrics.get(&node.name).cloned(),
            ..reported.unwrap_or_default()
        });
    }
    Ok(Nodes {
        tolerance: descriptor.map(|descriptor| assess(survey, descriptor, &storage, &voting)),
        storage,
        segments: descriptor.map_or_else(Vec::new, |descriptor| segments(descriptor, &voting)),
        quorums: quorums(descriptor, &voting, missing),
        unfetched,
    })
}

fn segments(descriptor: &VolumeDescriptor, voting: &BTreeSet<SegmentId>) -> Vec<Segment> {
    let mut segments = Vec::new();
    for group in &descriptor.groups {
        let is_new = |id| group.members.iter().all(|member| member.segment != id);
        let joining = group.joining.iter().flatten().filter(|member| is_new(member.segment));
        segments.extend(group.members.iter().chain(joining).map(|member| Segment {
            group: group.group,
            node: member.node.clone(),
            is_tail: member.kind == SegmentKind::Tail,
            is_voting: voting.contains(&member.segment),
        }));
    }
    segments
}

fn assess(
    survey: &Survey,
    descriptor: &VolumeDescriptor,
    storage: &[Storage],
    voting: &BTreeSet<SegmentId>,
) -> Tolerance {
    let mut nodes = locations::storage_nodes(&survey.host, survey.hosts.as_ref());
    for node in &mut nodes {
        node.is_alive = storage
            .iter()
            .any(|probed| probed.name == node.name && probed.segments.is_some());
    }
    let listed = descriptor.listed().map(|member| member.segment);
    let lost = listed.filter(|segment| !voting.contains(segment)).collect();
    tolerance::assess(std::slice::from_ref(descriptor), &nodes, &lost)
}

/// Probes all nodes at once, so that their timeouts do not add up.
async fn probe_all(survey: &Survey, encrypted: Option<VolumeId>) -> Result<Vec<Result<NodeStatus, ProbeError>>> {
    let caller = probe::caller(&survey.layout)?;
    let (mut probes, mut answers) = (Vec::new(), Vec::new());
    for node in &survey.host.storage {
        let (caller, name) = (caller.clone(), node.name.clone());
        let can_answer = survey.daemon(&node.name).is_some_and(Listed::can_answer);
        probes.push(tokio::spawn(async move {
            if !can_answer {
                return Err(ProbeError::NotRunning);
            }
            let mut status = probe::ask_node(&caller, &name, &Request::Status).await?;
            if let Some(volume) = encrypted {
                // Only the status of one volume says that its keys are missing.
                status.stopped = probe::ask_node(&caller, &name, &Request::VolumeStatus { volume })
                    .await?
                    .stopped;
            }
            Ok(status)
        }));
    }
    for probe in probes {
        answers.push(probe.await?);
    }
    Ok(answers)
}

/// `members` are the segments that the node should have.
fn describe(status: NodeStatus, members: &BTreeSet<SegmentId>, durable: Option<Lsn>) -> Storage {
    let held = || status.segments.iter();
    let (copying, whole): (Vec<_>, Vec<_>) = held().partition(|segment| segment.copying);
    // Group 0 receives every batch, whereas the log of another group ends at that group's last write.
    let furthest = whole
        .iter()
        .filter(|segment| members.contains(&segment.segment))
        .max_by_key(|segment| (segment.group == units::GroupId::LEAD, segment.complete));
    let complete = furthest.map(|segment| segment.complete.lsn);
    let lag_bytes = durable
        .zip(complete)
        .map(|(durable, complete)| durable.raw().saturating_sub(complete.raw()));
    let is_behind = Some(LAG_BYTES_MAX) < lag_bytes || !copying.is_empty();
    Storage {
        state: if is_behind { State::CatchingUp } else { State::Available },
        segments: Some(held().len()),
        tails: Some(held().filter(|segment| segment.kind == SegmentKind::Tail).count()),
        complete_lsn: complete.map(|lsn| lsn.to_string()),
        lag_bytes,
        journal_bytes: Some(status.journal_bytes),
        layer_bytes: Some(held().map(|segment| segment.layer_bytes).sum()),
        pages_read: Some(status.pages_read),
        damaged: Some(held().any(|segment| !segment.vouches)),
        stranded: Some(held().any(|segment| segment.stranded)),
        repairing: Some(held().any(|segment| segment.mending)),
        lost: Some(members.len() - held().filter(|segment| members.contains(&segment.segment)).count()),
        copying: Some(copying.len()),
        copied_bytes: copying.iter().map(|segment| segment.copied_bytes).sum(),
        copied_bytes_expected: copying.iter().map(|segment| segment.copied_bytes_expected).sum(),
        scrub: Some(Scrub {
            running: status.scrub.is_under_way,
            last_ended_at: (0 < status.scrub.ended_at).then_some(status.scrub.ended_at),
            bytes_checked: status.scrub.bytes,
            bytes_expected: status.scrub.bytes_expected,
            files_damaged: status.scrub.damaged,
            files_repaired: status.scrub.mended,
            failed: status.scrub.failed,
        }),
        stopped_because: status.stopped,
        ..Storage::default()
    }
}

fn unfetched<'a>(nodes: impl Iterator<Item = &'a NodeStatus>, descriptor: &VolumeDescriptor) -> Option<Unfetched> {
    let mut all = Unfetched::default();
    for node in nodes {
        for segment in node
            .segments
            .iter()
            .filter(|segment| segment.volume == descriptor.volume)
        {
            all.bytes += segment.unfetched_bytes;
            all.bytes_total += segment.layer_bytes;
            if 0 < segment.unfetched_bytes && all.error.is_none() {
                all.error.clone_from(&node.fetch_error);
            }
        }
    }
    (0 < all.bytes).then_some(all)
}

fn quorums(descriptor: Option<&VolumeDescriptor>, voting: &BTreeSet<SegmentId>, missing: Vec<String>) -> Quorums {
    let holds = match descriptor.map(|descriptor| &descriptor.groups) {
        Some(groups) => [
            groups.iter().all(|group| group.membership().writable(voting)),
            groups.iter().all(|group| group.membership().fenced(voting)),
        ],
        // A volume has at least one group.
        None => [quorum::WRITE_QUORUM, quorum::READ_QUORUM].map(|needed| needed <= voting.len()),
    };
    let [write, read] = holds.map(|holds| if holds { Quorum::Ok } else { Quorum::Lost });
    Quorums {
        write,
        read,
        missing,
        hint: descriptor.and_then(|descriptor| lost_quorum_hint(descriptor, voting)),
    }
}

/// A group without a write quorum recovers only if its missing nodes return, or if an operator declares them lost.
fn lost_quorum_hint(descriptor: &VolumeDescriptor, voting: &BTreeSet<SegmentId>) -> Option<String> {
    let is_short = |group: &&GroupDescriptor| !group.membership().writable(voting);
    let short: Vec<&GroupDescriptor> = descriptor.groups.iter().filter(is_short).collect();
    let members = short.iter().flat_map(|group| group.all_members());
    let missing = members.filter(|member| !voting.contains(&member.segment));
    let missing: BTreeSet<String> = missing.map(|member| member.node).collect();
    let first = missing.first()?;
    let names = missing.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
    let groups = match short.len() {
        1 => "one protection group has".to_owned(),
        count => format!("{count} protection groups have"),
    };
    Some(match short.iter().all(|group| group.membership().fenced(voting)) {
        false => format!("{groups} too few segments for reads until {names} return"),
        true => format!(
            "{groups} too few segments for writes until {names} return. If their segments are lost permanently, run `borealis storage \
             replace {first}`, and likewise for each of the others. A node that does not run needs a spare in its zone"
        ),
    })
}
