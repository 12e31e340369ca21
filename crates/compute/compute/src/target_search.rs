//! Where a fork can leave a volume: the flush of a time or of an LSN, found in the headers that group 0 keeps.

use std::cmp::Reverse;
use std::rc::Rc;
use std::time::Duration;

use node_link::Caller;
use timeline::{Doubt, Passage};
use tokio::task::JoinSet;
use units::{GroupId, Lsn, Position};
use volume::VolumeDescriptor;
use volume::descriptor::DescriptorError;
use wire_format::{Request, Response};

use crate::log::{LogError, LogReader};
use crate::state::{StateReader, said};

/// How long a question may take, with all copies tried.
const QUESTION_LIMIT: Duration = Duration::from_secs(5);
/// How long the other copies may take to tell their floors after the first.
const STANDINGS_LIMIT: Duration = Duration::from_millis(200);
/// Places that are looked at from the end backwards, before the search halves. A clock that was set back shows a time twice, and
/// the later one counts unless both lie between two such places.
const PROBES: u64 = 256;
/// So that a distant time takes hardly longer than a near one.
const PROBES_AT_ONCE: usize = 32;

/// Why a place was not found.
#[derive(Debug, thiserror::Error)]
pub enum TargetError {
    /// It lies before all that is kept, of which this is the first.
    #[error("it is no longer retained")]
    TooEarly(Flush),
    /// It lies behind the end of the log.
    #[error("the log ends at {0}")]
    TooLate(Lsn),
    /// No copy tells.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The volume's timelines are no path.
    #[error(transparent)]
    Descriptor(#[from] DescriptorError),
}

/// A flush that ends with a record: a fork can leave there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flush {
    /// Its end.
    pub end: Position,
    /// The writer's wall clock, in microseconds since 1970.
    pub written_at_us: u64,
}

/// The part of a volume's history that is kept.
#[derive(Clone)]
pub struct TargetSearch {
    /// Asks the full copies of group 0.
    lead: Rc<StateReader>,
    floor: Lsn,
    end: Lsn,
    /// Between two probes, also in a part of the history.
    step: u64,
}

impl TargetSearch {
    /// Of a volume that is durable up to `end`.
    pub async fn of(descriptor: &VolumeDescriptor, end: Lsn, caller: &Caller) -> Result<TargetSearch, TargetError> {
        let path = descriptor.path()?;
        // Below the second timeline the volume is being made.
        let made = path.branches().get(1).map_or(end, |second| second.parent.lsn);
        let mut log = LogReader::new(descriptor, path, caller, QUESTION_LIMIT);
        let standings = log.standings(GroupId::LEAD, STANDINGS_LIMIT).await?;
        let floor = standings.iter().map(|standing| standing.floor.lsn).fold(made, Lsn::max);
        Ok(TargetSearch {
            lead: Rc::new(log.group(GroupId::LEAD)?.clone()),
            floor: floor.min(end),
            end,
            step: end.raw().saturating_sub(floor.raw()).div_ceil(PROBES).max(1),
        })
    }

    /// How far the storage nodes know a volume to be durable. Its last writer may have acknowledged more.
    pub async fn known_end(descriptor: &VolumeDescriptor, caller: &Caller) -> Result<Lsn, TargetError> {
        let path = descriptor.path()?;
        let mut log = LogReader::new(descriptor, path.clone(), caller, QUESTION_LIMIT);
        let standings = log.standings(GroupId::LEAD, STANDINGS_LIMIT).await?;
        let visible = standings.iter().filter(|standing| path.sees(standing.durable));
        Ok(visible
            .map(|standing| standing.durable.lsn)
            .fold(path.start().lsn, Lsn::max))
    }

    /// Without what lies below this LSN.
    pub fn since(mut self, lsn: Lsn) -> TargetSearch {
        self.floor = lsn.clamp(self.floor, self.end);
        self
    }

    /// The last flush.
    pub async fn last(&self) -> Result<Flush, TargetError> {
        self.at_or_below(self.end).await
    }

    /// The first flush that is kept.
    pub async fn first(&self) -> Result<Flush, TargetError> {
        let floor = self.floor;
        let below = |flush: &Flush| flush.end.lsn < floor;
        let first = self.at_or_below(floor).await?;
        if !below(&first) {
            return Ok(first);
        }
        let (_, first) = self.narrow((first, floor), self.end, below).await?;
        self.at_or_below(first).await
    }

    /// The last flush that ends at or below an LSN.
    pub async fn of_lsn(&self, lsn: Lsn) -> Result<Flush, TargetError> {
        if self.end < lsn {
            return Err(TargetError::TooLate(self.end));
        }
        let first = self.first().await?;
        match lsn < first.end.lsn {
            true => Err(TargetError::TooEarly(first)),
            false => self.at_or_below(lsn).await,
        }
    }

    /// The flush that a time means, when it is `now_us`: see [`Passage`].
    pub async fn of_time(&self, at_us: u64, now_us: u64) -> Result<(Flush, Option<Doubt>), TargetError> {
        let (flush, later) = self.last_passage(at_us, self.end, now_us).await?;
        let set_back = match later.may_be_jump() {
            true => self.last_set_back(at_us, flush).await?,
            false => None,
        };
        let Some((before, after)) = set_back else {
            return Ok((flush, None));
        };
        let (earlier_flush, earlier) = match self.last_passage(at_us, before.end.lsn, now_us).await {
            Err(TargetError::TooEarly(_)) => return Ok((flush, None)),
            found => found?,
        };
        let doubt = later.doubt(earlier, before.written_at_us - after.written_at_us);
        let is_jump = doubt.is_some_and(|doubt| doubt.is_jump);
        Ok((if is_jump { earlier_flush } else { flush }, doubt))
    }

