//! A small cluster for the unit tests: the writer `w`, some readers, and the storage nodes `s1` to `s6`.

use std::collections::BTreeSet;

use units::{EngineId, SegmentId, SegmentKind, VolumeId, Zone};
use volume::VolumeDescriptor;
use volume::descriptor::MemberDescriptor;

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

fn segment_on(node: &str) -> SegmentId {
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
