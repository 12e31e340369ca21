//! How a feature, such as backups or parameter groups, takes part in the actions on clusters and instances.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use api_service::{Call, Host};
use control_api::clusters::{JobState, ListJobs, StartCluster};
use control_api::{Operation, Request, error};
use serde_json::Value;

use crate::model::db_cluster::DbCluster;
use crate::model::inventory;
use crate::model::names::Kind;
use crate::model::records::InstanceRecord;
use crate::model::tasks::{Task, Work};

const JOB_POLL: Duration = Duration::from_millis(250);

/// Why a cluster or an instance is configured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Occasion {
    Creation,
    /// A cluster is created from a snapshot, a backup or another cluster.
    Restore,
    /// A cluster is created as a secondary of a global cluster.
    Attachment,
    Modification,
}

/// A feature's share of the parameters and members of clusters and instances. `aspects.rs` lists the implementations.
///
/// The methods that return tasks change only their arguments: they may be called again, and another aspect may refuse the action.
pub(crate) trait Aspect {
    /// Validates the feature's parameters, records them, and returns the tasks that apply them.
    fn configure_cluster(&self, _: &Call<'_>, _: Occasion, _: &mut DbCluster) -> Result<Vec<Task>> {
        Ok(Vec::new())
    }

    /// The same for an instance. The tasks of a cluster's first instance may run while the Borealis cluster is stopped.
    fn configure_instance(
        &self,
        _: &Call<'_>,
        _: Occasion,
        _: &DbCluster,
        _: &mut InstanceRecord,
    ) -> Result<Vec<Task>> {
        Ok(Vec::new())
    }

    /// Validates the feature's parameters of `DeleteDBCluster`, and returns the tasks that must succeed before the removal.
    fn prepare_deletion(&self, _: &Call<'_>, _: &DbCluster) -> Result<Vec<Task>> {
        Ok(Vec::new())
    }

    /// Adds the feature's members to the descriptions. `DBClusterMembers` is in the order of the record's instances.
    fn describe_clusters(&self, _: &Host, _: &mut [(&DbCluster, Value)]) -> Result<()> {
        Ok(())
    }

    /// The same for instances.
    fn describe_instances(&self, _: &Host, _: &mut [(&DbCluster, &InstanceRecord, Value)]) -> Result<()> {
        Ok(())
    }

    /// Whether the feature has this resource, which can then be tagged.
    fn has_resource(&self, _: &Host, _: Kind, _name: &str) -> Result<bool> {
        Ok(false)
    }
}

/// One attempt at a task.
pub(crate) struct Step<'a> {
    pub(crate) host: &'a Arc<Host>,
    /// The cluster as it was when the attempt began.
    pub(crate) cluster: &'a DbCluster,
    pub(crate) work: &'a Work,
}

impl Step<'_> {
    /// Runs an operation on the cluster, and never on a later one of the same name.
    pub(crate) fn run<O: Operation<Area: Into<Request>>>(&self, operation: O) -> Result<O::Output> {
        self.cluster.require_actual()?;
        self.host.run(Some(&self.cluster.name), operation)
    }

    /// An idempotency key that all attempts at this task share.
    pub(crate) fn key(&self) -> String {
        format!("rds-{}-{}", self.work.id, self.work.tasks.len())
    }

    /// The instance that the work concerns.
    pub(crate) fn instance(&self) -> Result<&InstanceRecord> {
        let found = self
            .work
            .instance
            .as_ref()
            .and_then(|id| self.cluster.record.instance(id));
        found.context(error!(NotFound, "the instance was removed meanwhile"))
    }

    /// Starts the server of a cluster without instances. The worker stops it again before the queue is empty.
    pub(crate) fn start_server(&self) -> Result<()> {
        if self.cluster.record.is_dormant {
            self.run(StartCluster {
                name: self.cluster.name.clone(),
            })?;
        }
        Ok(())
    }

    /// Submits the job that creates the Borealis cluster, or waits for that of an earlier attempt.
    ///
    /// It uses no idempotency key, because the job's result contains a password.
    pub(crate) fn create_with<T>(&self, submit: impl FnOnce() -> Result<T>) -> Result<()> {
        let name = &self.cluster.name;
        let latest_job = || {
            anyhow::Ok(
                self.host
                    .run(None, ListJobs)?
                    .into_iter()
                    .rfind(|job| job.cluster == *name),
            )
        };
        while latest_job()?.is_some_and(|job| job.state == JobState::Running) {
            std::thread::sleep(JOB_POLL);
        }
        if inventory::find(self.host, name)?.actual.is_some() {
            return self.host.run(None, StartCluster { name: name.clone() }).map(drop);
        }
        if self.cluster.record.cluster_id.is_some() {
            // The job of an earlier attempt was rolled back.
            inventory::update(self.host, name, |cluster| {
                cluster.record.cluster_id = None;
                Ok(())
            })?;
        }
        submit().map(drop)
    }
}

/// Adds the members of one JSON object to another.
pub(crate) fn extend(description: &mut Value, members: Value) {
    if let (Value::Object(description), Value::Object(members)) = (description, members) {
        description.extend(members);
    }
}
