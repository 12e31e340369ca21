//! Records requests in the audit log: all that are refused, and all that need an administrator's key.
//!
//! Invariant: an entry has the names in a request and the code of its error. Other parameters and the error's message may contain a secret.

use std::net::IpAddr;

use api_service::{Access, Action};
use audit_log::{Entry, Kind};
use aws_protocol::{ApiError, Input};

/// The parameters that name a request's subject, the most specific one first.
const SUBJECTS: [&str; 23] = [
    "SecretId",
    "secretArn",
    "TargetDBClusterSnapshotIdentifier",
    "DBClusterSnapshotIdentifier",
    "DBClusterEndpointIdentifier",
    "DBInstanceIdentifier",
    "DBClusterIdentifier",
    "DBClusterParameterGroupName",
    "DBParameterGroupName",
    "DBSubnetGroupName",
    "DBProxyEndpointName",
    "DBProxyName",
    "PolicyName",
    "ResourceId",
    "ResourceARN",
    "ExportTaskIdentifier",
    "SubscriptionName",
    "ResourceName",
    "GroupId",
    "GroupName",
    "AlarmName",
    "TopicArn",
    "Name",
];

/// Records a request that was refused before it was authenticated. `key` is the existing access key that it claims.
pub(crate) fn record_refusal(client: IpAddr, key: Option<&str>, reason: &str) {
    let entry = Entry::new(Kind::Operation, "Authenticate").method("api").client(client);
    audit_log::record(entry.user(key.unwrap_or_default()).refused(reason));
}

/// Records the outcome of an authenticated request.
pub(crate) fn record_action(client: IpAddr, key: &str, action: &Action, input: Input<'_>, error: Option<&ApiError>) {
    let is_refused = error.is_some_and(|error| error.code.starts_with("AccessDenied"));
    if action.access == Access::Read && !is_refused {
        return;
    }
    let text = |name: &str| input.0[name].as_str();
    let cluster = text("DBClusterIdentifier")
        .or(text("resourceArn"))
        .or(text("ResourceId"))
        .or(input.texts("DBClusterIdentifiers").first().copied())
        .and_then(|name| name.rsplit(':').next());
    let entry = Entry::new(Kind::Operation, action.name)
        .method("api")
        .client(client)
        .user(key)
        .cluster(cluster.unwrap_or_default().to_lowercase())
        .object(SUBJECTS.into_iter().find_map(text).unwrap_or_default());
    audit_log::record(match error {
        None => entry,
        Some(error) if is_refused => entry.refused(error.code),
        Some(error) => entry.failed(error.code),
    });
}
