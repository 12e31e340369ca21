//! An epoch holder, and its connections to the storage nodes of its own region.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use global_state::progress::Progress;
use global_state::{Duty, Opened};
use units::{Epoch, Lsn, Position, SegmentId};
use volume::{RecoveredVolume, RecoveryEffect, Shipper, ShipperEffect, VolumeDescriptor, VolumeRecovery};
use wire_format::message::{Member, Request, Response};

use super::GlobalWorld;
use super::load::Load;
use super::network::RegionId;
use super::replacing::Replacement;
use super::stream::Stream;
use crate::checker::Violation;
use crate::names::{NODES, node_named};

pub(super) struct Instance {
    pub(super) region: RegionId,
    pub(super) epoch: Epoch,
    pub(super) paused_until: Duration,
    pub(super) has_ended: bool,
    pub(super) stage: Stage,
    pub(super) replacement: Option<Replacement>,
    links: Links,
}

pub(super) enum Stage {
    Unseeded,
    Recovering(Box<VolumeRecovery>),
    Recovered(Box<RecoveredVolume>),
    Open(Box<Open>),
}

/// An epoch that has stored its duty.
pub(super) struct Open {
    pub(super) descriptor: VolumeDescriptor,
    pub(super) opened: Opened,
    pub(super) duty: Duty,
    pub(super) term: Epoch,
    pub(super) shipper: Shipper,
    pub(super) effects: Vec<ShipperEffect>,
    /// The name of the last flush that it has submitted.
    pub(super) last: Position,
    /// The end of the last record in those flushes.
    pub(super) boundary: Lsn,
    pub(super) acknowledged: Lsn,
    pub(super) progress: Progress,
    pub(super) load: Option<Load>,
    pub(super) stream: Option<Stream>,
}

enum Input {
    Connected,
    Disconnected,
    Response(Box<Response>),
}

#[derive(Default)]
struct Links {
    nodes: BTreeMap<SegmentId, usize>,
    /// The start time of each process to which a connection is open.
    connected: [Option<Duration>; NODES],
    requests: [Vec<(SegmentId, Request)>; NODES],
    inputs: VecDeque<(SegmentId, Input)>,
}

impl Links {
    fn to(volume: &VolumeDescriptor) -> Links {
        let nodes = volume.listed().map(|member| (member.segment, node_named(&member.node)));
        Links {
            nodes: nodes.collect(),
            ..Links::default()
        }
    }

    fn send(&mut self, segment: SegmentId, request: Request) {
        self.requests[self.nodes[&segment]].push((segment, request));
    }

    fn connect(&mut self, members: &[Member]) {
        let connected = members
            .iter()
            .filter(|member| self.connected[self.nodes[&member.segment]].is_some());
        self.inputs
            .extend(connected.map(|member| (member.segment, Input::Connected)));
    }
}

impl Instance {
    pub(super) fn open(&self) -> Option<&Open> {
        match &self.stage {
            Stage::Open(open) => Some(open),
            _ => None,
        }
    }
}

impl GlobalWorld {
    pub(super) fn reserve_epoch(&mut self, at: RegionId) -> Result<Epoch, Violation> {
        let epoch = metadata_store::reserve_epoch(&self.regions[at].store).expect("a store in memory does not fail");
        let epoch = Epoch::from_raw(epoch);
        self.ledger.note_epoch(at, epoch).map(|()| epoch)
    }

    pub(super) fn start_first_writer(&mut self) -> Result<(), Violation> {
        self.regions[RegionId::Us].epoch = self.reserve_epoch(RegionId::Us)?;
        let volume = self.regions[RegionId::Us].create_volume(&mut self.random);
        self.add_instance(RegionId::Us, Stage::Recovered(volume.into()));
        Ok(())
    }

    pub(super) fn start_instance(&mut self, at: RegionId) -> Result<(), Violation> {
        let epoch = self.reserve_epoch(at)?;
        self.regions[at].epoch = epoch;
        let recover = |volume| {
            Stage::Recovering(
                VolumeRecovery::new(epoch, volume)
                    .expect("a recorded volume has a path")
                    .into(),
            )
        };
        self.add_instance(at, self.regions[at].volume.clone().map_or(Stage::Unseeded, recover));
        Ok(())
    }

    fn add_instance(&mut self, at: RegionId, stage: Stage) {
        let region = &self.regions[at];
        let seeding = || Replacement::transfer(region.record.shared.history.clone(), Lsn::ZERO);
        self.instances.push(Instance {
            region: at,
            epoch: region.epoch,
            paused_until: Duration::ZERO,
            has_ended: false,
            stage,
            replacement: region.volume.is_none().then(seeding),
            links: region.volume.as_ref().map(Links::to).unwrap_or_default(),
        });
    }

