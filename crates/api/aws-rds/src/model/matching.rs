//! Matches the API's records with the clusters and instances that exist, which the command line and failovers also change.

use std::collections::{BTreeMap, BTreeSet};

use cluster_config::autoscaling;
use cluster_records::api_keys;
use cluster_records::layout::{Cluster, InstanceEntry};
use global_state::Record;

use crate::model::db_cluster::DbCluster;
use crate::model::records::{ClusterRecord, InstanceRecord};
use crate::model::tasks::Task;

/// Takes out the records of clusters that no longer exist.
pub(crate) fn take_obsolete(
    records: &mut BTreeMap<String, ClusterRecord>,
    actual: &BTreeMap<String, Cluster>,
) -> BTreeMap<String, ClusterRecord> {
    let obsolete;
    (*records, obsolete) = std::mem::take(records)
        .into_iter()
        .partition(|(name, record)| is_current(record, actual.get(name)));
    obsolete
}

/// All DB clusters in the order of their names. A cluster or an instance without a record gets the defaults.
pub(crate) fn combine(
    mut records: BTreeMap<String, ClusterRecord>,
    mut actual: BTreeMap<String, Cluster>,
    mut global_of: impl FnMut(&Cluster) -> Option<Record>,
) -> Vec<DbCluster> {
    for (name, cluster) in &actual {
        records.entry(name.clone()).or_insert_with(|| default_record(cluster));
    }
    let mut taken = records.values().flat_map(identifiers).collect();
    let combined = records.into_iter().map(|(name, mut record)| {
        let named = actual.remove(&name);
        if record.cluster_id.is_none() && !record.has_failed() {
            record.cluster_id = named.as_ref().map(|cluster| cluster.identity.id.clone());
        }
        let actual = named.filter(|cluster| record.cluster_id.as_ref() == Some(&cluster.identity.id));
        let global = actual.as_ref().and_then(&mut global_of);
        let mut cluster = DbCluster {
            name,
            record,
            actual,
            global,
        };
        match_instances(&mut cluster, &mut taken);
        cluster
    });
    combined.collect()
}

/// The identifiers that a cluster's instances have, or will get.
pub(crate) fn identifiers(record: &ClusterRecord) -> Vec<String> {
    let of_instance = |instance| {
        let future = record.pending(Some(instance)).filter_map(|task| match task {
            Task::RenameInstance(identifier) => Some(identifier),
            _ => None,
        });
        BTreeSet::from_iter(future.chain([&instance.identifier]).cloned())
    };
    record.instances.iter().flat_map(of_instance).collect()
}

fn is_current(record: &ClusterRecord, actual: Option<&Cluster>) -> bool {
    match actual {
        _ if !record.queue.is_empty() => true,
        Some(cluster) => record.cluster_id.as_ref() == Some(&cluster.identity.id),
        None => record.has_failed(),
    }
}

fn default_record(cluster: &Cluster) -> ClusterRecord {
    ClusterRecord {
        resource_id: api_keys::cluster_resource_id(&cluster.identity.id),
        engine: cluster.engine,
        created_at: cluster.identity.created_at(),
        ..ClusterRecord::default()
    }
}

fn match_instances(cluster: &mut DbCluster, taken: &mut BTreeSet<String>) {
    // The command line has started it, or it has left a global cluster.
    if cluster.runs_without_instances() {
        cluster.record.is_dormant = false;
    }
    let mut instances = std::mem::take(&mut cluster.record.instances);
    instances.retain(|instance| {
        instance.lineage.is_none()
            || cluster
                .entry(instance)
                .is_some_and(|entry| !(instance.is_implicit && cluster.is_receiver(entry)))
            || cluster.record.work_on(Some(instance)).next().is_some()
    });
    // Recording a task also records all instances that exist, so an unknown one is the result of the running task.
    let adding = cluster
        .record
        .queue
        .first()
        .filter(|work| matches!(work.tasks.first(), Some(Task::AddInstance { .. })));
    let added = adding.and_then(|work| work.instance.as_ref());
    for entry in cluster.actual.iter().flat_map(|actual| &actual.instances) {
        let lineage = Some(entry.identity.lineage().to_owned());
        if entry.retired || cluster.is_receiver(entry) || instances.iter().any(|instance| instance.lineage == lineage) {
            continue;
        }
        // Autoscaling may add a reader while that task runs.
        let added = added.filter(|_| !(entry.reader && autoscaling::is_added(entry)));
        match instances
            .iter_mut()
            .find(|instance| instance.lineage.is_none() && Some(&instance.resource_id) == added)
        {
            Some(instance) => instance.lineage = lineage,
            None if cluster.record.is_dormant && !entry.reader => {}
            None => instances.push(default_instance(cluster, entry, taken)),
        }
    }
    cluster.record.instances = instances;
}

