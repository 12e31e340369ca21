//! What a reader knows about the global database of its cluster.

use std::time::Duration;

use tokio::time::sleep;

use super::Subscription;
use crate::mesh;
use crate::system::now_us;

/// How often a reader checks whether its cluster has become a member, or tries to reach the epoch holder.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

impl Subscription<'_> {
    /// Copies the view of whichever instance holds the epoch. The last view stays while there is none.
    pub(super) async fn follow_regions(&self) -> ! {
        let (instance, mut writers) = (self.instance, self.writer.subscribe());
        loop {
            let holder = writers
                .borrow_and_update()
                .clone()
                .filter(|writer| *writer != instance.name);
            let is_member = instance.topology.global.borrow().is_some()
                || instance.site.as_ref().is_some_and(|site| site.is_member());
            let watching = async {
                if let Some(holder) = holder.filter(|_| is_member) {
                    let Err(error) = mesh::socket::watch(&instance.global_socket(&holder), &instance.topology).await;
                    tracing::debug!(%error, "global.watch");
                    for region in instance
                        .topology
                        .global
                        .borrow_mut()
                        .iter_mut()
                        .flat_map(|view| view.regions.values_mut())
                    {
                        (region.is_reachable, region.lag_ms) = (false, None);
                    }
                }
                sleep(RETRY_PAUSE).await;
            };
            tokio::select! {
                () = watching => {}
                Ok(()) = writers.changed() => {}
            }
        }
    }

    /// In a global database, stored log may bear another region's time. It is at least as old as the flush that was fed after it.
    pub(crate) fn local_time_of_stored_log(&self) -> Option<u64> {
        let next = self.flushes.borrow().front().map(|flush| flush.written_at_us);
        let is_member = self.instance.topology.global.borrow().is_some();
        is_member.then(|| next.unwrap_or_else(|| now_us().unsigned_abs()))
    }
}
