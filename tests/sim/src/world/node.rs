//! A simulated storage node: the real segments above the real page store, with the turns of the real node.
//!
//! Whatever arrives while a sync is running waits for the next turn; what a turn answers leaves after its sync. Reads wait
//! for neither.

mod deciding;
mod farewell;
mod reading;

use std::collections::BTreeMap;
use std::time::Duration;

use node_core::reads::is_read;
use node_core::{GroupCommit, Segments};
use page_store::{Amid, AppendError};
use segment::{PartId, RepairStep, Segment};
use units::{Position, SegmentId};
use wire_format::message::{Request, Response, VersionCursor};

use crate::Broken;
use crate::checker::{Checker, Violation};
use crate::disk::{Disk, NotStarted};
use crate::names::WriterId;
use crate::outcome::Promise;
use crate::random::Random;
use crate::tally::Fault;
use crate::told::Told;
use crate::world::World;
use crate::world::event::Event;
use crate::world::network::Asked;
use crate::world::repair::Repairing;

/// Changes of the disk after which a crash strikes, at most, in the middle of a start, a journal write, or background work.
const START_CHANGES: u64 = 12;
const APPEND_CHANGES: u64 = 5;
const UPKEEP_CHANGES: u64 = 20;

/// Where an answer goes.
#[derive(Clone, Debug)]
pub(crate) enum ReplyTo {
    /// To a writer, as long as its connection is the one the request came on.
    Writer {
        writer: WriterId,
        connection: u64,
        segment: SegmentId,
    },
    /// To the client that reads pages in the instance of a writer; each question has its number.
    Reader { writer: WriterId, question: u64 },
    /// To a writer that has something made or removed, on a connection of its own.
    Caller { writer: WriterId, segment: SegmentId },
    /// To who makes this fork.
    Fork { number: usize, asked: Box<Request> },
    /// To the segment of another node, or to the repairer there, as long as that has not been restarted.
    Peer {
        node: usize,
        boot: u64,
        segment: SegmentId,
        asked: Asked,
    },
}

/// What reaches a node.
#[derive(Debug)]
pub(crate) enum Arrival {
    Request {
        from: ReplyTo,
        request: Request,
        /// Its number among all messages.
        sent: u64,
    },
    Fetched {
        segment: SegmentId,
        response: Option<Response>,
    },
    /// A peer gave versions, or did not.
    Versions {
        segment: SegmentId,
        part: PartId,
        from: Box<VersionCursor>,
        response: Option<Response>,
    },
    /// A peer gave something that is lost, or did not: that does not wait for the journal.
    Given {
        question: u64,
        response: Option<Response>,
    },
    /// A copy is being repaired.
    Repairing {
        segment: SegmentId,
        step: RepairStep,
    },
    Tick,
}

/// One node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) disk: Disk,
    pub(crate) segments: Segments,
    pub(crate) up: bool,
    /// Number of its starts: what an earlier life asked for is not for this one.
    pub(crate) boot: u64,
    arrivals: Vec<Arrival>,
    group_commit: GroupCommit<ReplyTo>,
    busy: bool,
    /// What waits for a paused node; `None`: it runs.
    pub(crate) frozen: Option<Vec<Event>>,
    /// Its disk takes its time until then.
    pub(crate) slow_until: Duration,
    /// Up to here segments took from the layers of peers, and have not synced that yet.
    pub(crate) layered: BTreeMap<SegmentId, Position>,
    /// Where the clock of its present life began.
    clock_began: Duration,
    /// What its segments told others, and a power cut must not take.
    pub(crate) told: BTreeMap<SegmentId, Told>,
    /// Gets back what copies here lost.
    pub(crate) repairing: Repairing,
    /// Since when it is down.
    pub(crate) down_since: Option<Duration>,
}

impl Node {
    pub(crate) fn new(disk: Disk, random: &Random) -> Node {
        Node {
            disk,
            segments: Segments::default(),
            up: false,
            boot: 0,
            arrivals: Vec::new(),
            group_commit: GroupCommit::default(),
            busy: false,
            frozen: None,
            slow_until: Duration::ZERO,
            layered: BTreeMap::new(),
            clock_began: Duration::ZERO,
            told: BTreeMap::new(),
            repairing: Repairing::new(random.fork()),
            down_since: None,
        }
    }
}

