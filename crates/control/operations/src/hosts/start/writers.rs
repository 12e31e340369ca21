//! `up --writers`.

use anyhow::Result;
use cluster_config::setup::{self, writers};
use cluster_config::{desired, engines};
use cluster_records::layout::{Cluster, Layout};
use control_api::hosts::StartHost;
use control_api::require;

use crate::hosts::processes;

/// Refuses a start with which an existing cluster would have writers that it cannot have.
pub(super) fn check(home: &Layout, cluster: &Cluster, request: &StartHost) -> Result<()> {
    let count = request.writers.unwrap_or(cluster.writers_count());
    let has_hosts = home.hosts_file().exists();
    if count != cluster.writers_count() {
        require!(!has_hosts, Unsupported, "the number of writers cannot be changed with several hosts or regions";
            "`borealis cluster create NAME --engine mariadb --writers N` creates another cluster");
        require!(cluster.instances.iter().all(|instance| processes::find(home, &instance.name).is_none()),
            InvalidState, "the number of writers can be changed only while no instance runs"; "run `borealis down` first");
    }
    if 1 < count && !has_hosts {
        let environment = engines::of(cluster.engine).environment()?;
        writers::check_count(cluster.engine, count, request.readers)?;
        writers::check_cluster(home, cluster, environment.as_ref().map(|(_, text)| text.as_str()))?;
    }
    Ok(())
}

/// Gives the cluster the requested number of writers, before any daemon starts.
pub(super) fn apply(home: &Layout, cluster: &mut Cluster, request: &StartHost) -> Result<()> {
    let Some(count) = request
        .writers
        .filter(|count| cluster.exists() && *count != cluster.writers_count())
    else {
        return Ok(());
    };
    // An interrupted change is completed first, because it would replace this one.
    desired::adopt(home)?;
    *cluster = Cluster::load(home)?;
    check(home, cluster, request)?;
    let removed = writers::set_count(home, cluster, count)?;
    cluster.generation += 1;
    cluster.store(home)?;
    removed
        .iter()
        .try_for_each(|name| setup::remove_daemon(home, "instances", name))
}
