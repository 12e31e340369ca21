//! From what a person asks for to the objects that make it.

use std::cmp::Reverse;

use object_store::Store;
use timeline::{Doubt, Passage};
use units::{Lsn, Position};

use crate::ancestry::Ancestry;
use crate::catalog::Catalog;
use crate::error::ArchiveError;
use crate::format::{Cut, Cuts, Increment, Plan};
use crate::objects::{content, read};

/// Which state of the volume.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Wanted {
    /// The last one that the archive has.
    Newest,
    /// What users saw at this time, in microseconds since 1970: the last cut of all timelines that was written by then, but see
    /// [`Passage`].
    Time(u64),
    /// The last cut at or below this, along the newest history.
    Lsn(Lsn),
    /// That of a snapshot.
    Snapshot(String),
}

impl Catalog {
    /// What makes the volume as it is wanted.
    pub fn plan(&self, store: &dyn Store, wanted: &Wanted) -> Result<Plan, ArchiveError> {
        Ok(self.plan_with_doubt(store, wanted)?.0)
    }

    /// The same, and whether a time may mean another state.
    pub fn plan_with_doubt(&self, store: &dyn Store, wanted: &Wanted) -> Result<(Plan, Option<Doubt>), ArchiveError> {
        let (plan, doubt) = match self.choose(store, wanted) {
            Err(error @ ArchiveError::Store(_)) => return Err(error),
            // The damage report may be outdated: the lost objects may have been put back while no archiver ran.
            Err(error) if !self.damage.faults.is_empty() => {
                self.assumed_intact().choose(store, wanted).or(Err(error))?
            }
            chosen => chosen?,
        };
        for object in plan.objects().filter(|object| self.damage.includes(object)) {
            content(store, object)?;
        }
        Ok((plan, doubt))
    }