fn default_instance(cluster: &DbCluster, entry: &InstanceEntry, taken: &mut BTreeSet<String>) -> InstanceRecord {
    let lineage = entry.identity.lineage();
    let mut identifier = entry
        .identifier
        .clone()
        .unwrap_or_else(|| format!("{}-{}", cluster.name, entry.name));
    while !taken.insert(identifier.clone()) {
        identifier = format!("{identifier}-{lineage}");
    }
    InstanceRecord {
        identifier,
        resource_id: cluster.record.resource_id.replace("cluster-", "db-") + &lineage.to_uppercase(),
        lineage: Some(lineage.to_owned()),
        created_at: entry.identity.created_at(),
        is_implicit: cluster.record.was_global && !entry.reader,
        ..InstanceRecord::default()
    }
}

#[cfg(test)]
mod tests {
    use control_api::scaling::AUTOSCALING_TAG;
    use serde_json::json;

    use super::*;
    use crate::model::tasks::Status;

    /// Each instance is a name and a lineage.
    fn actual(is_stopped: bool, instances: &[(&str, &str)]) -> BTreeMap<String, Cluster> {
        let entry = |(name, lineage): &(&str, &str)| {
            let (id, reader) = (format!("{name:0>14}{lineage}"), name.starts_with("reader"));
            json!({"identity": {"id": id}, "name": name, "port": 1, "retired": false, "reader": reader})
        };
        let cluster = json!({
            "format_version": 0, "cluster": "", "identity": {"id": "c"}, "port": 1, "storage": [], "stopped": [],
            "is_stopped": is_stopped, "instances": Vec::from_iter(instances.iter().map(entry)),
        });
        serde_json::from_value(json!({"shop": cluster})).expect("the cluster is valid")
    }

    fn matched(record: ClusterRecord, actual: BTreeMap<String, Cluster>) -> DbCluster {
        combine(BTreeMap::from([("shop".to_owned(), record)]), actual, |_| None).remove(0)
    }

    #[test]
    fn a_failed_creation_does_not_claim_a_later_cluster_of_its_name() -> serde_json::Result<()> {
        let record = serde_json::from_value(json!({"failure": {"message": "", "is_final": true}}))?;
        assert!(matched(record, actual(false, &[])).actual.is_none());
        Ok(())
    }

    #[test]
    fn an_identifier_follows_its_lineage_and_is_never_given_twice() {
        let mut record = matched(
            ClusterRecord::default(),
            actual(false, &[("instance-1", "a"), ("reader-1", "b")]),
        )
        .record;
        record.instances[0].identifier = "shop-reader-2".to_owned();
        let later = matched(record, actual(false, &[("instance-2", "a"), ("reader-2", "c")]));
        assert_eq!(identifiers(&later.record), ["shop-reader-2", "shop-reader-2-c"]);
        assert!(
            later
                .entry(&later.record.instances[0])
                .is_some_and(|entry| entry.name == "instance-2")
        );
    }

    #[test]
    fn an_instance_that_is_being_created_does_not_claim_a_reader_of_autoscaling() -> serde_json::Result<()> {
        let record = serde_json::from_value(json!({
            "instances": [{"identifier": "new", "resource_id": "db-1"}],
            "queue": [{"id": "1", "status": "creating", "instance": "db-1", "tasks": [{"add-instance": {}}]}],
        }))?;
        let mut clusters = actual(false, &[("reader-1", "a"), ("reader-2", "b")]);
        let added = &mut clusters.get_mut("shop").expect("it exists").instances[0];
        added.identity.tags.insert(AUTOSCALING_TAG.to_owned(), String::new());
        assert_eq!(identifiers(&matched(record, clusters).record), ["new", "shop-reader-1"]);
        Ok(())
    }

    #[test]
    fn the_writer_of_a_cluster_without_instances_is_listed_once_the_command_line_starts_it() {
        let record = ClusterRecord {
            is_dormant: true,
            ..ClusterRecord::default()
        };
        let stopped = matched(record, actual(true, &[("instance-1", "a")]));
        assert_eq!(
            (stopped.status(), stopped.record.instances.len()),
            (Status::Available, 0)
        );
        let started = matched(stopped.record, actual(false, &[("instance-1", "a")]));
        assert_eq!(identifiers(&started.record), ["shop-instance-1"]);
    }
}
