//! Repair: a node takes what its copies have lost at rest from the other copies of their groups.
//!
//! The [`Repairer`] does one thing after the other and asks one peer after the other. It reads and writes the store by itself; its
//! shell asks peers and has segments take steps, and comes back with the outcome.
//!
//! Invariants:
//! - Versions count only from a peer that is complete as far as the loss reaches.
//! - A segment's synced state has the floor of the peers that gave, before their versions are in place.
//! - A segment gets its vote back only when the store knows of no loss.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::time::Duration;

use page_store::{JournalRepair, LostBatch, PageStore, ReadError, Repair};
use segment::{Needs, RepairStep};
use units::{Position, SegmentId};
use wire_format::{EncodedBatch, Member, Refusal, Request, Response};

use crate::segments::Segments;

/// What is repaired.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    /// The journal's file that starts at this offset.
    JournalFile(u64),
    /// A segment's layers, and then its vote.
    Segment(SegmentId),
}

/// What the shell comes back with.
#[derive(Debug)]
pub enum RepairInput {
    /// It has rested.
    Rested,
    /// The peer's answer, or why there is none.
    Answer(Result<Box<Response>, String>),
    /// Whether the segment's step is synced.
    Stepped(bool),
}

/// What the shell does next.
#[derive(Debug)]
pub enum RepairEffect {
    /// Rest for a while.
    Rest,
    /// Ask a peer.
    Ask(Member, Box<Request>),
    /// Have a segment take a step in a group commit.
    Step(SegmentId, RepairStep),
    /// An attempt is over. The repairer repeats one that failed after its pause.
    Ended(Subject, Result<(), RepairError>),
}

/// Why an attempt came to nothing.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    /// The store cannot read or write.
    #[error(transparent)]
    Store(#[from] ReadError),
    /// With what the last one said.
    #[error("no peer can help: {0}")]
    NoPeer(String),
    /// The attempt is out of date.
    #[error("more was found lost meanwhile, the segment is gone, or the journal takes nothing")]
    Overtaken,
    /// Once a synced state says so, the next attempt needs nothing of it.
    #[error("peers no longer keep what is lost: this copy forgoes it, too")]
    Forgone,
}

/// The repairer of one node.
pub struct Repairer {
    retry_pause: Duration,
    /// Bytes of versions asked of a peer at once.
    bytes_max: u32,
    job: Option<(Subject, Job)>,
    not_before: BTreeMap<Subject, Duration>,
}

enum Job {
    Journal(JournalJob),
    Layers(LayersJob),
    /// The segment has its vote again once its step is synced.
    Vote,
}

/// What an attempt has come to.
enum Progress {
    Waits(Box<Job>, RepairEffect),
    Done,
    /// Something else has to be repaired first.
    Postponed,
}

fn wait(job: Job, effect: RepairEffect) -> Result<Progress, RepairError> {
    Ok(Progress::Waits(Box::new(job), effect))
}

impl Repairer {
    /// With nothing begun.
    pub fn new(retry_pause: Duration, bytes_max: u32) -> Repairer {
        Repairer {
            retry_pause,
            bytes_max,
            job: None,
            not_before: BTreeMap::new(),
        }
    }

    /// Takes the outcome of the last effect. It holds what `segments` gives for a moment only, and never while it reads or writes.
    pub fn step<S: Deref<Target = Segments>>(
        &mut self,
        now: Duration,
        input: RepairInput,
        store: &PageStore,
        segments: &impl Fn() -> S,
    ) -> RepairEffect {
        let (subject, progress) = match self.job.take() {
            Some((subject, job)) => (subject, job.go_on(input, store, segments)),
            None => match self.next_subject(now, store, segments) {
                Some(subject) => (subject, self.begin(subject, store, segments)),
                None => return RepairEffect::Rest,
            },
        };
        let effect = match progress {
            Ok(Progress::Waits(job, effect)) => {
                self.job = Some((subject, *job));
                return effect;
            }
            Ok(Progress::Done) => {
                // Others may have waited for this.
                self.not_before.clear();
                return RepairEffect::Ended(subject, Ok(()));
            }
            Ok(Progress::Postponed) => RepairEffect::Rest,
            Err(error) => RepairEffect::Ended(subject, Err(error)),
        };
        self.not_before.insert(subject, now + self.retry_pause);
        effect
    }

