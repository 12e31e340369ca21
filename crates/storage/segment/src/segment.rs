//! The segment, and what it does with requests.

mod announced;
mod check;
pub(crate) mod copying;
mod fetching;
mod fork;
mod gossip;
pub(crate) mod journal;
mod lease;
mod reads;
pub(crate) mod repair;
mod streaming;
mod tail;

use timeline::Path;
use units::{EngineId, Epoch, GroupId, Lsn, Position, SegmentId, VolumeId};
use wire_format::EncodedBatch;
use wire_format::message::{Member, Promised, Refusal, Request, Response};

use crate::catch_up::CatchUp;
use crate::chain::{Chain, Link};
use crate::effect::{Effect, Reach};
use crate::grants::Grants;
use crate::segment::copying::Copying;
use crate::segment::gossip::Gossip;
use crate::state::SegmentState;

/// One copy of one protection group.
#[derive(Clone, Debug)]
pub struct Segment {
    state: SegmentState,
    chain: Chain,
    /// Over everything received in order; answers that carry it leave after the sync.
    complete: Position,
    /// The part of it that is synced: what reads may rely on.
    readable: Position,
    /// The synced state says that the segment is complete up to here without the journal's batches: they may go.
    recyclable: Position,
    /// The floor in the last state that the shell was told to journal.
    floor_kept: Position,
    /// The floor that a synced state remembers: what is materialized under it is not read below it after a restart either.
    floor_synced: Position,
    /// What a synced state says to be discarded.
    discarded_synced: Position,
    /// The promise that a restart cannot undo.
    promised_synced: Epoch,
    /// The durable position in the last state that the shell was told to journal.
    durable_kept: Position,
    grants: Grants,
    vouches: bool,
    /// The shell has no room for log that nobody will ever acknowledge or read.
    crowded: bool,
    /// A subscriber is about to take the batches above this LSN, so they stay in a crowded journal.
    spared_above: Option<Lsn>,
    /// What the journal lost, and nobody needs: to be forgotten once everything that is held is synced.
    forgone: Option<Position>,
    catch_up: CatchUp,
    copying: Copying,
    gossip: Gossip,
}

impl Segment {
    /// A new segment, born with its creator's epoch as promise. The effects journal its state.
    pub fn create(request: &Request, effects: &mut Vec<Effect>) -> Result<Segment, Refusal> {
        let Request::CreateSegment {
            volume,
            engine,
            group,
            segment,
            kind,
            epoch,
            path,
            members,
            copy_from,
        } = request
        else {
            return Err(malformed("not a request for a new segment"));
        };
        let copies = !copy_from.is_empty();
        // An opener makes copies before its own timeline is recorded.
        let is_opening = copies && path.epoch() < *epoch;
        if path.epoch() != *epoch && !is_opening {
            return Err(malformed("the path does not end with the creator's epoch"));
        }
        let state = SegmentState {
            volume: *volume,
            engine: engine.clone(),
            group: *group,
            segment: *segment,
            kind: *kind,
            promised: *epoch,
            path: path.clone(),
            members: members.clone(),
            // A copy has nothing of the history before its birth.
            complete: if copies { Position::ZERO } else { path.start() },
            // Where the reign began may lie far above the last batch of a group that nobody has written since: a copy of that
            // would wait for ever. The writer tells how far its group is durable.
            durable: if copies { Position::ZERO } else { path.start() },
            floor: Position::ZERO,
            all_complete: Position::ZERO,
            on_every_full: Position::ZERO,
            discarded: Position::ZERO,
            copying: copies,
            copy_from: copy_from.clone(),
            reads_from: Position::ZERO,
        };
        effects.push(Effect::KeepState(state.encode()));
        effects.push(Effect::Answer(Response::SegmentCreated));
        Ok(Segment::recover(state, Vec::new(), true))
    }

    /// The segment as it was left: its last journaled state, and the batches that the journal still holds. `vouches` is
    /// false if anything that it may have acknowledged is damaged or lost.
    pub fn recover(state: SegmentState, held: Vec<Link>, vouches: bool) -> Segment {
        let mut segment = Segment {
            complete: state.complete,
            readable: state.complete,
            recyclable: state.complete,
            floor_kept: state.floor,
            floor_synced: state.floor,
            discarded_synced: state.discarded,
            promised_synced: state.promised,
            durable_kept: state.durable,
            grants: Grants::default(),
            crowded: false,
            spared_above: None,
            forgone: None,
            chain: Chain::starting_at(state.complete),
            catch_up: CatchUp::default(),
            copying: Copying::default(),
            gossip: Gossip::default(),
            vouches,
            state,
        };
        for link in held {
            segment.chain.insert(link);
        }
        segment.find_complete();
        segment.readable = segment.complete;
        segment
    }

    /// Its identity.
    pub fn id(&self) -> SegmentId {
        self.state.segment
    }

    /// Its volume.
    pub fn volume(&self) -> VolumeId {
        self.state.volume
    }

    /// The engine of its volume.
    pub fn engine(&self) -> &EngineId {
        &self.state.engine
    }

