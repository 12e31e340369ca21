//! The actions of the features that Borealis lacks. Their lists are empty, and their changes are refused with a reason.

use anyhow::Result;
use api_service::{Action, Call, refuse};
use serde_json::{Value, json};

const GLOBAL: &str = "There are no global clusters. A cluster spans the zones of one region.";
const ROLES: &str = "A database server cannot assume an IAM role.";
const SERVERLESS: &str = "There is no Aurora Serverless v1. Use ServerlessV2ScalingConfiguration.";
const STANDALONE: &str = "Every instance belongs to a cluster. Use the action for DB clusters.";

pub(crate) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeGlobalClusters",
        global_clusters,
        "GlobalClusterIdentifier Filters MaxRecords Marker",
    )
    .differs(GLOBAL),
    Action::refused("CreateGlobalCluster", GLOBAL),
    Action::refused("ModifyGlobalCluster", GLOBAL),
    Action::refused("DeleteGlobalCluster", GLOBAL),
    Action::refused("RemoveFromGlobalCluster", GLOBAL),
    Action::refused("FailoverGlobalCluster", GLOBAL),
    Action::refused("SwitchoverGlobalCluster", GLOBAL),
    Action::refused("PromoteReadReplicaDBCluster", GLOBAL),
    Action::refused("AddRoleToDBCluster", ROLES),
    Action::refused("RemoveRoleFromDBCluster", ROLES),
    Action::refused("ModifyCurrentDBClusterCapacity", SERVERLESS),
    Action::refused("CreateDBSnapshot", STANDALONE),
    Action::refused("RestoreDBInstanceFromDBSnapshot", STANDALONE),
    Action::refused("RestoreDBInstanceToPointInTime", STANDALONE),
];

fn global_clusters(call: &Call<'_>) -> Result<Value> {
    if let Some(name) = call.input.text("GlobalClusterIdentifier") {
        refuse!("GlobalClusterNotFoundFault", "Global cluster '{name}' not found.");
    }
    Ok(json!({"GlobalClusters": []}))
}
