//! Taking from the journals of peers what the writer's messages did not bring.

use std::time::Duration;

use units::{Lsn, Position};
use wire_format::message::{Refusal, Request, Response};

use crate::catch_up::{self, Answer};
use crate::effect::Effect;
use crate::segment::{Segment, malformed};

impl Segment {
    /// Whether it lacks log that its peers no longer have, as far as they told: only a whole copy can repair it.
    pub fn is_stranded(&self) -> bool {
        self.catch_up.is_stranded()
    }

    fn is_behind(&self) -> bool {
        self.complete.lsn < self.durable_here().lsn
            || self.chain.beyond(self.complete, &self.state.path)
            || self.lacks_what_it_left_out()
    }

    /// Before this time a tick does nothing, unless something else has changed the segment since the last one. `None`: it has work.
    pub fn rests_until(&self) -> Option<Duration> {
        let has_work = !self.vouches || self.state.copying || self.wants_layers() || self.is_behind();
        self.gossip.next_question().filter(|_| !has_work)
    }

    /// Time passes: `now` on any clock that only goes forward. Asks a peer if something is missing.
    pub fn tick(&mut self, now: Duration, effects: &mut Vec<Effect>) {
        let behind = self.is_behind();
        if self.vouches {
            self.listen(now, effects);
        }
        if !(behind || self.state.copying) || !self.vouches {
            self.catch_up.idle();
            self.copying.idle();
            return;
        }
        self.become_whole(effects);
        if self.wants_layers() {
            self.ask_for_versions(now, effects);
        }
        if !behind {
            return;
        }
        let peers = self.peers();
        let Some(peer) = self.catch_up.next_peer(now, &peers) else {
            return;
        };
        let request = Request::FetchBatches {
            segment: peer.segment,
            path: self.state.path.clone(),
            after: self.complete,
            through: Position::new(self.state.path.epoch(), Lsn::MAX),
            bytes_max: catch_up::FETCH_BYTES_MAX,
        };
        let peer = peer.clone();
        effects.push(Effect::Fetch { peer, request });
        self.check();
    }

    /// What a peer answered; `None`: nothing came. A filled hole keeps the epoch that it was first written in.
    pub fn fetched(
        &mut self,
        now: Duration,
        response: Option<Response>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Refusal> {
        if let Some(Response::Standing(standing)) = &response {
            self.learn(standing, effects)?;
            self.become_whole(effects);
            return Ok(());
        }
        let before = self.complete;
        let collected = matches!(response, Some(Response::Refused(Refusal::LogCollected { .. })));
        let outcome = match response {
            Some(Response::Batches(batches)) => batches.iter().try_for_each(|batch| {
                if self.state.path.sees(batch.batch().position()) {
                    self.take(batch, effects)
                } else {
                    Ok(())
                }
            }),
            Some(Response::Refused(refusal)) => Err(refusal),
            Some(_) => Err(malformed("a peer's answer to another question")),
            None => Ok(()),
        };
        let answer = match (before != self.complete, collected) {
            (true, _) => Answer::Helped,
            (false, true) => Answer::Collected,
            (false, false) => Answer::Nothing,
        };
        self.catch_up.answered(now, answer);
        self.become_whole(effects);
        self.check();
        outcome
    }
}
