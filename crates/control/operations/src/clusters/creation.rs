//! The job that creates a cluster: empty, imported, as a clone, from a backup, or as a secondary of a global database.

mod copies;
mod fresh;

pub(super) use copies::prepare_clone;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_records::engine_name::{EngineFacts, Series};
use cluster_records::identity::new_id;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::restrictions::Restrictions;
use compute::fork::Forking;
use control_api::clusters::{ClusterOptions, CreatedCluster, Imported, JobKind, JobProgress, JobStep};
use control_api::engine::EngineName;
use control_api::parameters::Parameters;
use control_api::{Plan, error, require};
use daemon_clients::agent_protocol::{AgentRequest, NewCluster, Template, ask};
use daemon_clients::keys::{self, ClusterKeys, KeySource};
use daemon_clients::probe::caller;
use serde::{Deserialize, Serialize};
use units::Epoch;

use super::backup_state::{BackupState, Choice};
use super::jobs::{self, OwnedJob, Progress, Task};
use super::lifecycle::{self, Removal, while_starting};
use super::reconfiguration::Reconfiguration;
use super::timelines::{ForkPoint, Timelines};
use crate::backups::{automatic, generated_key};
use crate::context::Context;
use crate::key_options;
use crate::propagation;
use crate::regions::attachment::Attachment;
use crate::regions::seeding;
use crate::transfer::import::Import;

/// How often a restore's progress is written to its job.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A cluster that is to be created.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Creation {
    pub(super) name: String,
    pub(super) id: String,
    engine: EngineName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    major: Option<Series>,
    port: Option<u16>,
    with_jobs: bool,
    /// Completes "NAME is created as …".
    origin: String,
    content: Content,
    /// The master key that the request has named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<KeySource>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    writers_count: Option<usize>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    initdb_arguments: Vec<String>,
    /// The lines of an empty cluster's settings file.
    #[serde(default, skip_serializing_if = "Parameters::is_empty")]
    settings: Parameters,
    /// What it takes over from its original once it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    reconfiguration: Option<Reconfiguration>,
    /// Those of the original of a clone or a restore.
    #[serde(default)]
    restrictions: Restrictions,
    /// It gets the automatic backup.
    #[serde(default)]
    has_backup: bool,
}

/// Where its data comes from.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Content {
    Empty {
        readers_count: usize,
    },
    Import {
        readers_count: usize,
    },
    Clone {
        of: String,
        at: ForkPoint,
        is_earlier_state: bool,
    },
    Backup {
        like: String,
        choice: Box<Choice>,
    },
    Secondary {
        attachment: Box<Attachment>,
        readers_count: usize,
    },
}

/// That content, opened.
pub(super) enum Source {
    /// It keeps the original's old page versions until the clone has them.
    Timelines(Box<Timelines>),
    Backup(Box<BackupState>),
    Import(Box<Import>),
    /// The import is complete.
    Imported(Imported),
}

impl Creation {
    fn new(
        context: &Context<'_>,
        options: &ClusterOptions,
        series: Series,
        with_jobs: bool,
        origin: String,
        content: Content,
    ) -> Result<Creation> {
        Ok(Creation {
            name: options.name.clone(),
            id: new_id()?,
            engine: series.engine(),
            major: series.stored(),
            port: options.port,
            with_jobs,
            origin,
            content,
            writers_count: None,
            initdb_arguments: Vec::new(),
            settings: Parameters::new(),
            reconfiguration: None,
            restrictions: Restrictions::default(),
            has_backup: false,
            key: key_options::verified(context, options.encryption.as_ref())?,
        })
    }

    /// Refuses a cluster whose automatic backup could not be restored without this host.
    fn check_backup(&self, context: &Context<'_>, inherited: Option<&KeySource>) -> Result<()> {
        match self.key.as_ref().or(inherited).filter(|_| self.has_backup) {
            Some(key) => generated_key::check_default_store(context.home, &key.master),
            None => Ok(()),
        }
    }

    pub(super) fn kind(&self) -> JobKind {
        match self.content {
            Content::Empty { .. } | Content::Import { .. } => JobKind::Create,
            Content::Clone { .. } => JobKind::Clone,
            Content::Backup { .. } => JobKind::Restore,
            Content::Secondary { .. } => JobKind::Attach,
        }
    }

    fn plan(&self) -> Plan {
        Plan::new(format!("create the cluster {}, as {}", self.name, self.origin))
    }

