//! The statuses that clients see. A resource is `available` only while its server says so, or is paused.

use cluster_records::layout::{Cluster, InstanceEntry};
use daemon_clients::keys::{self, KeyState};
use daemon_clients::probe::instance_status_blocking;
use supervision::Listener;

use crate::model::db_cluster::DbCluster;
use crate::model::records::InstanceRecord;
use crate::model::tasks::Status;

/// The threads that one description uses, so that the timeouts of unresponsive servers overlap.
const THREADS_MAX: usize = 8;

pub(crate) fn of_cluster(cluster: &DbCluster) -> Status {
    let writer = cluster.actual.as_ref().and_then(|actual| actual.writer());
    let mut others = cluster.actual.iter().flat_map(|actual| actual.readers());
    let is_served = cluster.has_several_writers() && others.any(|other| probe(cluster, other) == Status::Available);
    match cluster.status() {
        Status::Available if !cluster.record.is_dormant && lacks_endpoint(cluster) => Status::Rebooting,
        Status::Available if !cluster.record.is_dormant && !is_served => {
            writer.map_or(Status::FailingOver, |writer| probe(cluster, writer))
        }
        status => status,
    }
}

pub(crate) fn of_instance(cluster: &DbCluster, instance: &InstanceRecord) -> Status {
    match cluster.instance_status(instance) {
        Status::Available => cluster
            .entry(instance)
            .map_or(Status::Deleting, |entry| probe(cluster, entry)),
        status => status,
    }
}

/// The statuses of several resources, in their order.
pub(crate) fn of_each<T: Sync, S: Send>(resources: &[T], status_of: impl Fn(&T) -> S + Sync) -> Vec<S> {
    std::thread::scope(|scope| {
        let shares = resources.chunks(resources.len().div_ceil(THREADS_MAX).max(1));
        let threads = Vec::from_iter(shares.map(|share| scope.spawn(|| Vec::from_iter(share.iter().map(&status_of)))));
        threads
            .into_iter()
            .flat_map(|thread| thread.join().expect("a probe does not panic"))
            .collect()
    })
}

/// The status of an instance, whatever work is queued.
pub(crate) fn probe(cluster: &DbCluster, entry: &InstanceEntry) -> Status {
    if cluster
        .actual
        .as_ref()
        .is_some_and(|actual| actual.is_stopped || actual.stopped.contains(&entry.name))
    {
        return Status::Stopped;
    }
    match cluster
        .layout()
        .map(|layout| instance_status_blocking(layout, &entry.name))
    {
        Ok(Ok(report)) if report.failure.is_some() => Status::IncompatibleParameters,
        Ok(Ok(report)) if !entry.reader && report.cannot_commit() => Status::StorageFailure,
        Ok(Ok(report)) if report.accepts_clients() && report.is_full => Status::StorageFull,
        Ok(Ok(report)) if report.accepts_clients() => Status::Available,
        _ if matches!(cluster.layout().and_then(keys::current), Ok(KeyState::Waiting(_))) => {
            Status::InaccessibleEncryptionCredentialsRecoverable
        }
        // The agent restarts an instance that does not answer.
        _ => Status::Rebooting,
    }
}

/// Whether nothing listens on the cluster endpoint of a single host. With several, clients try the others.
fn lacks_endpoint(cluster: &DbCluster) -> bool {
    let is_alone = cluster.layout().is_ok_and(|layout| !layout.hosts_file().exists());
    let listener = |actual: &Cluster| Listener::at(([127, 0, 0, 1], actual.port).into());
    is_alone && matches!(cluster.actual.as_ref().map(listener), Some(Ok(None)))
}
