//! The shell around the real [`Holder`] and the real [`Rescue`]: it reports the nodes to them and carries out their effects. Planted
//! injected bugs are filters around them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorum::Membership;
use segment::Segment;
use units::{Epoch, GroupId, Lsn, SegmentId, SegmentKind};
use volume::descriptor::MemberDescriptor;
use volume::fleet::{ControlReport, Fleet, Identities, Pace, SegmentReport};
use volume::holder::{Holder, HolderEffect, Notice, PlacementInputs, WriterStanding};
use volume::membership::Outcome;
use volume::placement::StorageNode;
use volume::rescue::Rescue;
use volume::{Shipper, ShipperEffect, VolumeDescriptor, VolumeRecovery};
use wire_format::{Member, Request};

use crate::Broken;
use crate::checker::Violation;
use crate::names::{WriterId, node_name, node_named, storage_node};
use crate::world::World;
use crate::world::node::Node;
use crate::world::writer::Stage;

const PACE: Pace = Pace {
    look: Duration::from_millis(40),
    opening_look: Duration::from_millis(20),
    change: Duration::ZERO,
    answers: Duration::from_millis(100),
    creation: Duration::from_millis(120),
    retry_min: Duration::from_millis(10),
    retry_max: Duration::from_millis(40),
};
/// Between two looks where no copy can move.
const LOOK_WITHOUT_SPARES: Duration = Duration::from_millis(200);

/// What a writer holds beside its shipper.
#[derive(Debug)]
pub(crate) struct Holding {
    pub(crate) holder: Holder,
    /// The placement that another thread would be planning. It arrives after the next tick.
    planning: Option<PlacementInputs>,
    /// The copies of each group that can be asked for pages: full ones.
    pub(crate) copies: BTreeMap<GroupId, Vec<SegmentId>>,
}

fn full_copies(members: &[Member]) -> Vec<SegmentId> {
    let full = members.iter().filter(|member| member.kind == SegmentKind::Full);
    full.map(|member| member.segment).collect()
}

fn report(segment: &Segment) -> SegmentReport {
    let (copied_bytes, copied_bytes_expected) = segment.copied_bytes();
    SegmentReport {
        volume: segment.volume(),
        vouches: segment.vouches(),
        layer_bytes: 0,
        copied_bytes,
        copied_bytes_expected,
    }
}

impl World {
    fn pace(&self) -> Pace {
        let look = if self.weather.spares {
            PACE.look
        } else {
            LOOK_WITHOUT_SPARES
        };
        Pace { look, ..PACE }
    }

    /// For a reign that has just begun.
    pub(crate) fn new_holding(&mut self, epoch: Epoch, descriptor: VolumeDescriptor) -> Box<Holding> {
        let mut copies = BTreeMap::new();
        for group in &descriptor.groups {
            let members: Vec<Member> = group.all_members().iter().map(MemberDescriptor::member).collect();
            copies.insert(GroupId::from_raw(group.group), full_copies(&members));
        }
        let identities = Identities::from_seed(self.new_identity().bytes());
        let holder = Holder::new(epoch, descriptor, self.pace(), identities);
        Box::new(Holding {
            holder,
            planning: None,
            copies,
        })
    }

    /// For an opening that has just begun.
    pub(crate) fn new_rescue(&mut self, opening: &mut VolumeRecovery, descriptor: VolumeDescriptor) -> Box<Rescue> {
        self.ask_fleet();
        let identities = Identities::from_seed(self.new_identity().bytes());
        let mut rescue = Rescue::new(self.now, descriptor, self.pace(), identities);
        for group in rescue.groups(self.now, &mut self.fleet) {
            // No copy is connected yet, so that there is nothing to do at once.
            opening.look_at(group, &mut Vec::new());
        }
        Box::new(rescue)
    }

    /// How the nodes are, as the control process knows them.
    pub(crate) fn storage_nodes(&self) -> Vec<StorageNode> {
        let one = |(at, node): (usize, &Node)| {
            let down_for = node.down_since.map(|since| self.now.saturating_sub(since));
            StorageNode {
                // An operator who finds that a disk becomes corrupt gives it no further copy.
                is_alive: node.up && node.frozen.is_none() && !node.disk.corruptions(),
                is_overdue: self.weather.spares && Some(self.weather.replace_after) <= down_for,
                wish: self.wishes[at].clone(),
                location: self.weather.locations.get(at).cloned(),
                ..storage_node(at)
            }
        };
        self.nodes.iter().enumerate().map(one).collect()
    }

