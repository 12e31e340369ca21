//! A reader that was named the writer takes the volume, while its server goes on running.
//!
//! It opens the volume like any writer, and its subscription follows that reign like any other: through its own feed the server gets
//! the end of the old log and the reign's first flush. There the engine promotes it.

use std::time::Duration;

use tokio::time::sleep;

use crate::database::{Database, Standby, VolumeEnd};
use crate::ended::Ended;
use crate::pages::PageSource;
use crate::pauses::Stage;
use crate::process::{Held, Process};
use crate::shipping::TICK;

/// The pause between two attempts to open the volume.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Holds the volume and promotes `standby`. `before` is where it has read pages so far.
pub(crate) async fn promote<D: Database>(
    process: &Process<'_, D>,
    standby: &D::Standby,
    before: &PageSource,
) -> Result<(Held, <D::Standby as Standby>::Promotion), Ended> {
    // A new writer has the settings of today. The server reads them while the volume is opened.
    standby.reload()?;
    let (mut held, promotion) = loop {
        let holding = async {
            let volume = process.open_for_promotion().await?;
            process
                .hold(volume, async |end: VolumeEnd<'_>| standby.first_flush(end.opened))
                .await
        };
        match holding.await {
            // The quorum was lost after the agent had checked it. A new server could not start either, and this one serves reads.
            Err(Ended::Broken(why)) if process.stage.get() == Stage::Recovering => {
                tracing::warn!(%why, "reader.promote: it serves reads until the volume can be opened");
                sleep(RETRY_PAUSE).await;
            }
            held => break held?,
        }
    };
    process.status.borrow_mut().activity = format!("promoting {}", D::NAME);
    let promoting = async {
        standby
            .promote(&promotion, held.catalog.clone(), held.source.clone())
            .await?;
        // Such reads need the subscription, which ends with this function.
        while !before.state().is_idle() {
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    };
    // Replay may read any group meanwhile.
    let serving = async {
        let mut ticks = tokio::time::interval(TICK);
        loop {
            held.shipping.go_on(&mut ticks).await?;
            held.shipping.wake_wanted()?;
            held.source.set_copies(held.shipping.copies.reads.clone());
            held.feed.tick(held.shipping.shipper.floor(), || None);
        }
    };
    let limit = Duration::from_millis(process.instance.limits.promotion_ms_max);
    tokio::select! {
        promoted = promoting => promoted,
        broken = serving => broken,
        () = sleep(limit) => Err(Ended::Broken(format!("its promotion takes longer than {limit:?}"))),
    }?;
    held.feed.release(&process.instance.name);
    Ok((held, promotion))
}