    pub(super) async fn submit(self, context: &Context<'_>, source: Option<Source>) -> Result<CreatedCluster> {
        context.remember_programs()?;
        let series = Series::new(self.engine, self.major);
        context.test_engine(series)?;
        if matches!(self.content, Content::Empty { .. }) {
            context.step(format!("creating the {series} cluster {}", self.name));
        }
        jobs::submit(context, Task::Creation(self.into()), source).await
    }

    /// Carries out the job's present step.
    pub(super) async fn attempt(
        &self,
        context: &Context<'_>,
        job: &mut OwnedJob,
        source: &mut Option<Source>,
    ) -> Result<Progress> {
        match job.job().step {
            JobStep::Registering => {
                self.register(context, source)?;
                Ok(Progress::Next(JobStep::CreatingVolume))
            }
            JobStep::CreatingVolume => {
                self.create_volume(context, job, source).await?;
                source.take_if(|source| !matches!(source, Source::Imported(_)));
                Ok(Progress::Next(JobStep::Starting))
            }
            JobStep::RollingBack => {
                if let Content::Secondary { attachment, .. } = &self.content {
                    attachment.withdraw(context, lifecycle::with_id(context.home, &self.id)?)?;
                }
                Removal::new(&self.name, &self.id).attempt(context)?;
                let error = job
                    .job()
                    .error
                    .clone()
                    .context("a job is rolled back without a cause")?;
                let hint = "nothing has changed; `borealis status` shows which storage nodes answer";
                Ok(Progress::Failed(error.or_hint(hint)))
            }
            _ => Ok(Progress::Done(serde_json::to_value(self.start(context, job, source)?)?)),
        }
    }

    fn register(&self, context: &Context<'_>, source: &mut Option<Source>) -> Result<()> {
        let mut restrictions = self.restrictions.clone();
        let template = match &self.content {
            Content::Empty { .. } => Template::Empty,
            Content::Import { .. } => Template::Import,
            Content::Secondary { attachment, .. } => {
                let settings = attachment.settings(context.home)?;
                restrictions.clone_from(&settings.restrictions);
                Template::Secondary(settings.into())
            }
            Content::Clone { of, .. } => Template::Cluster(of.clone()),
            Content::Backup { like, choice } => Template::Backup {
                like: like.clone(),
                files: open_backup(context, choice, source)?.files.clone(),
            },
        };
        let new = Box::new(NewCluster {
            id: self.id.clone(),
            engine: self.engine,
            major: self.major,
            template,
            origin: self.origin.clone(),
            with_jobs: self.with_jobs,
            port: self.port,
            writers_count: self.writers_count,
            initdb_arguments: self.initdb_arguments.clone(),
            settings: self.settings.clone(),
        });
        let name = self.name.clone();
        let warnings: Vec<String> = ask(context.home, AgentRequest::ClusterAdd { name, new })?;
        warnings.into_iter().for_each(|warning| context.warn(warning));
        require!(Cluster::load(&self.layout(context)?)?.major == self.major, Unsupported,
            "the daemons are of a release without {}", Series::new(self.engine, self.major); "`borealis upgrade` replaces them");
        super::restrictions::inherit(context, &self.layout(context)?, &restrictions)?;
        // From the next step on, another host can complete the job.
        propagation::distribute(context, &self.layout(context)?).map(drop)
    }

    /// The new cluster. Another one may have its name if it was removed meanwhile.
    fn layout(&self, context: &Context<'_>) -> Result<Layout> {
        let found = lifecycle::with_id(context.home, &self.id)?;
        found.context(error!(NotFound, "{} was removed meanwhile", self.name))
    }

