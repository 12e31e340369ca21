//! Replaces a secondary region's volume with a fork: by seeding, by a catch-up, or by a rewind.
//!
//! The forks' epochs are only reserved, so the caller's epoch remains the latest, and continues to repair the volume and to serve its
//! readers. The caller may cancel at any point, and must do so when the term changes. After a success it begins another epoch.
//!
//! Invariants:
//! - The region's volume is not changed. One commit of the metadata store replaces it.
//! - Log that has diverged is not given up before a clone has it.

mod download;
mod filling;
mod links;
mod region;

use std::time::Duration;

use global_state::report::Transfer;
use global_state::{History, Record};
use tokio::time::{Instant, sleep};
use units::{Epoch, Lsn};
use volume::VolumeDescriptor;
use volume::fork::{Fork, ForkError};
use volume::transfer::{self, Base, Progress, Target};

use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::epoch::patiently;
use crate::fleet::storage_node;
use crate::fork::{Forking, ForkingError, identities};
use crate::metrics::TRANSFER_RESTARTS;
use crate::process::Process;
use filling::{Checkpoint, Failure, Filling, OUTAGE_MAX, RETRY_PAUSE};
pub(crate) use region::{Own, Region};

/// How often the region's knowledge is examined while a step waits for it.
const POLL: Duration = Duration::from_millis(100);

/// One attempt of an epoch to replace the volume.
struct Replacement<'a, D, R> {
    process: &'a Process<'a, D>,
    region: &'a R,
    epoch: Epoch,
    /// The history to which the new volume's log belongs.
    history: History,
    own: Option<Own<'a>>,
    /// The same volume, unless its log has diverged.
    base: Option<Own<'a>>,
}

impl<D: Database> Process<'_, D> {
    /// Seeds the region's first volume, or lets `own` catch up with the primary.
    pub(crate) async fn transfer(&self, region: &impl Region, epoch: Epoch, own: Option<Own<'_>>) -> Result<(), Ended> {
        let Record {
            shared, volume_history, ..
        } = region.record();
        let replacement = Replacement {
            process: self,
            region,
            epoch,
            history: own.map_or(shared.history, |_| volume_history),
            own,
            base: own,
        };
        replacement.transfer(replacement.resume().await?).await
    }

    /// Keeps `own` as a clone, and continues with its log up to `to`. If that state is no longer retained, the region is seeded again.
    pub(crate) async fn rewind(&self, region: &impl Region, epoch: Epoch, own: Own<'_>, to: Lsn) -> Result<(), Ended> {
        keep_surplus(region, own, to).await?;
        let replacement = Replacement {
            process: self,
            region,
            epoch,
            history: region.record().shared.history,
            own: Some(own),
            base: None,
        };
        let resumed = replacement.resume().await?;
        if resumed.is_none() {
            match replacement.fork_at(own, to).await {
                Err(ForkingError::Fork(why @ (ForkError::Folded { .. } | ForkError::Elsewhere(_)))) => {
                    tracing::warn!(%why, "volume.rewind: the region is seeded again");
                }
                forked => return forked.map_err(|error| broken("the rewind", &error)),
            }
        }
        replacement.transfer(resumed).await
    }
}

/// Returns once the agent has cloned the volume.
async fn keep_surplus(region: &impl Region, own: Own<'_>, after: Lsn) -> Result<(), Ended> {
    let volume = own.descriptor.volume;
    region
        .update(|record| record.request_surplus(volume, after, own.end))
        .await?;
    loop {
        let request = region.record().surplus_request;
        if let Some(request) = request.filter(|request| (request.volume, request.through) == (volume, own.end)) {
            region.report(
                None,
                request
                    .problem
                    .map(|why| format!("the surplus commits cannot be cloned: {why}")),
            );
            if request.is_fulfilled {
                return Ok(());
            }
        }
        sleep(POLL).await;
    }
}

impl<'a, D: Database, R: Region> Replacement<'a, D, R> {
    async fn transfer(&self, mut resumed: Option<Filling<'a, D, R>>) -> Result<(), Ended> {
        loop {
            let filling = match resumed.take() {
                Some(filling) => filling,
                None => self.begin().await?,
            };
            match self.complete(&filling).await {
                Ok(()) => return Ok(()),
                Err(Failure::Ended(ended)) => return Err(ended),
                Err(Failure::Restart(why) | Failure::Rejected(why)) => {
                    TRANSFER_RESTARTS.increment();
                    tracing::warn!(why, "transfer.restart");
                    // The old end is still reported, so the primary holds its GC horizon below the next one.
                    filling.wait(why).await;
                }
            }
        }
    }

