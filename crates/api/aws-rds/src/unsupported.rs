//! The actions of the features that Borealis lacks. Their lists are empty, and their changes are refused with a reason.

use anyhow::Result;
use api_service::{Action, Call, refuse};
use serde_json::{Value, json};

const GLOBAL: &str = "There are no global clusters. A cluster spans the zones of one region.";
const PROXY: &str = "There is no RDS Proxy. The endpoints of a PostgreSQL cluster pool connections themselves.";
const ROLES: &str = "A database server cannot assume an IAM role.";
const SERVERLESS: &str = "There are no serverless clusters.";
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
    Action::read(
        "DescribeDBProxies",
        |call| proxies(call, "DBProxies"),
        "DBProxyName Filters MaxRecords Marker",
    )
    .differs(PROXY),
    Action::read(
        "DescribeDBProxyEndpoints",
        |call| proxies(call, "DBProxyEndpoints"),
        "DBProxyName DBProxyEndpointName Filters MaxRecords Marker",
    )
    .differs(PROXY),
    Action::read(
        "DescribeDBProxyTargetGroups",
        |call| proxies(call, "TargetGroups"),
        "DBProxyName TargetGroupName Filters MaxRecords Marker",
    )
    .differs(PROXY),
    Action::read(
        "DescribeDBProxyTargets",
        |call| proxies(call, "Targets"),
        "DBProxyName TargetGroupName Filters MaxRecords Marker",
    )
    .differs(PROXY),
    Action::refused("CreateDBProxy", PROXY),
    Action::refused("ModifyDBProxy", PROXY),
    Action::refused("DeleteDBProxy", PROXY),
    Action::refused("CreateDBProxyEndpoint", PROXY),
    Action::refused("ModifyDBProxyEndpoint", PROXY),
    Action::refused("DeleteDBProxyEndpoint", PROXY),
    Action::refused("ModifyDBProxyTargetGroup", PROXY),
    Action::refused("RegisterDBProxyTargets", PROXY),
    Action::refused("DeregisterDBProxyTargets", PROXY),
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

fn proxies(call: &Call<'_>, member: &str) -> Result<Value> {
    match ["DBProxyName", "DBProxyEndpointName"].map(|parameter| call.input.text(parameter)) {
        [Some(name), _] => refuse!("DBProxyNotFoundFault", "DB proxy {name} not found."),
        [_, Some(name)] => refuse!("DBProxyEndpointNotFoundFault", "DB proxy endpoint {name} not found."),
        _ => Ok(json!({member: []})),
    }
}
