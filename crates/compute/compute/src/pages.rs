//! Pages from the volume: which copy is asked, and what happens when it does not answer.
//!
//! Invariant: no read waits for one copy, or for two. A copy that takes long is listened to while further ones are asked, and
//! when all were asked, all are asked again, until one answers or the read's limit is over.

mod asked;
mod list;
mod operation;
mod read_copy;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use node_link::{Caller, Distance};
use timeline::Path;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use units::{Epoch, GroupId, Lsn, PageKey, Position, SegmentKind};
use volume::VolumeDescriptor;
use wire_format::{Refusal, Response, SentPage};

use crate::catalog::Catalog;
use crate::config::Limits;
use crate::groups::Groups;
use crate::latency::Hedge;
use crate::metrics::{PAGE_READ_SECONDS, PAGES_READ, READS_FAILED, READS_UNDER_WAY};
use crate::replay::Replay;
pub(crate) use asked::Asked;
pub(crate) use operation::{Operation, ReadAttempt};
use operation::{PageRead, RETRY_PAUSE};
pub use read_copy::ReadCopy;

/// Blocks that are read from the same copy while it answers, so that its caches are of use.
const AFFINITY_BLOCKS: u32 = 128;
/// Pause while a group that was asleep is woken.
const WAKING_PAUSE: Duration = Duration::from_millis(2);
/// How long the copies that were asked may take before one more is asked, once two were. Doubles with every attempt, up to a
/// quarter of the read's limit: where all are slow, asking more often would make them slower.
const PATIENCE: Duration = Duration::from_secs(1);
/// A read ahead has this part of a read's limit.
const READ_AHEAD_SHARE: u32 = 8;

/// Why pages could not be read.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadPagesError {
    /// No copy answered in time.
    #[error("{key} could not be read at {needed}: {what}")]
    Unreachable {
        /// The first page.
        key: PageKey,
        /// What it had to be at least.
        needed: Lsn,
        /// What the copies said.
        what: String,
    },
    /// A copy answered that the page cannot be made.
    #[error("{key} is damaged: {what}")]
    Wrong {
        /// The first page.
        key: PageKey,
        /// What is wrong.
        what: String,
    },
    /// Another writer holds the volume.
    #[error("this instance was replaced: the volume is at epoch {promised}")]
    Fenced {
        /// Who holds it.
        promised: Epoch,
    },
}

/// Reads pages at the durable position; for a reader, at the position that it has replayed.
pub struct PageSource {
    /// A reader's changes with each writer.
    pub(crate) epoch: Cell<Epoch>,
    replay: Option<Rc<Replay>>,
    /// Set for a reader that goes on reading as of its start.
    pub(crate) held: Cell<Option<Lsn>>,
    /// Of a writer: what it takes to read its log again.
    pub(crate) history: RefCell<Option<(VolumeDescriptor, Path, Caller)>>,
    copies: RefCell<BTreeMap<GroupId, Vec<Rc<ReadCopy>>>>,
    /// Which group has which page.
    catalog: Rc<RefCell<Catalog>>,
    groups: Rc<Groups>,
    durable: watch::Receiver<Lsn>,
    read_limit: Duration,
    hedge: Hedge,
    /// Read points of reads under way, each with how many: the floor stays below them.
    under_way: RefCell<BTreeMap<Lsn, usize>>,
    /// Pages read from storage nodes.
    pub pages_read: Cell<u64>,
}

impl PageSource {
    /// Reads from `copies` on the timeline of `epoch`, up to `durable`.
    pub(crate) fn new(
        epoch: Epoch,
        copies: Vec<Rc<ReadCopy>>,
        (catalog, groups): (Rc<RefCell<Catalog>>, Rc<Groups>),
        durable: watch::Receiver<Lsn>,
        read_limit: Duration,
        hedge: Hedge,
    ) -> PageSource {
        let (under_way, pages_read) = (RefCell::default(), Cell::new(0));
        let source = PageSource {
            epoch: Cell::new(epoch),
            replay: None,
            held: Cell::new(None),
            history: RefCell::default(),
            copies: RefCell::default(),
            catalog,
            groups,
            durable,
            read_limit,
            hedge,
            under_way,
            pages_read,
        };
        source.set_copies(copies);
        source
    }