impl World {
    /// The node starts: it reads its journal back, if it does not crash meanwhile.
    pub(crate) fn start_node(&mut self, at: usize) -> Result<(), Violation> {
        if self.nodes[at].up {
            return Ok(());
        }
        let changes = match self.strikes(Fault::CrashInStart, 100) {
            true => Some(self.random.below(START_CHANGES)),
            false => None,
        };
        let began = self.random.millis(1, 100_000);
        let (broken, is_faulty) = (self.broken, self.faulty());
        let node = &mut self.nodes[at];
        node.disk.renew_keyring(self.now, is_faulty);
        match node.disk.start(broken, changes) {
            Ok(segments) => node.segments = segments,
            Err(NotStarted::Damaged(what)) => {
                let what = format!("the disk of storage-{} lost nothing, but: {what}", at + 1);
                return Err(Promise::PowerTakesNothing.broken(what));
            }
            Err(NotStarted::Yet) => {
                if changes.is_some() {
                    self.note(Fault::CrashInStart, Some(at));
                }
                let power_cut = self.random.chance(500);
                self.cut_power(at, power_cut);
                let pause = self.random.millis(5, 100);
                self.schedule(self.now() + pause, Event::StartNode { node: at });
                return Ok(());
            }
        }
        node.up = true;
        node.down_since = None;
        node.boot += 1;
        node.clock_began = began;
        let boot = node.boot;
        // The state that says what was taken from layers may be on the disk, although nobody saw it synced.
        for (id, layered) in std::mem::take(&mut node.layered) {
            let segment = node.segments.get(&id);
            let taken = segment.and_then(|segment| Some((segment.group(), taken(segment, layered, &self.checker)?)));
            if let Some((group, taken)) = taken {
                node.disk.keep(id, self.checker.history_of(group, taken));
            }
        }
        let node = &self.nodes[at];
        for (id, told) in node.told.iter().filter(|(id, _)| !self.is_lost(at, **id)) {
            match node.segments.get(id) {
                Some(segment) => told.still_holds(at, segment, &self.checker)?,
                None => {
                    let what = format!("storage-{} started without its segment {id}", at + 1);
                    return Err(Promise::PowerTakesNothing.broken(what));
                }
            }
        }
        self.schedule(self.now(), Event::NodeTick { node: at, boot });
        self.schedule(self.now(), Event::Maintain { node: at, boot });
        if self.weather.repairs {
            self.schedule(self.now(), Event::Repair { node: at, boot });
        }
        Ok(())
    }

    fn cut_power(&mut self, at: usize, power_cut: bool) {
        let cut = self.nodes[at].disk.stop(power_cut, &mut self.random);
        self.note_power_cut(at, cut);
    }

    /// The node crashed in the middle of something: it starts again soon.
    pub(crate) fn crash_here(&mut self, at: usize, fault: Fault) {
        self.note(fault, Some(at));
        let power_cut = self.random.chance(500);
        self.crash(at, power_cut, 5, 200);
    }

    /// The node's process ends, and perhaps its power goes, and with it everything that was not synced.
    pub(crate) fn stop_node(&mut self, at: usize, power_cut: bool) {
        if !self.nodes[at].up {
            return;
        }
        if !self.nodes[at].busy && self.random.fork().chance(300) {
            self.say_farewell(at);
        }
        let node = &mut self.nodes[at];
        node.up = false;
        node.down_since = Some(self.now);
        node.segments = Segments::default();
        node.arrivals.clear();
        node.group_commit = GroupCommit::default();
        node.busy = false;
        node.frozen = None;
        node.slow_until = Duration::ZERO;
        // What it was about to put in place stays where it is.
        node.disk.stop_after(0);
        node.repairing.forget();
        self.cut_power(at, power_cut);
        self.break_links_of(at);
    }

