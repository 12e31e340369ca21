//! Fills the segments of a planned fork, several groups at a time.
//!
//! A group is copied in passes, each of which covers a range of keys and becomes one layer. A checkpoint follows each pass.
//!
//! Invariant: every checkpoint is true by itself, so it does not matter which of two concurrent ones the store keeps.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use global_state::History;
use global_state::report::Transfer;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use units::{Epoch, GroupId, Lsn, SegmentId};
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;
use volume::transfer::{Cursor, Progress};
use wire_format::message::{VersionCursor, Versions};
use wire_format::{Request, Response};

use super::download::{Download, DownloadError, GroupDownload, Span};
use super::links::Links;
use super::region::Region;
use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::epoch::patiently;
use crate::fleet::is_short_of_room;
use crate::global::source::Source;
use crate::process::Process;
use crate::state::said;

/// A pass ends after this time, which bounds the work that a crash loses.
const PASS_TIME: Duration = Duration::from_secs(10);
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// If too few of the planned segments are available for this long, the fork is planned again.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(600);

/// What the metadata store keeps with the plan, so that any later epoch can continue.
#[derive(Serialize, Deserialize)]
pub(super) struct Checkpoint {
    /// The history to which the copied log belongs.
    pub(super) history: History,
    pub(super) progress: Progress,
}

/// Why a step of a transfer has failed.
pub(super) enum Failure {
    /// Too few local segments have accepted a part. The pass is repeated.
    Rejected(String),
    /// The plan cannot be completed.
    Restart(String),
    /// The epoch cannot continue.
    Ended(Ended),
}

/// A transfer whose segments exist.
pub(super) struct Filling<'a, D, R> {
    process: &'a Process<'a, D>,
    region: &'a R,
    epoch: Epoch,
    pub(super) plan: VolumeDescriptor,
    pub(super) span: Span,
    pub(super) checkpoint: RefCell<Checkpoint>,
    download: Download,
    links: Links,
    /// Includes the passes that are not durable yet.
    bytes: Cell<u64>,
}

/// What a group's segments have received since its last checkpoint.
struct Pass {
    began: Instant,
    next: VersionCursor,
    bytes: u64,
    floor: Lsn,
}

impl Pass {
    fn new() -> Pass {
        Pass {
            began: Instant::now(),
            next: VersionCursor::default(),
            bytes: 0,
            floor: Lsn::ZERO,
        }
    }
}

impl<'a, D: Database, R: Region> Filling<'a, D, R> {
    pub(super) fn new(
        process: &'a Process<'a, D>,
        region: &'a R,
        epoch: Epoch,
        plan: VolumeDescriptor,
        checkpoint: Checkpoint,
    ) -> Result<Self, Ended> {
        let path = plan
            .path()
            .map_err(|error| broken("the plan of the transfer", &error))?;
        let &[.., label, last] = path.branches() else {
            return Err(Ended::Broken(
                "the plan of the transfer has only one timeline".to_owned(),
            ));
        };
        let span = Span {
            label,
            through: last.parent.lsn,
            floor_max: D::log_needed_from(last.parent.lsn),
        };
        Ok(Filling {
            process,
            region,
            epoch,
            plan,
            span,
            bytes: Cell::new(checkpoint.progress.bytes),
            checkpoint: RefCell::new(checkpoint),
            download: Download::new(span, process.instance.transfer_rate.clone()),
            links: Links::default(),
        })
    }

    /// Copies what remains, four groups at a time.
    pub(super) async fn run(&self) -> Result<(), Failure> {
        self.report(None);
        self.save().await?;
        let remaining = RefCell::new(self.checkpoint.borrow().progress.remaining(&self.plan).into_iter());
        let work = async || {
            for group in std::iter::from_fn(|| remaining.borrow_mut().next()) {
                self.copy_group(&self.plan.groups[group as usize]).await?;
            }
            Ok::<(), Failure>(())
        };
        tokio::try_join!(work(), work(), work(), work())?;
        self.save().await
    }

    pub(super) fn report(&self, problem: Option<String>) {
        let (bytes, expected) = (
            self.bytes.get(),
            self.checkpoint.borrow().progress.bytes_expected(&self.plan),
        );
        let transfer = Transfer {
            through: self.span.through,
            bytes,
            bytes_expected: expected.max(bytes),
        };
        self.region.report(Some(transfer), problem);
    }

    async fn copy_group(&self, group: &GroupDescriptor) -> Result<(), Failure> {
        let begin_pass = || self.checkpoint.borrow_mut().progress.begin_pass(group.group);
        let (mut from, mut failing_since, id) = (begin_pass(), None, GroupId::from_raw(group.group));
        let Some(download) = self
            .ask_source(async |source| self.download.open(source, id).await)
            .await?
        else {
            let progress = &mut self.checkpoint.borrow_mut().progress;
            progress.note_group_size(0);
            progress.end_pass(group.group, None, 0, Lsn::ZERO);
            return Ok(());
        };
        loop {
            let why = match self.copy_passes(group, &download, &from).await {
                Err(Failure::Rejected(why)) => why,
                outcome => return outcome,
            };
            if std::mem::replace(&mut from, begin_pass()) != from {
                failing_since = None;
            }
            if OUTAGE_MAX < failing_since.get_or_insert_with(Instant::now).elapsed() {
                return Err(Failure::Restart(why));
            }
            self.wait(why).await;
        }
    }

