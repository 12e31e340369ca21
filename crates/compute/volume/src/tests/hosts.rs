//! Placement on several hosts: spreading, repair, and what a layout survives.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use proptest::prelude::*;
use units::{EngineId, Lsn, SegmentKind, VolumeId, Zone};

use crate::descriptor::MemberDescriptor;
use crate::fleet::{ControlReport, Fleet, Identities, Pace, SegmentReport};
use crate::growth::GroupPlacer;
use crate::holder::{Holder, HolderEffect, Placement, WriterStanding};
use crate::placement::{DesiredState, Location, Lost, StorageNode, plan};
use crate::rebalancing::{Rebalancer, RebalancingLimits};
use crate::rescue::can_recover;
use crate::tolerance::{Survives, Tolerance, assess, without_hosts};
use crate::{CopyStanding, SegmentKinds, VolumeDescriptor, creation, spreading};

const REBALANCING: RebalancingLimits = RebalancingLimits {
    free_percent_min: 10,
    slow_factor: 4,
    slow_after: Duration::ZERO,
    pause: Duration::ZERO,
};

struct Deployment {
    descriptor: VolumeDescriptor,
    nodes: Vec<StorageNode>,
    hosts_count: usize,
    identities: Identities,
}

impl Deployment {
    /// One group on the six nodes of the first host, which is in this zone.
    fn new(zone: Zone) -> Deployment {
        let mut descriptor = creation::descriptor(VolumeId::from_bytes([1; 16]), EngineId::POSTGRESQL_15, Vec::new());
        (descriptor.groups, descriptor.segments) = (Vec::new(), SegmentKinds::FullAndTail);
        let mut deployment = Deployment {
            descriptor,
            nodes: Vec::new(),
            hosts_count: 1,
            identities: Identities::from_seed([2; 16]),
        };
        (0..6).for_each(|number| deployment.add_node(Zone::ALL[number / 2], zone, 0));
        deployment.grow(1).unwrap();
        deployment
    }

    /// Hosts with one disk each, in zones a, b, c, a and so on, after all moves.
    fn of_hosts(count: usize) -> Deployment {
        let mut deployment = Deployment::new(Zone::A);
        (1..count).for_each(|number| deployment.join(Zone::ALL[number % 3], 1));
        deployment.settle();
        deployment
    }

    fn add_node(&mut self, nominal: Zone, zone: Zone, disk: usize) {
        let (host, disk) = (format!("host-{}", self.hosts_count), Some(format!("/disk{disk}")));
        self.nodes.push(StorageNode {
            location: Some(Location { host, zone, disk }),
            ..StorageNode::new(format!("storage-{}", self.nodes.len() + 1), nominal, String::new())
        });
    }

    fn join(&mut self, zone: Zone, disks_count: usize) {
        self.hosts_count += 1;
        (0..disks_count.max(2)).for_each(|number| self.add_node(zone, zone, number % disks_count));
    }

    fn grow(&mut self, count: usize) -> Option<()> {
        let mut placer = GroupPlacer::new(&self.descriptor, &self.nodes);
        for _ in 0..count {
            let identities = std::iter::repeat_with(|| self.identities.draw());
            let group = placer.place(self.descriptor.groups.len() as u32, identities)?;
            self.descriptor.groups.push(group);
        }
        Some(())
    }

    /// Carries out moves until there are none, and returns their number.
    fn settle(&mut self) -> usize {
        for count in 0..=12 * self.descriptor.groups.len() {
            let Some(chosen) = spreading::moves(&self.descriptor, &self.nodes, &BTreeSet::new()).next() else {
                return count;
            };
            let joining = MemberDescriptor {
                segment: self.identities.draw(),
                node: chosen.to.name.clone(),
                address: String::new(),
                zone: chosen.to.zone,
                kind: chosen.kind,
            };
            let joint = self
                .descriptor
                .group(chosen.group)
                .unwrap()
                .joint(chosen.leaving, joining);
            let next = joint.with_one_list(joint.joining.clone().unwrap());
            self.descriptor = VolumeDescriptor::parse(&self.descriptor.with_group(next).to_text()).unwrap();
        }
        panic!("the moves do not end");
    }

