//! Where the AWS API keeps those of its records in the metadata store that are also read outside of it, as by the backup.

/// The prefix of the RDS API's clusters, by their names.
pub const CLUSTERS: &str = "api/rds/clusters/";
/// The prefix of its snapshots, by their identifiers.
pub const SNAPSHOTS: &str = "api/rds/snapshots/";
/// The prefix of its cluster parameter groups.
pub const CLUSTER_PARAMETER_GROUPS: &str = "api/rds/cluster-parameter-groups/";
/// The prefix of its instance parameter groups.
pub const PARAMETER_GROUPS: &str = "api/rds/parameter-groups/";
/// The prefix of the tags of its resources. A key ends with `KIND:NAME`, as the resource's ARN does.
pub const TAGS: &str = "api/rds/tags/";
/// The prefix of the secrets, by their names.
pub const SECRETS: &str = "api/secrets/";

/// The resource ID that the RDS API derives from an ID.
pub fn cluster_resource_id(id: &str) -> String {
    format!("cluster-{}", id.to_uppercase())
}