    /// The subject that has waited longest: one whose attempts take long and fail keeps no other from its turn.
    fn next_subject<S: Deref<Target = Segments>>(
        &mut self,
        now: Duration,
        store: &PageStore,
        segments: &impl Fn() -> S,
    ) -> Option<Subject> {
        let lacking: Vec<SegmentId> = segments()
            .values()
            .filter(|one| one.is_to_be_repaired())
            .map(|one| one.id())
            .collect();
        let mendable = lacking.into_iter().filter(|segment| store.is_repairable(*segment));
        let files = store.corrupted_journal_files().into_iter().map(Subject::JournalFile);
        let subjects: Vec<Subject> = files.chain(mendable.map(Subject::Segment)).collect();
        self.not_before.retain(|subject, _| subjects.contains(subject));
        let due = subjects
            .into_iter()
            .map(|subject| (self.not_before.get(&subject).copied(), subject));
        due.min().filter(|(at, _)| *at <= Some(now)).map(|(_, subject)| subject)
    }

    fn begin<S: Deref<Target = Segments>>(
        &self,
        subject: Subject,
        store: &PageStore,
        segments: &impl Fn() -> S,
    ) -> Result<Progress, RepairError> {
        match subject {
            Subject::JournalFile(start) => {
                let Some(repair) = store.begin_journal_repair(start)? else {
                    return Ok(Progress::Postponed);
                };
                let job = JournalJob {
                    wanted: repair.lost().collect(),
                    repair,
                    batches: BTreeMap::new(),
                    refusals: Refusals::default(),
                    has_forgone: false,
                };
                job.ask_next(store, segments)
            }
            Subject::Segment(segment) => {
                let Some(repair) = store.begin_repair(segment)? else {
                    return ask_for_vote(segment, store);
                };
                // Not before: what is lost now reaches as far as the segment does now, along the history that it has now.
                let needs = segments().get(&segment).ok_or(RepairError::Overtaken)?.sources();
                let through = repair.needs_through(&needs.path);
                let job = LayersJob {
                    segment,
                    needs: needs.bounded(through),
                    repair,
                    bytes_max: self.bytes_max,
                    floor: Position::ZERO,
                    refusals: Refusals::default(),
                };
                job.ask_next()
            }
        }
    }
}

impl std::fmt::Debug for Repairer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Mender({:?})", self.job.as_ref().map(|(subject, _)| subject))
    }
}

impl Job {
    fn go_on<S: Deref<Target = Segments>>(
        self,
        input: RepairInput,
        store: &PageStore,
        segments: &impl Fn() -> S,
    ) -> Result<Progress, RepairError> {
        match (self, input) {
            (_, RepairInput::Stepped(false)) => Err(RepairError::Overtaken),
            (Job::Journal(mut job), RepairInput::Answer(answer)) => {
                job.take(answer.map(|response| *response));
                job.ask_next(store, segments)
            }
            (Job::Journal(job), RepairInput::Stepped(true)) => job.ask_next(store, segments),
            (Job::Layers(mut job), RepairInput::Answer(answer)) => {
                job.take(answer.map(|response| *response), store)?;
                job.ask_next()
            }
            (Job::Layers(job), RepairInput::Stepped(true)) => match store.end_repair(job.repair)? {
                true => ask_for_vote(job.segment, store),
                false => Err(RepairError::Overtaken),
            },
            (Job::Vote, RepairInput::Stepped(true)) => Ok(Progress::Done),
            (_, input) => unreachable!("{input:?} is not the outcome of the last effect"),
        }
    }
}

fn ask_for_vote(segment: SegmentId, store: &PageStore) -> Result<Progress, RepairError> {
    match store.is_damaged(segment) {
        true => Ok(Progress::Postponed),
        false => wait(Job::Vote, RepairEffect::Step(segment, RepairStep::Repaired)),
    }
}

/// The peers in a row that did not help.
#[derive(Default)]
struct Refusals {
    count: usize,
    last: Option<String>,
    /// One of them knows that no copy needs the batch any more.
    is_collected: bool,
}

