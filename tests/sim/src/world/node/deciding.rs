//! What the segments of a simulated node decide in a group commit, with the bugs that are injected around that.

use node_core::StoreNotice;
use page_store::JournalEntry;
use segment::{Forgets, PartId, RepairStep};
use units::{GroupId, Position, SegmentId};
use wire_format::message::{Request, Response, VersionCursor};

use super::{Arrival, Node, ReplyTo};
use crate::world::World;
use crate::world::network::Asked;
use crate::{Broken, broken, reads};

impl World {
    pub(super) fn decide(&mut self, at: usize, arrival: Arrival) {
        match arrival {
            Arrival::Request { from, request, .. } => self.asked(at, from, request),
            Arrival::Fetched { segment, response } => {
                let node = &mut self.nodes[at];
                let now = self.now + node.clock_began;
                // A peer that cannot help is no failure: the next one is asked.
                let _ = node.segments.fetched(&mut node.group_commit, now, segment, response);
            }
            Arrival::Versions {
                segment,
                part,
                from,
                response,
            } => self.versions(at, segment, part, *from, response),
            Arrival::Given { .. } => unreachable!("whoever mends does not wait for a turn"),
            Arrival::Repairing { segment, step } => self.repairing(at, segment, step),
            // A real node does this whenever it is quiet.
            Arrival::Tick if self.now.as_secs() % 10 == 9 => self.tick_segments(at, Forgets::WhatAllHave),
            Arrival::Tick => self.tick_segments(at, Forgets::WhatNobodyAsksFor),
        }
        self.ask_peers(at);
    }

    fn asked(&mut self, at: usize, from: ReplyTo, request: Request) {
        let Some(id) = request.segment() else {
            return;
        };
        let broken = self.broken;
        let node = &mut self.nodes[at];
        let Some(from) = node.group_commit.admit(node.disk.store(), from, &request) else {
            self.key_refusals += 1;
            return;
        };
        let is_known = node.has(id);
        let request = match node.segments.get(&id) {
            Some(segment) if is_known => broken::asked(broken, segment, &node.disk, request),
            _ => request,
        };
        let looks = is_known && matches!(request, Request::Promise { .. });
        let is_unfenced = |group: GroupId| match broken {
            Some(Broken::LookWithoutFencing) => looks,
            Some(Broken::OtherGroupNotFenced) => looks && group != GroupId::LEAD,
            _ => false,
        };
        // The answer will be that of a segment that promised; but the one that goes on has not.
        let unfenced = node.segments.get(&id).filter(|one| is_unfenced(one.group())).cloned();
        let (entries, answers) = (node.group_commit.entries.len(), node.group_commit.answers.len());
        node.segments.request(&mut node.group_commit, from, id, &request);
        if let Some(segment) = unfenced {
            node.segments.insert(id, segment);
            node.group_commit.entries.truncate(entries);
        }
        if looks && broken == Some(Broken::ForgetPromise) {
            let told = node.group_commit.entries.split_off(entries);
            let kept = told
                .into_iter()
                .filter(|entry| !matches!(entry, JournalEntry::State { .. }));
            node.group_commit.entries.extend(kept);
        }
        if let Some(segment) = node.segments.get(&id).filter(|_| is_known) {
            for (_, response) in &mut node.group_commit.answers[answers..] {
                *response = broken::answered(broken, segment, &request, response.clone());
            }
        }
        if node.group_commit.removed.contains(&id) {
            node.told.remove(&id);
        } else if !is_known && node.has(id) {
            self.born(at, id);
        }
    }

    /// A copy that is made once more before it ever counted lost nothing when the disk was emptied.
    fn born(&mut self, at: usize, id: SegmentId) {
        let group = self.homes[&id].group;
        if self.checker.copies_of(group).all(|(listed, _)| listed != id) {
            self.wiped.remove(&id);
            self.nodes[at].disk.forget(id);
        }
    }