    fn change_hosts(&mut self, hosts: &[&str], change: impl Fn(&mut StorageNode)) {
        let is_there = |node: &&mut StorageNode| hosts.contains(&node.location.as_ref().unwrap().host.as_str());
        self.nodes.iter_mut().filter(is_there).for_each(change);
    }

    fn tolerance(&self) -> Tolerance {
        assess(std::slice::from_ref(&self.descriptor), &self.nodes, &BTreeSet::new())
    }

    fn fleet(&self) -> Fleet {
        let mut fleet = Fleet::default();
        fleet.control = Some(ControlReport {
            nodes: self.nodes.clone(),
            replace_after: Some(Duration::from_secs(600)),
            heat: Some(REBALANCING),
            ..ControlReport::default()
        });
        let alive = self.nodes.iter().filter(|node| node.is_alive);
        fleet.segments = alive.map(|node| (node.name.clone(), BTreeMap::new())).collect();
        let report = SegmentReport {
            volume: self.descriptor.volume,
            vouches: true,
            layer_bytes: 1 << 30,
            copied_bytes: 0,
            copied_bytes_expected: 0,
        };
        for member in self.descriptor.listed() {
            if let Some(held) = fleet.segments.get_mut(&member.node) {
                held.insert(member.segment, report);
            }
        }
        fleet
    }

    fn holder(&self) -> Holder {
        Holder::new(
            creation::IMPORT_EPOCH,
            self.descriptor.clone(),
            Pace::default(),
            Identities::from_seed([3; 16]),
        )
    }
}

fn words(survives: Survives) -> String {
    let all = [
        (survives.now, "now"),
        (survives.any_disk, "disk"),
        (survives.any_host, "host"),
        (survives.any_zone, "zone"),
        (survives.zone_and_host, "zone+host"),
        (survives.any_three_disks, "3-disks"),
    ];
    let survived: Vec<&str> = all.iter().filter_map(|(holds, word)| holds.then_some(*word)).collect();
    survived.join(" ")
}

fn tick_without_planning(
    holder: &mut Holder,
    fleet: &mut Fleet,
    now_ms: u64,
    copies: &[CopyStanding],
) -> Vec<HolderEffect> {
    let standing = WriterStanding {
        copies_of: &|_| copies.to_vec(),
        wants_group: false,
    };
    let mut effects = Vec::new();
    holder.tick(Duration::from_millis(now_ms), fleet, &standing, &mut effects);
    effects
}

fn take_plan(effects: &mut Vec<HolderEffect>) -> Option<Placement> {
    match effects.pop_if(|effect| matches!(effect, HolderEffect::Plan(_)))? {
        HolderEffect::Plan(inputs) => Some(inputs.plan()),
        _ => None,
    }
}

fn tick(holder: &mut Holder, fleet: &mut Fleet, now_ms: u64, copies: &[CopyStanding]) -> Vec<HolderEffect> {
    let mut effects = tick_without_planning(holder, fleet, now_ms, copies);
    if let Some(placement) = take_plan(&mut effects) {
        holder.planned(Duration::from_millis(now_ms), placement, fleet, &mut effects);
    }
    effects
}

#[test]
fn placement_is_planned_when_its_inputs_change_and_an_outdated_plan_moves_nothing() {
    let mut deployment = Deployment::of_hosts(3);
    let mut holder = deployment.holder();
    tick(&mut holder, &mut deployment.fleet(), 0, &[]);
    deployment.nodes[0].held_bytes += 1;
    assert!(tick_without_planning(&mut holder, &mut deployment.fleet(), 1000, &[]).is_empty());

    deployment.join(Zone::A, 1);
    let mut effects = tick_without_planning(&mut holder, &mut deployment.fleet(), 2000, &[]);
    deployment.change_hosts(&["host-4"], |node| node.wish = DesiredState::Drain);
    for _ in ["outdated", "current"] {
        let placement = take_plan(&mut effects).expect("the nodes have changed");
        holder.planned(Duration::from_secs(2), placement, &mut deployment.fleet(), &mut effects);
    }
    assert!(effects.is_empty(), "{effects:?}");

    deployment.change_hosts(&["host-4"], |node| node.wish = DesiredState::Keep);
    tick(&mut holder, &mut deployment.fleet(), 3000, &[]);
    assert_eq!(holder.changes().len(), 1);
}