impl Refusals {
    fn add(&mut self, answer: Result<Response, String>) {
        self.count += 1;
        self.is_collected |= matches!(answer, Ok(Response::Refused(Refusal::LogCollected { .. })));
        self.last = Some(match answer {
            Ok(Response::Refused(refusal)) => refusal.to_string(),
            Ok(Response::Versions(versions)) => format!("it is complete up to {} only", versions.through),
            Ok(_) => "it does not hold what is lost".to_owned(),
            Err(why) => why,
        });
    }

    fn into_error(self) -> RepairError {
        RepairError::NoPeer(self.last.unwrap_or_else(|| "there is none".to_owned()))
    }
}

/// A node knows what a file of its journal said for as long as it runs, but for the bytes of batches.
struct JournalJob {
    repair: JournalRepair,
    /// The last is asked for next: a segment that forgoes a batch does so with all before it.
    wanted: Vec<LostBatch>,
    batches: BTreeMap<LostBatch, EncodedBatch>,
    refusals: Refusals,
    has_forgone: bool,
}

impl JournalJob {
    fn take(&mut self, mut answer: Result<Response, String>) {
        let lost = *self.wanted.last().expect("it was asked for");
        if let Ok(Response::Batches(given)) = &mut answer
            && let Some(batch) = given.drain(..).find(|batch| batch.position() == lost.position)
        {
            self.batches.insert(lost, batch);
            return self.pass();
        }
        self.refusals.add(answer);
    }

    fn pass(&mut self) {
        self.wanted.pop();
        self.refusals = Refusals::default();
    }

    fn ask_next<S: Deref<Target = Segments>>(
        mut self,
        store: &PageStore,
        segments: &impl Fn() -> S,
    ) -> Result<Progress, RepairError> {
        while let Some(lost) = self.wanted.last().copied() {
            let sources = segments()
                .get(&lost.segment)
                .filter(|one| one.claims(lost.position))
                .map(|one| one.sources());
            let Some(sources) = sources else {
                self.pass();
                continue;
            };
            let effect = match sources.peers.get(self.refusals.count) {
                Some(peer) => RepairEffect::Ask(peer.clone(), sources.batch_of(peer, lost.position).into()),
                None if self.refusals.is_collected && self.repair.is_replaceable(lost) => {
                    self.pass();
                    continue;
                }
                None if self.refusals.is_collected => {
                    self.pass();
                    self.has_forgone = true;
                    RepairEffect::Step(lost.segment, RepairStep::Forgo(lost.position))
                }
                None => return Err(self.refusals.into_error()),
            };
            return wait(Job::Journal(self), effect);
        }
        if self.has_forgone {
            return Err(RepairError::Forgone);
        }
        store.end_journal_repair(self.repair, &self.batches)?;
        Ok(Progress::Done)
    }
}

struct LayersJob {
    segment: SegmentId,
    /// Its first peer is asked, for as long as that gives.
    needs: Needs,
    repair: Repair,
    bytes_max: u32,
    /// The highest of the peers that gave.
    floor: Position,
    refusals: Refusals,
}

impl LayersJob {
    fn take(&mut self, answer: Result<Response, String>, store: &PageStore) -> Result<(), ReadError> {
        match answer {
            Ok(Response::Versions(versions)) if self.needs.through <= versions.through.lsn => {
                self.refusals = Refusals::default();
                if self.floor.lsn < versions.floor.lsn {
                    self.floor = versions.floor;
                }
                store.repair(&mut self.repair, &versions)?;
            }
            other => {
                self.refusals.add(other);
                self.needs.peers.rotate_left(1);
            }
        }
        Ok(())
    }

    fn ask_next(self) -> Result<Progress, RepairError> {
        let effect = match self.repair.wants() {
            None => RepairEffect::Step(self.segment, RepairStep::LackBelow(self.floor)),
            Some(_) if self.refusals.count == self.needs.peers.len() => return Err(self.refusals.into_error()),
            Some(from) => {
                let peer = &self.needs.peers[0];
                RepairEffect::Ask(peer.clone(), self.needs.versions_of(peer, from, self.bytes_max).into())
            }
        };
        wait(Job::Layers(self), effect)
    }
}
