//! The name of the cluster that a secret belongs to, for the limits of access keys.
//!
//! Invariant: it follows only from what no request can change: the secret's name, or the reserved tag of a master user's secret.

use anyhow::Result;
use api_service::Host;

use crate::secret::{MANAGED_PREFIX, Secret};
use crate::storage;

/// The tag with the ARN of a master user's cluster.
pub(crate) const CLUSTER_TAG: &str = "aws:rds:primaryDBClusterArn";

/// For the name or ARN of an existing secret.
pub fn of_secret(host: &Host, id: &str) -> Result<Option<String>> {
    Ok(of(&storage::get(host, id)?).map(str::to_owned))
}

/// A secret such as `shop/app` belongs to the cluster before the first slash.
pub fn of_name(name: &str) -> Option<&str> {
    name.split_once('/').map(|(cluster, _)| cluster)
}

pub(crate) fn of(secret: &Secret) -> Option<&str> {
    of_managed(secret).or_else(|| of_name(&secret.name))
}

fn of_managed(secret: &Secret) -> Option<&str> {
    let arn = secret
        .tags
        .get(CLUSTER_TAG)
        .filter(|_| secret.name.starts_with(MANAGED_PREFIX))?;
    arn.rsplit(':').next()
}