#[test]
fn more_hosts_survive_more() {
    for (count, writes, data) in [
        (1, "now", "now"),
        (2, "now", "now"),
        (3, "now disk host zone", "now disk host zone"),
        (5, "now disk host zone", "now disk host zone"),
        (6, "now disk host zone", "now disk host zone zone+host 3-disks"),
    ] {
        let deployment = Deployment::of_hosts(count);
        let tolerance = deployment.tolerance();
        assert_eq!(
            [words(tolerance.writes), words(tolerance.data)],
            [writes, data],
            "{count} hosts"
        );
        assert!(!tolerance.has_pending_moves);
        assert_eq!(deployment.descriptor.segments.is_full(), count == 6);
    }
}

#[test]
fn requested_tail_segments_stay_and_do_not_survive_three_disks() {
    let mut deployment = Deployment::of_hosts(3);
    deployment.descriptor.segments = SegmentKinds::AlwaysFullAndTail;
    Zone::ALL.into_iter().for_each(|zone| deployment.join(zone, 1));
    assert!(deployment.tolerance().has_pending_moves);
    assert_eq!(deployment.settle(), 3);
    assert_eq!(words(deployment.tolerance().data), "now disk host zone zone+host");
}

#[test]
fn a_host_that_is_down_uses_up_the_tolerance_and_stops_spreading_and_growth() {
    let mut deployment = Deployment::of_hosts(3);
    let can_lose = |deployment: &Deployment| {
        let descriptors = std::slice::from_ref(&deployment.descriptor);
        without_hosts(descriptors, &deployment.nodes, &BTreeSet::new(), &["host-2"]).write
    };
    assert!(can_lose(&deployment));
    deployment.change_hosts(&["host-3"], |node| node.is_alive = false);
    assert!(!can_lose(&deployment));
    assert_eq!(words(deployment.tolerance().data), "now");
    deployment.join(Zone::A, 1);
    assert_eq!((deployment.settle(), deployment.grow(1)), (0, None));
}

#[test]
fn dead_hosts_are_rebuilt_from_a_read_quorum_once_they_are_drained_or_removed() {
    let is_recoverable = |deployment: &Deployment| {
        let fleet = deployment.fleet();
        let voting = fleet.segments.values().flat_map(BTreeMap::keys).copied().collect();
        can_recover(&deployment.descriptor, &deployment.nodes, &voting)
    };
    let (mut deployment, lost) = (Deployment::of_hosts(6), ["host-1", "host-4", "host-2"]);
    deployment.change_hosts(&lost, |node| node.is_alive = false);
    assert!(!is_recoverable(&deployment));
    deployment.change_hosts(&lost, |node| node.wish = DesiredState::Drain);
    assert!(is_recoverable(&deployment));
    deployment.nodes.retain(|node| node.is_alive);
    assert!(is_recoverable(&deployment));
    deployment.change_hosts(&["host-3"], |node| {
        (node.is_alive, node.wish) = (false, DesiredState::Drain)
    });
    assert!(!is_recoverable(&deployment), "two segments are no read quorum");
}

#[test]
fn only_the_last_full_segment_makes_a_repair_urgent_and_only_on_several_hosts() {
    for (hosts_count, down_count, urgent_count) in [(5, 1, 0), (5, 2, 2), (6, 2, 0), (1, 2, 0)] {
        let mut deployment = Deployment::of_hosts(hosts_count);
        let full = deployment
            .descriptor
            .listed()
            .filter(|member| member.kind == SegmentKind::Full);
        let down: Vec<&String> = full.take(down_count).map(|member| &member.node).collect();
        deployment
            .nodes
            .iter_mut()
            .for_each(|node| node.is_alive = !down.contains(&&node.name));
        let mut fleet = deployment.fleet();
        let overdue = [0, 3].map(|now| {
            fleet
                .find_lost(Duration::from_secs(now), &deployment.descriptor)
                .overdue
                .len()
        });
        assert_eq!(overdue, [0, urgent_count], "{hosts_count} hosts");
    }
}

