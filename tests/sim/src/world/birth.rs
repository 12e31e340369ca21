//! How a simulated volume begins: its nodes, its groups and its first writer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use engine::Engine;
use segment::Segment;
use units::{GroupId, Lsn, Position, SegmentKind};
use volume::descriptor::MemberDescriptor;
use volume::fleet::Fleet;
use volume::placement::DesiredState;
use volume::{GroupMembers, Shipper, ShipperLimits, VolumeDescriptor, creation, growth};

use super::{FAULTS_FROM, NODES, SPARES, World, storage_node};
use crate::Broken;
use crate::checker::Checker;
use crate::disk::Disk;
use crate::injected_bugs::Focus;
use crate::keys::{ENCRYPTED, NodeKeys};
use crate::layout::Layout;
use crate::metadata::Metadata;
use crate::names::VOLUME;
use crate::random::Random;
use crate::tally::Tally;
use crate::toy::{FLUSH_BYTES, Toy};
use crate::weather::Weather;
use crate::world::event::Event;
use crate::world::node::Node;
use crate::world::window::Window;
use crate::world::writer::{Stage, Writer};

impl World {
    /// A new volume, with its first writer.
    pub(crate) fn new(seed: u64, broken: Option<Broken>, focus: Focus) -> World {
        let mut random = Random::new(seed);
        let weather = Weather::any(&mut random, focus);
        let nodes = if weather.spares { NODES + SPARES } else { NODES };
        let window = (focus == Focus::Window).then(|| Window::any(&mut random));
        let descriptor = creation::descriptor(VOLUME, Toy.id(), Vec::new());
        let mut world = World {
            weather,
            random,
            tally: Tally::default(),
            broken,
            now: Duration::ZERO,
            scheduled: 0,
            events: BTreeMap::new(),
            nodes: Vec::new(),
            wishes: vec![DesiredState::Keep; nodes],
            homes: BTreeMap::new(),
            on_node: vec![Vec::new(); nodes],
            births: BTreeMap::new(),
            segments_made: 0,
            writers: Vec::new(),
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            metadata: Metadata::new(
                descriptor.clone(),
                creation::IMPORT_EPOCH,
                broken == Some(Broken::LooseSwap),
            ),
            checker: Checker::default(),
            forks: Vec::new(),
            window,
            wiped: BTreeSet::new(),
            fleet: Fleet::default(),
            replaced: 0,
            taken_back: 0,
            rebuilt: 0,
            repaired: 0,
            grown: 0,
            reencryption_steps: 0,
            key_refusals: 0,
            pages_read: 0,
            outdated_stops: 0,
            layered: 0,
            messages: 0,
            ticks: 0,
            steps: 0,
            history: seed,
        };
        let descriptor = world.first_descriptor(descriptor);
        world.metadata = Metadata::new(
            descriptor.clone(),
            creation::IMPORT_EPOCH,
            broken == Some(Broken::LooseSwap),
        );
        for at in 0..nodes {
            let mut disk = Disk::new(&mut world.random);
            disk.keys = (seed & ENCRYPTED != 0).then(|| NodeKeys::new(seed, at));
            let here = world.on_node[at].iter();
            let births: Vec<_> = here.map(|segment| (*segment, world.births[segment].clone())).collect();
            disk.bear(&births);
            world.nodes.push(Node::new(disk, &world.random));
            world.start_node(at).expect("a segment that was just born is complete");
        }
        let grouped = world.grouped(&descriptor);
        grouped.expect("nothing is acknowledged yet");
        world.add_first_writer(descriptor);
        world.schedule(FAULTS_FROM, Event::Fault);
        world.schedule(FAULTS_FROM, Event::Supervise);
        if matches!(focus, Focus::Forks | Focus::Window) {
            world.schedule(FAULTS_FROM, Event::ForkTick);
        }
        world
    }

    /// The descriptor of the volume with as many groups as it begins with, whose segments are born.
    fn first_descriptor(&mut self, mut descriptor: VolumeDescriptor) -> VolumeDescriptor {
        (descriptor.group_blocks, descriptor.stripe_blocks) =
            (self.weather.geometry.group_blocks, self.weather.geometry.stripe_blocks);
        let six = (0..NODES).map(|node| self.member(node, GroupId::LEAD, SegmentKind::Full));
        descriptor.groups[0].members = six.collect();
        descriptor = creation::with_segments(descriptor, self.weather.segments);
        let nodes: Vec<_> = (0..self.on_node.len()).map(storage_node).collect();
        for group in 1..self.weather.groups {
            let next = growth::next_group(&descriptor, &nodes, None, || self.identities()).expect("two nodes a zone");
            assert_eq!(next.group, group);
            self.place_group(&next);
            descriptor.groups.push(next);
        }
        let path = descriptor.path().expect("a new volume has one timeline");
        for group in &descriptor.groups {
            for member in &group.members {
                let request = growth::create_segment(&descriptor, &path, group, member.segment);
                let segment = Segment::create(&request, &mut Vec::new()).expect("the request is one for a new segment");
                self.births.insert(member.segment, segment.state());
            }
        }
        descriptor
    }

    fn add_first_writer(&mut self, descriptor: VolumeDescriptor) {
        let path = descriptor.path().expect("a new volume has one timeline");
        let limits = ShipperLimits {
            window_bytes_max: 10 * FLUSH_BYTES,
            small_flushes_max: usize::MAX,
            full_lag_max: Duration::ZERO,
            retained_bytes_max: 4000,
        };
        let mut shipper = Shipper::new(
            descriptor.volume,
            path,
            descriptor.members(),
            Position::ZERO,
            Lsn::ZERO,
            limits,
        );
        for group in &descriptor.groups[1..] {
            shipper.add_group(GroupMembers {
                group: GroupId::from_raw(group.group),
                membership: group.membership(),
                members: group.members.iter().map(MemberDescriptor::member).collect(),
                last: Some(Position::ZERO),
            });
        }
        let mut first = Writer::new(creation::IMPORT_EPOCH, 1, Stage::Writing(Box::new(shipper)));
        first.layout = Some(Layout::read(
            &[],
            descriptor.geometry(),
            descriptor.groups.len(),
            Lsn::ZERO,
        ));
        first.keeper = self.keeper(&[], Lsn::ZERO);
        first.holding = Some(self.new_holding(creation::IMPORT_EPOCH, descriptor));
        self.add_writer(first);
    }
}
