//! Checks requests against a cluster's instances and endpoints. A dry run and the agent apply the same checks.

use anyhow::Result;
use compute::config::READERS_MAX;
use control_api::instances::{EndpointKind, TIER_MAX};
use control_api::{error, fail, require};

use crate::layout::{Cluster, ENDPOINTS_MAX, EndpointEntry, InstanceEntry, Selection};

/// As long as a label in a host name.
const ENDPOINT_NAME_BYTES_MAX: usize = 63;

/// The writer.
pub fn writer(cluster: &Cluster) -> Result<&InstanceEntry> {
    let missing = || error!(InvalidState, "no instance is the writer"; "`borealis failover` starts a new one");
    Ok(cluster.writer().ok_or_else(missing)?)
}

/// The reader of this name.
pub fn reader<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a InstanceEntry> {
    let missing = || error!(NotFound, "{name} is not a reader"; "`borealis reader list` shows the readers");
    Ok(cluster
        .readers()
        .find(|reader| reader.name == name)
        .ok_or_else(missing)?)
}

/// The custom endpoint of this name.
pub fn custom_endpoint<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a EndpointEntry> {
    let missing =
        || error!(NotFound, "there is no custom endpoint {name:?}"; "`borealis endpoint list` shows the endpoints");
    let found = cluster.endpoints.iter().find(|endpoint| endpoint.name == name);
    Ok(found.ok_or_else(missing)?)
}

/// Fails unless the cluster can have another reader in this promotion tier.
pub fn check_new_reader(cluster: &Cluster, tier: Option<u8>) -> Result<()> {
    cluster.require_single_writer("has no readers")?;
    require!(
        tier <= Some(TIER_MAX),
        InvalidArgument,
        "the promotion tiers are 0 to {TIER_MAX}"
    );
    require!(cluster.readers().count() < READERS_MAX,
        LimitExceeded, "the cluster has {READERS_MAX} readers, and cannot have more";
        "`borealis reader remove NAME` removes one");
    writer(cluster).map(drop)
}

/// Fails unless the cluster can have this custom endpoint.
pub fn check_new_endpoint(cluster: &Cluster, name: &str, members: &Selection, kind: EndpointKind) -> Result<()> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    require!(name.chars().all(is_plain) && (1..=ENDPOINT_NAME_BYTES_MAX).contains(&name.len()),
        InvalidArgument, "{name:?} is not a valid endpoint name";
        "use up to {ENDPOINT_NAME_BYTES_MAX} bytes of letters, digits, `-` and `_`");
    let is_taken = ["cluster", "reader"].contains(&name) || cluster.endpoints.iter().any(|one| one.name == name);
    require!(!is_taken, AlreadyExists, "the endpoint {name} already exists"; "`borealis endpoint list` shows the endpoints");
    // Instance endpoints are counted separately.
    let is_alike = |one: &&EndpointEntry| (one.kind == EndpointKind::Instance) == (kind == EndpointKind::Instance);
    require!(cluster.endpoints.iter().filter(is_alike).count() < ENDPOINTS_MAX,
        LimitExceeded, "the cluster has {ENDPOINTS_MAX} custom endpoints, and cannot have more";
        "`borealis endpoint remove NAME` removes one");
    check_members(cluster, members, kind)
}

/// Fails unless a custom endpoint can get these members.
pub fn check_changed_endpoint(cluster: &Cluster, name: &str, members: &Selection, kind: EndpointKind) -> Result<()> {
    let kinds = [custom_endpoint(cluster, name)?.kind, kind];
    require!(
        !kinds.contains(&EndpointKind::Instance),
        InvalidArgument,
        "an instance endpoint can only be added and removed"
    );
    check_members(cluster, members, kind)
}

fn check_members(cluster: &Cluster, members: &Selection, kind: EndpointKind) -> Result<()> {
    let is_single = matches!(members, Selection::Only(names) if names.len() == 1);
    match kind {
        EndpointKind::Any => {}
        EndpointKind::Reader => cluster.require_single_writer("has no readers")?,
        EndpointKind::Instance => require!(
            is_single,
            InvalidArgument,
            "an instance endpoint has exactly one instance"
        ),
    }
    let named = match members {
        Selection::Only(names) if names.is_empty() => fail!(InvalidArgument, "an endpoint needs at least one instance"),
        Selection::Only(names) | Selection::Except(names) => names,
    };
    let is_known = |member: &String| cluster.instances.iter().any(|one| !one.retired && one.name == *member);
    if let Some(unknown) = named.iter().find(|member| !is_known(member)) {
        fail!(NotFound, "there is no instance {unknown:?}"; "`borealis status` shows the instances");
    }
    Ok(())
}
