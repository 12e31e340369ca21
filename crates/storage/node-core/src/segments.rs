//! The segments of a node, and what becomes of them in a group commit.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;

use page_store::{Horizon, JournalEntry, PageStore, RecoveredBatch, RecoveredSegment};
use segment::{CopySlots, Effect, Forgets, Link, PartId, RepairStep, Segment, SegmentState, StateError, Taken};
use units::{Epoch, GroupId, Lsn, Position, SegmentId, VolumeId};
use wire_format::message::{Refusal, Request, Response};

use crate::engines::Engines;
use crate::group_commit::GroupCommit;
use crate::rest::Rest;

/// All segments of a node, by their names. Whatever changes one wakes it, and ticks look only at those that are awake.
#[derive(Clone, Default, Debug)]
pub struct Segments {
    all: BTreeMap<SegmentId, Segment>,
    by_volume: BTreeMap<VolumeId, BTreeSet<SegmentId>>,
    rest: Rest,
    /// What was to be forgotten, and whether the node was crowded, when the resting segments had nothing to forget.
    rests_under: Option<(Forgets, bool)>,
    /// For each streamed volume, the LSN above which batches stay in a crowded journal.
    spared_above: BTreeMap<VolumeId, Lsn>,
    slots: CopySlots,
    engines: Engines,
}

/// How far a segment is, for the store: what may be materialized, and what of the journal may go.
#[derive(Clone, Debug)]
pub struct StoreNotice {
    /// Whose.
    pub segment: SegmentId,
    /// What may be materialized and recycled.
    pub horizon: Horizon,
    /// Up to here it does without the journal.
    pub journal_unneeded_through: Position,
}

impl StoreNotice {
    /// Tells the store.
    pub fn tell(self, store: &PageStore) {
        store.set_horizon(self.segment, self.horizon);
        store.release_journal(self.segment, self.journal_unneeded_through);
    }
}

/// Why a segment took no step towards its vote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NotRepaired {
    /// It is gone.
    Gone,
    /// More was found lost since: that is repaired first.
    MoreIsLost,
}

impl Deref for Segments {
    type Target = BTreeMap<SegmentId, Segment>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

fn link(batch: RecoveredBatch) -> Link {
    Link {
        end: batch.end,
        previous: batch.previous,
        boundary: batch.boundary.unwrap_or(batch.end.lsn),
        groups: batch.groups,
    }
}

impl Segments {
    /// What a node finds when it starts. The error names the segment whose state cannot be read.
    pub fn recover(found: Vec<RecoveredSegment>, engines: Engines) -> Result<Segments, (SegmentId, StateError)> {
        let mut segments = Segments {
            engines,
            ..Segments::default()
        };
        for found in found {
            let id = found.segment;
            let state = SegmentState::decode(found.state).map_err(|error| (id, error))?;
            let links = found.batches.into_iter().map(link).collect();
            segments.insert(id, Segment::recover(state, links, found.vouches));
        }
        Ok(segments)
    }

    /// Adds a segment, or replaces the one of that name.
    pub fn insert(&mut self, id: SegmentId, segment: Segment) {
        self.by_volume.entry(segment.volume()).or_default().insert(id);
        self.all.insert(id, segment);
        self.rest.wake(id);
    }

    fn remove(&mut self, id: SegmentId) {
        self.rest.remove(id);
        if let Some(segment) = self.all.remove(&id)
            && let Entry::Occupied(mut of_volume) = self.by_volume.entry(segment.volume())
        {
            of_volume.get_mut().remove(&id);
            if of_volume.get().is_empty() {
                of_volume.remove();
            }
        }
    }

    /// The segments of one volume. The instance of every cluster asks for its own each second.
    pub fn of_volume(&self, volume: VolumeId) -> impl Iterator<Item = &Segment> {
        self.by_volume
            .get(&volume)
            .into_iter()
            .flatten()
            .map(|id| &self.all[id])
    }

    /// A segment that is to be changed.
    pub fn get_mut(&mut self, id: &SegmentId) -> Option<&mut Segment> {
        self.all.get_mut(id).inspect(|_| self.rest.wake(*id))
    }

    /// A segment that is here, and not on its way out.
    fn staying<R>(&mut self, group_commit: &GroupCommit<R>, id: SegmentId) -> Option<&mut Segment> {
        self.get_mut(&id).filter(|_| !group_commit.removed.contains(&id))
    }