    pub(crate) fn arrive(&mut self, at: usize, arrival: Arrival) {
        let node = &mut self.nodes[at];
        if !node.up {
            return;
        }
        self.messages += 1;
        if let Arrival::Request { from, sent, .. } = &arrival {
            self.note_order(at, from, *sent);
        }
        if let Arrival::Request { from, request, .. } = &arrival
            && is_read(request)
        {
            self.permit(at, from, request);
            return;
        }
        if let Arrival::Given { question, response } = arrival {
            self.given_back(at, question, response);
            return;
        }
        let node = &mut self.nodes[at];
        node.arrivals.push(arrival);
        if !node.busy {
            node.busy = true;
            let boot = node.boot;
            let pause = self.random.micros(1, 300);
            self.schedule(self.now() + pause, Event::GroupCommit { node: at, boot });
        }
    }

    /// Everything that arrived is decided and journaled.
    pub(crate) fn group_commit(&mut self, at: usize) -> Result<(), Violation> {
        for arrival in std::mem::take(&mut self.nodes[at].arrivals) {
            self.decide(at, arrival);
        }
        if !self.nodes[at].group_commit.entries.is_empty() {
            if self.strikes(Fault::WriteFailed, 5) {
                let room = self.random.below(300) as usize;
                self.note(Fault::WriteFailed, Some(at));
                self.nodes[at].disk.fail_next_write(room);
            }
            if self.strikes(Fault::CrashInAppend, 3) {
                self.nodes[at].disk.stop_after(self.random.below(APPEND_CHANGES));
            }
            let node = &mut self.nodes[at];
            let appended = node.disk.append(&node.group_commit.entries);
            if node.disk.stopped() {
                self.crash_here(at, Fault::CrashInAppend);
                return Ok(());
            }
            match appended {
                Ok(()) => {}
                Err(AppendError::Closed(_)) => {
                    self.crash(at, false, 5, 200);
                    return Ok(());
                }
                Err(_) if self.broken == Some(Broken::FullDiskIgnored) => {}
                Err(error) => node.roll_back(&error.to_string()),
            }
        }
        if self.broken == Some(Broken::AnswerBeforeSync) {
            self.send_answers(at)?;
        }
        let boot = self.nodes[at].boot;
        let sync = match self.now() < self.nodes[at].slow_until {
            true => self.random.millis(10, 200),
            false => self.random.micros(50, 3000),
        };
        self.schedule(self.now() + sync, Event::Synced { node: at, boot });
        Ok(())
    }

    /// The sync came back.
    pub(crate) fn synced(&mut self, at: usize) -> Result<(), Violation> {
        if !self.nodes[at].group_commit.entries.is_empty() {
            let fails = self.strikes(Fault::SyncFailed, 3);
            let crashes = !fails && self.strikes(Fault::CrashInSync, 3);
            let believed = fails && self.broken == Some(Broken::FailedSyncTrusted);
            let disk = &mut self.nodes[at].disk;
            disk.lie_about_syncs(believed);
            disk.fail_syncs(fails && !believed);
            if crashes {
                disk.stop_after(0);
            }
            let synced = disk.sync();
            disk.lie_about_syncs(false);
            if disk.stopped() {
                self.crash_here(at, Fault::CrashInSync);
                return Ok(());
            }
            if synced.is_err() {
                // Nobody knows what the journal holds: only a restart tells.
                self.crash_here(at, Fault::SyncFailed);
                return Ok(());
            }
            let node = &mut self.nodes[at];
            node.segments.synced(&node.group_commit);
            node.group_commit.entries.clear();
            node.group_commit.removed.clear();
            // What they took from the layers of peers stands for the batches.
            let (segments, disk, checker) = (&node.segments, &mut node.disk, &self.checker);
            node.layered.retain(|id, layered| {
                let Some(segment) = segments.get(id) else {
                    return false;
                };
                let taken = taken(segment, *layered, checker);
                if let Some(taken) = taken {
                    disk.keep(*id, checker.history_of(segment.group(), taken));
                }
                // Otherwise a roll-back took it again, for now: the layers are there.
                taken.is_none()
            });
        }
        let node = &mut self.nodes[at];
        let more = !node.arrivals.is_empty();
        node.busy = more;
        let boot = node.boot;
        let kept = node.repairing.kept.take();
        self.send_answers(at)?;
        if more {
            self.schedule(self.now(), Event::GroupCommit { node: at, boot });
        }
        if let Some(kept) = kept {
            self.repairing_told(at, kept);
        }
        Ok(())
    }

