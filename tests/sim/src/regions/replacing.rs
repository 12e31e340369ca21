//! Replaces a region's volume with a fork: by seeding, by a catch-up, or by a rewind after a surplus clone.

use global_state::History;
use units::{Lsn, Position};
use volume::fork::{Fork, ForkError, Question, Step};
use volume::transfer::{self, Base, Progress, Target};

use super::GlobalWorld;
use super::network::RegionId;
use super::storage::Storage;
use super::transfer::{Checkpoint, Download, Pass};
use crate::checker::Violation;
use crate::names::{NODES, node_named, storage_node};

const ALL_STEPS: &[Step] = &[Step::Create, Step::Reach, Step::Share, Step::Begin];

pub(super) struct Replacement {
    /// The history to which transferred log belongs.
    history: History,
    /// A transfer keeps the region's own log up to here.
    base: Lsn,
    phase: Phase,
}

enum Phase {
    /// It keeps the volume, which ends with this flush, and then rewinds to the LSN.
    Cloning(Forking, Position, Lsn),
    Rewinding(Forking),
    Planning,
    Preparing(Forking),
    Filling(Option<Pass>),
    Beginning(Forking),
}

/// A fork and its remaining steps.
struct Forking(Box<Fork>, &'static [Step]);

impl Forking {
    /// Returns whether the last step is complete. No holder repairs the fork later, so all its segments have to begin.
    fn step(&mut self, storage: &mut Storage) -> Result<bool, ForkError> {
        let Forking(fork, steps) = self;
        let step = steps[0];
        for Question { member, request } in fork.questions(step) {
            if let Some(response) = storage.call(node_named(&member.node), &request) {
                fork.answered(&request, &response);
            }
        }
        fork.is_enough(step)?;
        if matches!(step, Step::Reach | Step::Share) || fork.questions(step).is_empty() {
            *steps = &steps[1..];
        }
        Ok(steps.is_empty())
    }
}

impl Replacement {
    pub(super) fn transfer(history: History, base: Lsn) -> Replacement {
        Replacement {
            history,
            base,
            phase: Phase::Planning,
        }
    }

    pub(super) fn is_outdated(&self, best: &History) -> bool {
        self.history.rank() != best.rank()
    }
}

impl GlobalWorld {
    pub(super) fn begin_rewind(&mut self, at: RegionId, last: Position, to: Lsn) -> Result<Replacement, Violation> {
        let phase = match self.regions[at].clones.iter().any(|(_, kept)| *kept == last) {
            true => Phase::Rewinding(self.plan_fork(at, to)?),
            false => Phase::Cloning(self.plan_fork(at, last.lsn)?, last, to),
        };
        let history = self.regions[at].record.shared.history.clone();
        Ok(Replacement {
            history,
            base: Lsn::ZERO,
            phase,
        })
    }

    /// One step of the region's latest epoch. Returns whether the new volume has been adopted.
    pub(super) fn step_replacement(&mut self, at: RegionId, replacement: &mut Replacement) -> Result<bool, Violation> {
        let (region, Replacement { history, base, phase }) = (&mut self.regions[at], replacement);
        let outcome = match phase {
            Phase::Planning | Phase::Filling(_) => Ok(true),
            Phase::Cloning(forking, ..)
            | Phase::Rewinding(forking)
            | Phase::Preparing(forking)
            | Phase::Beginning(forking) => forking.step(&mut region.storage),
        };
        let finished = |fork: Box<Fork>| fork.finish().expect("enough segments have begun");
        *phase = match (std::mem::replace(phase, Phase::Planning), outcome) {
            (Phase::Rewinding(_), Err(ForkError::Folded { .. })) => Phase::Planning,
            (unchanged, Ok(false) | Err(_)) => unchanged,
            (Phase::Cloning(Forking(fork, _), last, to), _) => {
                region.clones.push((finished(fork), last));
                Phase::Rewinding(self.plan_fork(at, to)?)
            }
            (Phase::Rewinding(Forking(fork, _)), _) => {
                region.volume = Some(finished(fork));
                self.report.rewinds += 1;
                return Ok(true);
            }
            (Phase::Planning, _) => self.plan_transfer(at, history, *base)?,
            (Phase::Preparing(Forking(mut fork, _)), _) => {
                let (plan, history) = (fork.planned().clone(), history.clone());
                for (_, member) in fork.unborn().into_iter().filter(|_| *base == Lsn::ZERO) {
                    fork.filled(member.segment, plan.last().expect("a fork has a timeline").branch);
                }
                region.checkpoint = Some(Checkpoint {
                    plan,
                    history,
                    progress: Progress::of(&fork),
                });
                Phase::Filling(None)
            }
            (Phase::Filling(pass), _) => self.copy_part(at, pass),
            (Phase::Beginning(Forking(fork, _)), _) => {
                self.report.catch_ups += u64::from(*base != Lsn::ZERO);
                self.report.reseeds += u64::from(*base == Lsn::ZERO && region.volume.is_some());
                (region.volume, region.checkpoint) = (Some(finished(fork)), None);
                return Ok(true);
            }
        };
        Ok(false)
    }

    fn plan_fork(&mut self, at: RegionId, end: Lsn) -> Result<Forking, Violation> {
        let new = (self.regions[at].plan_volume(), self.reserve_epoch(at)?);
        let region = &mut self.regions[at];
        let own = region.volume.as_ref().expect("only a volume can diverge");
        let cut = own.path().expect("a recorded volume has a path").position_of(end);
        let fork = Fork::of(own, own, cut, new, &mut region.identities).expect("the cut is in the volume's history");
        Ok(Forking(fork.into(), ALL_STEPS))
    }

    fn plan_transfer(&mut self, at: RegionId, history: &History, base: Lsn) -> Result<Phase, Violation> {
        if let Some(checkpoint) = &mut self.regions[at].checkpoint {
            let (label, through) = checkpoint.span();
            if label.parent.lsn == base && through <= checkpoint.history.common_end(history) {
                checkpoint.history = history.clone();
                self.report.resumed_transfers += 1;
                return Ok(Phase::Filling(None));
            }
        }
        let (source, through) = match self.regions[at].source(history.current().epoch) {
            Some((_, source, durable)) if base < durable => (source.clone(), durable),
            _ => return Ok(Phase::Planning),
        };
        let epochs = [self.reserve_epoch(at)?, self.reserve_epoch(at)?];
        let region = &mut self.regions[at];
        let target = Target {
            volume: region.plan_volume(),
            epochs,
            through,
        };
        let (base, steps) = match region.volume.as_ref().filter(|_| base != Lsn::ZERO) {
            Some(own) => (Base::Own(own, base), &ALL_STEPS[..3]),
            None => (Base::Nothing(region.kinds), &ALL_STEPS[..1]),
        };
        let nodes = Vec::from_iter((0..NODES).map(storage_node));
        let fork =
            transfer::plan(&source, base, &nodes, target, &mut region.identities).expect("each zone has two nodes");
        Ok(Phase::Preparing(Forking(fork.into(), steps)))
    }

    fn copy_part(&mut self, at: RegionId, pass: Option<Pass>) -> Phase {
        let region = &mut self.regions[at];
        let mut checkpoint = region.checkpoint.clone().expect("a transfer has a checkpoint");
        let Some(pass) = pass.or_else(|| checkpoint.begin_pass()) else {
            let fork = checkpoint
                .progress
                .finish(&checkpoint.plan)
                .expect("the plan has a path");
            region.record.plan_seed(checkpoint.plan.volume, checkpoint.history);
            return Phase::Beginning(Forking(fork.into(), &[Step::Begin]));
        };
        let source = region
            .source(checkpoint.history.current().epoch)
            .map(|(from, source, _)| (from, source.clone()));
        let download = source
            .filter(|(from, _)| self.network.connects(self.now, at, *from))
            .and_then(|(from, source)| {
                checkpoint.download(&pass, &source, &mut self.regions[from].storage, &mut self.random)
            });
        let region = &mut self.regions[at];
        let checkpoint = region.checkpoint.insert(checkpoint);
        match download {
            None => Phase::Filling(Some(pass)),
            Some(Download::Part(part)) => {
                Phase::Filling(checkpoint.fill(pass, part, &mut region.storage, &mut self.random))
            }
            Some(Download::Nothing) => {
                checkpoint.skip(&pass);
                Phase::Filling(None)
            }
            Some(Download::Overtaken) => {
                region.checkpoint = None;
                Phase::Planning
            }
        }
    }
}
