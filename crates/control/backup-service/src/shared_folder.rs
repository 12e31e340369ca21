//! Checks that a repository in a folder is the same on all hosts that can run the writer, because the backup follows the writer.

use std::path::Path;

use anyhow::{Context, Result};
use cluster_records::files::remove_file;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Layout;
use control_api::membership::HostRole;
use control_api::require;
use daemon_clients::agent_protocol::AgentRequest;
use daemon_clients::broadcast;
use object_store::Location;

use super::random;

/// Refuses a folder in which another host does not see a new file. Returns a warning if a host could not be asked.
pub fn require_shared(layout: &Layout, folder: &Path) -> Result<Option<String>> {
    let Some(hosts) = Hosts::load(layout)? else {
        return Ok(None);
    };
    let marker = folder.join(format!("probe-{:016x}", random()?));
    std::fs::write(&marker, "").with_context(|| format!("write {}", marker.display()))?;
    let [lacking, silent] = search(layout, &hosts, &marker);
    remove_file(&marker)?;
    let folder = folder.display();
    require!(lacking.is_empty(), InvalidArgument, "{folder} is not shared with {lacking}, where the backup would continue after a failover";
        "use an S3 bucket, or mount one file system at this path on all hosts");
    Ok((!silent.is_empty()).then(|| format!("it is not known whether {folder} is shared with {silent}")))
}

/// A warning if a host does not see the existing repository, for example because it has joined after the backup began.
pub fn warning(layout: &Layout, location: &Location) -> Result<Option<String>> {
    let (Some(hosts), Location::Folder(folder)) = (Hosts::load(layout)?, location) else {
        return Ok(None);
    };
    let [lacking, _] = search(layout, &hosts, &folder.join(archive::Manifest::FOLDER));
    let folder = folder.display();
    Ok((!lacking.is_empty()).then(|| {
        format!("{folder} is not shared with {lacking}, so the backup cannot continue there after a failover")
    }))
}

/// The names of the compute hosts that do not see the file, and of those that do not answer.
fn search(layout: &Layout, hosts: &Hosts, path: &Path) -> [String; 2] {
    let compute = hosts
        .members
        .iter()
        .filter(|(_, host)| host.roles.contains(&HostRole::Compute));
    let request = AgentRequest::FindFile { path: path.to_owned() };
    let answers = broadcast::ask::<bool>(&layout.home(), compute.map(|(name, _)| name), &request);
    [Some(&false), None].map(|wanted| {
        let matching = answers.iter().filter(|(_, answer)| answer.as_ref().ok() == wanted);
        Vec::from_iter(matching.map(|(host, _)| host.as_str())).join(", ")
    })
}