    /// A reader's, which has no epoch and no copies yet.
    pub(crate) fn of_reader(replay: Rc<Replay>, groups: Rc<Groups>, limits: &Limits) -> PageSource {
        let (read_limit, hedge) = (Duration::from_millis(limits.page_read_ms_max), limits.hedge());
        let places = (replay.catalog.clone(), groups);
        let source = PageSource::new(Epoch::ZERO, Vec::new(), places, replay.positions(), read_limit, hedge);
        PageSource {
            replay: Some(replay),
            ..source
        }
    }

    /// From now on these are asked, in the place of those before them. Reads under way go on with whom they have.
    pub fn set_copies(&self, copies: Vec<Rc<ReadCopy>>) {
        let mut by_group: BTreeMap<GroupId, Vec<Rc<ReadCopy>>> = BTreeMap::new();
        for copy in copies.into_iter().filter(|copy| copy.kind == SegmentKind::Full) {
            by_group.entry(copy.group).or_default().push(copy);
        }
        self.copies.replace(by_group);
    }

    /// The lowest read point that is still in use: nothing at or above it may be collected.
    pub fn lowest_read_point(&self) -> Lsn {
        let lowest = self.under_way.borrow().keys().next().copied();
        lowest.unwrap_or_else(|| self.durable())
    }

    /// Whether no read is under way.
    pub(crate) fn is_idle(&self) -> bool {
        self.under_way.borrow().is_empty()
    }

    /// Up to where the volume is durable, or a reader's read point.
    pub fn durable(&self) -> Lsn {
        self.held.get().unwrap_or_else(|| *self.durable.borrow())
    }

    /// Waits until the volume is durable up to `needed`; up to where it is, in the end. The error is how far it got in time.
    pub async fn reach(&self, needed: Lsn) -> Result<Lsn, Lsn> {
        if let Some(replay) = &self.replay {
            // A reader's server asks for nothing that it has not replayed.
            replay.advance(needed);
        }
        let durable = self.durable();
        if needed <= durable {
            return Ok(durable);
        }
        let mut durable = self.durable.clone();
        match timeout_at(
            Instant::now() + self.read_limit,
            durable.wait_for(|durable| needed <= *durable),
        )
        .await
        {
            Ok(Ok(durable)) => Ok(*durable),
            _ => Err(self.durable()),
        }
    }

    /// `count` pages from `first` on, from a copy that has all log up to `needed`. They may be newer, but only that much is
    /// promised: the copy may lack what is between `needed` and the read point.
    pub async fn read(&self, first: PageKey, count: u32, needed: Lsn) -> Result<Vec<SentPage>, ReadPagesError> {
        let read = self.read_until(Instant::now() + self.read_limit, first, count, needed);
        self.counted(read).await.inspect_err(count_failure)
    }

    /// The same, for pages that nobody has asked for yet. It gives up early: a backend may wait for one of them that can be had.
    pub(crate) async fn read_ahead(
        &self,
        first: PageKey,
        count: u32,
        needed: Lsn,
    ) -> Result<Vec<SentPage>, ReadPagesError> {
        let deadline = Instant::now() + self.read_limit / READ_AHEAD_SHARE;
        self.counted(self.read_until(deadline, first, count, needed)).await
    }

    async fn counted(
        &self,
        read: impl Future<Output = Result<Vec<SentPage>, ReadPagesError>>,
    ) -> Result<Vec<SentPage>, ReadPagesError> {
        let _counted = READS_UNDER_WAY.hold();
        let began = Instant::now();
        let pages = read.await?;
        PAGE_READ_SECONDS.observe_duration(began.elapsed());
        PAGES_READ.add(pages.len() as u64);
        self.pages_read.set(self.pages_read.get() + pages.len() as u64);
        Ok(pages)
    }

