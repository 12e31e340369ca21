//! `borealis up --restore`: the directory's first cluster comes out of an archive.
//!
//! Invariant: it is unfinished until its volume has begun. No PostgreSQL of it has run until then, and another attempt begins anew.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use clap::Args;
use cluster_config::engine_name::EngineFacts;
use compute::fork::Forking;
use units::Epoch;

use crate::command::restore::{Found, StateArguments};
use crate::command::{block_on, done, down, stores};
use cluster_config::asking::caller;
use cluster_config::engine_name::EngineName;
use cluster_config::engines;
use cluster_config::layout::{Cluster, FIRST_NAME, Further, Layout, Stage};
use cluster_config::setup;
use cluster_config::surface::order::{Order, Verb};

/// How long the control process may take to start.
const CONTROL_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// What `up` takes for a restore.
#[derive(Args)]
#[command(next_help_heading = "From a backup")]
pub(super) struct RestoringArguments {
    /// Make the cluster from this archive, or from a link on standard input (-).
    #[arg(long, value_name = "URL")]
    restore: Option<String>,
    /// Let its subscriptions, replication and scheduled jobs run: the original is no more.
    #[arg(long, requires = "restore")]
    with_jobs: bool,
    #[command(flatten)]
    state: StateArguments,
}

/// A restore that can begin.
pub(super) struct Restoring {
    found: Found,
    with_jobs: bool,
}

/// `None`: the directory has no cluster.
fn stage(layout: &Layout) -> Result<Option<Stage>> {
    let cluster = layout.cluster_file().exists().then(|| Cluster::load(layout));
    Ok(cluster.transpose()?.map(|cluster| cluster.stage()))
}

impl RestoringArguments {
    pub(super) fn is_wanted(&self) -> bool {
        self.restore.is_some()
    }

    /// Refuses a restore over a cluster, and a start of one that is not restored yet. Stops what an earlier attempt has left running.
    pub(super) fn make_way(&self, layout: &Layout) -> Result<()> {
        let (directory, is_wanted) = (layout.directory().display(), self.is_wanted());
        if let Some(option) = self.state.any_given().filter(|_| !is_wanted) {
            bail!("{option} is only for a restore\nhint:  name the archive with --restore URL");
        }
        match (stage(layout)?, is_wanted) {
            (Some(Stage::Unfinished), true) => down::run(layout).map(drop),
            (Some(Stage::Unfinished), false) => {
                bail!("the restore into {directory} is not finished\nhint:  `borealis up --restore URL` begins it anew")
            }
            (Some(_), true) => bail!(
                "there is a cluster in {directory} already\nhint:  `borealis restore NAME --from URL` restores beside it; --dir names another directory"
            ),
            _ => Ok(()),
        }
    }

    /// The variable that passes the store's settings, as this user resolves them, to an `up` that runs as another user.
    pub(super) fn resolved_access(&self, layout: &Layout) -> Result<Option<(&'static str, String)>> {
        let Some(url) = &self.restore else { return Ok(None) };
        Ok(Some((
            stores::RESOLVED_ACCESS,
            serde_json::to_string(&self.state.access(layout, url)?)?,
        )))
    }

    /// The state that is wanted, if any is. Once that is found, what an earlier attempt has left counts no more.
    pub(super) fn find(&self, layout: &Layout) -> Result<Option<Restoring>> {
        let Some(url) = &self.restore else { return Ok(None) };
        let found = self.state.find(layout, Some(url))?;
        if stage(layout)? == Some(Stage::Unfinished) {
            setup::abandon(layout)?;
        }
        let with_jobs = self.with_jobs;
        Ok(Some(Restoring { found, with_jobs }))
    }
}

impl Restoring {
    pub(super) fn engine(&self) -> EngineName {
        self.found.engine
    }

    /// What the new cluster's file says of it.
    pub(super) fn unfinished(&self) -> Further {
        Further::unfinished(FIRST_NAME, String::new(), &self.found.origin)
    }

    /// Writes the settings files of that time.
    pub(super) fn bring_settings(&self, layout: &Layout) -> Result<()> {
        let warnings =
            engines::of(self.engine()).inherit_settings(layout, layout, self.with_jobs, Some(&self.found.files))?;
        warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        let directory = layout.directory();
        io::sync_tree(directory, directory).with_context(|| format!("sync {}", directory.display()))
    }

    /// Makes the volume, while the agent runs. That goes on running only after a success, and if it is to stay in the background.
    pub(super) fn bring_data(&self, layout: &Layout, is_foreground: bool) -> Result<()> {
        let filled = block_on(async {
            let (control, caller, began) = (layout.control(), caller(layout)?, Instant::now());
            while control.read().await.is_err() && began.elapsed() < CONTROL_LIMIT {
                tokio::time::sleep(POLL).await;
            }
            self.found.skip_epochs(layout).await?;
            let epoch = Epoch::from_raw(control.take_epoch().await?.epoch);
            let mut forking = Forking::new(&control, &caller, epoch).with_jobs(self.with_jobs);
            let left = self.found.fill(layout, &mut forking).await?;
            done(layout, &Order::new(Verb::ClusterStart, FIRST_NAME)).map(|_| left)
        });
        if filled.is_err() || is_foreground {
            down::run(layout)?;
        }
        let left = filled?;
        let (origin, jobs) = (&self.found.origin, if self.with_jobs { "on" } else { "off" });
        let what = self.engine().facts().jobs;
        println!("{FIRST_NAME} is restored as {origin}, with {what} {jobs}, and has no backup yet");
        left.inspect(|left| println!("{left}"));
        Ok(())
    }
}
