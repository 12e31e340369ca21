//! What the API stores about a cluster and its instances, in addition to what Borealis itself knows.
//!
//! One record holds the cluster, its instances and its queue, so one compare-and-swap validates an action and records its work. A cluster
//! that the API has never changed has no record, and gets the defaults.

use std::collections::BTreeSet;

use cluster_records::api_keys;
use control_api::encryption::MasterKeyOptions;
use control_api::engine::EngineName;
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::model::backup_tasks::BacktrackRecord;
use crate::model::maintenance_window::Window;
use crate::model::scalable_target::TargetRecord;
use crate::model::store::Table;
use crate::model::tasks::{Task, Work};

pub(crate) const CLUSTERS: Table<ClusterRecord> = Table::new(api_keys::CLUSTERS);

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ClusterRecord {
    pub(crate) resource_id: String,
    /// The ID of the Borealis cluster, once that exists. A later cluster of the same name has another one.
    pub(crate) cluster_id: Option<String>,
    pub(crate) engine: EngineName,
    pub(crate) created_at: Option<Time>,
    /// The port that the creation has asked for at the addresses that all clusters share.
    pub(crate) port: Option<u16>,
    /// The master key that the creation has asked for.
    pub(crate) requested_key: Option<MasterKeyOptions>,
    /// The master key of the source of a restore, which applies if the request has named none.
    pub(crate) source_key: Option<String>,
    /// No instance has started. The Borealis cluster is stopped unless a task or a global cluster needs it, and its writer is not listed.
    pub(crate) is_dormant: bool,
    pub(crate) master_username: Option<String>,
    /// The ARN of the secret, if the master password is managed.
    pub(crate) master_secret: Option<String>,
    /// The master user may not have the password of that secret, because the task that sets it has failed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_secret_impaired: bool,
    pub(crate) database_name: Option<String>,
    pub(crate) has_http_endpoint: bool,
    pub(crate) has_insights: bool,
    pub(crate) is_io_optimized: bool,
    pub(crate) instances: Vec<InstanceRecord>,
    pub(crate) queue: Vec<Work>,
    /// The tasks that wait for the maintenance window.
    pub(crate) deferred: Vec<Task>,
    pub(crate) failure: Option<Failure>,
    /// The region of the request that has created it, unless that is `api-region`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) region: Option<String>,
    #[serde(skip_serializing_if = "Recorded::is_default")]
    pub(crate) recorded: Recorded,
    // Parameters and maintenance.
    /// `None` is the default group.
    pub(crate) parameter_group: Option<String>,
    /// The managed parameters that groups may have set; `None` until a group is applied.
    pub(crate) group_parameters: Option<BTreeSet<String>>,
    pub(crate) engine_version: Option<String>,
    pub(crate) maintenance_window: Window,
    /// The default for new instances.
    pub(crate) upgrades_automatically: bool,
    /// The next window applies the pending minor update in any case.
    pub(crate) has_upgrade_opt_in: bool,
    pub(crate) upgrade_attempted_at: Option<Time>,
    // Backups.
    pub(crate) backup_window: Option<String>,
    pub(crate) copies_tags: bool,
    pub(crate) has_backtrack_window: bool,
    /// When the creation had set up the master user.
    pub(crate) initialized_at: Option<Time>,
    /// Newest first.
    pub(crate) backtracks: Vec<BacktrackRecord>,

    // Networks.
    pub(crate) subnet_group: Option<String>,

    // Scaling.
    pub(crate) scalable_target: TargetRecord,

    // Global clusters.
    /// It is or was a member, so it may have a writer that no client has asked for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) was_global: bool,
    /// The RPO in seconds that its parameter group has last set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) group_rpo: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct InstanceRecord {
    pub(crate) identifier: String,
    pub(crate) resource_id: String,
    /// The lineage of the Borealis instance, once that exists.
    pub(crate) lineage: Option<String>,
    pub(crate) has_insights: bool,
    pub(crate) created_at: Option<Time>,
    /// The tasks that wait for the maintenance window.
    pub(crate) deferred: Vec<Task>,
    pub(crate) failure: Option<Failure>,
    #[serde(skip_serializing_if = "Recorded::is_default")]
    pub(crate) recorded: Recorded,
    // Parameters and maintenance.
    /// `None` is the default group.
    pub(crate) parameter_group: Option<String>,
    /// `None` is the cluster's window.
    pub(crate) maintenance_window: Option<Window>,
    pub(crate) upgrades_automatically: bool,
    // Backups.
    pub(crate) copies_tags: bool,

    // Networks.
    pub(crate) is_publicly_accessible: bool,
    /// Clients outside the private ranges are refused.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_private: bool,

    // Global clusters.
    /// It is the writer that a member has got without a request. It is not listed while it is the receiver.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_implicit: bool,
}

/// The settings that have no effect. An instance has its cluster's where it has none.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Recorded {
    pub(crate) monitoring_interval: Option<i64>,
    pub(crate) monitoring_role: Option<String>,
    pub(crate) lifecycle_support: Option<String>,
    pub(crate) certificate: Option<String>,
    pub(crate) log_exports: BTreeSet<String>,
}

impl Recorded {
    fn is_default(&self) -> bool {
        *self == Recorded::default()
    }
}

/// Why the latest work on a resource has failed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) message: String,
    /// It was the creation, so the resource can only be deleted.
    pub(crate) is_final: bool,
}

impl ClusterRecord {
    /// Whether its creation has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_final)
    }

    pub(crate) fn instance(&self, resource_id: &str) -> Option<&InstanceRecord> {
        self.instances
            .iter()
            .find(|instance| instance.resource_id == resource_id)
    }

    pub(crate) fn instance_mut(&mut self, resource_id: &str) -> Option<&mut InstanceRecord> {
        self.instances
            .iter_mut()
            .find(|instance| instance.resource_id == resource_id)
    }

    /// The queued work on an instance, or on the cluster itself.
    pub(crate) fn work_on(&self, instance: Option<&InstanceRecord>) -> impl Iterator<Item = &Work> {
        let id = instance.map(|instance| &instance.resource_id);
        self.queue.iter().filter(move |work| work.instance.as_ref() == id)
    }

    /// The queued tasks of an instance or of the cluster itself, followed by the deferred ones.
    pub(crate) fn pending<'a>(&'a self, instance: Option<&'a InstanceRecord>) -> impl Iterator<Item = &'a Task> {
        let deferred = instance.map_or(&self.deferred, |instance| &instance.deferred);
        self.work_on(instance).flat_map(|work| &work.tasks).chain(deferred)
    }
}

/// Defers a task until the maintenance window or `ApplyImmediately`, in place of an earlier one of its kind.
pub(crate) fn defer(deferred: &mut Vec<Task>, task: Task) {
    deferred.retain(|earlier| std::mem::discriminant(earlier) != std::mem::discriminant(&task));
    deferred.push(task);
}