    fn choose(&self, store: &dyn Store, wanted: &Wanted) -> Result<(Plan, Option<Doubt>), ArchiveError> {
        if let Wanted::Snapshot(name) = wanted {
            return Ok((read(store, &self.snapshot(name)?.plan)?, None));
        }
        let (ancestry, increments) = (self.ancestry(), self.increments());
        let nothing = || self.first_loss();
        let last = self.last().ok_or_else(nothing)?;
        let holder = |cut| ancestry.whole().find(|place| increments[*place].covers(cut));
        let found = match *wanted {
            Wanted::Time(at_us) => {
                self.require_time(at_us)?;
                cut_of_time(&self.cuts_around(store, &ancestry, at_us)?, at_us, last.until_us)
            }
            Wanted::Lsn(lsn) => {
                holder(last.path.position_of(lsn)).ok_or(ArchiveError::NotThere(lsn))?;
                let fits = |cut: &Cut| cut.position.lsn <= lsn && last.path.sees(cut.position);
                self.last_cut(store, &ancestry, |increment| increment.after.lsn < lsn, fits)?
                    .map(|cut| (cut, None))
            }
            _ => Some((last.through, None)),
        };
        let (cut, doubt) = found.ok_or_else(nothing)?;
        let top = holder(cut.position).ok_or_else(nothing)?;
        let mut chain: Vec<&Increment> = ancestry.chain(top).map(|place| &increments[place]).collect();
        chain.reverse();
        // Settings change without any log: those of the time that was asked for count, not those of its cut.
        let is_then = |increment: &&Increment| match *wanted {
            Wanted::Time(_) if self.damage.includes(&increment.settings) => false,
            Wanted::Time(at_us) => increment.through.position == cut.position && increment.until_us <= at_us,
            _ => *wanted == Wanted::Newest && increment.number == last.number,
        };
        let mut plan = Plan {
            shape: increments[top].shape.clone(),
            path: increments[top].path.clone(),
            cut,
            epoch_max: cut.position.epoch,
            settings: increments
                .iter()
                .filter(|increment| !increment.is_beside())
                .rfind(is_then)
                .unwrap_or(&increments[top])
                .settings
                .clone(),
            data: Vec::new(),
        };
        for increment in chain {
            plan.shape.groups_count = plan.shape.groups_count.max(increment.shape.groups_count);
            plan.epoch_max = plan.epoch_max.max(increment.through.position.epoch);
            plan.data.extend_from_slice(&increment.data);
        }
        Ok((plan, doubt))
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

    /// The increments around a time in which later cuts have higher positions. With one writer, those are all. The volume of another
    /// writer, on which a backup has continued, may have a lower epoch, and its base may have any position.
    fn ordered_places(&self, at_us: u64) -> std::ops::Range<usize> {
        let (mut first, mut before) = (0, None::<&Increment>);
        for (place, next) in self.increments().iter().enumerate().filter(|(_, one)| !one.is_beside()) {
            let Some(before) = before.replace(next).filter(|before| before.volume != next.volume) else {
                continue;
            };
            let is_continuous = next.begins_us == Some(before.until_us);
            let lowest = match is_continuous {
                true => next.path.position_of(next.lowest.max(next.after.lsn.advanced_by(1))),
                false => next.through.position,
            };
            if lowest.epoch < before.through.position.epoch || (is_continuous && next.after == Position::ZERO) {
                if at_us <= before.until_us {
                    return first..place;
                }
                first = place;
            }
        }
        first..self.increments().len()
    }

    /// All cuts of the increments in which the clock has passed a time, and the ends of the others, lowest first.
    fn cuts_around(&self, store: &dyn Store, ancestry: &Ancestry, at_us: u64) -> Result<Vec<Cut>, ArchiveError> {
        let (mut cuts, places) = (Vec::new(), self.ordered_places(at_us));
        for increment in ancestry
            .whole()
            .filter(|place| places.contains(place))
            .map(|place| &self.increments()[place])
        {
            if (increment.earliest_us..increment.until_us).contains(&at_us) {
                cuts.extend(cuts_of(store, increment)?);
                continue;
            }
            // Its first and last time tell how far the clock has moved from increment to increment.
            if !increment.is_beside() && increment.after != increment.through.position {
                let at_us = increment.earliest_us;
                cuts.push(Cut {
                    at_us,
                    ..increment.through
                });
            }
            cuts.push(increment.through);
        }
        cuts.sort_by_key(|cut| cut.position);
        Ok(cuts)
    }

    /// The highest cut that fits. Only the cuts of increments that may have a higher one are read.
    fn last_cut(
        &self,
        store: &dyn Store,
        ancestry: &Ancestry,
        may_have: impl Fn(&Increment) -> bool,
        fits: impl Fn(&Cut) -> bool,
    ) -> Result<Option<Cut>, ArchiveError> {
        let whole = ancestry.whole().map(|place| &self.increments()[place]);
        let mut increments: Vec<&Increment> = whole.filter(|increment| may_have(increment)).collect();
        increments.sort_by_key(|increment| Reverse(increment.through.position));
        let mut best: Option<Cut> = None;
        for increment in increments {
            if best.is_some_and(|best| increment.through.position <= best.position) {
                break;
            }
            let found = match fits(&increment.through) {
                true => Some(increment.through),
                false => cuts_of(store, increment)?.into_iter().rfind(&fits),
            };
            best = best.into_iter().chain(found).max_by_key(|cut| cut.position);
        }
        Ok(best)
    }
}

/// Lowest first, with its end.
fn cuts_of(store: &dyn Store, increment: &Increment) -> Result<Vec<Cut>, ArchiveError> {
    let cuts = increment.cuts.as_ref().map(|name| read(store, name)).transpose()?;
    let Cuts(cuts) = cuts.unwrap_or_default();
    let cuts = cuts.into_iter().map(|(end, at_us)| Cut {
        position: increment.path.position_of(end),
        at_us,
    });
    Ok(cuts.chain([increment.through]).collect())
}

/// The one of these cuts that a time means, in an archive that ends at `end_us`.
fn cut_of_time(cuts: &[Cut], at_us: u64, end_us: u64) -> Option<(Cut, Option<Doubt>)> {
    let last_by = |before: usize| cuts[..before].iter().rposition(|cut| cut.at_us <= at_us);
    let passage = |place: usize| Passage {
        end: cuts[place].position.lsn,
        pause_us: (cuts.get(place + 1).map_or(end_us, |next| next.at_us)).saturating_sub(cuts[place].at_us),
    };
    let later = last_by(cuts.len())?;
    let ahead = cuts[..later].iter().rposition(|cut| at_us < cut.at_us);
    let Some((ahead, earlier)) = ahead.and_then(|ahead| Some((ahead, last_by(ahead)?))) else {
        return Some((cuts[later], None));
    };
    let doubt = passage(later).doubt(passage(earlier), cuts[ahead].at_us - cuts[ahead + 1].at_us);
    let is_jump = doubt.is_some_and(|doubt| doubt.is_jump);
    Some((cuts[if is_jump { earlier } else { later }], doubt))
}
