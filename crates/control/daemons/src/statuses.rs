//! The latest status of each instance of a cluster that spans hosts. Each is polled by its own task, so a silent one delays no other.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster_records::layout::Layout;
use compute::status::InstanceStatus;
use daemon_clients::probe::instance_status;
use proxy::Polling;
use tokio::sync::watch;

/// See the module. An instance is polled as long as it is asked for.
pub(crate) struct Statuses {
    polled: BTreeMap<(String, Duration), watch::Receiver<Option<InstanceStatus>>>,
    polling: Polling,
}

impl Statuses {
    pub(crate) fn new(polling: Polling) -> Statuses {
        Statuses {
            polled: BTreeMap::new(),
            polling,
        }
    }

    /// For each name and pause between polls: the last answer, unless a later poll has failed.
    pub(crate) fn latest(&mut self, layout: &Layout, wanted: Vec<(String, Duration)>) -> Vec<Option<InstanceStatus>> {
        self.polled.retain(|key, _| wanted.contains(key));
        let start = |(name, pause): &(String, Duration)| {
            let (sender, latest) = watch::channel(None);
            tokio::spawn(poll(layout.clone(), name.clone(), *pause, self.polling.clone(), sender));
            latest
        };
        wanted
            .into_iter()
            .map(|key| self.polled.entry(key).or_insert_with_key(start).borrow().clone())
            .collect()
    }
}

async fn poll(
    layout: Layout,
    name: String,
    pause: Duration,
    polling: Polling,
    latest: watch::Sender<Option<InstanceStatus>>,
) {
    let routed_by = |status: &InstanceStatus| {
        let health = (status.holds_lease, status.hears_writer, status.quorum.write);
        (status.state, status.role, status.epoch, health)
    };
    while !latest.is_closed() {
        let status = instance_status(&layout, &name).await.ok();
        if status.as_ref().map(routed_by) != latest.send_replace(status).as_ref().map(routed_by) {
            polling.speed_up();
        }
        polling.wait(pause).await;
    }
}