#[test]
fn a_move_is_undone_when_commits_would_wait_for_it() {
    let mut deployment = Deployment::of_hosts(3);
    deployment.join(Zone::A, 1);
    let (mut holder, mut fleet) = (deployment.holder(), deployment.fleet());
    let standing = |member: &MemberDescriptor| CopyStanding {
        member: member.member(),
        live: true,
        vouches: true,
        complete: Lsn::from_raw(9),
    };
    let mut copies: Vec<CopyStanding> = deployment.descriptor.listed().map(standing).collect();
    tick(&mut holder, &mut fleet, 0, &copies);
    let joining = holder.changes().next().unwrap().change.joining().segment;
    holder.created(joining, &fleet, &mut Vec::new());
    holder.swapped(true, &fleet, &mut Vec::new());
    assert!(tick(&mut holder, &mut fleet, 100, &copies).is_empty());
    copies.retain(|copy| copy.member.zone != Zone::C);
    let effects = tick(&mut holder, &mut fleet, 200, &copies);
    assert!(matches!(&effects[..], [HolderEffect::Swap(next)] if next.listed().eq(deployment.descriptor.listed())));
}

#[test]
fn rebalancing_does_not_undo_spreading() {
    let mut deployment = Deployment::of_hosts(6);
    let decide = |deployment: &mut Deployment| {
        deployment
            .nodes
            .iter_mut()
            .for_each(|node| node.disk_total_bytes = 1000 << 30);
        deployment.change_hosts(&["host-2"], |node| node.disk_used_bytes = 950 << 30);
        let Deployment { descriptor, nodes, .. } = deployment;
        let bytes = descriptor.listed().map(|member| (member.segment, 1 << 30)).collect();
        let chosen = Rebalancer::default().decide(
            Duration::ZERO,
            &REBALANCING,
            descriptor,
            nodes,
            &bytes,
            &BTreeSet::new(),
        );
        Some(chosen?.to.location?.host)
    };
    assert_eq!(decide(&mut deployment), None);
    deployment.join(Zone::B, 1);
    assert_eq!(decide(&mut deployment).as_deref(), Some("host-7"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn spreading_ends_and_survives_a_zone_once_each_has_a_host(
        first in 0..3_usize,
        joins in prop::collection::vec((0..3_usize, 1..4_usize), 1..7),
    ) {
        let mut deployment = Deployment::new(Zone::ALL[first]);
        for (zone, disks_count) in joins {
            deployment.join(Zone::ALL[zone], disks_count);
            deployment.settle();
            deployment.grow(1).unwrap();
            prop_assert_eq!(deployment.settle(), 0, "a new group needs no move");
        }
        let zones: BTreeSet<Zone> = deployment.nodes.iter().map(|node| node.location.as_ref().unwrap().zone).collect();
        prop_assert_eq!(deployment.tolerance().writes.any_zone, zones.len() == 3);
    }
}

#[test]
#[ignore = "measures time"]
fn a_plan_for_100_hosts_and_13000_groups_takes_less_than_a_second() {
    fn timed<T>(what: &str, work: impl FnOnce() -> T) -> Duration {
        let began = Instant::now();
        std::hint::black_box(work());
        println!("{what}: {:?}", began.elapsed());
        began.elapsed()
    }
    let mut deployment = Deployment::new(Zone::A);
    deployment.grow(12_999).unwrap();
    (1..100).for_each(|number| deployment.join(Zone::ALL[number % 3], 4));
    let lost = Lost::default();
    let mut times = vec![timed("spread every group", || {
        spreading::moves(&deployment.descriptor, &deployment.nodes, &lost.copies).count()
    })];
    deployment.descriptor.groups.clear();
    times.push(timed("place every group", || deployment.grow(13_000).unwrap()));
    times.push(timed("assess the layout", || deployment.tolerance()));
    let (mut holder, mut fleet) = (deployment.holder(), deployment.fleet());
    times.push(timed("check a healthy volume", || {
        tick(&mut holder, &mut fleet, 0, &[])
    }));
    for node in deployment.nodes.iter_mut().step_by(5) {
        (node.is_alive, node.is_overdue) = (false, true);
    }
    times.push(timed("repair a fifth of the nodes", || {
        plan(&deployment.descriptor, &deployment.nodes, &lost)
    }));
    assert!(
        times.iter().all(|time| *time < Duration::from_secs(1)),
        "{}",
        test_support::TIMING_MARKER
    );
}
