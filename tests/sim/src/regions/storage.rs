//! The six storage nodes of a region. A group commit is one step here, because the other histories cover the faults within it.

use std::time::Duration;

use encryption::Keyring;
use node_core::reads::{carry_out, is_read, refusal};
use node_core::{GroupCommit, Segments};
use segment::Forgets;
use units::{Epoch, VolumeId};
use wire_format::message::{Refusal, Request, Response};

use crate::disk::Disk;
use crate::names::{NODES, node_named};
use crate::random::Random;
use crate::reads;

pub(super) struct Node {
    pub(super) disk: Disk,
    pub(super) segments: Segments,
    /// The start time of its process, while that runs.
    pub(super) started_at: Option<Duration>,
    /// It does nothing before this time.
    pub(super) resumes_at: Duration,
    commit: GroupCommit<()>,
}

pub(super) struct Storage {
    pub(super) nodes: Vec<Node>,
    pub(super) requests_count: u64,
    now: Duration,
}

impl Node {
    pub(super) fn crash(&mut self, until: Duration, random: &mut Random) {
        self.disk.stop(random.chance(500), random);
        (self.segments, self.commit) = Default::default();
        (self.started_at, self.resumes_at) = (None, until);
    }

    fn sync(&mut self) {
        if !self.commit.entries.is_empty() {
            self.disk.append(&self.commit.entries).expect("the disk has room");
            self.disk.sync().expect("the disk is sound");
            self.segments.synced(&self.commit);
            self.commit.entries.clear();
            self.commit.removed.clear();
        }
    }

    fn answer(&mut self, request: &Request) -> Result<Response, Refusal> {
        let segment = request.segment().expect("every request names a segment");
        if is_read(request) {
            let read = self
                .segments
                .get(&segment)
                .ok_or(Refusal::UnknownSegment { segment })?
                .permit(request)?;
            return carry_out(self.disk.store(), segment, read).map_err(|error| refusal(error, Epoch::ZERO));
        }
        self.segments.request(&mut self.commit, (), segment, request);
        self.sync();
        Ok(self.commit.answers.pop().expect("every request is answered").1)
    }
}

impl Storage {
    pub(super) fn new(keyring: &Keyring, random: &mut Random) -> Storage {
        let node = |_| Node {
            disk: Disk::new(random).with_keyring(keyring.clone()),
            segments: Segments::default(),
            started_at: None,
            resumes_at: Duration::ZERO,
            commit: GroupCommit::default(),
        };
        let mut storage = Storage {
            nodes: (0..NODES).map(node).collect(),
            requests_count: 0,
            now: Duration::ZERO,
        };
        storage.step(Duration::ZERO, random);
        storage
    }

    pub(super) fn is_running(&self, node: usize) -> bool {
        self.nodes[node].started_at.is_some() && self.nodes[node].resumes_at <= self.now
    }

    pub(super) fn call(&mut self, node: usize, request: &Request) -> Option<Response> {
        self.requests_count += 1;
        self.is_running(node)
            .then(|| self.nodes[node].answer(request).unwrap_or_else(Response::Refused))
    }

    pub(super) fn step(&mut self, now: Duration, random: &mut Random) {
        self.now = now;
        for index in 0..NODES {
            let node = &mut self.nodes[index];
            if now < node.resumes_at {
                continue;
            }
            if node.started_at.is_none() {
                node.segments = node.disk.start(None, None).expect("a node starts on a sound disk");
                node.started_at = Some(now);
            }
            if random.chance(150) {
                let (forgets, is_crowded) = (Some(Forgets::WhatNobodyAsksFor), node.disk.is_crowded());
                for notice in node.segments.tick(&mut node.commit, now, forgets, is_crowded) {
                    notice.tell(node.disk.store());
                }
                node.sync();
            }
            if random.chance(60) {
                node.disk
                    .store()
                    .maintain_amid(None, &|| (), &|| false)
                    .expect("the disk is sound");
            }
            self.ask_peers(index);
        }
    }

    /// Removes the segments of all other volumes.
    pub(super) fn retain(&mut self, volumes: &[VolumeId]) {
        for node in 0..NODES {
            let unused = self.nodes[node]
                .segments
                .iter()
                .filter(|(_, segment)| !volumes.contains(&segment.volume()));
            for segment in Vec::from_iter(unused.map(|(id, _)| *id)) {
                let epoch = Epoch::from_raw(u64::MAX);
                self.call(node, &Request::RemoveSegment { segment, epoch });
            }
        }
    }

    fn ask_peers(&mut self, index: usize) {
        for question in std::mem::take(&mut self.nodes[index].commit.questions) {
            let response = self.call(node_named(&question.peer.node), &question.request);
            let (node, id) = (&mut self.nodes[index], question.segment);
            // A segment asks the next peer after a refusal.
            let _ = match (question.part, question.request) {
                (Some(part), Request::FetchVersions { from, .. }) => {
                    let taken = reads::take(node.disk.store(), id, part, from, response, None);
                    taken.map_or(Ok(()), |taken| {
                        node.segments.taken(&mut node.commit, self.now, id, part, taken)
                    })
                }
                _ => node.segments.fetched(&mut node.commit, self.now, id, response),
            };
            node.sync();
        }
    }
}
