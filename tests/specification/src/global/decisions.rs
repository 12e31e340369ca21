//! What a region decides from its record. Each decision is one compare-and-swap in its metadata store.

use super::configuration::{Bug, GlobalModel};
use super::state::{Duty, Intent, Log, Record, RegionId, Set, State, Term, TermId};

impl GlobalModel {
    pub(super) fn rank(&self, term: &Term) -> (u8, u8) {
        let failover_epoch = if self.is(Bug::RankByEpochAlone) {
            0
        } else {
            term.failover_epoch
        };
        (failover_epoch, term.epoch)
    }

    pub(super) fn merged(&self, state: &State, mut record: Record, term: TermId, removed: Set) -> Record {
        if self.rank(&state[record.best]) < self.rank(&state[term]) {
            (record.best, record.intent) = (term, None);
        }
        record.removed = record.removed.union(removed);
        if matches!(record.intent, Some(Intent::Switchover(to)) if record.removed.has(to.0)) {
            record.intent = None;
        }
        record
    }

    /// Decides the duty of an epoch that has recovered `log`.
    pub(super) fn begin(&self, state: &mut State, at: RegionId, log: Log, is_highest: bool) -> Duty {
        let record = &mut state[at].record;
        record.volume = record.seed.take().unwrap_or(record.volume);
        if record.removed.has(at.0) {
            return Duty::Detached;
        }
        if self.must_fail_over(state, at) {
            self.begin_term(state, at, at, log, is_highest);
        }
        let Record { best, volume, .. } = state[at].record;
        let common_end = state.common_end(volume, best);
        let is_own_log = state[best].primary == at && state.contains(best, state[volume].epoch);
        if common_end < log.end() && !is_own_log && !self.is(Bug::NoRewind) {
            return Duty::Rewind(common_end);
        }
        state[at].record.volume = best;
        let duty = steady_duty(state, at);
        if duty != Duty::Receive {
            state[best].feed = Some(log);
        }
        duty
    }

    pub(super) fn permits(&self, state: &State, at: RegionId, duty: Duty) -> bool {
        let record = state[at].record;
        !record.removed.has(at.0)
            && !self.must_fail_over(state, at)
            && self.rank(&state[record.volume]) == self.rank(&state[record.best])
            && duty == steady_duty(state, at)
    }

    /// Only an epoch that decides a term gets a number. It is the next of the region's share above the terms in its record or,
    /// because the region may have used any number of epochs, above all terms.
    pub(super) fn begin_term(&self, state: &mut State, at: RegionId, primary: RegionId, log: Log, is_highest: bool) {
        let Record { best, volume, .. } = state[at].record;
        let is_own = |epoch: u8| epoch % self.regions_count == at.0;
        let has_shares = !self.is(Bug::EpochInTwoRegions);
        let epochs = state.terms.iter().map(|term| term.epoch);
        let passed = epochs.filter(|epoch| is_highest || has_shares && is_own(*epoch));
        let mut epoch = 1 + passed.fold(state[best].epoch.max(state[volume].epoch), u8::max);
        while has_shares && !is_own(epoch) {
            epoch += 1;
        }
        let term = TermId(state.terms_count);
        state.terms_count += 1;
        state[term] = Term {
            parent: Some(volume),
            epoch,
            failover_epoch: if primary == at {
                epoch
            } else {
                state[best].failover_epoch
            },
            primary,
            start: log.end(),
            log: state[volume].log.through(log.end()),
            ..Term::default()
        };
        let record = &mut state[at].record;
        (record.best, record.volume, record.intent) = (term, term, None);
    }

    fn must_fail_over(&self, state: &State, at: RegionId) -> bool {
        let Record {
            best,
            volume,
            removed,
            intent,
            ..
        } = state[at].record;
        let mut replaced = state[best].parent.into_iter().chain([volume]);
        let is_successor = removed.has(state[best].primary.0) && replaced.any(|term| state[term].primary == at);
        intent == Some(Intent::Failover) || is_successor && !self.is(Bug::NoSuccessor)
    }
}

fn steady_duty(state: &State, at: RegionId) -> Duty {
    let record = state[at].record;
    match record.intent {
        Some(Intent::Switchover(to)) => Duty::HandOver(to),
        _ if state[record.best].primary == at => Duty::Write,
        _ => Duty::Receive,
    }
}