    /// Its group.
    pub fn group(&self) -> GroupId {
        self.state.group
    }

    /// The reign that it takes log of.
    pub fn epoch(&self) -> Epoch {
        self.state.path.epoch()
    }

    /// The segments of its group, itself among them.
    pub fn members(&self) -> Vec<Member> {
        self.state.members.clone()
    }

    /// What it promised.
    pub fn promised(&self) -> Epoch {
        self.state.promised
    }

    /// Up to where it holds everything of its group, as far as journaled in order.
    pub fn complete(&self) -> Position {
        self.complete
    }

    /// Number of batches whose links are held in memory.
    pub fn links_held(&self) -> usize {
        self.chain.len()
    }

    /// What the page store needs to know.
    pub fn horizon(&self) -> Reach {
        Reach {
            path: self.state.path.clone(),
            durable: self.durable_here(),
            floor: self.state.path.reach(self.floor_synced),
            all_complete: self.state.path.reach(self.state.all_complete),
            discarded: self.discarded_synced(),
        }
    }

    /// Takes one request of the volume's holder, an opener or a peer. Exactly one effect answers it: an
    /// [`Effect::Answer`] or an [`Effect::Read`].
    pub fn request(&mut self, request: &Request, effects: &mut Vec<Effect>) {
        let answer = match request {
            Request::CreateSegment {
                volume, engine, group, ..
            } => self.create_again(*volume, engine, *group).map(Effect::Answer),
            Request::Promise { epoch, path, above, .. } => {
                self.promise(*epoch, path, *above, effects).map(Effect::Answer)
            }
            Request::Install {
                epoch, path, members, ..
            } => self.install(*epoch, path, members, effects).map(Effect::Answer),
            Request::Append {
                epoch, durable, batch, ..
            } => self.append(*epoch, *durable, batch, effects).map(Effect::Answer),
            Request::Announce {
                epoch,
                durable,
                floor,
                all_complete,
                on_every_full,
                ..
            } => {
                let floors = [*floor, *all_complete, *on_every_full];
                self.announce(*epoch, *durable, floors, effects).map(Effect::Answer)
            }
            Request::RemoveSegment { epoch, .. } => self.refuse_older(*epoch).map(|()| {
                effects.push(Effect::Remove);
                Effect::Answer(Response::SegmentRemoved)
            }),
            Request::TellStanding { .. } => Ok(Effect::Answer(Response::Standing(self.standing()))),
            Request::TellReach { path, cut, .. } => self.reach(path, *cut).map(Effect::Answer),
            Request::BeginSegment {
                epoch, members, floor, ..
            } => self.begin(*epoch, members, *floor, effects).map(Effect::Answer),
            Request::FetchBatches { .. }
            | Request::ShareLayers { .. }
            | Request::FetchVersions { .. }
            | Request::ReadPages { .. }
            | Request::ReadPageList { .. }
            | Request::ScanPages { .. }
            | Request::ScanCatalog { .. }
            | Request::ReadLog { .. }
            | Request::FetchHistory { .. }
            | Request::ExportHistory { .. }
            | Request::ReadFlushes { .. }
            | Request::FillSegment { .. }
            | Request::OutlineSegment { .. }
            | Request::ReadFlushHeader { .. } => self.permit(request).map(Effect::Read),
            Request::Status
            | Request::VolumeStatus { .. }
            | Request::OpenStream { .. }
            | Request::MeasureUsage { .. }
            | Request::Scrub
            | Request::RenewLease { .. }
            | Request::LeaseStatus { .. }
            | Request::ReleaseLease { .. }
            | Request::ListMembers { .. } => Err(malformed("a question to the node, not to a segment")),
        };
        effects.push(answer.unwrap_or_else(|refusal| Effect::Answer(Response::Refused(refusal))));
        self.check();
    }

    fn create_again(&self, volume: VolumeId, engine: &EngineId, group: GroupId) -> Result<Response, Refusal> {
        if (volume, engine, group) != (self.state.volume, &self.state.engine, self.state.group) {
            return Err(malformed(
                "a segment of this identity belongs to another volume, engine or group",
            ));
        }
        Ok(Response::SegmentCreated)
    }

    fn refuse_older(&self, epoch: Epoch) -> Result<(), Refusal> {
        if epoch < self.state.promised {
            return Err(Refusal::StaleEpoch {
                asked: epoch,
                promised: self.state.promised,
            });
        }
        Ok(())
    }

    /// Only the installed reign appends and announces; a promise alone is not enough (`docs/internals/protocol.md`, opening, step 6).
    fn require_reign(&self, epoch: Epoch) -> Result<(), Refusal> {
        self.refuse_older(epoch)?;
        if self.state.path.epoch() != epoch {
            return Err(Refusal::UnknownTimeline { epoch });
        }
        Ok(())
    }

