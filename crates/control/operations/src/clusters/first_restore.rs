//! `up --restore`: the first cluster of a new directory comes from a backup.
//!
//! Invariant: the cluster is unfinished until its volume exists. No server of it has run until then, and another attempt starts over.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::description::Description;
use cluster_config::{engines, setup};
use cluster_records::engine_name::{EngineFacts, Series};
use cluster_records::files::remove_file;
use cluster_records::layout::{Additional, Cluster, FIRST_NAME, Layout, Stage, write_atomically};
use compute::fork::Forking;
use control_api::clusters::RestoreSource;
use control_api::fail;
use control_api::hosts::StartHost;
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::keys;
use daemon_clients::probe::caller;
use daemon_clients::wait::Wait;
use units::{ByteCount, Epoch};

use super::backup_state::{self, BackupState};
use super::reconfiguration::{Extent, Reconfiguration};
use crate::context::{Context, block_on};
use crate::key_options;
use crate::stores::{RESOLVED_ACCESS, report_outages};

/// How long the control process may take to start.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(60);

/// Has the ID of the restored cluster and its [`Reconfiguration`], from before the first start until that is applied.
const PENDING_FILE: &str = "reconfiguration.json";

/// A restore that can begin.
pub(crate) struct Restoring {
    state: BackupState,
    description: Option<Description>,
    with_jobs: bool,
}

/// Whether an earlier `up --restore` was interrupted, or `None` if the directory has no cluster.
fn is_interrupted(home: &Layout) -> Result<Option<bool>> {
    let cluster = home.cluster_file().exists().then(|| Cluster::load(home)).transpose()?;
    // A job's cluster has a key, and the agent completes it.
    let is_ours = |first: Additional| first.stage == Stage::Unfinished && first.key.is_empty();
    Ok(cluster.map(|cluster| cluster.further.is_some_and(is_ours)))
}

/// Refuses a restore or an import over a cluster, and a start of one that is not restored yet. Returns whether the caller has to stop what an earlier
/// attempt has left running.
pub(crate) fn make_way(home: &Layout, is_wanted: bool) -> Result<bool> {
    let directory = home.directory().display();
    match (is_interrupted(home)?, is_wanted) {
        (Some(true), _) if crate::transfer::import::is_running(home) => {
            fail!(Busy, "an import into {directory} is in progress")
        }
        (Some(true), true) => Ok(true),
        (Some(true), false) => fail!(InvalidState, "the restore or import into {directory} is not finished";
            "`borealis up` with --restore or --import starts it again"),
        (Some(false), true) => fail!(AlreadyExists, "there is a cluster in {directory} already";
            "`borealis restore NAME --from URL` or `borealis cluster create NAME --import SOURCE` adds one beside it; --dir names another directory"),
        _ => Ok(false),
    }
}

/// The variable that passes the store's settings, as this user resolves them, to an `up` that runs as another user.
pub(crate) fn resolved_access(context: &Context<'_>, source: &RestoreSource) -> Result<(&'static str, String)> {
    let (_, access) = backup_state::reach(context, context.home, source)?;
    Ok((RESOLVED_ACCESS, serde_json::to_string(&access)?))
}

/// Finds the state that is wanted. Unless this is a dry run, what an earlier attempt has left is given up then.
pub(crate) fn find(context: &Context<'_>, source: &RestoreSource, request: &StartHost) -> Result<Restoring> {
    let (key, with_jobs) = (request.creation.encryption.as_ref(), request.with_jobs);
    let state = report_outages(context, || BackupState::find(context, context.home, source, key))?;
    // A master key that cannot wrap a data key is refused before the directory exists.
    if let Some(source) = state.master_key() {
        keys::first_version(context.home, &key_options::parse(context, &source.options())?)?;
    }
    let mut description = state.description_or_warning(context);
    if let Some(described) = &mut description {
        // The options of the command take precedence.
        let is_given = |key| request.settings.iter().any(|given| given.key() == key);
        described.settings.retain(|setting| !is_given(setting.key()));
        let readers_count = request
            .readers
            .or(request.writers.filter(|count| 1 < *count).map(|_| 0));
        described
            .instances
            .truncate(readers_count.map_or(usize::MAX, |count| count + 1));
    }
    if !context.is_dry_run && is_interrupted(context.home)? == Some(true) {
        setup::abandon(context.home)?;
    }
    Ok(Restoring {
        state,
        description,
        with_jobs,
    })
}

