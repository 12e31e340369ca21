//! Pages from the volume: which copy is asked, and what happens when it does not answer.
//!
//! Invariant: no read waits for one copy, or for two. A copy that takes long is listened to while further ones are asked, and
//! when all were asked, all are asked again, until one answers or the read's limit is over.

mod asked;
mod list;
mod operation;
mod read_copy;
mod state;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use node_link::Distance;
use timeline::Path;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};
use units::{Epoch, GroupId, Lsn, PageKey, Position, SegmentKind};
use volume::VolumeDescriptor;
use wire_format::{Refusal, Response, SentPage};

use crate::metrics::{PAGE_READ_SECONDS, PAGES_READ, READS_FAILED, READS_UNDER_WAY};
use crate::task::Task;
pub(crate) use asked::Asked;
pub(crate) use operation::{Operation, ReadAttempt};
use operation::{PageRead, RETRY_PAUSE};
pub use read_copy::{CopyFacts, ReadCopy};
pub(crate) use state::ReadSettings;
pub use state::ReadState;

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

/// Reads pages over the connections of one thread.
pub struct PageSource {
    state: Arc<ReadState>,
    /// Of a writer's main thread: what it takes to read its log again.
    pub(crate) history: RefCell<Option<(VolumeDescriptor, Path)>>,
    copies: RefCell<BTreeMap<GroupId, Vec<Rc<ReadCopy>>>>,
}

impl PageSource {
    /// The source of the main thread, which decides which copies are read.
    pub(crate) fn new(state: ReadState, copies: Vec<Rc<ReadCopy>>) -> Rc<PageSource> {
        let source = PageSource::without_copies(Arc::new(state));
        source.set_copies(copies);
        source
    }

    /// The source of a read thread, and the task that gives it the same copies. `connect` supplies that thread's connections.
    pub(crate) fn following(
        state: &Arc<ReadState>,
        connect: impl Fn(Vec<Arc<CopyFacts>>) -> Vec<Rc<ReadCopy>> + 'static,
    ) -> (Rc<PageSource>, Task) {
        let (source, mut named) = (PageSource::without_copies(state.clone()), state.copies.subscribe());
        let follower = source.clone();
        let follow = move |named: &mut watch::Receiver<Vec<Arc<CopyFacts>>>| {
            let all = named.borrow_and_update().clone();
            follower.use_copies(connect(all));
        };
        follow(&mut named);
        let following = Task::spawn(async move {
            while named.changed().await.is_ok() {
                follow(&mut named);
            }
        });
        (source, following)
    }

    fn without_copies(state: Arc<ReadState>) -> Rc<PageSource> {
        Rc::new(PageSource {
            state,
            history: RefCell::default(),
            copies: RefCell::default(),
        })
    }

    /// What it shares with the sources of other threads.
    pub fn state(&self) -> &Arc<ReadState> {
        &self.state
    }

    /// From now on all threads ask these, in the place of those before them. Reads under way go on with whom they have.
    pub(crate) fn set_copies(&self, mut copies: Vec<Rc<ReadCopy>>) {
        copies.retain(|copy| copy.kind == SegmentKind::Full);
        let all = Vec::from_iter(copies.iter().map(|copy| copy.facts.clone()));
        self.state.copies.send_if_modified(|named| {
            let is_same = named.iter().map(Arc::as_ptr).eq(all.iter().map(Arc::as_ptr));
            *named = all;
            !is_same
        });
        self.use_copies(copies);
    }

    fn use_copies(&self, copies: Vec<Rc<ReadCopy>>) {
        let mut by_group: BTreeMap<GroupId, Vec<Rc<ReadCopy>>> = BTreeMap::new();
        for copy in copies {
            by_group.entry(copy.group).or_default().push(copy);
        }
        self.copies.replace(by_group);
    }

    /// Up to where the volume is durable, or a reader's read point.
    pub fn durable(&self) -> Lsn {
        self.state.durable()
    }

    /// `count` pages from `first` on, from a copy that has all log up to `needed`. They may be newer, but only that much is
    /// promised: the copy may lack what is between `needed` and the read point.
    pub async fn read(&self, first: PageKey, count: u32, needed: Lsn) -> Result<Vec<SentPage>, ReadPagesError> {
        let read = self.read_until(Instant::now() + self.state.settings.limit, first, count, needed);
        self.counted(read).await.inspect_err(count_failure)
    }

    /// The same, for pages that nobody has asked for yet. It gives up early: a backend may wait for one of them that can be had.
    pub(crate) async fn read_ahead(
        &self,
        first: PageKey,
        count: u32,
        needed: Lsn,
    ) -> Result<Vec<SentPage>, ReadPagesError> {
        let deadline = Instant::now() + self.state.settings.limit / READ_AHEAD_SHARE;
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
        self.state.pages_read.fetch_add(pages.len() as u64, Ordering::Relaxed);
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
        self.state
            .reach(needed)
            .await
            .map_err(|durable| ReadPagesError::Unreachable {
                key: first,
                needed,
                what: format!("the volume is durable up to {durable} only; is a write quorum missing?"),
            })?;
        let under_way = self.state.begin_read();
        let (group, count) = {
            let catalog = self.state.catalog.read();
            (
                catalog.stripes.group_of(first),
                catalog.stripes.run(first, count).max(1),
            )
        };
        let (mut patience, mut attempts_count, not_fetched) = (PATIENCE, 0, RefCell::new(None));
        loop {
            let Some(needed) = self.state.groups.needed(group, needed) else {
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
                read_point: under_way.read_point,
                patience,
                deadline,
                not_fetched: &not_fetched,
            };
            let what = match self.read_once(operation, &attempt).await {
                Ok(answer) => return Ok(answer),
                Err(Failure::Fenced(epoch)) if self.state.replay.is_some() => {
                    self.state.groups.forget_woken_without_writer();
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
            patience = (2 * patience).min(self.state.settings.limit / 4);
        }
    }

    /// Asks one copy after the other: the next as soon as one refuses, or when those that were asked take long. The first that
    /// answers counts.
    async fn read_once<O: Operation>(&self, operation: &O, attempt: &ReadAttempt<'_>) -> Result<O::Answer, Failure> {
        let mut said = "no segment is connected".to_owned();
        let mut asked = Asked::default();
        let mut candidates = self.candidates(operation, attempt).into_iter();
        let (mut pause, mut has_hedged) = (self.state.settings.hedge.delay, false);
        loop {
            match candidates.next() {
                Some(copy) => {
                    if !asked.is_empty() {
                        operation.note_hedged();
                    }
                    // Both segments of the own zone may be on one silent host, so another zone is always tried soon.
                    let may_share_host = copy.link.distance() == Distance::SameZone && 0 < candidates.len();
                    if !has_hedged || may_share_host {
                        pause = self.state.settings.hedge.delay_for(copy.link.remote_round_trip());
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
        let wanted = Position::new(self.state.epoch(), attempt.read_point);
        let at = self
            .state
            .groups
            .read_point_on(copy.group, copy.segment, wanted, attempt.needed);
        match operation.call(&copy, at, attempt).await {
            Ok(Response::Refused(Refusal::StaleEpoch { promised, .. })) => Err(Failure::Fenced(promised)),
            Ok(Response::Refused(Refusal::Redo { what })) => Err(Failure::Wrong(what)),
            Ok(Response::Refused(refusal)) => {
                if let (Refusal::BelowFloor { floor, .. }, Some(replay)) = (&refusal, &self.state.replay) {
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

#[cfg(test)]
mod tests;
