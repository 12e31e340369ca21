//! Decides which of the available instances serve one endpoint, and between which of them its sessions move.

use cluster_records::layout::{Cluster, InstanceEntry};
use compute::status::InstanceStatus;
use metadata_store::message::Instance;
use proxy::Rebalancing;

/// A session waits until its new reader shows what it has already seen, so none is moved to a reader that lags more.
const DESTINATION_LAG_MS_MAX: u64 = 1_000;

/// Leaves out the readers that autoscaling is removing, unless the endpoint has no other instance.
pub(crate) fn without_draining(mut members: Vec<&InstanceEntry>) -> Vec<&InstanceEntry> {
    if !members.iter().all(|entry| entry.is_departing()) {
        members.retain(|entry| !entry.is_departing());
    }
    members
}

/// Where the sessions of an endpoint with these `serving` instances should be. They move only in a cluster with reader autoscaling.
///
/// A member that does not answer keeps its sessions, because it may only be busy. So does a writer that is a member beside readers,
/// because its sessions may write.
pub(crate) fn rebalancing(
    cluster: &Cluster,
    answers: &[(&InstanceEntry, InstanceStatus)],
    serving: &[&InstanceEntry],
    is_member: &dyn Fn(&InstanceEntry) -> bool,
    locate: impl Fn(&InstanceEntry) -> Instance,
) -> Rebalancing {
    if cluster.scaling.readers.is_none() {
        return Rebalancing::default();
    }
    let serves = |entry: &InstanceEntry| serving.iter().any(|one| one.name == entry.name);
    let has_reader = serving.iter().any(|entry| entry.reader);
    let destinations = answers.iter().filter(|(entry, status)| {
        serves(entry) && entry.reader == has_reader && status.lag_ms <= Some(DESTINATION_LAG_MS_MAX)
    });
    let has_left = |entry: &&InstanceEntry| !serves(entry) && (entry.is_departing() || !is_member(entry));
    let leaving = cluster.instances.iter().filter(has_left);
    Rebalancing {
        destinations: destinations.map(|(entry, _)| locate(entry)).collect(),
        leaving: leaving.map(|entry| entry.name.clone()).collect(),
    }
}