    /// The transfer that an earlier epoch has left, if it still leads where this one has to go.
    async fn resume(&self) -> Result<Option<Filling<'a, D, R>>, Ended> {
        let Process { control, status, .. } = self.process;
        let Some((plan, checkpoint)) = patiently(status, async || control.unfinished_fork().await).await? else {
            return Ok(None);
        };
        let plan = VolumeDescriptor::parse(&plan).map_err(|error| broken("the plan of the transfer", &error))?;
        let Checkpoint { history, progress } =
            serde_json::from_str(&checkpoint).map_err(|error| broken("the progress of the transfer", &error))?;
        let (bytes, filling) = (progress.bytes, self.filling(plan, progress)?);
        let through = filling.span.through;
        let is_useful =
            self.base_end() == filling.span.label.parent.lsn && through <= history.common_end(&self.history);
        tracing::info!(volume = %filling.plan.volume, %through, bytes, is_useful, "transfer.resume");
        Ok(is_useful.then_some(filling))
    }

    /// Plans a transfer to the primary's durable LSN, and creates its segments.
    async fn begin(&self) -> Result<Filling<'a, D, R>, Ended> {
        let (term, after) = (self.history.current().epoch, self.base_end());
        loop {
            let Some((source, through)) = self
                .region
                .source()
                .filter(|(source, durable)| source.term == term && after < *durable)
            else {
                sleep(POLL).await;
                continue;
            };
            self.region.report(
                Some(Transfer {
                    through,
                    ..Transfer::default()
                }),
                None,
            );
            match self.create(&source.descriptor, through).await {
                Ok(fork) => {
                    tracing::info!(volume = %fork.planned().volume, from = source.region, %after, %through, "transfer.begin");
                    return self.filling(fork.planned().clone(), Progress::of(&fork));
                }
                Err(ForkingError::Fork(why @ ForkError::NoRoom)) => self.region.report(None, Some(why.to_string())),
                // The next epoch has the current members of the region's volume.
                Err(error) => return Err(broken("prepare the transfer", &error)),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn create(&self, source: &VolumeDescriptor, through: Lsn) -> Result<Fork, ForkingError> {
        let nodes = Vec::from_iter(
            self.process
                .control
                .storage()
                .await?
                .nodes
                .iter()
                .filter_map(storage_node),
        );
        let base = match self.base {
            Some(own) => Base::Own(own.descriptor, own.end),
            None => Base::Nothing(
                self.own
                    .map_or(self.process.instance.segments, |own| own.descriptor.segments),
            ),
        };
        let (volume, mut identities) = identities()?;
        let epochs = [self.reserve_epoch().await?, self.reserve_epoch().await?];
        let mut fork = transfer::plan(
            source,
            base,
            &nodes,
            Target {
                volume,
                epochs,
                through,
            },
            &mut identities,
        )?;
        if self.base.is_some() {
            self.forking().inherit(&mut fork).await?;
        } else {
            self.forking().create(&mut fork).await?;
            for (_, member) in fork.unborn() {
                fork.filled(member.segment, D::log_needed_from(through));
            }
        }
        Ok(fork)
    }

    async fn complete(&self, filling: &Filling<'a, D, R>) -> Result<(), Failure> {
        filling.run().await?;
        let (volume, span, began) = (filling.plan.volume, filling.span, Instant::now());
        let noted = self
            .region
            .update(|record| record.plan_seed(volume, self.history.clone()))
            .await;
        noted.map_err(Failure::Ended)?;
        loop {
            let fork = filling.checkpoint.borrow().progress.finish(&filling.plan);
            let fork = fork.map_err(|error| Failure::Restart(error.to_string()))?;
            match self
                .forking()
                .adopt(fork, self.own.map(|own| own.superseded(span.label.parent.lsn)))
                .await
            {
                Ok(_) => break,
                Err(ForkingError::Fork(why)) if began.elapsed() < OUTAGE_MAX => filling.wait(why.to_string()).await,
                Err(ForkingError::Fork(why)) => return Err(Failure::Restart(why.to_string())),
                Err(error) => return Err(Failure::Ended(broken("adopt the transferred volume", &error))),
            }
        }
        tracing::info!(%volume, through = %span.through, bytes = filling.checkpoint.borrow().progress.bytes, "transfer.end");
        Ok(())
    }

    async fn fork_at(&self, own: Own<'_>, to: Lsn) -> Result<(), ForkingError> {
        let cut = own.descriptor.path().map_err(ForkError::from)?.position_of(to);
        let ((volume, mut identities), mut forking) = (identities()?, self.forking());
        let mut fork = Fork::of(
            own.descriptor,
            own.descriptor,
            cut,
            (volume, self.reserve_epoch().await?),
            &mut identities,
        )?;
        forking.inherit(&mut fork).await?;
        forking.adopt(fork, Some(own.superseded(to))).await?;
        tracing::warn!(%volume, from = %own.end, %to, "volume.rewind");
        Ok(())
    }

    fn base_end(&self) -> Lsn {
        self.base.map_or(Lsn::ZERO, |own| own.end)
    }

    fn filling(&self, plan: VolumeDescriptor, progress: Progress) -> Result<Filling<'a, D, R>, Ended> {
        let history = self.history.clone();
        Filling::new(
            self.process,
            self.region,
            self.epoch,
            plan,
            Checkpoint { history, progress },
        )
    }

    fn forking(&self) -> Forking<'a> {
        Forking::new(&self.process.control, &self.process.instance.caller, self.epoch).for_secondary()
    }

    async fn reserve_epoch(&self) -> Result<Epoch, ForkingError> {
        Ok(Epoch::from_raw(self.process.control.reserve_epoch().await?))
    }
}