    /// A peer gave versions, or did not.
    fn versions(&mut self, at: usize, id: SegmentId, part: PartId, from: VersionCursor, response: Option<Response>) {
        let now = self.now + self.nodes[at].clock_began;
        let node = &mut self.nodes[at];
        if !node.has(id) {
            return;
        }
        let Some(taken) = reads::take(node.disk.store(), id, part, from, response, self.broken) else {
            return;
        };
        let complete = node.segments[&id].complete();
        // A peer that cannot help is no failure: the next one is asked.
        let _ = node.segments.taken(&mut node.group_commit, now, id, part, taken);
        let taken = node.segments[&id].complete();
        if complete < taken {
            node.layered.insert(id, taken);
            self.layered += 1;
        }
    }

    /// A copy is being repaired: a step of that.
    fn repairing(&mut self, at: usize, id: SegmentId, step: RepairStep) {
        let node = &mut self.nodes[at];
        let is_last = matches!(step, RepairStep::Repaired);
        let repaired = node
            .segments
            .repair(&mut node.group_commit, node.disk.store(), id, step);
        if repaired.is_ok() && is_last {
            node.disk.has_all_again(id);
        }
        node.repairing.kept = Some(repaired.is_ok());
    }

    pub(super) fn tick_segments(&mut self, at: usize, forgets: Forgets) {
        let node = &mut self.nodes[at];
        let now = self.now + node.clock_began;
        let is_crowded = self.weather.crowded && node.disk.is_crowded();
        let (entries, questions) = (node.group_commit.entries.len(), node.group_commit.questions.len());
        let standings = node
            .segments
            .tick(&mut node.group_commit, now, Some(forgets), is_crowded);
        for standing in standings {
            let complete = node.segments[&standing.segment].complete();
            misunderstood(self.broken, standing, complete).tell(node.disk.store());
        }
        let effects = node.group_commit.entries.len() - entries + node.group_commit.questions.len() - questions;
        self.ticks += effects as u64;
    }

    /// What segments want to know of others leaves at once.
    pub(super) fn ask_peers(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let boot = node.boot;
        for question in node.group_commit.take_questions(node.disk.store()) {
            let asked = match (question.part, &question.request) {
                (Some(part), Request::FetchVersions { from, .. }) => Asked::Part(part, Box::new(from.clone())),
                _ => Asked::Log,
            };
            let from = ReplyTo::Peer {
                node: at,
                boot,
                segment: question.segment,
                asked,
            };
            self.ask_peer(from, &question.peer, question.request);
        }
    }
}

/// What the store hears of a segment that is complete up to here, if a rule does not hold.
fn misunderstood(broken: Option<Broken>, mut standing: StoreNotice, complete: Position) -> StoreNotice {
    let horizon = &mut standing.horizon;
    match broken {
        Some(Broken::RecyclesTooEarly) => horizon.recycle_through = complete,
        Some(Broken::FoldsAboveDurable) => {
            (horizon.durable, horizon.floor, horizon.recycle_through) = (complete, complete, complete);
        }
        _ => {}
    }
    standing
}

impl Node {
    /// Whether a segment is here, and not on its way out.
    pub(super) fn has(&self, id: SegmentId) -> bool {
        self.segments.contains_key(&id) && !self.group_commit.removed.contains(&id)
    }

    /// The journal did not take this turn: segments forget it, and no answer says otherwise.
    pub(super) fn roll_back(&mut self, error: &str) {
        let unreadable = self.segments.roll_back(&self.group_commit, self.disk.store());
        assert!(
            unreadable.is_empty(),
            "a journaled state reads back as it was written: {unreadable:?}"
        );
        self.group_commit.entries.clear();
        self.group_commit.removed.clear();
        self.group_commit.refuse_all(error);
        if let Some(kept) = &mut self.repairing.kept {
            *kept = false;
        }
    }
}
