//! From what a person asks for to the objects that make it.

use std::cmp::Reverse;

use object_store::Store;
use units::Lsn;

use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::footing::Footing;
use crate::format::{Cut, Cuts, Plan, Round};
use crate::objects::read;

/// Which state of the volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// The last one that the archive has.
    Newest,
    /// What users saw at this time, in microseconds since 1970: the last cut of all timelines that was written by then.
    Time(u64),
    /// The last cut at or below this, along the newest history.
    Lsn(Lsn),
    /// That of a snapshot.
    Snapshot(String),
}

impl Catalog {
    /// What makes the volume as it is wanted.
    pub fn plan(&self, store: &dyn Store, wanted: &Wanted) -> Result<Plan, ArchiveError> {
        if let Wanted::Snapshot(name) = wanted {
            return read(store, &self.snapshot(name)?.plan);
        }
        let (footing, rounds) = (self.footing(), self.rounds());
        let nothing = || self.unread.first().cloned().unwrap_or(ArchiveError::Empty);
        let last = self.last().ok_or_else(nothing)?;
        let holder = |cut| footing.whole().find(|place| rounds[*place].covers(cut));
        let found = match *wanted {
            Wanted::Time(at_us) => {
                self.require_time(at_us)?;
                let may_have = |round: &Round| round.earliest_us <= at_us;
                self.last_cut(store, &footing, may_have, |cut| cut.at_us <= at_us)?
            }
            Wanted::Lsn(lsn) => {
                holder(last.path.position_of(lsn)).ok_or(ArchiveError::NotThere(lsn))?;
                let fits = |cut: &Cut| cut.position.lsn <= lsn && last.path.sees(cut.position);
                self.last_cut(store, &footing, |round| round.after.lsn < lsn, fits)?
            }
            _ => Some(last.through),
        };
        let cut = found.ok_or_else(nothing)?;
        let top = holder(cut.position).ok_or_else(nothing)?;
        let mut chain: Vec<&Round> = footing.chain(top).map(|place| &rounds[place]).collect();
        chain.reverse();
        // Settings change without any log: those of the time that was asked for count, not those of its cut.
        let is_then = |round: &&Round| match *wanted {
            Wanted::Time(at_us) => round.through.position == cut.position && round.until_us <= at_us,
            _ => *wanted == Wanted::Newest && round.number == last.number,
        };
        let mut plan = Plan {
            shape: rounds[top].shape.clone(),
            path: rounds[top].path.clone(),
            cut,
            epoch_max: cut.position.epoch,
            settings: rounds
                .iter()
                .filter(|round| !round.is_beside())
                .rfind(is_then)
                .unwrap_or(&rounds[top])
                .settings
                .clone(),
            data: Vec::new(),
        };
        for round in chain {
            plan.shape.groups_count = plan.shape.groups_count.max(round.shape.groups_count);
            plan.epoch_max = plan.epoch_max.max(round.through.position.epoch);
            plan.data.extend_from_slice(&round.data);
        }
        Ok(plan)
    }

    fn require_time(&self, at_us: u64) -> Result<(), ArchiveError> {
        let spans = self.spans();
        if spans.iter().any(|span| (span.from_us..=span.until_us).contains(&at_us)) {
            return Ok(());
        }
        Err(ArchiveError::NotThen {
            before_us: spans
                .iter()
                .map(|span| span.until_us)
                .filter(|until| *until < at_us)
                .max(),
            after_us: spans.iter().map(|span| span.from_us).filter(|from| at_us < *from).min(),
        })
    }

    /// The highest cut that fits. Only the cuts of rounds that may have a higher one are read.
    fn last_cut(
        &self,
        store: &dyn Store,
        footing: &Footing,
        may_have: impl Fn(&Round) -> bool,
        fits: impl Fn(&Cut) -> bool,
    ) -> Result<Option<Cut>, ArchiveError> {
        let whole = footing.whole().map(|place| &self.rounds()[place]);
        let mut rounds: Vec<&Round> = whole.filter(|round| may_have(round)).collect();
        rounds.sort_by_key(|round| Reverse(round.through.position));
        let mut best: Option<Cut> = None;
        for round in rounds {
            if best.is_some_and(|best| round.through.position <= best.position) {
                break;
            }
            let cuts = match &round.cuts {
                Some(name) if !fits(&round.through) => read(store, name)?,
                _ => Cuts::default(),
            };
            let cuts = cuts.0.into_iter().map(|(end, at_us)| Cut {
                position: round.path.position_of(end),
                at_us,
            });
            let found = cuts.chain([round.through]).rfind(&fits);
            best = best.into_iter().chain(found).max_by_key(|cut| cut.position);
        }
        Ok(best)
    }
}
