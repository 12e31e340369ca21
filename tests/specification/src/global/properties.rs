//! What must hold in every state of a global database, and the exploration that checks it.

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::configuration::GlobalModel;
use super::state::{Duty, Region, RegionId, Set, State, Term, TermId};
use super::steps::Step;
use crate::explorer::{Exploration, Graph, search};
use crate::fingerprint::{AlreadyMixed, fingerprint};

const STATES_MAX: usize = 20_000_000;
/// Regions that have not settled after this many fair steps are in a cycle.
const SETTLING_STEPS_MAX: usize = 200;

/// The fingerprints of the states from which the regions converge.
type Converging = HashSet<u64, BuildHasherDefault<AlreadyMixed>>;

/// A promise of a global database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "`name` describes the variants")]
pub enum Property {
    UniqueEpochs,
    OneWriter,
    NoLoss,
    Prefix,
    OnlyDurable,
    SurplusKept,
    Convergence,
}

impl Property {
    /// Every property.
    pub const ALL: [Property; 7] = [
        Self::UniqueEpochs,
        Self::OneWriter,
        Self::NoLoss,
        Self::Prefix,
        Self::OnlyDurable,
        Self::SurplusKept,
        Self::Convergence,
    ];

    /// The property as a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Self::UniqueEpochs => "no epoch is used in two regions",
            Self::OneWriter => "without a failover, at most one region writes",
            Self::NoLoss => "without a failover, the primary has every acknowledged commit",
            Self::Prefix => "a volume's log is a prefix of its history's",
            Self::OnlyDurable => "a secondary has only what was durable",
            Self::SurplusKept => "every acknowledged commit is in a volume or a surplus clone",
            Self::Convergence => "once messages flow, exactly one region writes and all have its log",
        }
    }
}

impl GlobalModel {
    /// Visits the states, nearest first, up to the first that violates one of `properties`.
    pub fn explore(&self, properties: &[Property]) -> Exploration<(RegionId, Step)> {
        let graph = Graph {
            initial: self.initial(),
            actions: &|state, steps| {
                for at in self.regions() {
                    self.fair_steps(state, at, &mut |step| steps.push((at, step)));
                    self.optional_steps(state, at, &mut |step| steps.push((at, step)));
                }
            },
            next: &|state, (at, step)| self.next(state, at, step),
        };
        let (mut converging, mut is_meaningful) = (Converging::default(), false);
        let mut found = search(&graph, STATES_MAX, |state| {
            is_meaningful = is_meaningful || self.has_done_everything(state);
            let broken = properties
                .iter()
                .find(|property| !self.holds(**property, state, &mut converging));
            broken.map(|property| property.name())
        });
        found
            .unseen
            .extend((!is_meaningful).then_some("every order takes effect in one history"));
        found
    }

    fn has_done_everything(&self, state: &State) -> bool {
        let orders = self.orders;
        let any = |is_so: fn(&Region) -> bool| state.regions.iter().any(is_so);
        orders.switchovers + orders.failovers < state.terms_count
            && state.acknowledged.0.count_ones() == u32::from(orders.commits)
            && (orders.failovers == 0 || any(|region| region.surplus != Set::default()))
            && (orders.removals == 0 || any(|region| region.duty == Duty::Detached))
    }

    fn holds(&self, property: Property, state: &State, converging: &mut Converging) -> bool {
        let mut regions = self.regions().map(|at| &state[at]);
        let has_failover = state.remaining.failovers < self.orders.failovers;
        match property {
            Property::UniqueEpochs => {
                let latest = TermId(state.terms_count - 1);
                state
                    .term_ids()
                    .all(|term| term == latest || state[term].epoch != state[latest].epoch)
            }
            Property::OneWriter => has_failover || regions.filter(|region| writes(region)).count() <= 1,
            Property::NoLoss => {
                let primary = state[self.prevailing(state)].primary;
                has_failover || state[primary].log.commits().includes(state.acknowledged)
            }
            Property::Prefix => regions.all(|region| {
                let history = region.record.seed.unwrap_or(region.record.volume);
                state[history].log.through(region.log.end()) == region.log
            }),
            Property::OnlyDurable => regions.all(|region| state.acknowledged.includes(region.log.commits())),
            Property::SurplusKept => {
                let kept = regions.map(|region| region.surplus.union(region.log.commits()));
                kept.fold(Set::default(), Set::union).includes(state.acknowledged)
            }
            Property::Convergence => self.converges(*state, converging),
        }
    }

    fn prevailing(&self, state: &State) -> TermId {
        let best = state.term_ids().max_by_key(|term| self.rank(&state[*term]));
        best.expect("the first term always exists")
    }

    /// Follows one fair schedule to its end. States are noted in advance, because a failure ends the exploration.
    fn converges(&self, mut state: State, converging: &mut Converging) -> bool {
        let mut way = Vec::new();
        while way.len() < SETTLING_STEPS_MAX {
            let name = fingerprint(&state);
            if !converging.insert(name) {
                return !way.contains(&name);
            }
            way.push(name);
            let first = self.regions().find_map(|at| {
                let mut first = None;
                self.fair_steps(&state, at, &mut |step| first = first.or(Some((at, step))));
                first
            });
            match first {
                Some((at, step)) => state = self.next(&state, at, step),
                None => return self.has_converged(&state),
            }
        }
        false
    }

    fn has_converged(&self, state: &State) -> bool {
        let best = self.prevailing(state);
        let is_member = |at: &RegionId| state[*at].duty != Duty::Detached;
        let Term { primary, log, .. } = state[best];
        let duty = |at| if at == primary { Duty::Write } else { Duty::Receive };
        let mut members = self.regions().filter(is_member);
        // If the last two primaries have been removed, only an operator's failover chooses another.
        !state.history(best).take(2).any(|term| is_member(&term.primary))
            || is_member(&primary) && members.all(|at| (state[at].duty, state[at].log) == (duty(at), log))
    }
}

fn writes(region: &Region) -> bool {
    region.duty == Duty::Write || region.zombie.is_some_and(|zombie| zombie.duty == Duty::Write)
}
