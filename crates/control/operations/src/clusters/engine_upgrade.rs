//! The job that upgrades a cluster to a later major version. It records the request and restarts the writer, which carries it out.
//!
//! Invariant: the job does not give up while its request is pending. It withdraws the request first.

mod checks;
mod previous;
mod request;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_config::maintenance;
use cluster_records::crash_points::crash_point;
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use control_api::clusters::{CloneCluster, ClusterOptions, EngineUpgraded, JobKind, JobStep, UpgradeEngine};
use control_api::{Plan, error};
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::wait::Wait;
use serde::{Deserialize, Serialize};

use super::creation::prepare_clone;
use super::jobs::{self, OwnedJob, Progress, Task};
use super::lifecycle::{self, Removal};
use crate::context::{Change, Context, WithoutSteps, block_on};
use request::Request;

/// How long the statistics wait for a writer that does not answer.
const WRITER_TIMEOUT: Duration = Duration::from_secs(90);

/// An upgrade that is to happen.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct UpgradeTask {
    pub(super) cluster: String,
    /// The cluster's lasting ID.
    id: String,
    from: Series,
    request: Request,
    /// The name of the rehearsal's clone.
    clone: String,
    is_check: bool,
}

impl Change for UpgradeEngine {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let (target, name) = (checks::target(&layout, self.engine_version)?, layout.name());
        if self.is_check {
            return Ok(Plan::new(format!(
                "rehearse the upgrade of {name} to {target} on a temporary clone"
            )));
        }
        let consequence = "After a rehearsal on a clone, clients wait while the system catalogs are converted, and long transactions \
                           are rolled back. `borealis upgrade --rollback` returns to the state before the upgrade.";
        Ok(Plan::new(format!("upgrade {name} to {target}")).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<EngineUpgraded> {
        let layout = context.layout()?;
        let (target, cluster) = (checks::target(&layout, self.engine_version)?, Cluster::load(&layout)?);
        context.remember_programs()?;
        context.test_engine(target)?;
        block_on(async {
            checks::require_ready(context, &layout, target).await?;
            let task = UpgradeTask {
                cluster: layout.name().to_owned(),
                id: cluster.identity.id.clone(),
                from: cluster.series(),
                request: Request::new(&layout, target).await?,
                clone: format!("upgrade-{:08x}", backup_service::random()? as u32),
                is_check: self.is_check,
            };
            jobs::submit(context, Task::Upgrade(task), None).await
        })
    }
}

impl UpgradeTask {
    pub(super) fn kind(&self) -> JobKind {
        if self.is_check {
            JobKind::UpgradeCheck
        } else {
            JobKind::Upgrade
        }
    }

    /// Carries out the job's present step.
    pub(super) async fn attempt(&self, context: &Context<'_>, job: &OwnedJob) -> Result<Progress> {
        let (name, target) = (&self.cluster, self.request.series);
        let layout =
            || lifecycle::with_id(context.home, &self.id)?.context(error!(NotFound, "{name} was removed meanwhile"));
        match job.job().step {
            JobStep::Rehearsing => {
                context.step(format!("rehearsing the upgrade on the temporary clone {}", self.clone));
                let took = self
                    .rehearse(context)
                    .await
                    .with_context(|| format!("the rehearsal has failed, and {name} is unchanged"))?;
                context.step(format!("the clone was upgraded in {:.1} s", took.as_secs_f64()));
                checks::warn_of_long_wait(context, &layout()?, took)?;
                checks::warn_of_changed_defaults(context, &layout()?, [self.from, target]);
                if self.is_check {
                    return self.done(Some(took), Vec::new());
                }
                checks::require_ready(context, &layout()?, target).await?;
                Ok(Progress::Next(JobStep::Requesting))
            }
            JobStep::Requesting => self
                .request
                .record(&layout()?)
                .await
                .map(|()| Progress::Next(JobStep::Upgrading)),
            JobStep::Upgrading => {
                context.step(format!(
                    "holding the clients of {name}, and converting its system catalogs"
                ));
                let (began, layout) = (Instant::now(), layout()?);
                let epoch = self
                    .request
                    .settle(&layout)
                    .await
                    .with_context(|| format!("{name} keeps {}", self.from))?;
                let hint = "correct the cause, or run `borealis upgrade --rollback`";
                let started = request::wait_for_start(&layout, epoch).await;
                started.context(error!(InvalidState, "{name} is upgraded, but {target} has not started"; "{hint}"))?;
                context.step(format!(
                    "{name} runs {target} after {:.1} s",
                    began.elapsed().as_secs_f64()
                ));
                Ok(Progress::Next(JobStep::Analyzing))
            }
            _ => {
                if matches!(target, Series::Postgresql(_)) {
                    context.step("collecting the planner's statistics");
                }
                self.done(None, analyze(&layout()?).await?)
            }
        }
    }

