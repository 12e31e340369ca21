//! Decides whether an access key may make a request, for all services.
//!
//! Invariant: a key that is limited to clusters may call only the actions in [`rules`]. A new action is denied until it is listed there.

mod rules;

use anyhow::Result;
use api_service::{Access, Action, ApiError, Call, errors, refuse};
use aws_protocol::model;
use aws_rds::owners;
use control_api::access::KeyLimits;

use rules::{Reference, Scope};

const DENIED: &str = "AccessDenied";

/// Refuses a call that exceeds the role or the limits of its key.
pub(crate) fn check(call: &Call<'_>, service: &str, action: &Action) -> Result<(), ApiError> {
    authorize(call, service, action).map_err(errors::for_client)
}

/// Whether a key may read the Prometheus metrics, which cover all clusters.
pub(crate) fn may_scrape(limits: &KeyLimits) -> bool {
    limits.covers_directory() && limits.permits_action(model::CLOUDWATCH.name, "GetMetricData")
}

fn authorize(call: &Call<'_>, service: &str, action: &Action) -> Result<()> {
    let (key, name, limits) = (call.key_name, action.name, call.limits);
    if call.access < action.access {
        refuse!(
            DENIED,
            "The key {key} is read-only, and is not authorized to perform {name}."
        );
    }
    if !limits.permits_action(service, name) {
        refuse!(DENIED, "The key {key} is not authorized to perform {service}:{name}.");
    }
    if !limits.covers_directory() {
        check_clusters(call, service, action)?;
    }
    if service == model::RDS_DATA.name && !limits.users.is_empty() {
        let login = aws_secrets::credentials(call.host, call.input.required("secretArn")?)?;
        if !limits.permits_user(&login.username) {
            refuse!(
                DENIED,
                "The key {key} is not authorized to connect as the user of this secret."
            );
        }
    }
    Ok(())
}

fn check_clusters(call: &Call<'_>, service: &str, action: &Action) -> Result<()> {
    let (key, name) = (call.key_name, action.name);
    let (parameters, is_list) = match rules::scope_of(service, name) {
        Some(Scope::Shared) => return Ok(()),
        Some(Scope::Named(parameters)) => (parameters, false),
        Some(Scope::Listed(parameters)) => (parameters, true),
        None => refuse!(
            DENIED,
            "The key {key} is limited to clusters, and {service}:{name} concerns the whole directory."
        ),
    };
    for &(parameter, reference) in parameters {
        let Some(value) = call.input.text(parameter) else {
            continue;
        };
        let is_permitted = match owner(call, reference, value) {
            Ok(Some(cluster)) => call.limits.permits_cluster(&cluster),
            // The tags of a shared resource are part of its description.
            Ok(None) => reference == Reference::Arn && action.access == Access::Read,
            // A list is filtered in any case, and has its own answer for a resource that does not exist.
            Err(error) if is_list && error.is::<ApiError>() => true,
            Err(error) => return Err(error),
        };
        if !is_permitted {
            refuse!(
                DENIED,
                "The key {key} is not authorized to perform {service}:{name} on the resource in {parameter}."
            );
        }
    }
    Ok(())
}

/// The cluster that a resource belongs to, if there is one. A resource that does not exist is an error.
fn owner(call: &Call<'_>, reference: Reference, value: &str) -> Result<Option<String>> {
    let host = call.host;
    match reference {
        Reference::Cluster => owners::of_cluster(host, value).map(Some),
        Reference::NewCluster => Ok(Some(value.to_ascii_lowercase())),
        Reference::GlobalCluster => Ok(None),
        Reference::Instance => owners::of_instance(host, value).map(Some),
        Reference::Endpoint => owners::of_endpoint(host, value).map(Some),
        Reference::Snapshot => owners::of_snapshot(host, value).map(Some),
        Reference::Backup => owners::of_backup(host, value).map(Some),
        Reference::Arn => owners::of_arn(host, value),
        Reference::ScalableResource => owners::of_scalable_resource(host, value).map(Some),
        Reference::ScalableTarget => owners::of_scalable_target(host, value).map(Some),
        Reference::Secret => aws_secrets::owners::of_secret(host, value),
        Reference::NewSecret => Ok(aws_secrets::owners::of_name(value).map(str::to_owned)),
    }
}
