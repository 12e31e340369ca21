//! Adds and removes storage nodes, as [`planner::storage`] decides.

use anyhow::{Context, Result};
use cluster_config::setup;
use cluster_records::hosts::Hosts;
use cluster_records::layout::StorageEntry;
use control_api::{Error, ErrorCode, error};
use daemon_clients::daemon::Kind;
use daemon_clients::probe::{descriptor, kept_volumes};
use metadata_store::message::DesiredNodeState;
use units::Zone;

use super::planning::explain;
use super::processes::stop;
use super::state::Shared;

/// Starts one more storage node, in this zone or in the one that the planner chooses. One of several hosts has its own zone.
pub(super) fn add(agent: &Shared, zone: Option<&str>, disk: Option<&str>) -> Result<StorageEntry> {
    let mut agent = agent.borrow_mut();
    let hosts = Hosts::load(&agent.layout)?;
    let own = hosts.as_ref().and_then(|hosts| hosts.members.get(&hosts.own));
    let zone = match own.map(|host| host.zone.as_str()).or(zone) {
        Some(zone) => parse_zone(zone, ErrorCode::InvalidArgument)?,
        None => {
            let nodes = agent.cluster.storage.iter();
            let zones = nodes.map(|node| parse_zone(&node.zone, ErrorCode::InvalidConfiguration));
            planner::storage::zone_for_new_node(&zones.collect::<Result<Vec<_>, _>>()?)
        }
    };
    let layout = agent.layout.clone();
    disk.map_or(Ok(()), |disk| cluster_config::temporary::check(&layout, disk.as_ref()))?;
    let entry = agent.change(|cluster| setup::add_storage(&layout, cluster, zone, disk))?;
    agent.add(Kind::Storage, &entry.name);
    setup::disks::create_folder(&entry)?;
    Ok(entry)
}

/// Stops a storage node that stores no segments, and deletes its files.
pub(super) async fn remove(agent: &Shared, name: &str) -> Result<()> {
    let layout = agent.borrow().layout.clone();
    let control = layout.control();
    let unknown = || {
        error!(Unavailable, "it is not known whether {name} stores segments";
            "`borealis start control` starts the control process")
    };
    // The node is drained first, so that it gets no segment meanwhile. A node that has never reported has none.
    let fleet = control.storage().await.with_context(unknown)?;
    let known = fleet.nodes.iter().find(|node| node.name == name);
    if known.is_some() {
        let draining = control.wish(name.to_owned(), DesiredNodeState::Drain).await;
        draining.with_context(unknown)?;
    }
    let exists = agent.borrow().cluster.exists();
    let is_being_created = exists && descriptor(&control).await.with_context(unknown)?.is_none();
    let volumes = match is_being_created {
        true => None,
        false => Some(kept_volumes(&layout).await.with_context(unknown)?),
    };
    if let Err(refusal) = planner::storage::admit_removal(name, volumes.as_deref()) {
        if let Some(known) = known {
            let restored = control.wish(name.to_owned(), known.wish.clone()).await;
            restored.with_context(|| format!("{refusal}, and {name} is still being drained"))?;
        }
        return Err(explain(refusal).into());
    }
    stop(agent, name).await?;
    let entry = agent
        .borrow()
        .cluster
        .storage
        .iter()
        .find(|node| node.name == name)
        .cloned();
    let parent = entry.and_then(|entry| entry.disk);
    agent.borrow_mut().change(|cluster| {
        cluster.storage.retain(|node| node.name != name);
        cluster.stopped.retain(|stopped| stopped != name);
        Ok(())
    })?;
    agent.borrow_mut().components.retain(|component| component.name != name);
    setup::remove_daemon(&layout, parent.as_deref().unwrap_or("storage"), name)?;
    let forgotten = control.forget_storage(name.to_owned()).await;
    forgotten.with_context(|| format!("remove {name} from the metadata store"))
}

fn parse_zone(zone: &str, code: ErrorCode) -> Result<Zone, Error> {
    zone.parse().map_err(|why| Error::new(code, why))
}