    /// As in an instance process, reports are as old as one look at most.
    fn ask_fleet(&mut self) {
        let received_at = self.fleet.control.as_ref().map(|report| report.received_at);
        if received_at.is_some_and(|received_at| self.now < received_at + self.pace().look) {
            return;
        }
        self.fleet.control = Some(ControlReport {
            received_at: self.now,
            nodes: self.storage_nodes(),
            replace_after: self.weather.spares.then_some(self.weather.replace_after),
            ..ControlReport::default()
        });
        let answering = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, node)| node.up && node.frozen.is_none());
        let reports = |node: &Node| {
            node.segments
                .iter()
                .map(|(id, segment)| (*id, report(segment)))
                .collect()
        };
        self.fleet.segments = answering.map(|(at, node)| (node_name(at), reports(node))).collect();
    }

    /// Time passes for an opener.
    pub(crate) fn rescue(&mut self, at: WriterId) -> Result<(), Violation> {
        self.ask_fleet();
        let writer = &mut self.writers[at];
        let (Stage::Recovering(opening), Some(rescue)) = (&mut writer.stage, &mut writer.rescue) else {
            return Ok(());
        };
        let mut effects = Vec::new();
        let ticked = rescue.tick(self.now, &mut self.fleet, opening, &mut effects);
        ticked.expect("the list was made from the record");
        for made in opening.being_made() {
            self.place_segment(made.joining.segment, node_named(&made.joining.node), made.group);
        }
        self.perform_opening(at, effects)
    }

    /// Time passes for a writer.
    pub(crate) fn hold(&mut self, at: WriterId) -> Result<(), Violation> {
        if self.resting() {
            // Copies of a group that sleeps do not learn what is durable: a history ends with every group awake.
            self.step_shipper(at, |shipper, effects| {
                let asleep: Vec<_> = shipper.other_groups().filter(|(_, is_awake)| !is_awake).collect();
                asleep.into_iter().for_each(|(group, _)| shipper.wake(group, effects));
            })?;
        }
        self.ask_fleet();
        let groups_max = if self.resting() {
            0
        } else {
            self.weather.groups_max as usize
        };
        let writer = &mut self.writers[at];
        let (Stage::Writing(shipper), Some(holding)) = (&writer.stage, &mut writer.holding) else {
            return Ok(());
        };
        let changes = holding
            .holder
            .changes()
            .filter(|_| self.broken == Some(Broken::ReplacedTooEarly));
        let said_to_be_whole: Vec<SegmentId> = changes.map(|running| running.change.joining().segment).collect();
        let copies_of = |group| {
            let mut copies = shipper.standing_of(group);
            for copy in copies
                .iter_mut()
                .filter(|copy| said_to_be_whole.contains(&copy.member.segment))
            {
                (copy.live, copy.vouches, copy.complete) = (true, true, Lsn::MAX);
            }
            copies
        };
        let stripes = writer.layout.as_ref().map(|layout| &layout.stripes);
        let standing = WriterStanding {
            copies_of: &copies_of,
            wants_group: stripes.is_some_and(|stripes| stripes.groups_count() < groups_max && stripes.wants_group()),
        };
        let mut effects = Vec::new();
        holding.holder.tick(self.now, &mut self.fleet, &standing, &mut effects);
        if let Some(inputs) = holding.planning.take() {
            holding
                .holder
                .planned(self.now, inputs.plan(), &mut self.fleet, &mut effects);
        }
        self.ticks += u64::from(!effects.is_empty());
        effects
            .into_iter()
            .try_for_each(|effect| self.perform_holding(at, effect))
    }

    /// What became of a change of the descriptor.
    pub(crate) fn swapped(&mut self, at: WriterId, is_swapped: bool) -> Result<(), Violation> {
        self.step_holder(at, |holder, fleet, effects| holder.swapped(is_swapped, fleet, effects))
    }

    /// A segment was made.
    pub(crate) fn created(&mut self, at: WriterId, segment: SegmentId) -> Result<(), Violation> {
        self.step_holder(at, |holder, fleet, effects| holder.created(segment, fleet, effects))
    }

    fn step_holder(
        &mut self,
        at: WriterId,
        step: impl FnOnce(&mut Holder, &Fleet, &mut Vec<HolderEffect>),
    ) -> Result<(), Violation> {
        let mut effects = Vec::new();
        if let Some(holding) = &mut self.writers[at].holding {
            step(&mut holding.holder, &self.fleet, &mut effects);
        }
        effects
            .into_iter()
            .try_for_each(|effect| self.perform_holding(at, effect))
    }

    pub(crate) fn step_shipper(
        &mut self,
        at: WriterId,
        step: impl FnOnce(&mut Shipper, &mut Vec<ShipperEffect>),
    ) -> Result<(), Violation> {
        let mut effects = Vec::new();
        if let Stage::Writing(shipper) = &mut self.writers[at].stage {
            step(shipper, &mut effects);
        }
        self.perform_shipping(at, effects)
    }

    fn perform_holding(&mut self, at: WriterId, effect: HolderEffect) -> Result<(), Violation> {
        if self.dies_here(at) {
            return Ok(());
        }
        let writer = &mut self.writers[at];
        let holding = writer.holding.as_mut().expect("the effect is its holder's");
        match effect {
            HolderEffect::Call { node, request } => self.call_for_holder(at, &node, request)?,
            HolderEffect::Swap(descriptor) => {
                let has_new_group = holding.holder.descriptor().groups.len() < descriptor.groups.len();
                if has_new_group && self.broken == Some(Broken::StripesBeforeDescriptor) {
                    return self.swapped(at, true);
                }
                self.ask_to_swap(at, descriptor);
            }
            HolderEffect::Plan(inputs) => holding.planning = Some(inputs),
            HolderEffect::Count {
                group,
                mut membership,
                members,
            } => {
                if self.broken == Some(Broken::NewListAlone) && membership.is_joint() {
                    let is_leaving = |segment| {
                        holding
                            .holder
                            .changes()
                            .any(|running| running.change.leaving().segment == segment)
                    };
                    let segments = members.iter().map(|member| member.segment);
                    membership = Membership::new(segments.filter(|segment| !is_leaving(*segment)).collect());
                }
                holding.copies.insert(group, full_copies(&members));
                self.step_shipper(at, |shipper, effects| {
                    shipper.change_members(group, membership, members, effects)
                })?;
            }
            HolderEffect::Wake(group) => self.step_shipper(at, |shipper, effects| shipper.wake(group, effects))?,
            HolderEffect::AddGroup(members) => {
                let group = members.group;
                holding.copies.insert(group, full_copies(&members.members));
                writer
                    .layout
                    .as_mut()
                    .expect("its stripes wanted the group")
                    .stripes
                    .add_group();
                self.grown += 1;
                self.step_shipper(at, |shipper, effects| {
                    shipper.add_group(members);
                    shipper.wake(group, effects);
                })?;
            }
            HolderEffect::SetDesiredState { node, wish } => self.wishes[node_named(&node)] = wish,
            HolderEffect::Notice(Notice::Ended(_, Outcome::Replaced)) => self.replaced += 1,
            HolderEffect::Notice(Notice::Ended(..)) => self.taken_back += 1,
            HolderEffect::Notice(_) => {}
            HolderEffect::Abdicate(_) => writer.stage = Stage::Over,
        }
        Ok(())
    }

    fn call_for_holder(&mut self, at: WriterId, node: &str, request: Request) -> Result<(), Violation> {
        let segment = request.segment().expect("the holder makes and removes segments");
        if let Request::CreateSegment {
            group,
            members,
            copy_from,
            ..
        } = &request
        {
            self.place_segment(segment, node_named(node), *group);
            // The segment asks its peers, also those that a writer which dies now never has made.
            for peer in members {
                self.place_segment(peer.segment, node_named(&peer.node), *group);
            }
            if copy_from.is_empty() && self.broken == Some(Broken::StripesBeforeSegments) {
                return self.created(at, segment);
            }
        }
        // A change may be called off before it has asked for its segment.
        if self.homes.contains_key(&segment) {
            self.call(at, segment, request);
        }
        Ok(())
    }

    /// Whether a writer is about to make this segment.
    pub(crate) fn is_being_made(&self, segment: SegmentId) -> bool {
        let mut holdings = self.living().filter_map(|at| self.writers[at].holding.as_deref());
        holdings.any(|holding| holding.holder.makes(segment))
    }

    /// How many groups of a record have other copies than an opening found.
    pub(crate) fn rebuilt_by(&self, at: WriterId, descriptor: &VolumeDescriptor) -> u64 {
        let before = self.writers[at]
            .rescue
            .iter()
            .flat_map(|rescue| &rescue.descriptor().groups);
        let rebuilt = before.zip(&descriptor.groups).filter(|(before, now)| before != now);
        rebuilt.count() as u64
    }
}
