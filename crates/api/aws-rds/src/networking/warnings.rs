//! Warns of the settings that an earlier release has accepted without enforcing them. Enforcing them now could lock clients out.

use anyhow::Result;
use api_service::Host;
use cluster_config::admission;
use cluster_records::events;
use control_api::clusters::Event;

use crate::model::inventory::Inventory;

/// Warns of each instance that is described as private, although public clients can reach it.
pub(crate) fn of_public_instances(host: &Host) -> Result<()> {
    let network = host.home.network()?;
    if !network.is_remote() {
        return Ok(());
    }
    for (cluster, instance) in Inventory::load(host)?.instances() {
        let is_exposed = cluster
            .actual
            .iter()
            .any(|actual| admission::admits_public_clients(&network, actual));
        // Only a cluster of the API has a master user.
        if is_exposed && !instance.is_publicly_accessible && cluster.record.master_username.is_some() {
            let message = format!(
                "{} admits clients outside the private ranges; ModifyDBInstance with PubliclyAccessible=false refuses them",
                instance.identifier
            );
            record(host, &cluster.name, &message)?;
        }
    }
    Ok(())
}

/// Writes a warning to the log and to the cluster's events.
pub(crate) fn record(host: &Host, cluster: &str, message: &str) -> Result<()> {
    tracing::warn!(cluster, "settings.unenforced: {message}");
    events::record(&host.home.store()?, &Event::now(cluster, "settings-recorded", message))
}