    /// Decides a request that is for a segment and no read.
    pub fn request<R>(&mut self, group_commit: &mut GroupCommit<R>, reply: R, id: SegmentId, request: &Request) {
        let mut effects = Vec::new();
        match (self.staying(group_commit, id), request) {
            (Some(segment), _) => segment.request(request, &mut effects),
            (None, Request::RemoveSegment { .. }) => effects.push(Effect::Answer(Response::SegmentRemoved)),
            (None, Request::CreateSegment { engine, .. }) if !group_commit.removed.contains(&id) => {
                let known = self.engines.find(engine).map_err(|what| Refusal::Malformed { what });
                match known.and_then(|_| Segment::create(request, &mut effects)) {
                    Ok(segment) => self.insert(id, segment),
                    Err(refusal) => effects.push(Effect::Answer(Response::Refused(refusal))),
                }
            }
            (None, _) => {
                let refusal = Refusal::UnknownSegment { segment: id };
                effects.push(Effect::Answer(Response::Refused(refusal)));
            }
        }
        group_commit.take(id, effects, Some(reply));
    }

    /// Decides a request for which [`Request::is_answered_from_memory`] holds. It wakes no segment.
    pub fn answer_from_memory(
        &mut self,
        now: Duration,
        node_time_us: u64,
        request: &Request,
    ) -> Result<Response, Refusal> {
        match *request {
            Request::RenewLease {
                segment,
                epoch,
                volume_time_us,
            } => {
                let segment = self.all.get_mut(&segment).ok_or(Refusal::UnknownSegment { segment })?;
                segment
                    .renew_lease(now, node_time_us, epoch, volume_time_us)
                    .map(Response::LeaseGranted)
            }
            Request::LeaseStatus { volume } => Ok(self.lease_status(now, volume, None)),
            Request::ReleaseLease { volume, epoch } => Ok(self.lease_status(now, volume, Some(epoch))),
            Request::ListMembers { segment } => {
                let segment = self.all.get(&segment).ok_or(Refusal::UnknownSegment { segment })?;
                Ok(Response::Members(segment.members()))
            }
            _ => Err(Refusal::Malformed {
                what: "the request needs the disk".to_owned(),
            }),
        }
    }

    fn lease_status(&mut self, now: Duration, volume: VolumeId, released: Option<Epoch>) -> Response {
        let ids = self.by_volume.get(&volume).into_iter().flatten();
        let statuses = ids.filter_map(|id| {
            let segment = self
                .all
                .get_mut(id)
                .filter(|segment| segment.group() == GroupId::LEAD)?;
            if let Some(epoch) = released {
                segment.release_lease(epoch);
            }
            segment.lease_status(now)
        });
        Response::LeaseStatus(statuses.collect())
    }

    /// Journals the durable positions that were announced since the segments last rested.
    pub fn keep_durable<R>(&mut self, group_commit: &mut GroupCommit<R>) {
        for id in self.rest.awake().difference(&group_commit.removed.clone()) {
            let mut effects = Vec::new();
            let segment = self.all.get_mut(id).expect("only a segment that is here is awake");
            segment.keep_durable(&mut effects);
            group_commit.take(*id, effects, None);
        }
    }

    /// A peer answered a question for log or for its standing; `None`: it did not. The error says why it could not help: another one
    /// is asked.
    pub fn fetched<R>(
        &mut self,
        group_commit: &mut GroupCommit<R>,
        now: Duration,
        id: SegmentId,
        response: Option<Response>,
    ) -> Result<(), Refusal> {
        let Some(segment) = self.staying(group_commit, id) else {
            return Ok(());
        };
        let mut effects = Vec::new();
        let fetched = segment.fetched(now, response, &mut effects);
        group_commit.take(id, effects, None);
        fetched
    }

    /// What became of a question for versions. The error is as above.
    pub fn taken<R>(
        &mut self,
        group_commit: &mut GroupCommit<R>,
        now: Duration,
        id: SegmentId,
        part: PartId,
        taken: Taken,
    ) -> Result<(), Refusal> {
        let Some(segment) = self.staying(group_commit, id) else {
            return Ok(());
        };
        let mut effects = Vec::new();
        let taken = segment.taken(now, part, taken, &mut effects);
        group_commit.take(id, effects, None);
        taken
    }

    /// A segment that lost something takes a step towards its vote.
    pub fn repair<R>(
        &mut self,
        group_commit: &mut GroupCommit<R>,
        store: &PageStore,
        id: SegmentId,
        step: RepairStep,
    ) -> Result<(), NotRepaired> {
        let segment = self.staying(group_commit, id).ok_or(NotRepaired::Gone)?;
        if matches!(step, RepairStep::Repaired) && store.is_damaged(id) {
            return Err(NotRepaired::MoreIsLost);
        }
        let mut effects = Vec::new();
        segment.repair(step, &mut effects);
        group_commit.take(id, effects, None);
        Ok(())
    }

