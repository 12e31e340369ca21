//! Reader autoscaling in a cluster's desired state.

use anyhow::Result;
use cluster_records::layout::{Cluster, EndpointEntry, InstanceEntry, Layout, Selection};
use control_api::instances::EndpointKind;
use control_api::require;
use control_api::scaling::{AUTOSCALING_TAG, AutoscalingPolicy, READERS_MAX};

use crate::setup::{configuration, ports};

const _: () = assert!(READERS_MAX as usize == compute::config::READERS_MAX);

/// Checks a policy and makes it the cluster's. A dry run calls this with a copy.
pub fn set_policy(layout: &Layout, cluster: &mut Cluster, policy: Option<AutoscalingPolicy>) -> Result<()> {
    if let Some(policy) = policy {
        cluster.require_single_writer("has no readers")?;
        policy.check()?;
        require!(0 < policy.min_readers || falls_back(layout, cluster)?,
            InvalidArgument, "a minimum of 0 readers would leave the reader endpoint without an instance, because reader-fallback is off";
            "give a minimum of 1, or run `borealis config set reader-fallback on`");
        // Without a reader endpoint there would be no load that adds the first reader.
        if cluster.reader_port.is_none() {
            cluster.reader_port = Some(ports::beside_endpoint(cluster)?);
        }
    } else {
        set_draining(cluster, None);
    }
    cluster.scaling.readers = policy;
    Ok(())
}

/// Makes this reader the only one that is draining.
pub fn set_draining(cluster: &mut Cluster, name: Option<&str>) {
    for instance in &mut cluster.instances {
        instance.is_draining = name == Some(instance.name.as_str());
    }
}

/// Whether autoscaling has added this instance. An operator removes the tag to keep it.
pub fn is_added(instance: &InstanceEntry) -> bool {
    instance.identity.tags.contains_key(AUTOSCALING_TAG)
}

/// Whether an endpoint lists this reader, or would have no instance without it. Its own instance endpoint does not count.
pub fn is_required(layout: &Layout, cluster: &Cluster, reader: &InstanceEntry) -> Result<bool> {
    let needs_it = |endpoint: &EndpointEntry| {
        let is_alone = cluster.instances.iter().filter(|one| endpoint.includes(one)).count() == 1;
        let is_listed = matches!(endpoint.members, Selection::Only(_));
        endpoint.kind != EndpointKind::Instance && endpoint.includes(reader) && (is_alone || is_listed)
    };
    Ok(cluster.endpoints.iter().any(needs_it) || (cluster.readers().count() == 1 && !falls_back(layout, cluster)?))
}

fn falls_back(layout: &Layout, cluster: &Cluster) -> Result<bool> {
    Ok(configuration::of_proxy(layout, cluster)?.readers_fall_back)
}