/// Gives a restored cluster its configuration, unless an earlier `up` has done so. Its writer must answer.
pub(crate) fn complete(context: &Context<'_>) -> Result<()> {
    let (home, file) = (context.home, context.home.directory().join(PENDING_FILE));
    if !file.try_exists()? {
        return Ok(());
    }
    let read = || {
        anyhow::Ok(serde_json::from_slice::<(String, Reconfiguration)>(&std::fs::read(
            &file,
        )?)?)
    };
    let (id, reconfiguration) = read().with_context(|| format!("read {}", file.display()))?;
    let cluster = Cluster::load(home)?;
    if cluster.exists() && cluster.identity.id == id {
        reconfiguration.apply(context, home)?;
    }
    remove_file(&file)
}

impl Restoring {
    pub(crate) fn series(&self) -> Series {
        self.state.series
    }

    /// What the new cluster's file says of it.
    pub(crate) fn unfinished(&self) -> Additional {
        Additional::unfinished(FIRST_NAME, String::new(), &self.state.origin())
    }

    /// Writes the settings files of that time.
    pub(crate) fn bring_settings(&self, context: &Context<'_>) -> Result<()> {
        let (home, files) = (context.home, Some(&self.state.files));
        let warnings = engines::of(self.series().engine()).inherit_settings(home, home, self.with_jobs, files)?;
        warnings.into_iter().for_each(|warning| context.warn(warning));
        Ok(io::sync_tree(home.directory(), home.directory())?)
    }

    /// Whether the backup says which readers the cluster has.
    pub(crate) fn is_described(&self) -> bool {
        self.description.is_some()
    }

    /// Creates the volume while the agent runs. After an error the caller stops everything.
    pub(crate) fn bring_data(&self, context: &Context<'_>) -> Result<()> {
        let home = context.home;
        let fill = async {
            let (control, caller, wait) = (home.control(), caller(home)?, Wait::up_to(CONTROL_TIMEOUT));
            while control.read().await.is_err() && wait.pause_async().await {}
            self.state.skip_epochs(home).await?;
            let epoch = Epoch::from_raw(control.take_epoch().await?.epoch);
            let mut forking = Forking::new(&control, &caller, epoch).with_jobs(self.with_jobs);
            self.state.fill(context, home, &mut forking, &mut |_| {}).await
        };
        let progress = report_outages(context, || block_on(fill))?;
        if let Some(description) = self.description.clone() {
            let extent = Extent::Directory;
            let pending = (
                Cluster::load(home)?.identity.id,
                Reconfiguration { description, extent },
            );
            write_atomically(&home.directory().join(PENDING_FILE), &serde_json::to_vec(&pending)?)?;
        }
        super::restrictions::inherit(context, home, &self.state.restrictions()?)?;
        let name = FIRST_NAME.to_owned();
        ask::<()>(home, AgentRequest::ClusterStart { name })?;
        let (what, state) = (
            self.series().engine().facts().jobs,
            if self.with_jobs { "on" } else { "off" },
        );
        let origin = self.state.origin();
        context.step(format!("{FIRST_NAME} is restored as {origin}, with {what} {state}"));
        if progress.done_bytes < progress.total_bytes {
            let left = ByteCount(progress.total_bytes - progress.done_bytes);
            context.step(format!(
                "{left} are read from the store when needed, and fetched meanwhile: `borealis status` shows how far"
            ));
        }
        Ok(())
    }
}