    async fn read_until(
        &self,
        deadline: Instant,
        first: PageKey,
        count: u32,
        needed: Lsn,
    ) -> Result<Vec<SentPage>, ReadPagesError> {
        let mut pages = self.read_run(&PageRead, deadline, first, count, needed).await?;
        // The pages behind a stripe's end may be in another group.
        while (pages.len() as u32) < count {
            let done = pages.len() as u32;
            let next = first.fork.page(first.block + done);
            pages.extend(self.read_run(&PageRead, deadline, next, count - done, needed).await?);
        }
        Ok(pages)
    }

    /// Runs an operation on the first of `count` pages from `first` on: those that one group has.
    pub(crate) async fn read_run<O: Operation>(
        &self,
        operation: &O,
        deadline: Instant,
        first: PageKey,
        count: u32,
        needed: Lsn,
    ) -> Result<O::Answer, ReadPagesError> {
        let read_point = self
            .reach(needed)
            .await
            .map_err(|durable| ReadPagesError::Unreachable {
                key: first,
                needed,
                what: format!("the volume is durable up to {durable} only; is a write quorum missing?"),
            })?;
        let _under_way = UnderWay::begin(&self.under_way, read_point);
        let (group, count) = {
            let catalog = self.catalog.borrow();
            (
                catalog.stripes.group_of(first),
                catalog.stripes.run(first, count).max(1),
            )
        };
        let (mut patience, mut attempts_count, not_fetched) = (PATIENCE, 0, RefCell::new(None));
        loop {
            let Some(needed) = self.groups.needed(group, needed) else {
                if deadline < Instant::now() + RETRY_PAUSE {
                    let what = format!("{group} does not tell where it ends; is a read quorum missing?");
                    return Err(ReadPagesError::Unreachable {
                        key: first,
                        needed,
                        what,
                    });
                }
                tokio::time::sleep(WAKING_PAUSE).await;
                continue;
            };
            let attempt = ReadAttempt {
                group,
                first,
                count,
                needed,
                read_point,
                patience,
                deadline,
                not_fetched: &not_fetched,
            };
            let what = match self.read_once(operation, &attempt).await {
                Ok(answer) => return Ok(answer),
                Err(Failure::Fenced(epoch)) if self.replay.is_some() => {
                    self.groups.forget_woken_without_writer();
                    format!("the writer of epoch {epoch} is not heard yet")
                }
                Err(Failure::Fenced(promised)) => return Err(ReadPagesError::Fenced { promised }),
                Err(Failure::Wrong(what)) => return Err(ReadPagesError::Wrong { key: first, what }),
                Err(Failure::Other(what)) => not_fetched.borrow().clone().unwrap_or(what),
            };
            attempts_count += 1;
            if deadline < Instant::now() + RETRY_PAUSE || !operation.is_worth_repeating(attempts_count) {
                return Err(ReadPagesError::Unreachable {
                    key: first,
                    needed,
                    what,
                });
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            patience = (2 * patience).min(self.read_limit / 4);
        }
    }

    /// Asks one copy after the other: the next as soon as one refuses, or when those that were asked take long. The first that
    /// answers counts.
    async fn read_once<O: Operation>(&self, operation: &O, attempt: &ReadAttempt<'_>) -> Result<O::Answer, Failure> {
        let mut said = "no segment is connected".to_owned();
        let mut asked = Asked::default();
        let mut candidates = self.candidates(operation, attempt).into_iter();
        let (mut pause, mut has_hedged) = (self.hedge.delay, false);
        loop {
            match candidates.next() {
                Some(copy) => {
                    if !asked.is_empty() {
                        operation.note_hedged();
                    }
                    // Both segments of the own zone may be on one silent host, so another zone is always tried soon.
                    let may_share_host = copy.link.distance() == Distance::SameZone && 0 < candidates.len();
                    if !has_hedged || may_share_host {
                        pause = self.hedge.delay_for(copy.link.remote_round_trip());
                    }
                    let answer = self.ask(operation, copy.clone(), attempt);
                    asked.add(copy, answer);
                }
                // Every copy was asked. After a last pause they are asked anew: one that refused may be ready by now.
                None if asked.is_empty() => return Err(Failure::Other(said)),
                None => {}
            }
            let limit = |pause| attempt.deadline.min(Instant::now() + operation.hedge_delay(pause));
            let mut answer = timeout_at(limit(pause), asked.answer()).await;
            // The next copy would wait for the same backup, and fetch the same bytes once more.
            if answer.is_err() && pause < attempt.patience && attempt.not_fetched.borrow().is_some() {
                answer = timeout_at(limit(attempt.patience), asked.answer()).await;
            }
            match answer {
                Ok((copy, Err(Failure::Other(what)))) => said = format!("{}: {what}", copy.node),
                Ok((_, answer)) => return answer,
                Err(_) => {
                    asked.copies().for_each(|copy| operation.note_late(copy));
                    let silent = asked.nodes().join(", ");
                    said = format!("{silent}: no answer in time");
                    if candidates.len() == 0 || attempt.deadline <= Instant::now() {
                        return Err(Failure::Other(said));
                    }
                    (pause, has_hedged) = (attempt.patience, true);
                }
            }
        }
    }

    /// The copies to ask, best first.
    fn candidates(&self, operation: &impl Operation, attempt: &ReadAttempt<'_>) -> Vec<Rc<ReadCopy>> {
        let start = affinity(attempt.first);
        let copies = self.copies.borrow();
        let copies = copies.get(&attempt.group).map_or(&[][..], Vec::as_slice);
        let count = copies.len();
        let mut connected: Vec<Rc<ReadCopy>> = (0..count)
            .map(|offset| copies[(start + offset) % count].clone())
            .filter(|copy| copy.link.is_connected())
            .collect();
        operation.rank(&mut connected, attempt.needed);
        connected
    }

    async fn ask<O: Operation>(
        &self,
        operation: &O,
        copy: Rc<ReadCopy>,
        attempt: &ReadAttempt<'_>,
    ) -> Result<O::Answer, Failure> {
        let wanted = Position::new(self.epoch.get(), attempt.read_point);
        let at = self
            .groups
            .read_point_on(copy.group, copy.segment, wanted, attempt.needed);
        match operation.call(&copy, at, attempt).await {
            Ok(Response::Refused(Refusal::StaleEpoch { promised, .. })) => Err(Failure::Fenced(promised)),
            Ok(Response::Refused(Refusal::Redo { what })) => Err(Failure::Wrong(what)),
            Ok(Response::Refused(refusal)) => {
                if let (Refusal::BelowFloor { floor, .. }, Some(replay)) = (&refusal, &self.replay) {
                    replay.hear_floor(floor.lsn);
                }
                Err(Failure::Other(refusal.to_string()))
            }
            Ok(response) => operation
                .answer(response, attempt.count)
                .ok_or_else(|| Failure::Other("an answer to another question".into())),
            Err(error) => Err(Failure::Other(error.to_string())),
        }
    }
}

/// Modulo the number of a group's copies, this is the one that a read of the page prefers among equals.
fn affinity(key: PageKey) -> usize {
    (key.block / AFFINITY_BLOCKS) as usize + key.fork.relation.relation as usize
}

/// Counts a read of pages that failed.
fn count_failure(error: &ReadPagesError) {
    let at = match error {
        ReadPagesError::Unreachable { .. } => 0,
        ReadPagesError::Wrong { .. } => 1,
        ReadPagesError::Fenced { .. } => 2,
    };
    READS_FAILED.add(at, 1);
}

enum Failure {
    Fenced(Epoch),
    Wrong(String),
    Other(String),
}

/// A read under way at its read point.
struct UnderWay<'a> {
    points: &'a RefCell<BTreeMap<Lsn, usize>>,
    read_point: Lsn,
}

impl UnderWay<'_> {
    fn begin(points: &RefCell<BTreeMap<Lsn, usize>>, read_point: Lsn) -> UnderWay<'_> {
        *points.borrow_mut().entry(read_point).or_default() += 1;
        UnderWay { points, read_point }
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let mut points = self.points.borrow_mut();
        if let Some(readers) = points.get_mut(&self.read_point) {
            *readers -= 1;
            if *readers == 0 {
                points.remove(&self.read_point);
            }
        }
    }
}

#[cfg(test)]
mod tests;
