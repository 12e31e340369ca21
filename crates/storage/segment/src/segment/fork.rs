//! A segment's part in a fork: as the source that shares its layers, and as the heir that begins with them.
//!
//! Invariants:
//! - A source changes nothing of its own, and gives only what it is complete with along the fork's history.
//! - An heir has no vote before it has begun. It then is like the segment of a new group, with layers below its first batch.

use timeline::Path;
use units::{Epoch, Lsn, Position, SegmentId};
use wire_format::message::{Member, Refusal, Response};

use crate::chain::Chain;
use crate::segment::copying::higher;
use crate::segment::{Segment, malformed};
use crate::{Effect, Read};

impl Segment {
    /// How much it has of a history up to `cut`. The history may be a later one than it knows: what both see is the same.
    pub(crate) fn reach(&self, path: &Path, cut: Lsn) -> Result<Response, Refusal> {
        let complete = self.complete_along(path)?;
        Ok(Response::Reach {
            complete: complete.lsn.min(cut),
            last: self.chain.back_to(complete, cut).map_or(cut, |last| last.lsn),
        })
    }

    pub(crate) fn permit_sharing(&self, heir: SegmentId, path: &Path, needed: Lsn) -> Result<Read, Refusal> {
        let complete = self.complete_along(path)?;
        if complete.lsn < needed {
            let needed = Position::new(path.epoch(), needed);
            return Err(Refusal::NotComplete { complete, needed });
        }
        Ok(Read::Layers {
            heir,
            floor: higher(self.materialization_point(), self.state.reads_from).lsn,
        })
    }

    fn complete_along(&self, path: &Path) -> Result<Position, Refusal> {
        self.require_vouching()?;
        Ok(self.chain.back_to_visible(self.complete_and_synced(), path))
    }

    /// An unborn segment was filled up to where its timeline begins.
    pub(crate) fn begin(
        &mut self,
        epoch: Epoch,
        members: &[Member],
        floor: Lsn,
        effects: &mut Vec<Effect>,
    ) -> Result<Response, Refusal> {
        self.require_reign(epoch)?;
        if !self.state.copying {
            return Ok(Response::SegmentCreated);
        }
        let start = self.state.path.start();
        if !self.vouches || !self.peers().is_empty() || start.lsn < floor {
            return Err(malformed("it is no unborn segment that has everything up to its start"));
        }
        self.state.members = members.to_vec();
        self.state.copying = false;
        self.state.copy_from.clear();
        (self.state.complete, self.state.durable) = (start, start);
        self.chain = Chain::starting_at(start);
        self.raise_floor(self.state.path.position_of(floor));
        if self.is_tail() {
            // The full copies have all of it, and a copy that is made later must not take this one for whole.
            self.state.discarded = start;
        }
        self.find_complete();
        self.keep_state(effects);
        Ok(Response::SegmentCreated)
    }
}