    fn send_answers(&mut self, at: usize) -> Result<(), Violation> {
        for (to, response) in std::mem::take(&mut self.nodes[at].group_commit.answers) {
            if let Some((id, group)) = told_by(&response).and_then(|id| Some((id, self.homes.get(&id)?.group)))
                && self.nodes[at].segments.contains_key(&id)
                && !self.is_heir(id)
            {
                let is_lost = self.is_lost(at, id);
                let node = &mut self.nodes[at];
                let told = node.told.entry(id).or_default();
                told.tell(&response);
                if !is_lost {
                    told.is_true((at, id, group), &self.checker, &node.disk)?;
                }
            }
            self.answer(at, to, response);
        }
        Ok(())
    }

    pub(crate) fn tick_node(&mut self, at: usize, boot: u64) {
        self.arrive(at, Arrival::Tick);
        let pause = self.random.millis(20, 30);
        self.schedule(self.now() + pause, Event::NodeTick { node: at, boot });
    }

    /// A step of background work.
    pub(crate) fn maintain(&mut self, at: usize, boot: u64) {
        let sync_fails = self.strikes(Fault::UpkeepSyncFailed, 20);
        let disk = &self.nodes[at].disk;
        disk.fail_syncs(sync_fails);
        if self.strikes(Fault::CrashInUpkeep, 20) {
            let changes = self.random.below(UPKEEP_CHANGES);
            self.nodes[at].disk.stop_after(changes);
        }
        let disk = &mut self.nodes[at].disk;
        let changes_before = disk.changes();
        let amid = [None, Some(Amid::Burst), None, Some(Amid::Fork)][(self.now.as_secs() as usize + at) % 4];
        let done = disk.store().find_dead_versions(u64::MAX);
        let done = done.and(disk.store().maintain_amid(amid, &|| (), &|| amid.is_some()));
        let done = done.and(disk.reencrypt(self.now));
        self.reencryption_steps += u64::from(done == Ok(true));
        let worked = changes_before < disk.changes();
        disk.fail_syncs(false);
        if disk.stopped() {
            self.crash_here(at, Fault::CrashInUpkeep);
            return;
        }
        let excused = sync_fails || disk.is_full() || disk.corruptions();
        assert!(
            done.is_ok() || excused,
            "background work on a sound disk failed: {done:?}"
        );
        if disk.keys.is_some() && disk.store().status().closed.is_some() {
            // The sync of a relocation has failed.
            return self.crash_here(at, Fault::UpkeepSyncFailed);
        }
        if sync_fails && done.is_err() {
            self.note(Fault::UpkeepSyncFailed, Some(at));
        }
        self.ticks += u64::from(worked);
        if self.broken == Some(Broken::SharedLayerRemoved) {
            self.nodes[at].disk.remove_what_one_gave_up();
        }
        if self.broken != Some(Broken::RotForgotten) && self.nodes[at].disk.corruptions() {
            self.note_corruption(at);
        }
        let pause = self.random.millis(1, 80);
        self.schedule(self.now() + pause, Event::Maintain { node: at, boot });
    }
}

/// Up to where a segment has what it took from the layers of peers, as far as its history still sees that: a new timeline may
/// leave the end of it in the very turn in which the last of it came.
fn taken(segment: &Segment, layered: Position, checker: &Checker) -> Option<Position> {
    let path = segment.horizon().path;
    let mut history = checker.history_of(segment.group(), layered);
    let seen = history.find(|at| path.sees(*at)).unwrap_or(Position::ZERO);
    (seen.lsn <= segment.complete().lsn).then_some(seen)
}

/// The segment that an answer is of, if it tells what the segment promised or has.
fn told_by(response: &Response) -> Option<SegmentId> {
    match response {
        Response::Promised(promised) => Some(promised.segment),
        Response::Installed { segment, .. }
        | Response::Appended { segment, .. }
        | Response::Announced { segment, .. } => Some(*segment),
        _ => None,
    }
}
