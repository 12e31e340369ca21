//! The shell around the real [`Repairer`], in the place of a storage node's repair thread. Injected bugs are filters around it.

use std::time::Duration;

use node_core::Segments;
use node_core::repairer::{RepairEffect, RepairInput, Repairer, Subject};
use segment::Segment;
use units::Lsn;
use wire_format::message::{Member, Request, Response};

use crate::Broken;
use crate::random::Random;
use crate::tally::Fault;
use crate::world::World;
use crate::world::event::Event;
use crate::world::network::Asked;
use crate::world::node::{Arrival, ReplyTo};

/// How long a peer may take for its answer.
const ANSWER_LIMIT: Duration = Duration::from_millis(150);
/// Bytes of versions asked of a peer at once: so few that it takes several answers.
const BYTES_MAX: u32 = 2000;
/// How often a look finds time to scrub the whole disk, in a thousand.
const SCRUBS: u64 = 200;
/// How often a crash strikes a step, in a thousand, and after how many changes of the disk at most.
const CRASHES: u64 = 20;
const CHANGES: u64 = 12;

/// The repair thread of a node that runs.
#[derive(Debug)]
pub(crate) struct Repairing {
    random: Random,
    repairer: Repairer,
    /// It waits neither for a peer nor for a turn.
    rests: bool,
    /// The question that an answer is awaited to, and until when.
    asked: Option<(u64, Duration)>,
    /// Whether the segment took its step in this turn; `false`: the journal did not take it.
    pub(crate) kept: Option<bool>,
}

impl Repairing {
    pub(crate) fn new(mut random: Random) -> Repairing {
        Repairing {
            repairer: Repairer::new(random.millis(20, 200), BYTES_MAX),
            random,
            rests: true,
            asked: None,
            kept: None,
        }
    }

    /// The process ends: what it was about to repair is forgotten.
    pub(crate) fn forget(&mut self) {
        *self = Repairing::new(self.random.fork());
    }
}

impl World {
    /// The thread looks what there is to do.
    pub(crate) fn repair(&mut self, at: usize, boot: u64) {
        let repairing = &mut self.nodes[at].repairing;
        let pause = repairing.random.millis(5, 120);
        let scrubs = repairing.random.chance(SCRUBS);
        self.schedule(self.now() + pause, Event::Repair { node: at, boot });
        let node = &self.nodes[at];
        if !node.disk.corruptions() || self.broken == Some(Broken::RotForgotten) {
            return;
        }
        if scrubs && node.disk.scrub() && node.segments.values().all(Segment::vouches) {
            self.nodes[at].disk.is_sound_again();
        }
        self.note_corruption(at);
        let repairing = &mut self.nodes[at].repairing;
        if repairing.rests {
            self.step_repairer(at, RepairInput::Rested);
        } else if let Some((number, _)) = repairing.asked.filter(|(_, until)| *until < self.now) {
            self.given_back(at, number, None);
        }
    }

    /// What the store of a node found lost costs its segments their votes.
    pub(crate) fn note_corruption(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        for id in node.disk.store().damaged() {
            if let Some(segment) = node.segments.get_mut(&id) {
                segment.damaged();
            }
        }
    }

    fn ask_for_lost(&mut self, at: usize, peer: &Member, request: Request) {
        let number = self.next_number();
        let node = &mut self.nodes[at];
        node.repairing.asked = Some((number, self.now + ANSWER_LIMIT));
        let from = ReplyTo::Peer {
            node: at,
            boot: node.boot,
            segment: peer.segment,
            asked: Asked::Lost(number),
        };
        self.ask_peer(from, peer, request);
    }

    /// A peer answered, or did not.
    pub(crate) fn given_back(&mut self, at: usize, number: u64, mut response: Option<Response>) {
        if let (Some(Broken::MendsFromLaggards), Some(Response::Versions(versions))) = (self.broken, &mut response) {
            versions.through.lsn = Lsn::MAX;
        }
        // Otherwise the thread had given up waiting.
        if self.nodes[at]
            .repairing
            .asked
            .take_if(|(asked, _)| *asked == number)
            .is_some()
        {
            self.step_repairer(at, RepairInput::Answer(response.map(Box::new).ok_or_else(String::new)));
        }
    }

    /// A segment's step is synced, or was not taken.
    pub(crate) fn repairing_told(&mut self, at: usize, kept: bool) {
        self.step_repairer(at, RepairInput::Stepped(kept));
    }

    /// One step, in which a crash may strike.
    fn step_repairer(&mut self, at: usize, input: RepairInput) {
        let faulty = self.faulty() && 0 < self.weather.strength(Fault::CrashInUpkeep);
        let node = &mut self.nodes[at];
        if faulty && node.repairing.random.chance(CRASHES) {
            node.disk.stop_after(node.repairing.random.below(CHANGES));
        }
        let (store, none) = (node.disk.store(), Segments::default());
        let claims_nothing = self.broken == Some(Broken::LostLogLeftOut) && !store.corrupted_journal_files().is_empty();
        let segments = if claims_nothing { &none } else { &node.segments };
        let effect = node.repairing.repairer.step(self.now, input, store, &|| segments);
        if node.disk.stopped() {
            return self.crash_here(at, Fault::CrashInUpkeep);
        }
        node.repairing.rests = matches!(effect, RepairEffect::Rest | RepairEffect::Ended(..));
        match effect {
            RepairEffect::Ask(peer, request) => self.ask_for_lost(at, &peer, *request),
            RepairEffect::Step(segment, step) => self.arrive(at, Arrival::Repairing { segment, step }),
            RepairEffect::Ended(Subject::Segment(_), Ok(())) => self.repaired += 1,
            RepairEffect::Ended(..) | RepairEffect::Rest => {}
        }
    }
}
