//! A backtrack: the cluster leaves its volume for a fork of it, or of one that it has left before.
//!
//! The order stands in the metadata store. A writer that finds it ends its reign, and carries it out before the next one: it opens the
//! volume, so that its end is recovered and recorded, and makes the fork. One change of the store then adopts the fork, keeps the
//! volume as a left one, and fulfils the order. Whatever dies before that leaves the order, and a plan that the next attempt discards.

use std::time::Duration;

use metadata_store::message::{Abandonment, Backtrack};
use units::{Epoch, Lsn, Position};
use volume::VolumeDescriptor;

use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::epoch::patiently;
use crate::feed::Feed;
use crate::fork::{Forking, ForkingError};
use crate::process::Process;
use crate::system::now_us;

/// How often an instance whose server does not start looks for a backtrack.
const ORDER_POLL: Duration = Duration::from_millis(500);

impl<D: Database> Process<'_, D> {
    /// Settles which volume the next epoch opens. One of several writers disturbs no other unless it passes the `check`.
    pub(crate) async fn choose_volume(&self, check: impl Fn() -> Result<(), Ended>) -> Result<(), Ended> {
        let is_named = self.instance.group.as_ref().is_none_or(|group| group.is_first());
        if is_named {
            crate::epoch::claim(self.instance, &self.control, &self.status).await?;
            self.settle_backtrack().await?;
        }
        let Some(group) = &self.instance.group else {
            return Ok(());
        };
        check()?;
        if is_named
            && patiently(&self.status, async || self.control.read().await)
                .await?
                .descriptor
                .is_none()
        {
            // The group begins with the volume that this creates.
            Box::pin(self.open()).await?;
        }
        self.status.borrow_mut().failure = None;
        self.watch.control.replace(group.enter(&self.status).await?);
        Ok(())
    }

    /// Ends the reign if a backtrack is ordered, or if the group of several writers requires that.
    pub(crate) fn yield_to_backtrack(&self, feed: &Feed) -> Result<(), Ended> {
        self.watch.note_pins(feed.pins_count());
        self.instance.group.iter().try_for_each(|group| group.check())?;
        if self.is_backtrack_ordered() {
            Err(Ended::Backtracked)
        } else {
            Ok(())
        }
    }

    /// Returns when a backtrack is ordered, which may repair a server that does not start.
    pub(crate) async fn backtrack_ordered(&self) {
        if let Some(group) = &self.instance.group {
            return group.wakeup().await;
        }
        loop {
            tokio::time::sleep(ORDER_POLL).await;
            if self.is_backtrack_ordered() {
                return;
            }
        }
    }

    fn is_backtrack_ordered(&self) -> bool {
        Some(self.settled_backtrack.get()) < self.watch.backtrack.get()
    }

    /// Carries out the order for a backtrack, or refuses it, if there is one.
    async fn settle_backtrack(&self) -> Result<(), Ended> {
        let stored = patiently(&self.status, async || self.control.read().await).await?;
        let Some(order) = stored.backtrack else {
            // The report may be of an order that another writer has settled.
            let reported = self.watch.backtrack.get().unwrap_or(0);
            self.settled_backtrack.update(|settled| settled.max(reported));
            return Ok(());
        };
        self.status.borrow_mut().failure = None;
        if let Some(major) = order.upgrade_to {
            return Box::pin(self.settle_upgrade(&order, major)).await;
        }
        // The holding renews the read lease, so that the writer does not seem silent during the fork.
        let (opened, copies, _holding) = self.open().await?;
        let (_, catalog) = self.read_end(&opened, &copies).await?;
        drop(copies);
        let identifier_counter = D::identifier_counter(&opened, &catalog)?;
        self.status.borrow_mut().activity = "backtracking to the recovery target".to_owned();
        let histories = patiently(&self.status, async || self.control.histories().await).await?;
        if histories.present.backtrack.as_ref() != Some(&order) {
            return Err(Ended::Broken("another writer has completed the backtrack".to_owned()));
        }
        let left = histories
            .left
            .iter()
            .map(|left| VolumeDescriptor::parse(&left.descriptor));
        let mut volumes = left
            .collect::<Result<Vec<_>, _>>()
            .map_err(|error| broken("an abandoned volume", &error))?;
        volumes.push(opened.descriptor.clone());
        let leaving = Abandonment {
            at_us: now_us().unsigned_abs(),
            end: opened.branch.raw(),
            to: order.lsn,
            is_superseded: false,
            upgrade_epoch: None,
        };
        self.fork_for(&order, &volumes, &opened.descriptor, leaving, identifier_counter)
            .await?;
        self.settled_backtrack.set(order.number);
        Ok(())
    }

    async fn fork_for(
        &self,
        order: &Backtrack,
        volumes: &[VolumeDescriptor],
        present: &VolumeDescriptor,
        leaving: Abandonment,
        identifier_counter: u32,
    ) -> Result<(), Ended> {
        let cut = Position::new(Epoch::from_raw(order.epoch), Lsn::from_raw(order.lsn));
        let source = volumes.iter().find(|volume| volume.volume.to_string() == order.volume);
        // An epoch of its own: the volume that is left has a timeline of the last one.
        let epoch = crate::epoch::take(self.instance, &self.control, &self.status)
            .await?
            .epoch;
        let mut forking = Forking::new(&self.control, &self.instance.caller, Epoch::from_raw(epoch))
            .for_backtrack(identifier_counter);
        patiently(&self.status, async || self.mesh.refresh().await).await?;
        let why = match source {
            _ if self.mesh.is_member() => "the cluster is part of a global database".to_owned(),
            None => "that timeline is no longer retained".to_owned(),
            Some(source) => match forking.share(source, present, cut, Some(leaving)).await {
                Ok(fork) => {
                    tracing::warn!(left = %present.volume, volume = %fork.volume, %cut, "volume.backtrack");
                    return Ok(());
                }
                Err(ForkingError::Fork(why)) => why.to_string(),
                Err(error) => return Err(broken("the backtrack", &error)),
            },
        };
        tracing::error!(%why, "volume.backtrack: the backtrack is refused, and the cluster continues on its current timeline");
        let refused = self.control.abandon_fork(epoch, why).await;
        refused.map_err(|error| broken("refuse the backtrack", &error))
    }
}