    /// Taking an epoch fences an earlier attempt, and planning the fork discards what that has created.
    async fn create_volume(
        &self,
        context: &Context<'_>,
        job: &mut OwnedJob,
        source: &mut Option<Source>,
    ) -> Result<()> {
        let layout = self.layout(context)?;
        let (control, caller) = (layout.control(), caller(&layout)?);
        if self.kind() != JobKind::Create && control.read().await?.descriptor.is_some() {
            return Ok(());
        }
        let begin = async || {
            let epoch = Epoch::from_raw(control.take_epoch().await?.epoch);
            anyhow::Ok(Forking::new(&control, &caller, epoch).with_jobs(self.with_jobs))
        };
        match &self.content {
            // Its writer creates it.
            Content::Empty { .. } => self.create_keys(context, &layout, None),
            Content::Import { .. } => {
                self.create_keys(context, &layout, None)?;
                fresh::import(context, &layout, source).await
            }
            // Its receiver seeds it.
            Content::Secondary { attachment, .. } => self
                .create_keys(context, &layout, None)
                .and_then(|()| attachment.admit(&layout)),
            Content::Clone {
                of,
                at,
                is_earlier_state,
            } => {
                let timelines = match source.take() {
                    Some(Source::Timelines(timelines)) => *timelines,
                    _ => Timelines::of(&context.named(of)?).await?,
                };
                let original = &timelines.containing(at)?.descriptor;
                let placed_like = timelines.placement_for(original);
                let original_keys = || {
                    keys::refresh(context.home)?;
                    keys::require(&context.named(of)?)
                };
                loop {
                    let inherited = original_keys()?;
                    self.create_keys(context, &layout, inherited.as_ref())?;
                    let mut forking = begin().await?;
                    if *is_earlier_state {
                        forking.note_earlier_state();
                    }
                    let shared = forking.share(original, placed_like, at.position(), None).await;
                    // The storage nodes share no layer whose key the clone lacks, as after a concurrent rotation.
                    if shared.is_ok() || original_keys()? == inherited {
                        return Ok(shared.map(drop)?);
                    }
                }
            }
            Content::Backup { choice, .. } => {
                let state = open_backup(context, choice, source)?;
                state.skip_epochs(&layout).await?;
                let mut recorded_at = Instant::now();
                let mut record = |progress: JobProgress| {
                    if PROGRESS_INTERVAL < recorded_at.elapsed() {
                        recorded_at = Instant::now();
                        if let Err(error) = job.record_progress(progress) {
                            context.note(format!("the job's progress is not recorded: {error:#}"));
                        }
                    }
                };
                let progress = state.fill(context, &layout, &mut begin().await?, &mut record).await?;
                job.record_progress(progress)
            }
        }
    }

    /// Encrypts the cluster before it has a volume, if the request asks for that or its original is encrypted.
    fn create_keys(&self, context: &Context<'_>, layout: &Layout, original: Option<&ClusterKeys>) -> Result<()> {
        if let Some(source) = self.key.clone().or_else(|| original.map(ClusterKeys::source)) {
            let inherited = Vec::from_iter(original.iter().flat_map(|original| original.keys.keys()).cloned());
            context.warn_all(keys::inherit(layout, &source, &inherited)?);
        }
        Ok(())
    }

    fn start(&self, context: &Context<'_>, job: &OwnedJob, source: &Option<Source>) -> Result<CreatedCluster> {
        let layout = self.layout(context)?;
        if self.kind() == JobKind::Attach {
            ask::<()>(
                context.home,
                AgentRequest::ClusterStart {
                    name: self.name.clone(),
                },
            )?;
            seeding::wait(context, &layout)?;
        }
        let cluster = while_starting(context, &layout, lifecycle::start_writer)?;
        if let Content::Empty { readers_count }
        | Content::Import { readers_count }
        | Content::Secondary { readers_count, .. } = self.content
        {
            for _ in cluster.readers().count()..readers_count {
                ask::<String>(&layout, AgentRequest::ReaderAdd { tier: None, host: None })?;
            }
        }
        if let Some(reconfiguration) = &self.reconfiguration {
            reconfiguration.apply(context, &layout)?;
        }
        if self.has_backup {
            automatic::start(context, &layout)?;
        }
        let mut started = while_starting(context, &layout, lifecycle::wait_for_endpoints)?;
        if matches!(self.kind(), JobKind::Clone | JobKind::Restore) {
            let (what, state) = (self.engine.facts().jobs, if self.with_jobs { "on" } else { "off" });
            context.step(format!(
                "{} is created as {}, with {what} {state}",
                self.name, self.origin
            ));
        }
        if cluster.further.is_some_and(|additional| additional.has_old_password) {
            let notice = "it has no role postgres, so all passwords are the original's; `borealis password reset` creates that role";
            started.notices.push(notice.to_owned());
        }
        let unfetched_bytes = job
            .job()
            .progress
            .map(|progress| progress.total_bytes - progress.done_bytes);
        Ok(CreatedCluster {
            started,
            id: self.id.clone(),
            engine: self.engine,
            engine_version: Some(Series::new(self.engine, self.major).version()),
            origin: self.origin.clone(),
            import: match source {
                Some(Source::Imported(imported)) => Some(imported.clone()),
                _ => None,
            },
            unfetched_bytes: unfetched_bytes.filter(|bytes| 0 < *bytes),
        })
    }
}

/// The backup that the submitter has opened, or else the same state of it.
fn open_backup<'a>(context: &Context<'_>, choice: &Choice, source: &'a mut Option<Source>) -> Result<&'a BackupState> {
    if source.is_none() {
        *source = Some(Source::Backup(BackupState::reopen(context.home, choice)?.into()));
    }
    match source {
        Some(Source::Backup(state)) => Ok(state),
        _ => unreachable!("a restore has no other source"),
    }
}
