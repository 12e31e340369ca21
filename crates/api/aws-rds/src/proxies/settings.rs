//! Validates the settings of a DB proxy, and compares them with what its cluster enforces.

use std::collections::BTreeSet;

use anyhow::Result;
use api_service::{ApiError, Call, Host, Input, refuse};
use aws_ec2::attachments;
use cluster_config::setup::configuration;
use cluster_records::engine_name::{EngineFacts, Feature};
use control_api::engine::{Dialect, EngineName};
use serde_json::{Value, json};

use crate::config::PROXY_AUTH_BYTES_MAX;
use crate::model::db_cluster::DbCluster;
use crate::networking::network;
use crate::networking::subnet_groups::NETWORK_TYPE;
use crate::proxies::records::{Endpoint, Proxy};

pub(super) const INVALID: &str = "InvalidParameterValue";
pub(super) const COMBINATION: &str = "InvalidParameterCombination";
const IAM_HINT: &str = "To require tokens, enable IAM authentication for the cluster and mark its database users.";
const PINNING_FILTER: &str = "EXCLUDE_VARIABLE_SETS";
// These three are RDS's.
const ARN_BYTES_MAX: usize = 2048;
const BORROW_TIMEOUT_SECONDS_MAX: u64 = 3600;
const IDLE_PERCENT_DEFAULT: u8 = 50;
/// RDS's default for `IdleClientTimeout`, which clients send without being asked to.
pub(super) const IDLE_TIMEOUT_SECONDS: i64 = 1800;

/// Applies the parameters that `CreateDBProxy` and `ModifyDBProxy` share.
pub(super) fn configure(call: &Call<'_>, proxy: &mut Proxy) -> Result<()> {
    let input = call.input;
    require_value(input, "DefaultAuthScheme", "NONE", IAM_HINT)?;
    if input
        .integer("IdleClientTimeout")
        .is_some_and(|seconds| ![0, IDLE_TIMEOUT_SECONDS].contains(&seconds))
    {
        refuse!(
            COMBINATION,
            "IdleClientTimeout has no effect in Borealis. Leave it out, and set the cluster's parameter idle_session_timeout or wait_timeout."
        );
    }
    proxy.requires_tls = input.flag("RequireTLS").unwrap_or(proxy.requires_tls);
    if let Some(arn) = input.text("RoleArn") {
        if !arn.starts_with("arn:") || ARN_BYTES_MAX < arn.len() {
            refuse!(INVALID, "RoleArn is not an ARN.");
        }
        arn.clone_into(&mut proxy.role_arn);
    }
    if input.has("Auth") {
        proxy.auth = input.0["Auth"].clone();
        if PROXY_AUTH_BYTES_MAX < proxy.auth.to_string().len() {
            refuse!(INVALID, "Auth has at most {PROXY_AUTH_BYTES_MAX} bytes.");
        }
    }
    input
        .list("Auth")
        .into_iter()
        .try_for_each(|auth| check_auth(call.host, auth, proxy.engine))
}

fn check_auth(host: &Host, auth: Input<'_>, engine: EngineName) -> Result<()> {
    let method = match engine.dialect() {
        Dialect::Postgresql => "POSTGRES_SCRAM_SHA_256",
        Dialect::Mysql if auth.text("ClientPasswordAuthType") == Some("MYSQL_NATIVE_PASSWORD") => {
            "MYSQL_NATIVE_PASSWORD"
        }
        Dialect::Mysql => "MYSQL_CACHING_SHA2_PASSWORD",
    };
    let reason = "The database server checks the passwords.";
    require_value(auth, "AuthScheme", "SECRETS", reason)?;
    require_value(auth, "ClientPasswordAuthType", method, reason)?;
    require_value(auth, "IAMAuth", "DISABLED", IAM_HINT)?;
    let arn = auth.required("SecretArn")?;
    match aws_secrets::owners::of_secret(host, arn) {
        Err(error) if error.is::<ApiError>() => refuse!(INVALID, "The secret {arn} does not exist."),
        found => found.map(drop),
    }
}

pub(super) fn check_network_types(input: Input<'_>) -> Result<()> {
    let hint = "`borealis up --listen` enables IPv6 for all clusters.";
    require_value(input, "EndpointNetworkType", NETWORK_TYPE, hint)?;
    require_value(input, "TargetConnectionNetworkType", NETWORK_TYPE, hint)
}

/// Gives an endpoint these security groups, unless the list is empty.
pub(super) fn set_groups(host: &Host, endpoint: &mut Endpoint, ids: &[&str], target: Option<&DbCluster>) -> Result<()> {
    if ids.is_empty() {
        return Ok(());
    }
    let ids = Vec::from_iter(ids.iter().copied().map(str::to_owned));
    attachments::check(host, &ids)?;
    endpoint.security_groups = ids.into_iter().collect();
    target.map_or(Ok(()), |cluster| check_groups(host, endpoint, cluster))
}

/// The security groups that are in effect for an endpoint, or else those that it asks for.
pub(super) fn groups(host: &Host, endpoint: &Endpoint, target: Option<&DbCluster>) -> Result<BTreeSet<String>> {
    let Some(cluster) = target else {
        return Ok(endpoint.security_groups.clone());
    };
    let (ids, _) = network::group_ids(cluster, attachments::list(host)?.get(&cluster.name));
    Ok(ids.into_iter().collect())
}

