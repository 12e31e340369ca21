//! Chooses the ports of a new cluster.

use anyhow::Result;
use api_service::{Host, refuse};
use cluster_config::admission;
use cluster_config::setup::additional;
use cluster_records::engine_name::{EngineFacts, EngineName};

use crate::model::db_cluster::DbCluster;
use crate::model::inventory::Inventory;
use crate::networking::addresses::Addresses;

const INVALID: &str = "InvalidParameterValue";

/// Where a cluster gets the port that its clients use.
#[derive(Clone, Copy)]
pub(crate) enum Port {
    /// At all addresses of the host, so no other cluster has it at those.
    Exclusive(u16),
    /// Only at the cluster's own addresses.
    Shared(u16),
    /// Borealis chooses a free one.
    Any,
}

/// A requested port is also taken at the host's addresses if it is free there, because clients may use those.
pub(crate) fn choose(
    host: &Host,
    inventory: &Inventory,
    name: &str,
    engine: EngineName,
    requested: Option<u16>,
) -> Result<Port> {
    additional::check(&host.home, name, None)?;
    let has_own_addresses = Addresses::load(host)?.are_own;
    let Some(port) = requested else {
        let standard = engine.facts().standard_port;
        let is_available = has_own_addresses && admission::check_shared_port(standard).is_ok();
        return Ok(if is_available {
            Port::Shared(standard)
        } else {
            Port::Any
        });
    };
    let has_it = |cluster: &&DbCluster| {
        cluster
            .actual
            .as_ref()
            .map(|actual| actual.port)
            .or(cluster.record.port)
            == Some(port)
    };
    let holder = inventory.clusters.iter().find(has_it);
    if !has_own_addresses {
        if let Some(DbCluster { name, .. }) = holder {
            refuse!(
                INVALID,
                "The cluster {name} has port {port}. Choose another one, omit Port to get a free one, or give each cluster its own \
                 address with `borealis config set endpoint-range`."
            );
        }
        return additional::check(&host.home, name, Some(port)).map(|()| Port::Exclusive(port));
    }
    // A wildcard socket would keep other clusters from the port.
    let has_wildcard = host
        .home
        .network()?
        .listen
        .iter()
        .any(|address| address.is_unspecified());
    if holder.is_none() && !has_wildcard && additional::check(&host.home, name, Some(port)).is_ok() {
        return Ok(Port::Exclusive(port));
    }
    if let Err(error) = admission::check_shared_port(port) {
        refuse!(
            INVALID,
            "Port {port} is not available, because another program or cluster has it at all addresses ({error}). Choose another one."
        );
    }
    Ok(Port::Shared(port))
}
