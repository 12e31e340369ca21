//! A small cluster for the unit tests: the writer `w`, some readers, and the storage nodes `s1` to `s6`.

use std::collections::BTreeSet;

use units::{EngineId, SegmentId, SegmentKind, VolumeId, Zone};
use volume::VolumeDescriptor;
use volume::descriptor::MemberDescriptor;

use crate::hosts::{Host, Instance, Placement};
use crate::state::{Assigned, Daemon, DaemonKind, Desired, Mode};
use crate::survey::QuorumSurvey;

pub(crate) const NODES: [&str; 6] = ["s1", "s2", "s3", "s4", "s5", "s6"];

pub(crate) fn names(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(crate) fn cluster(readers: &[&str]) -> (Desired, Assigned) {
    let daemon = |kind| Daemon {
        kind,
        is_stopped: false,
        is_paused: false,
        promotion_tier: 1,
    };
    let single = [
        ("control", DaemonKind::Control),
        ("w", DaemonKind::Instance),
        ("proxy", DaemonKind::Proxy),
        ("backup", DaemonKind::Backup),
    ];
    let daemons = (single.into_iter())
        .chain(NODES.map(|name| (name, DaemonKind::Storage)))
        .chain(readers.iter().map(|name| (*name, DaemonKind::Instance)));
    let desired = Desired {
        mode: Mode::Serving,
        daemons: daemons.map(|(name, kind)| (name.to_owned(), daemon(kind))).collect(),
        shuts_down_for_failover: false,
        promotes_readers: true,
    };
    let assigned = Assigned {
        writer: Some("w".to_owned()),
        readers: names(readers),
        ..Assigned::default()
    };
    (desired, assigned)
}

pub(crate) fn daemon<'a>(desired: &'a mut Desired, name: &str) -> &'a mut Daemon {
    desired.daemons.get_mut(name).expect("the cluster has it")
}

pub(crate) fn stop(desired: &mut Desired, name: &str) {
    daemon(desired, name).is_stopped = true;
}

pub(crate) fn segment_on(node: &str) -> SegmentId {
    SegmentId::from_bytes([node.as_bytes()[1]; 16])
}

/// A volume of one protection group.
pub(crate) fn volume() -> VolumeDescriptor {
    let member = |(index, node): (usize, &str)| MemberDescriptor {
        segment: segment_on(node),
        node: node.to_owned(),
        address: String::new(),
        zone: Zone::ALL[index / 2],
        kind: SegmentKind::Full,
    };
    let members = NODES.into_iter().enumerate().map(member).collect();
    volume::creation::descriptor(VolumeId::from_bytes([7; 16]), EngineId::POSTGRESQL_15, members)
}

/// Some nodes answer that their segment votes, and others do not answer.
pub(crate) fn answer(survey: &mut QuorumSurvey, voting: &[&str], silent: &[&str]) {
    for node in voting {
        survey.note_answer(node, Some(BTreeSet::from([segment_on(node)])));
    }
    silent.iter().for_each(|node| survey.note_answer(node, None));
}

/// Hosts whose names begin with their zones, and one instance on each of `instances`. The first one is the writer.
pub(crate) fn placement(hosts: &[&str], instances: &[&str]) -> Placement {
    let host = |name: &str| Host {
        zone: name[..1].to_owned(),
        is_eligible: true,
        is_up: true,
        is_avoided: false,
        instances_count: 0,
    };
    let instance = |(index, host): (usize, &&str)| Instance {
        name: format!("i{index}"),
        host: (*host).to_owned(),
        tier: (0 < index).then_some(1),
        is_placed: true,
    };
    Placement {
        hosts: hosts.iter().map(|name| ((*name).to_owned(), host(name))).collect(),
        instances: instances.iter().enumerate().map(instance).collect(),
    }
}

pub(crate) fn host<'a>(placement: &'a mut Placement, name: &str) -> &'a mut Host {
    placement.hosts.get_mut(name).expect("the placement has it")
}