    /// Each part is stored while the next one is downloaded.
    async fn copy_passes(
        &self,
        group: &GroupDescriptor,
        download: &GroupDownload,
        from: &Cursor,
    ) -> Result<(), Failure> {
        let fetch = async |from: Option<Cursor>| match from {
            Some(from) => self
                .ask_source(async |source| self.download.part(source, download, &from).await)
                .await
                .map(Some),
            None => Ok(None),
        };
        let (mut pass, mut fetched) = (Pass::new(), fetch(Some(from.clone())).await?);
        if let Some(first) = fetched.as_ref().filter(|_| *from == Cursor::default()) {
            let bytes = first.bytes_expected.max(first.content.len() as u64);
            self.checkpoint.borrow_mut().progress.note_group_size(bytes);
        }
        while let Some(part) = fetched {
            let next = part.next.as_ref().map(Cursor::of);
            ((), fetched) = tokio::try_join!(self.store(group, &mut pass, part), fetch(next))?;
        }
        Ok(())
    }

    async fn store(&self, group: &GroupDescriptor, pass: &mut Pass, mut part: Versions) -> Result<(), Failure> {
        while is_short_of_room(&self.process.watch.registry.borrow(), &self.plan) {
            self.wait("the disk of a storage node is nearly full".to_owned()).await;
        }
        let (cursor, bytes) = (part.next.as_ref().map(Cursor::of), part.content.len() as u64);
        part.next.take_if(|_| PASS_TIME <= pass.began.elapsed());
        let (failed, reasons): (Vec<_>, Vec<_>) = self.distribute(group, &pass.next, &part).await.into_iter().unzip();
        if !failed.is_empty() {
            let (number, why) = (group.group, reasons.join("; "));
            if !self.checkpoint.borrow_mut().progress.leave_out(group, &failed) {
                self.bytes.update(|total| total - pass.bytes);
                return Err(Failure::Rejected(format!(
                    "too few segments of protection group {number} accept the data ({why})"
                )));
            }
            tracing::warn!(
                group = number,
                why,
                "transfer.fill: these segments are repaired from their peers later"
            );
        }
        self.bytes.update(|total| total + bytes);
        self.report(None);
        pass.bytes += bytes;
        // Below the span, the versions are the region's own.
        if self.span.label.parent.lsn < part.floor.lsn {
            pass.floor = pass.floor.max(part.floor.lsn);
        }
        if let Some(next) = part.next {
            pass.next = next;
            return Ok(());
        }
        let Pass { bytes, floor, .. } = std::mem::replace(pass, Pass::new());
        self.checkpoint
            .borrow_mut()
            .progress
            .end_pass(group.group, cursor, bytes, floor);
        self.save().await
    }

    /// Sends a part to the group's segments, and returns those that have failed, with the reasons.
    async fn distribute(
        &self,
        group: &GroupDescriptor,
        from: &VersionCursor,
        part: &Versions,
    ) -> BTreeMap<SegmentId, String> {
        let mut calls = JoinSet::new();
        for member in self.checkpoint.borrow().progress.recipients(group) {
            let (links, caller, member) = (self.links.clone(), self.process.instance.caller.clone(), member.clone());
            let request = Request::FillSegment {
                segment: member.segment,
                from: from.clone(),
                versions: part.clone().into(),
            };
            calls.spawn_local(async move {
                match links.call(&caller, &member, request).await {
                    Ok(Response::SegmentFilled) => None,
                    Ok(other) => Some((member.segment, said(other))),
                    Err(why) => Some((member.segment, why)),
                }
            });
        }
        calls.join_all().await.into_iter().flatten().collect()
    }

    /// Repeats a request with the latest source until it succeeds.
    async fn ask_source<T>(&self, ask: impl AsyncFn(&Source) -> Result<T, DownloadError>) -> Result<T, Failure> {
        let term = self.checkpoint.borrow().history.current().clone();
        loop {
            let why = match self.region.source().filter(|(source, _)| source.term == term.epoch) {
                None => format!("the region {} is unreachable", term.primary),
                Some((source, _)) => match ask(&source).await {
                    Ok(answer) => return Ok(answer),
                    Err(DownloadError::Unavailable(why)) => why,
                    Err(DownloadError::Overtaken) => {
                        return Err(Failure::Restart(format!(
                            "the GC horizon of {} has passed {}",
                            term.primary, self.span.through
                        )));
                    }
                },
            };
            self.wait(why).await;
        }
    }

    pub(super) async fn wait(&self, problem: String) {
        tracing::debug!(problem, "transfer.wait");
        self.report(Some(problem));
        sleep(RETRY_PAUSE).await;
    }

    async fn save(&self) -> Result<(), Failure> {
        let text = serde_json::to_string(&self.checkpoint).expect("a checkpoint has only strings, numbers and lists");
        let save = async || {
            self.process
                .control
                .set_fork_progress(self.epoch.raw(), text.clone())
                .await
        };
        patiently(&self.process.status, save).await.map_err(Failure::Ended)
    }
}