fn check_groups(host: &Host, endpoint: &Endpoint, cluster: &DbCluster) -> Result<()> {
    let enforced = groups(host, endpoint, Some(cluster))?;
    if !endpoint.security_groups.is_empty() && endpoint.security_groups != enforced {
        refuse!(
            COMBINATION,
            "The proxy endpoint {} must have the security groups of the cluster {}, which are {}.",
            endpoint.name,
            cluster.name,
            Vec::from_iter(enforced).join(", ")
        );
    }
    Ok(())
}

/// Applies a `ConnectionPoolConfig`.
pub(super) fn configure_pool(input: Input<'_>, proxy: &mut Proxy, target: Option<&DbCluster>) -> Result<()> {
    proxy.engine.require(Feature::ConnectionPooling)?;
    if input
        .integer("MaxConnectionsPercent")
        .is_some_and(|percent| percent != 100)
    {
        refuse!(
            INVALID,
            "MaxConnectionsPercent must be 100 in Borealis, because all endpoints share one pool."
        );
    }
    if input.text("InitQuery").is_some_and(|query| !query.is_empty()) {
        refuse!(
            COMBINATION,
            "Borealis does not support InitQuery. Use ALTER ROLE ... SET or a parameter group."
        );
    }
    // Settings never pin a session, so the filter is always in effect.
    let (pool, filters) = (&mut proxy.pool, input.texts("SessionPinningFilters"));
    if filters.iter().any(|filter| *filter != PINNING_FILTER) {
        refuse!(INVALID, "The only value for SessionPinningFilters is {PINNING_FILTER}.");
    }
    if input.has("SessionPinningFilters") {
        pool.excludes_variable_sets = !filters.is_empty();
    }
    // A backend without a client exits within seconds, which satisfies every limit.
    pool.idle_percent_max = input
        .integer_within("MaxIdleConnectionsPercent", 0, 100)?
        .or(pool.idle_percent_max);
    if let Some(seconds) = input.integer_within("ConnectionBorrowTimeout", 0, BORROW_TIMEOUT_SECONDS_MAX)? {
        pool.borrow_timeout_seconds = Some(seconds);
        target.map_or(Ok(()), |cluster| check_borrow_timeout(seconds, cluster))?;
    }
    Ok(())
}

/// The member `ConnectionPoolConfig`. An engine without pooling has no limit other than its own.
pub(super) fn describe_pool(proxy: &Proxy, target: Option<&DbCluster>) -> Result<Value> {
    if proxy.engine.require(Feature::ConnectionPooling).is_err() {
        return Ok(json!({"MaxConnectionsPercent": 100}));
    }
    let requested = proxy.pool.borrow_timeout_seconds.filter(|_| target.is_none());
    Ok(json!({
        "MaxConnectionsPercent": 100,
        "MaxIdleConnectionsPercent": proxy.pool.idle_percent_max.unwrap_or(IDLE_PERCENT_DEFAULT),
        "ConnectionBorrowTimeout": requested.map_or_else(|| borrow_timeout_seconds(target), Ok)?,
        "SessionPinningFilters": proxy.pool.excludes_variable_sets.then_some(PINNING_FILTER).as_slice(),
    }))
}

/// Refuses a cluster of which a setting of the proxy would not be true.
pub(super) fn check_target(host: &Host, proxy: &Proxy, cluster: &DbCluster) -> Result<()> {
    if proxy.engine.dialect() != cluster.record.engine.dialect() {
        refuse!(
            INVALID,
            "The engine of {} does not belong to the proxy's EngineFamily.",
            cluster.name
        );
    }
    proxy
        .all_endpoints()
        .try_for_each(|endpoint| check_groups(host, endpoint, cluster))?;
    let timeout = proxy.pool.borrow_timeout_seconds;
    timeout.map_or(Ok(()), |seconds| check_borrow_timeout(seconds, cluster))
}

fn check_borrow_timeout(seconds: u64, cluster: &DbCluster) -> Result<()> {
    let enforced = borrow_timeout_seconds(Some(cluster))?;
    if seconds != enforced {
        refuse!(
            COMBINATION,
            "ConnectionBorrowTimeout must be {enforced}, as wait_ms_max in the proxy.json of the cluster {} says.",
            cluster.name
        );
    }
    Ok(())
}

/// Without a cluster, and while it is being created or removed, this is the default.
fn borrow_timeout_seconds(cluster: Option<&DbCluster>) -> Result<u64> {
    let config = match cluster.and_then(|one| one.ready_layout().zip(one.actual.as_ref())) {
        Some((layout, actual)) => configuration::of_proxy(layout, actual)?,
        None => serde_json::from_str("{}")?,
    };
    Ok(config.wait_ms_max.div_ceil(1000))
}

fn require_value(input: Input<'_>, parameter: &str, only: &str, reason: &str) -> Result<()> {
    if input.text(parameter).is_some_and(|value| value != only) {
        refuse!(INVALID, "{parameter} must be {only} in Borealis. {reason}");
    }
    Ok(())
}