    /// Sets the LSNs above which a crowded journal keeps the batches of streamed volumes.
    pub fn spare_above(&mut self, volumes: BTreeMap<VolumeId, Lsn>) {
        self.spared_above = volumes;
    }

    /// Time passes. If the segments are to forget what is due, the store has to hear how far each is that has changed; `crowded`:
    /// there is too much to remember.
    pub fn tick<R>(
        &mut self,
        group_commit: &mut GroupCommit<R>,
        now: Duration,
        forgets: Option<Forgets>,
        crowded: bool,
    ) -> Vec<StoreNotice> {
        if let Some(due) = forgets
            && self.rests_under.replace((due, crowded)) != Some((due, crowded))
        {
            self.rest.wake_all();
        }
        self.rest.wake_due(now);
        self.slots.assign(now, &mut self.all, self.rest.awake());
        let (mut notices, mut resting) = (Vec::new(), Vec::new());
        for id in self.rest.awake().difference(&group_commit.removed.clone()) {
            let segment = self.all.get_mut(id).expect("only a segment that is here is awake");
            let mut effects = Vec::new();
            segment.tick(now, &mut effects);
            if let Some(due) = forgets {
                let horizon = segment.horizon();
                segment.set_crowded(crowded);
                let spared_above = self.spared_above.get(&segment.volume()).filter(|_| crowded);
                let is_sparing = segment.spare_above(spared_above.copied());
                let recycle_through = segment.forget_due(due, &mut effects);
                notices.push(StoreNotice {
                    segment: *id,
                    horizon: Horizon {
                        path: horizon.path,
                        durable: horizon.durable,
                        floor: horizon.floor,
                        recycle_through,
                        discarded: horizon.discarded,
                    },
                    journal_unneeded_through: segment.journal_unneeded_through(),
                });
                if effects.is_empty() && !is_sparing {
                    // The store hears all of it, and another such tick would tell the same.
                    resting.extend(segment.rests_until().map(|until| (*id, until)));
                }
            }
            group_commit.take(*id, effects, None);
        }
        for (id, until) in resting {
            self.rest.put_to_rest(id, until);
        }
        self.check();
        notices
    }

    /// The earliest time at which a tick that forgets nothing can have an effect, unless a segment changes before then. It is
    /// zero while a segment has work to do, and `None` if there is no segment.
    pub fn next_deadline(&self) -> Option<Duration> {
        let awake = self.rest.awake().iter();
        let awake = awake.map(|id| self.all[id].rests_until().unwrap_or(Duration::ZERO));
        awake.chain(self.rest.first_alarm()).min()
    }

    fn check(&self) {
        if cfg!(test) || units::checks::are_thorough() {
            let segments = self.all.iter().map(|(id, segment)| (*id, segment.rests_until()));
            self.rest.check(segments);
        }
    }

    /// The journal has synced the group commit. Segments without a part in it are not looked at: a node has thousands.
    pub fn synced<R>(&mut self, group_commit: &GroupCommit<R>) {
        for id in &group_commit.removed {
            self.remove(*id);
        }
        for JournalEntry::State { segment, .. } | JournalEntry::Batch { segment, .. } in &group_commit.entries {
            if let Some(segment) = self.get_mut(segment) {
                segment.synced();
            }
        }
    }

    /// The journal did not take the group commit: its segments go back to what the journal has of them. Answers with those whose state cannot
    /// be read there; they have no vote any more.
    pub fn roll_back<R>(&mut self, group_commit: &GroupCommit<R>, store: &PageStore) -> Vec<(SegmentId, StateError)> {
        let mut touched: BTreeMap<SegmentId, Vec<Position>> = BTreeMap::new();
        for entry in &group_commit.entries {
            match entry {
                JournalEntry::State { segment, .. } => drop(touched.entry(*segment).or_default()),
                JournalEntry::Batch { segment, batch } => {
                    touched.entry(*segment).or_default().push(batch.batch().position());
                }
            }
        }
        let mut unreadable = Vec::new();
        for (id, batches) in touched {
            let Some(state) = store.last_state(id) else {
                // It was to be created in this group commit.
                self.remove(id);
                continue;
            };
            let Some(segment) = self.get_mut(&id) else {
                continue;
            };
            match SegmentState::decode(state) {
                Ok(state) => segment.roll_back(state, &batches),
                Err(error) => {
                    segment.damaged();
                    unreadable.push((id, error));
                }
            }
        }
        unreadable
    }
}
