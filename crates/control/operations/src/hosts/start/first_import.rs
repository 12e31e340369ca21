//! `up --import`: the first cluster of a new directory comes from a stock PostgreSQL.
//!
//! Invariant: after a refusal the directory holds no cluster, and any `up` can use it.

use anyhow::Result;
use cluster_config::{engines, setup};
use cluster_records::files::{remove_file, remove_folder};
use cluster_records::layout::{Additional, Cluster, FIRST_NAME, Layout, Stage};
use control_api::clusters::Imported;
use control_api::engine::EngineName;
use control_api::hosts::StartHost;
use control_api::require;
use daemon_clients::agent_protocol::{AgentRequest, ask};

use super::{checks, launch};
use crate::backups::automatic;
use crate::context::{Context, block_on};
use crate::hosts::stop;
use crate::transfer::import::{self, Import};

/// Checks the source, if the request has one.
pub(super) fn find(context: &Context<'_>, request: &StartHost) -> Result<Option<Import>> {
    let Some(source) = &request.import else {
        return Ok(None);
    };
    let has_other_origin = request.restore.is_some() || request.join.is_some() || request.region_join.is_some();
    require!(
        !has_other_origin && request.creation.initdb_arguments.is_empty() && request.creation.locale.is_none(),
        InvalidArgument,
        "--import excludes --restore, --locale, --initdb-arg and a join"
    );
    let import = Import::find(
        context,
        (source, request.import_hba.as_deref()),
        request.engine.unwrap_or_default(),
        request.engine_version,
    )?;
    checks::series(context, request, Some(import.series()))?;
    Ok(Some(import))
}

/// Discards an interrupted attempt, which the checks have stopped, and returns what the new cluster's file says of it.
pub(super) fn begin(home: &Layout, import: &Import) -> Result<Additional> {
    if home.cluster_file().exists() {
        discard(home)?;
    }
    Ok(Additional::unfinished(FIRST_NAME, String::new(), &import.origin()))
}

/// Starts the agent, imports the data, and lets the cluster start.
pub(super) fn run(context: &Context<'_>, import: &Import, is_foreground: bool) -> Result<Imported> {
    let home = context.home;
    launch::start_agent(home)?;
    let imported = block_on(import.run(context, home)).inspect_err(|_| {
        if let Err(error) = stop::stop_all(home).and_then(|_| discard(home)) {
            context.warn(format!("the unfinished cluster stays: {error:#}"));
        }
    })?;
    ask::<()>(
        home,
        AgentRequest::ClusterStart {
            name: FIRST_NAME.to_owned(),
        },
    )?;
    if is_foreground {
        // That mode starts an agent of its own. Only a server that has started shuts down cleanly, and keeps its unlogged tables.
        launch::wait_until_ready(context, || false)?;
        stop::stop_all(home)?;
    }
    Ok(imported)
}

/// Deletes the unfinished cluster of a directory in which nothing runs. The logs stay until the next `up`.
fn discard(home: &Layout) -> Result<()> {
    require!(
        Cluster::load(home)?.stage() == Stage::Unfinished,
        AlreadyExists,
        "another `up` has created the cluster meanwhile"
    );
    // The agent of an interrupted import keeps running, and may have been given other clusters.
    require!(home.cluster_folders()?.is_empty(), InvalidState, "{} has other clusters beside the unfinished one", home.directory().display();
        "import into another directory");
    import::remove_scratch(home)?;
    setup::abandon(home)?;
    remove_file(&home.directory().join(automatic::PENDING_FILE))?;
    engines::own_files(EngineName::Postgresql).try_for_each(|name| remove_file(&home.directory().join(name)))?;
    ["instances", "storage"]
        .iter()
        .try_for_each(|name| remove_folder(&home.directory().join(name)))
}