    /// Promise and answer are one step (protocol.md, holes 4 and 6).
    fn promise(
        &mut self,
        epoch: Epoch,
        path: &Path,
        above: Position,
        effects: &mut Vec<Effect>,
    ) -> Result<Response, Refusal> {
        self.refuse_older(epoch)?;
        if epoch <= path.epoch() {
            return Err(malformed("the last opened timeline is not older than its opener"));
        }
        let slept = self.state.path.epoch() < path.epoch();
        if slept {
            self.state.path = path.clone();
            self.find_complete();
        }
        if slept || self.state.promised < epoch {
            self.state.promised = epoch;
            self.keep_state(effects);
        }
        // What is known to be durable needs no listing: no candidate lies below it.
        let known = if self.state.path.sees(above) && above.lsn < self.durable_here().lsn {
            self.durable_here()
        } else {
            above
        };
        Ok(Response::Promised(Promised {
            segment: self.state.segment,
            epoch,
            vouches: self.counts(),
            path: self.state.path.clone(),
            complete: if self.state.copying {
                Position::ZERO
            } else {
                self.complete
            },
            durable: self.durable_here(),
            held: self.chain.held_above(known),
        }))
    }

    fn install(
        &mut self,
        epoch: Epoch,
        path: &Path,
        members: &[Member],
        effects: &mut Vec<Effect>,
    ) -> Result<Response, Refusal> {
        self.refuse_older(epoch)?;
        if path.epoch() != epoch {
            return Err(malformed("the path does not end with the sender's epoch"));
        }
        // One epoch is one stream, and branched once (protocol.md, holes 11 and 13).
        if self.state.path.epoch() == epoch && self.state.path != *path {
            return Err(malformed("another history of the same writer epoch is installed"));
        }
        let changed = self.state.promised != epoch || self.state.path != *path || self.state.members != members;
        if changed {
            self.state.promised = epoch;
            self.state.path = path.clone();
            self.state.members = members.to_vec();
            self.find_complete();
            self.keep_state(effects);
        } else {
            // The sender is about to send what it was refused before.
            self.require_room()?;
        }
        Ok(Response::Installed {
            segment: self.state.segment,
            complete: self.acknowledged(),
            vouches: self.counts(),
        })
    }

    fn append(
        &mut self,
        epoch: Epoch,
        durable: Position,
        batch: &EncodedBatch,
        effects: &mut Vec<Effect>,
    ) -> Result<Response, Refusal> {
        let reign = batch.batch().epoch;
        if reign == epoch {
            self.require_reign(epoch)?;
            self.gossip.heard = true;
            self.hear_durable(durable);
        } else {
            // A copy of an older reign's batch: the opener that was promised brings it, before its own reign begins.
            self.refuse_older(epoch)?;
            if epoch < reign {
                return Err(malformed("the batch has a later writer epoch than its sender"));
            }
            if self.state.promised < epoch {
                return Err(Refusal::UnknownTimeline { epoch });
            }
        }
        self.require_room()?;
        // Until it can be linked to something soon, log would only fill the journal.
        if self.state.copying && self.wants_layers() {
            self.copying.leave_out(batch.batch().position());
        } else {
            self.take(batch, effects)?;
            self.become_whole(effects);
        }
        Ok(Response::Appended {
            segment: self.state.segment,
            epoch,
            complete: self.acknowledged(),
        })
    }

    /// Keeps a batch, in whatever order it comes.
    fn take(&mut self, batch: &EncodedBatch, effects: &mut Vec<Effect>) -> Result<(), Refusal> {
        let link = Link::of(batch.batch());
        if (batch.batch().volume, batch.batch().group) != (self.state.volume, self.state.group) {
            return Err(malformed("a batch of another volume or group"));
        }
        match self.chain.get(link.end) {
            Some(held) if *held == link => return Ok(()),
            // One epoch is one stream of bytes (protocol.md, hole 11).
            Some(_) => return Err(malformed("another batch of the same name is held")),
            None if self.chain.forgot(link.end) => return Ok(()),
            None => {}
        }
        self.chain.insert(link);
        effects.push(Effect::KeepBatch(batch.clone()));
        self.find_complete();
        Ok(())
    }

    /// What is synced and complete, as far as the installed path sees it.
    fn readable_here(&self) -> Position {
        self.chain.back_to_visible(self.readable, &self.state.path)
    }

    /// Whether it has a vote and acknowledges: not if it is damaged, or not whole yet.
    fn counts(&self) -> bool {
        self.vouches && !self.state.copying
    }

    /// What a vote may be counted for.
    pub fn acknowledged(&self) -> Position {
        if self.counts() { self.complete } else { Position::ZERO }
    }

    /// The complete position along the installed path: back to what the path sees, then forward over what is held.
    fn find_complete(&mut self) {
        let path = &self.state.path;
        // What was taken from the layers of peers is complete without the batches.
        let known = path.reach(self.state.complete);
        if self.complete.lsn < known.lsn {
            self.complete = known;
        }
        self.complete = self.chain.back_to_visible(self.complete, path);
        if self.vouches {
            self.complete = self.chain.forward_from(self.complete, path);
        }
    }
}

fn malformed(what: &str) -> Refusal {
    Refusal::Malformed { what: what.to_owned() }
}