    /// The last flush that was written at or before a time.
    pub async fn last_by(&self, at_us: u64) -> Result<Flush, TargetError> {
        Ok(self.last_passage(at_us, self.end, at_us).await?.0)
    }

    /// The same at or below `end`, with its passage.
    async fn last_passage(&self, at_us: u64, end: Lsn, now_us: u64) -> Result<(Flush, Passage), TargetError> {
        let is_early = |flush: &Flush| flush.written_at_us <= at_us;
        let passage = |early: Flush, until_us: u64| Passage {
            end: early.end.lsn,
            pause_us: until_us.saturating_sub(early.written_at_us),
        };
        let mut late = self.at_or_below(end).await?;
        if is_early(&late) {
            return Ok((late, passage(late, now_us)));
        }
        let first = self.first().await?;
        while first.end.lsn < late.end.lsn {
            for flush in self.probes(first, late).await? {
                let earliest = match late.written_at_us < flush.written_at_us {
                    true => self.set_back_between(flush, late).await?.1,
                    false => flush,
                };
                if is_early(&earliest) {
                    let (early, next) = self
                        .narrow((earliest, earliest.end.lsn), late.end.lsn, is_early)
                        .await?;
                    return Ok((early, passage(early, self.at_or_below(next).await?.written_at_us)));
                }
                late = flush;
            }
        }
        Err(TargetError::TooEarly(first))
    }

    /// The last two flushes up to this one between which the clock was set back from beyond a time.
    async fn last_set_back(&self, at_us: u64, mut late: Flush) -> Result<Option<(Flush, Flush)>, TargetError> {
        let first = self.first().await?;
        while first.end.lsn < late.end.lsn {
            for flush in self.probes(first, late).await? {
                if late.written_at_us < flush.written_at_us {
                    let (before, after) = self.set_back_between(flush, late).await?;
                    if at_us < before.written_at_us {
                        return Ok(Some((before, after)));
                    }
                }
                late = flush;
            }
        }
        Ok(None)
    }

    /// The flushes at the next places below a `late` one, highest first, down to the `first` one that is kept at most.
    async fn probes(&self, first: Flush, late: Flush) -> Result<Vec<Flush>, TargetError> {
        let (lowest, step) = (first.end.lsn, self.step);
        let below = |at: &Lsn| (lowest < *at).then(|| Lsn::from_raw(at.raw().saturating_sub(step)).max(lowest));
        let mut asking = JoinSet::new();
        for at in std::iter::successors(below(&late.end.lsn), below).take(PROBES_AT_ONCE) {
            let moments = self.clone();
            asking.spawn_local(async move { moments.at_or_below(at).await });
        }
        let mut flushes = asking.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
        flushes.sort_by_key(|flush| Reverse(flush.end.lsn));
        flushes.dedup();
        Ok(flushes)
    }

    /// The two flushes between which the clock was set back, between one that is `ahead` of a `late` one and that.
    async fn set_back_between(&self, ahead: Flush, late: Flush) -> Result<(Flush, Flush), TargetError> {
        let is_ahead = |flush: &Flush| late.written_at_us < flush.written_at_us;
        let (before, after) = self.narrow((ahead, ahead.end.lsn), late.end.lsn, is_ahead).await?;
        Ok((before, self.at_or_below(after).await?))
    }

    /// The last flush that `is_early`, and the end of the next one. The flush at `low` is early, and that at `high` is not.
    async fn narrow(
        &self,
        (mut early, mut low): (Flush, Lsn),
        mut high: Lsn,
        is_early: impl Fn(&Flush) -> bool,
    ) -> Result<(Flush, Lsn), TargetError> {
        while low.advanced_by(1) < high {
            let middle = Lsn::from_raw(low.raw().midpoint(high.raw()));
            match self.at_or_below(middle).await? {
                flush if is_early(&flush) => (early, low) = (flush, middle),
                flush => high = flush.end.lsn,
            }
        }
        Ok((early, high))
    }

    /// Flushes in the middle of a long record are passed over.
    async fn at_or_below(&self, mut at: Lsn) -> Result<Flush, TargetError> {
        let (group, epoch) = (GroupId::LEAD, self.lead.epoch);
        loop {
            let told = self.lead.ask(
                "the header of a flush",
                |copy| Request::ReadFlushHeader {
                    segment: copy.segment,
                    epoch,
                    at,
                },
                |response| match response {
                    Response::FlushHeader {
                        end,
                        boundary,
                        written_at_us,
                        ..
                    } => Ok((Flush { end, written_at_us }, boundary)),
                    other => Err(said(other)),
                },
            );
            match told.await.map_err(|error| LogError::Unreachable { group, error })? {
                (flush, boundary) if flush.end.lsn <= boundary || boundary < self.floor => {
                    return Ok(Flush {
                        end: Position::new(flush.end.epoch, boundary.min(flush.end.lsn)),
                        ..flush
                    });
                }
                (_, boundary) => at = boundary,
            }
        }
    }
}
