//! The actions of the features that Borealis lacks. They are refused with a reason.

use api_service::Action;

const ROLES: &str = "A cluster cannot assume an IAM role. Register each service and its credentials with `borealis model add`, `borealis function add` or `borealis bucket add`.";
const SERVERLESS: &str = "There is no Aurora Serverless v1. Use ServerlessV2ScalingConfiguration.";
const STANDALONE: &str = "Every instance belongs to a cluster. Use the action for DB clusters.";

pub(crate) const ACTIONS: &[Action] = &[
    Action::refused("AddRoleToDBCluster", ROLES),
    Action::refused("RemoveRoleFromDBCluster", ROLES),
    Action::refused("ModifyCurrentDBClusterCapacity", SERVERLESS),
    Action::refused("CreateDBSnapshot", STANDALONE),
    Action::refused("RestoreDBInstanceFromDBSnapshot", STANDALONE),
    Action::refused("RestoreDBInstanceToPointInTime", STANDALONE),
];