    /// Runs the volume recovery or the shipper, and delivers some of its requests.
    pub(super) fn step_volume(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        self.step_recovery(instance)?;
        self.step_shipper(instance)?;
        if matches!(instance.stage, Stage::Recovering(_) | Stage::Open(_)) {
            self.exchange(instance.region, &mut instance.links);
        }
        Ok(())
    }

    fn exchange(&mut self, at: RegionId, links: &mut Links) {
        let storage = &mut self.regions[at].storage;
        for node in 0..NODES {
            let (connected, started_at) = (&mut links.connected[node], storage.nodes[node].started_at);
            if *connected != started_at {
                *connected = started_at.filter(|_| connected.is_none());
                links.requests[node].clear();
                let input = || connected.map_or(Input::Disconnected, |_| Input::Connected);
                let segments = links.nodes.iter().filter(|(_, home)| **home == node);
                links.inputs.extend(segments.map(|(segment, _)| (*segment, input())));
            } else if storage.is_running(node) && self.random.chance(600) {
                for (segment, request) in links.requests[node].drain(..) {
                    let response = storage.call(node, &request).expect("the node is running");
                    links.inputs.push_back((segment, Input::Response(response.into())));
                }
            }
        }
    }

    fn step_recovery(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        let (Stage::Recovering(recovery), links) = (&mut instance.stage, &mut instance.links) else {
            return Ok(());
        };
        let (region, mut effects, mut outcome) = (&mut self.regions[instance.region], Vec::new(), Ok(()));
        while outcome.is_ok()
            && let Some((segment, input)) = links.inputs.pop_front()
        {
            match input {
                Input::Connected => recovery.connected(segment, &mut effects),
                Input::Disconnected => recovery.disconnected(segment, &mut effects),
                Input::Response(response) => outcome = recovery.response(self.now, segment, *response, &mut effects),
            }
        }
        outcome = outcome.and_then(|()| recovery.tick(self.now, &mut effects));
        while outcome.is_ok() && !effects.is_empty() {
            match effects.remove(0) {
                RecoveryEffect::Send { segment, request } => links.send(segment, request),
                RecoveryEffect::Connect(_, members) => links.connect(&members),
                RecoveryEffect::Create { .. } => unreachable!("no segment is lost"),
                RecoveryEffect::CompareAndSwap(descriptor) => {
                    let is_latest = region.epoch == instance.epoch;
                    if is_latest {
                        self.ledger
                            .note_durable(self.now, descriptor.path().expect("a recovery keeps the path").start())?;
                        region.volume = Some(descriptor);
                    }
                    outcome = recovery.recorded(is_latest, &mut effects);
                }
                RecoveryEffect::Recovered(volume) => {
                    *links = Links::to(&volume.descriptor);
                    instance.stage = Stage::Recovered(volume);
                    break;
                }
            }
        }
        assert!(
            outcome.is_ok() || region.epoch != instance.epoch,
            "the latest epoch cannot recover: {outcome:?}"
        );
        instance.has_ended |= outcome.is_err();
        Ok(())
    }

    fn step_shipper(&mut self, instance: &mut Instance) -> Result<(), Violation> {
        let (Stage::Open(open), links) = (&mut instance.stage, &mut instance.links) else {
            return Ok(());
        };
        for (segment, input) in links.inputs.drain(..) {
            match input {
                Input::Connected => open.shipper.connected(segment, &mut open.effects),
                Input::Disconnected => open.shipper.disconnected(segment),
                Input::Response(response) => open.shipper.response(self.now, segment, &response, &mut open.effects),
            }
        }
        open.shipper.tick(self.now, &mut open.effects);
        for effect in open.effects.drain(..) {
            match effect {
                ShipperEffect::Send { segment, request } => links.send(segment, request),
                ShipperEffect::Connect(_, members) => links.connect(&members),
                ShipperEffect::DurableAdvanced(durable) => {
                    self.ledger
                        .note_durable(self.now, Position::new(instance.epoch, durable))?;
                    self.ledger
                        .note_stored(instance.region, open.term, self.ledger.flush_at(open.last, durable))?;
                }
                ShipperEffect::Fenced { .. } => instance.has_ended = true,
                ShipperEffect::TooLong(_) => unreachable!("the flushes of the toy volume are small"),
                ShipperEffect::GroupAdvanced { .. } | ShipperEffect::Trouble { .. } => {}
            }
        }
        Ok(())
    }
}
