//! The actions that a key with a cluster limit may call, and the parameters through which each of them reaches a cluster.

use Reference::*;
use Scope::*;

/// What the value of a parameter refers to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reference {
    Cluster,
    NewCluster,
    /// A new member could copy the data of any cluster of another region, so no global cluster is permitted.
    GlobalCluster,
    Instance,
    Endpoint,
    Snapshot,
    /// The resource ID of a cluster, which may have been deleted.
    Backup,
    /// Any resource of RDS.
    Arn,
    /// A cluster as Application Auto Scaling names it.
    ScalableResource,
    /// The ARN of a scalable target.
    ScalableTarget,
    Secret,
    NewSecret,
}

type Parameter = (&'static str, Reference);

/// How an action relates to clusters.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// It reads only what all clusters share.
    Shared,
    /// It reaches only the resources in these parameters.
    Named(&'static [Parameter]),
    /// Its handler leaves out the clusters that `Call::limits` does not permit. These parameters narrow the list.
    Listed(&'static [Parameter]),
}

const CLUSTER: Parameter = ("DBClusterIdentifier", Cluster);
const NEW_CLUSTER: Parameter = ("DBClusterIdentifier", NewCluster);
const INSTANCE: Parameter = ("DBInstanceIdentifier", Instance);
const ENDPOINT: Parameter = ("DBClusterEndpointIdentifier", Endpoint);
const SNAPSHOT: Parameter = ("DBClusterSnapshotIdentifier", Snapshot);
const BACKUP: Parameter = ("DbClusterResourceId", Backup);

/// A service, some of its actions, and their scope.
const RULES: &[(&str, &str, Scope)] = &[
    (
        "rds",
        "CreateDBCluster",
        Named(&[NEW_CLUSTER, ("GlobalClusterIdentifier", GlobalCluster)]),
    ),
    (
        "rds",
        "ModifyDBCluster DeleteDBCluster StartDBCluster StopDBCluster FailoverDBCluster BacktrackDBCluster
         DescribeDBClusterBacktracks CreateDBInstance CreateDBClusterEndpoint CreateDBClusterSnapshot",
        Named(&[CLUSTER]),
    ),
    (
        "rds",
        "EnableHttpEndpoint DisableHttpEndpoint",
        Named(&[("ResourceArn", Cluster)]),
    ),
    (
        "rds",
        "ModifyDBInstance DeleteDBInstance RebootDBInstance DescribeDBLogFiles DownloadDBLogFilePortion",
        Named(&[INSTANCE]),
    ),
    (
        "rds",
        "ModifyDBClusterEndpoint DeleteDBClusterEndpoint",
        Named(&[ENDPOINT]),
    ),
    (
        "rds",
        "DeleteDBClusterSnapshot DescribeDBClusterSnapshotAttributes ModifyDBClusterSnapshotAttribute",
        Named(&[SNAPSHOT]),
    ),
    (
        "rds",
        "CopyDBClusterSnapshot",
        Named(&[("SourceDBClusterSnapshotIdentifier", Snapshot)]),
    ),
    ("rds", "DeleteDBClusterAutomatedBackup", Named(&[BACKUP])),
    (
        "rds",
        "RestoreDBClusterFromSnapshot",
        Named(&[NEW_CLUSTER, ("SnapshotIdentifier", Snapshot)]),
    ),
    (
        "rds",
        "RestoreDBClusterToPointInTime",
        Named(&[
            NEW_CLUSTER,
            ("SourceDBClusterIdentifier", Cluster),
            ("SourceDbClusterResourceId", Backup),
        ]),
    ),
    (
        "rds",
        "AddTagsToResource RemoveTagsFromResource ListTagsForResource",
        Named(&[("ResourceName", Arn)]),
    ),
    (
        "rds",
        "ApplyPendingMaintenanceAction",
        Named(&[("ResourceIdentifier", Arn)]),
    ),
    (
        "rds",
        "DescribePendingMaintenanceActions",
        Listed(&[("ResourceIdentifier", Arn)]),
    ),
    ("rds", "DescribeDBClusters", Listed(&[CLUSTER])),
    ("rds", "DescribeDBInstances", Listed(&[INSTANCE])),
    ("rds", "DescribeDBClusterEndpoints", Listed(&[CLUSTER, ENDPOINT])),
    (
        "rds",
        "DescribeDBClusterSnapshots",
        Listed(&[CLUSTER, SNAPSHOT, BACKUP]),
    ),
    ("rds", "DescribeDBClusterAutomatedBackups", Listed(&[CLUSTER, BACKUP])),
    ("rds", "DescribeEvents DescribeGlobalClusters", Listed(&[])),
    (
        "rds",
        "DescribeDBEngineVersions DescribeOrderableDBInstanceOptions DescribeSourceRegions DescribeEventCategories
         DescribeCertificates DescribeDBSubnetGroups
         DescribeDBClusterParameterGroups DescribeDBClusterParameters DescribeEngineDefaultClusterParameters
         DescribeDBParameterGroups DescribeDBParameters DescribeEngineDefaultParameters",
        Shared,
    ),
    (
        "rds-data",
        "ExecuteStatement BatchExecuteStatement BeginTransaction CommitTransaction RollbackTransaction",
        Named(&[("resourceArn", Cluster), ("secretArn", Secret)]),
    ),
    ("secretsmanager", "CreateSecret", Named(&[("Name", NewSecret)])),
    (
        "secretsmanager",
        "DescribeSecret ListSecretVersionIds GetResourcePolicy GetSecretValue PutSecretValue UpdateSecret
         UpdateSecretVersionStage DeleteSecret RestoreSecret TagResource UntagResource RotateSecret CancelRotateSecret",
        Named(&[("SecretId", Secret)]),
    ),
    ("secretsmanager", "ListSecrets", Listed(&[])),
    (
        "cloudwatch",
        "GetMetricData GetMetricStatistics ListMetrics",
        Listed(&[]),
    ),
    (
        "pi",
        "GetResourceMetrics DescribeDimensionKeys GetDimensionKeyDetails GetResourceMetadata
         ListAvailableResourceDimensions ListAvailableResourceMetrics",
        Named(&[("Identifier", Instance)]),
    ),
    (
        "application-autoscaling",
        "RegisterScalableTarget DeregisterScalableTarget PutScalingPolicy DeleteScalingPolicy",
        Named(&[("ResourceId", ScalableResource)]),
    ),
    (
        "application-autoscaling",
        "TagResource UntagResource ListTagsForResource",
        Named(&[("ResourceARN", ScalableTarget)]),
    ),
    (
        "application-autoscaling",
        "DescribeScalableTargets DescribeScalingPolicies DescribeScalingActivities DescribeScheduledActions",
        Listed(&[]),
    ),
    (
        "ec2",
        "DescribeVpcs DescribeVpcAttribute DescribeSubnets DescribeAvailabilityZones DescribeRouteTables
         DescribeNetworkInterfaces DescribeSecurityGroups DescribeSecurityGroupRules DescribeTags",
        Shared,
    ),
    ("sts", "GetCallerIdentity", Shared),
];

/// `None` if the action concerns the whole directory.
pub(super) fn scope_of(service: &str, action: &str) -> Option<Scope> {
    let lists = |actions: &str| actions.split_whitespace().any(|listed| listed == action);
    let rule = RULES.iter().find(|(own, actions, _)| *own == service && lists(actions));
    rule.map(|(.., scope)| *scope)
}

#[cfg(test)]
mod tests {
    use api_service::Access;

    use super::*;
    use crate::services;

    /// A misspelled parameter would never be checked.
    #[test]
    fn the_rules_agree_with_the_models() {
        assert_eq!(
            services::ALL.each_ref().map(|service| service.model.name),
            control_api::access::SERVICES
        );
        for &(service, actions, scope) in RULES {
            let service = services::ALL
                .iter()
                .find(|one| one.model.name == service)
                .expect(service);
            for name in actions.split_whitespace() {
                let known = service.model.parameters(service.model.operation(name).expect(name));
                if let Named(parameters) | Listed(parameters) = scope {
                    assert!(
                        parameters.iter().all(|(parameter, _)| known.contains(parameter)),
                        "{name}"
                    );
                }
                assert!(
                    matches!(scope, Named(_)) || service.action(name).access == Access::Read,
                    "{name}"
                );
            }
        }
    }
}
