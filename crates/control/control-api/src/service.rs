//! The one request enum, and the interface that carries it out.

use serde::{Deserialize, Serialize};

use crate::access::AccessRequest;
use crate::audit::AuditRequest;
use crate::backups::BackupRequest;
use crate::clusters::ClusterRequest;
use crate::encryption::EncryptionRequest;
use crate::error::Error;
use crate::global::GlobalRequest;
use crate::hosts::HostRequest;
use crate::insights::InsightRequest;
use crate::instances::InstanceRequest;
use crate::integrations::IntegrationRequest;
use crate::membership::MembershipRequest;
use crate::monitoring::MonitoringRequest;
use crate::notice::Observer;
use crate::notifications::NotificationRequest;
use crate::operation::{Effect, Operation};
use crate::parameters::ParameterRequest;
use crate::regions::RegionRequest;
use crate::scaling::ScalingRequest;
use crate::status::StatusRequest;
use crate::storage::StorageRequest;

macro_rules! areas {
    ($($(#[$doc:meta])* $name:ident($area:ty),)*) => {
        /// Everything that the control plane can be asked. It is not `Debug`, because some requests hold credentials.
        #[derive(Clone, Serialize, Deserialize)]
        pub enum Request {
            $($(#[$doc])* $name($area),)*
        }

        impl Request {
            /// The operation's name and its effect.
            pub fn describe(&self) -> (&'static str, Effect) {
                match self {
                    $(Request::$name(request) => request.describe(),)*
                }
            }
        }

        $(impl From<$area> for Request {
            fn from(request: $area) -> Request {
                Request::$name(request)
            }
        })*
    };
}

areas! {
    /// An operation on clusters, their jobs and the event log.
    Cluster(ClusterRequest),
    /// An operation on instances, endpoints, clients and daemons.
    Instance(InstanceRequest),
    /// An operation on storage nodes and volumes.
    Storage(StorageRequest),
    /// An operation on backups, snapshots and exports.
    Backup(BackupRequest),
    /// An operation on encryption at rest.
    Encryption(EncryptionRequest),
    /// An operation on a host's directory and its configuration.
    Host(HostRequest),
    /// An operation on the set of hosts.
    Membership(MembershipRequest),
    /// An operation on the set of regions.
    Region(RegionRequest),
    /// An operation on access keys and the API process.
    Access(AccessRequest),
    /// An operation on the audit log.
    Audit(AuditRequest),
    /// An operation on managed parameters, instance classes and maintenance.
    Parameter(ParameterRequest),
    /// An operation on serverless capacity and reader autoscaling.
    Scaling(ScalingRequest),
    /// An operation on a global database.
    Global(GlobalRequest),
    /// An operation on metric history and alarms.
    Monitoring(MonitoringRequest),
    /// An operation on database load and its cost.
    Insight(InsightRequest),
    /// An operation on event subscriptions.
    Notification(NotificationRequest),
    /// An operation on the models, functions and buckets that SQL may use.
    Integration(IntegrationRequest),
    /// A query for the status of a cluster.
    Status(StatusRequest),
}

impl Request {
    /// The request for an operation.
    pub fn of<O: Operation<Area: Into<Request>>>(operation: O) -> Request {
        O::Area::from(operation).into()
    }

    /// The operation's fields as JSON, or null if it has none. They may contain secrets.
    pub fn fields(&self) -> serde_json::Value {
        let encoded = serde_json::to_value(self).unwrap_or_default();
        let area = encoded.as_object().and_then(|areas| areas.values().next());
        area.map(|area| area[self.describe().0].clone()).unwrap_or_default()
    }
}

/// A request, with the options that every operation takes.
#[derive(Clone, Serialize, Deserialize)]
pub struct Call {
    /// The cluster that it is for; `main` if none is named.
    pub cluster: Option<String>,
    /// A change with a key that was used before is not carried out again. It returns the first result.
    pub idempotency_key: Option<String>,
    /// A change is only checked, and its [`Plan`](crate::Plan) is returned in place of its result.
    pub is_dry_run: bool,
    /// What is asked.
    pub request: Request,
}

/// Carries out operations.
pub trait Service {
    /// Returns the operation's [`Operation::Output`] as JSON.
    fn call(&self, call: Call, observer: &dyn Observer) -> Result<serde_json::Value, Error>;
}
