//! Finds out what an epoch has to do, and does it unless that is to write.
//!
//! Invariant: a member's epoch appends nothing before the result of [`Record::begin`] is stored on condition of that epoch.

use std::cell::RefCell;

use global_state::report::{State, Transfer};
use global_state::{Duty, Opened, Record};
use units::{Epoch, Lsn};
use volume::{FirstStart, ForkKind, VolumeDescriptor};
use wire_format::{Request, Response};

use super::receiver::Receiver;
use super::source::{LatestSource, Source};
use super::transfer::{Own, Region};
use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::epoch::{self, patiently};
use crate::metadata::Metadata;
use crate::pages::ReadCopy;
use crate::process::{OpenVolume, Process};
use crate::state::said;
use crate::status::Role;

/// The region as a transfer or a rewind sees it.
struct Replacing<'a, D> {
    process: &'a Process<'a, D>,
    epoch: Epoch,
    state: State,
    source: LatestSource,
    /// The last record, for the moment between its deletion and the cancellation of the transfer.
    record: RefCell<Record>,
}

impl<D: Database> Process<'_, D> {
    /// Opens the volume of a standalone cluster or of a primary. In any other region, this runs the whole epoch and returns its end.
    /// `check` precedes a success, if possible before an epoch is taken.
    pub(crate) async fn open_as_primary(&self, check: impl Fn() -> Result<(), Ended>) -> Result<OpenVolume, Ended> {
        patiently(&self.status, async || self.mesh.refresh().await).await?;
        let is_secondary = self.mesh.record().is_some_and(|record| !record.is_primary());
        self.status.borrow_mut().is_receiver = is_secondary;
        if is_secondary
            && patiently(&self.status, async || self.control.read().await)
                .await?
                .descriptor
                .is_none()
        {
            Box::pin(self.seed()).await?;
            return Err(Ended::Reassigned);
        }
        let expects_to_write = self
            .mesh
            .record()
            .is_none_or(|record| record.is_primary() && record.intent.is_none());
        if expects_to_write {
            check()?;
        }
        let (volume, ()) = tokio::join!(self.open(), self.mesh.first_contact());
        let volume = volume?;
        match self.decide(&volume).await? {
            None if expects_to_write => Ok(volume),
            None => check().map(|()| volume),
            Some((duty, opened)) => {
                Box::pin(self.perform(&duty, opened, volume)).await?;
                Err(Ended::Reassigned)
            }
        }
    }

    /// Opens the volume for a reader that was named the writer, unless this region does not write.
    pub(crate) async fn open_for_promotion(&self) -> Result<OpenVolume, Ended> {
        let volume = self.open().await?;
        self.decide(&volume)
            .await?
            .map_or(Ok(volume), |_| Err(Ended::Reassigned))
    }

    /// Returns the epoch's duty, unless it writes.
    async fn decide(&self, volume: &OpenVolume) -> Result<Option<(Duty, Opened)>, Ended> {
        patiently(&self.status, async || self.mesh.refresh().await).await?;
        if self.mesh.is_member() {
            let opened = self.describe(volume).await?;
            let first_start = volume.0.descriptor.first_start;
            let stops_jobs = first_start.is_some_and(|first_start| first_start.kind != ForkKind::Takeover);
            let begin = |record: &mut Option<Record>| {
                let duty = record.as_mut()?.begin(opened);
                let may_write = |record: &Record| stops_jobs || record.shared.active_members().next().is_none();
                record.take_if(|record| duty == Duty::Detach && may_write(record));
                Some((duty, record.as_ref()?.volume_history.current().epoch))
            };
            self.mesh.crash_point("duty-recovered");
            let begun = patiently(&self.status, async || self.mesh.update(Some(opened.epoch), begin).await).await?;
            self.mesh.crash_point("duty-stored");
            if let Some((duty, term)) = begun {
                tracing::info!(?duty, %term, epoch = %opened.epoch, end = %opened.end, "global.duty");
                self.mesh.note_opened(term, opened);
                if duty != Duty::Write {
                    return Ok(Some((duty, opened)));
                }
            }
            // An unfinished transfer is of no use any more.
            let why = "the cluster is part of a global database";
            patiently(&self.status, async || {
                self.control.abandon_fork(opened.epoch.raw(), why.to_owned()).await
            })
            .await?;
        }
        self.status.borrow_mut().is_receiver = false;
        Ok(None)
    }

    async fn describe(&self, (recovered, copies, _): &OpenVolume) -> Result<Opened, Ended> {
        let (reader, epoch, end) = (
            self.reader_at_end(recovered, copies),
            recovered.path.epoch(),
            recovered.branch,
        );
        let request = |copy: &ReadCopy| Request::ReadFlushHeader {
            segment: copy.segment,
            epoch,
            at: end,
        };
        let written_at_us = reader.ask("the last flush", request, |response| match response {
            Response::FlushHeader { written_at_us, .. } => Ok(written_at_us),
            other => Err(said(other)),
        });
        let written_at_us = written_at_us
            .await
            .map_err(|error| broken("the end of the log", &error))?;
        Ok(Opened {
            volume: recovered.descriptor.volume,
            epoch,
            end,
            written_at_us,
        })
    }

    /// Returns when the duty is done, or the record has changed it.
    async fn perform(&self, duty: &Duty, opened: Opened, volume: OpenVolume) -> Result<(), Ended> {
        let rank = self.mesh.record().map(|record| record.shared.history.rank());
        let continues = |record: &Record| match duty {
            Duty::Rewind(_) => Some(record.shared.history.rank()) == rank && record.clone().begin(opened) == *duty,
            _ => record.permits(duty),
        };
        let performing = async {
            match duty {
                Duty::Write => unreachable!("this duty runs a writer"),
                Duty::Detach => self.prepare_detachment(opened.epoch, &volume.0.descriptor).await,
                Duty::SkipEpochs(through) => {
                    patiently(&self.status, async || self.control.skip_epochs(through.raw()).await).await
                }
                Duty::HandOver(to) => tokio::select! {
                    done = self.hand_over(to, opened) => done,
                    Err(ended) = async { Receiver::start(self, volume).await?.maintain().await } => Err(ended),
                },
                Duty::Rewind(to) => {
                    self.replace(Receiver::start(self, volume).await?, opened.epoch, Some(*to))
                        .await
                }
                Duty::Receive => {
                    let mut receiver = Receiver::start(self, volume).await?;
                    self.database.release_memory();
                    receiver.stream().await?;
                    self.replace(receiver, opened.epoch, None).await
                }
            }
        };
        tokio::select! {
            biased;
            () = self.until_record_ends(continues), if !matches!(duty, Duty::SkipEpochs(_) | Duty::Detach) => Ok(()),
            done = performing => done,
        }
    }

    /// Makes the next server turn off the subscriptions and the replication, which the global database's primary continues to run.
    async fn prepare_detachment(&self, epoch: Epoch, descriptor: &VolumeDescriptor) -> Result<(), Ended> {
        let first_start = Some(FirstStart {
            kind: ForkKind::Detachment,
            ..FirstStart::default()
        });
        let next = VolumeDescriptor {
            first_start,
            ..descriptor.clone()
        };
        // Only the holder of the epoch changes the descriptor, and the swap fails in a later epoch.
        let revision = patiently(&self.status, async || self.control.read().await)
            .await?
            .revision;
        let is_stored = Metadata::new(&self.control, epoch, revision).swap(&next).await;
        is_stored.then_some(()).ok_or(Ended::Reassigned)
    }

    /// Lets the volume catch up, or rewinds it. Its repairs and its readers continue meanwhile.
    async fn replace(&self, mut receiver: Receiver<'_, D>, epoch: Epoch, rewind_to: Option<Lsn>) -> Result<(), Ended> {
        let region = self.replacing(epoch, rewind_to.map_or(State::CatchingUp, |_| State::Rewinding))?;
        let (descriptor, end) = receiver.volume();
        let own = Own {
            descriptor: &descriptor,
            end,
        };
        let replacing = async {
            match rewind_to {
                Some(to) => self.rewind(&region, epoch, own, to).await,
                None => self.transfer(&region, epoch, Some(own)).await,
            }
        };
        tokio::select! {
            done = replacing => done,
            Err(ended) = receiver.maintain() => Err(ended),
        }
    }

    async fn seed(&self) -> Result<(), Ended> {
        self.status.borrow_mut().role = Some(Role::Writer);
        if self.mesh.record().is_some_and(|record| record.is_removed()) {
            let failure =
                "the cluster was removed from its global database before it had a volume\nhint:  remove the cluster";
            self.status.borrow_mut().failure = Some(failure.to_owned());
            return std::future::pending().await;
        }
        if self.mesh.record().is_some_and(|record| record.awaits_backup) {
            let problem =
                "it waits for `borealis global join` to restore the backup; repeat that command if it was interrupted";
            self.mesh.note_state(State::Seeding, Some(problem.to_owned()));
            self.until_record_ends(|record| record.awaits_backup && !record.is_removed())
                .await;
            return Ok(());
        }
        let taken = epoch::take(self.instance, &self.control, &self.status).await?;
        if taken.descriptor.is_some() {
            return Ok(());
        }
        let region = self.replacing(Epoch::from_raw(taken.epoch), State::Seeding)?;
        let rank = region.record().shared.history.rank();
        tokio::select! {
            biased;
            () = self.until_record_ends(|record| !record.is_removed() && record.shared.history.rank() == rank) => Ok(()),
            done = self.transfer(&region, region.epoch, None) => done,
        }
    }

    async fn until_record_ends(&self, continues: impl Fn(&Record) -> bool) {
        self.mesh
            .until(|| {
                self.mesh
                    .record()
                    .is_none_or(|record| !continues(&record))
                    .then_some(())
            })
            .await;
    }

    fn replacing(&self, epoch: Epoch, state: State) -> Result<Replacing<'_, D>, Ended> {
        let record = RefCell::new(self.mesh.record().ok_or(Ended::Reassigned)?.clone());
        self.mesh.note_state(state, None);
        Ok(Replacing {
            process: self,
            epoch,
            state,
            source: LatestSource::default(),
            record,
        })
    }
}

impl<D> Region for Replacing<'_, D> {
    fn source(&self) -> Option<(Source, Lsn)> {
        let Process { mesh, instance, .. } = self.process;
        let source = self.source.get(mesh, &instance.caller)?;
        let report = mesh
            .report_of(&source.region)
            .filter(|report| report.term == source.term);
        Some((
            Source::clone(&source),
            report.map_or(Lsn::ZERO, |report| report.durable),
        ))
    }

    fn report(&self, transfer: Option<Transfer>, problem: Option<String>) {
        self.process.mesh.note_transfer(transfer);
        self.process.mesh.note_state(self.state, problem);
    }

    fn record(&self) -> Record {
        if let Some(record) = self.process.mesh.record() {
            self.record.replace(record.clone());
        }
        self.record.borrow().clone()
    }

    async fn update(&self, change: impl Fn(&mut Record)) -> Result<(), Ended> {
        let Process { mesh, status, .. } = self.process;
        let change = |record: &mut Option<Record>| record.as_mut().map(&change).ok_or(Ended::Reassigned);
        patiently(status, async || mesh.update(Some(self.epoch), change).await).await?
    }
}