    fn done(&self, rehearsal: Option<Duration>, notices: Vec<String>) -> Result<Progress> {
        Ok(Progress::Done(serde_json::to_value(EngineUpgraded {
            cluster: self.cluster.clone(),
            previous_version: self.from.version(),
            engine_version: self.request.series.version(),
            rehearsal_ms: rehearsal.map(|took| took.as_millis() as u64),
            notices,
        })?))
    }

    /// Upgrades and starts a clone, and returns for how long that had no writer.
    async fn rehearse(&self, context: &Context<'_>) -> Result<Duration> {
        // The key belongs to the upgrade, and not to the job that creates the clone.
        let inner = Context {
            idempotency_key: None,
            observer: &WithoutSteps(context.observer),
            ..*context
        };
        self.remove_clone(&inner).await?;
        let outcome = self.upgrade_clone(&inner).await;
        crash_point("upgrade-rehearsed");
        let removed = self
            .remove_clone(&inner)
            .await
            .with_context(|| format!("remove the cluster {}", self.clone));
        if let (Err(_), Err(error)) = (&outcome, &removed) {
            context.warn(format!("{error:#}"));
        }
        outcome.and_then(|took| removed.map(|()| took))
    }

    async fn upgrade_clone(&self, context: &Context<'_>) -> Result<Duration> {
        let options = ClusterOptions {
            name: self.clone.clone(),
            port: None,
            encryption: None,
        };
        let cloning = CloneCluster {
            options,
            from: Some(self.cluster.clone()),
            at: None,
            with_jobs: false,
        };
        let (creation, source) = prepare_clone(context, &cloning).await?;
        Box::pin(creation.submit(context, Some(source))).await?;
        let (clone, began) = (context.named(&self.clone)?, Instant::now());
        let request = Request::new(&clone, self.request.series).await?;
        request.record(&clone).await?;
        request::wait_for_start(&clone, request.settle(&clone).await?).await?;
        Ok(began.elapsed())
    }

    /// After an interruption, the agent first completes the job that creates the clone.
    async fn remove_clone(&self, context: &Context<'_>) -> Result<()> {
        let wait = Wait::indefinitely().with_costly_probes();
        while checks::running_job(context.home, &self.clone)?.is_some() {
            wait.pause_async().await;
        }
        for (_, cluster) in context
            .home
            .clusters()?
            .iter()
            .filter(|(layout, cluster)| layout.name() == self.clone && cluster.exists())
        {
            if !cluster.is_stopped {
                ask::<()>(
                    context.home,
                    AgentRequest::ClusterStop {
                        name: self.clone.clone(),
                    },
                )?;
            }
            Removal::new(&self.clone, &cluster.identity.id).attempt(context)?;
        }
        Ok(())
    }
}

/// Waits while the writer analyzes all databases. After a failover the next writer begins again. Returns the warnings.
async fn analyze(layout: &Layout) -> Result<Vec<String>> {
    let mut wait = Wait::indefinitely().with_costly_probes();
    let mut failed_for = Duration::ZERO;
    loop {
        let cluster = Cluster::load(layout)?;
        let answer = maintenance::ask(
            layout,
            &validation::writer(&cluster)?.name,
            maintenance::Request::Analyze,
        )
        .await;
        let waited = wait.elapsed();
        wait.note_progress();
        match answer {
            Ok(Some(warnings)) => return Ok(warnings),
            Ok(None) => {}
            Err(_) if failed_for < WRITER_TIMEOUT && !cluster.is_stopped => failed_for += waited,
            Err(error) => {
                return Ok(vec![format!(
                    "run ANALYZE in each database, because the writer has not done so: {error:#}"
                )]);
            }
        }
        wait.pause_async().await;
    }
}
