//! A reign without a server. The instance of a stopped cluster holds the volume all the same: it replaces copies, and knows where the
//! log ends. It writes nothing, and leaves the floor where it is.

use tokio::sync::watch;
use volume::Shipper;
use volume::stripes::Stripes;

use crate::database::Database;
use crate::ended::{Ended, broken};
use crate::feed::Feed;
use crate::holding::Growth;
use crate::pauses::Stage;
use crate::process::Process;
use crate::shipping::{Shipping, TICK};
use crate::status::InstanceState;

/// A keeper has no commit to hurry for, and there may be fifty of them.
const TICKS_AT_ONCE: u32 = 10;

impl<D: Database> Process<'_, D> {
    /// Runs one such reign to its end.
    pub(crate) async fn keep(&self, mut stop: watch::Receiver<bool>) -> Ended {
        self.stage.set(Stage::Recovering);
        tokio::select! {
            Err(ended) = self.hold_without_server() => ended,
            _ = stop.wait_for(|stop| *stop) => Ended::Stopped,
        }
    }

    async fn hold_without_server(&self) -> Result<!, Ended> {
        self.choose_volume(|| Ok(())).await?;
        let (opened, copies, mut holding) = self.open_as_primary(|| Ok(())).await?;
        // Empty ones: they want no other group.
        let mut stripes = Stripes::new(opened.descriptor.geometry(), opened.descriptor.groups.len());
        let mut shipping = Shipping::new(Shipper::of(opened, self.instance.limits.of_shipper()), copies)?;
        let feed = Feed::start(
            self.instance,
            holding.holder.descriptor(),
            shipping.groups.clone(),
            shipping.durable(),
        );
        let feed = feed.map_err(|error| broken("listen for forks", &error))?;
        let mut ticks = tokio::time::interval(TICKS_AT_ONCE * TICK);
        loop {
            shipping.go_on(&mut ticks).await?;
            self.yield_to_backtrack(&feed)?;
            if !self.mesh.permits_writing() {
                return Err(Ended::Reassigned);
            }
            let is_amended = holding.tick(&mut stripes, &mut shipping, Growth::WhenFull)?;
            self.mesh
                .note_volume(holding.holder.descriptor(), is_amended, &shipping);
            let status = &mut *self.status.borrow_mut();
            holding.tell(status);
            status.state = InstanceState::Stopped;
            status.activity = "the cluster is stopped; its volume is still maintained".to_owned();
            status.epoch = Some(shipping.shipper.epoch().raw());
            status.durable_lsn = Some(shipping.shipper.durable().to_string());
            status.retention_seconds = holding.holder.descriptor().retention_seconds;
        }
    }
}
