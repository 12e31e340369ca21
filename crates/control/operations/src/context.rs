//! What an operation runs with, and the two kinds of operations.

use anyhow::Result;
use cluster_config::engines::Libraries;
use cluster_config::installed::Installed;
use cluster_config::self_test;
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, FIRST_NAME, Layout};
use control_api::{Notice, Observer, Operation, Plan, require};
use daemon_clients::audit;
use serde_json::Value;

/// The surroundings of one call.
pub struct Context<'a> {
    /// The host's directory.
    pub home: &'a Layout,
    /// The engines' libraries, which `up` installs.
    pub libraries: Libraries,
    pub(crate) cluster: Option<&'a str>,
    pub(crate) idempotency_key: Option<&'a str>,
    pub(crate) is_dry_run: bool,
    pub(crate) observer: &'a dyn Observer,
}

/// An operation that only reads.
pub(crate) trait Query: Operation {
    fn run(self, context: &Context<'_>) -> Result<Self::Output>;
}

/// An operation that changes something.
pub(crate) trait Change: Operation {
    /// Checks the request as far as that is possible without a change, and describes it.
    fn plan(&self, context: &Context<'_>) -> Result<Plan>;

    /// Checks the request and carries it out. A request that is refused changes nothing.
    fn apply(self, context: &Context<'_>) -> Result<Self::Output>;
}

impl<'a> Context<'a> {
    /// For a job that the agent resumes. No job installs libraries.
    pub(crate) fn unattended(home: &'a Layout, observer: &'a dyn Observer) -> Context<'a> {
        Context {
            home,
            libraries: Libraries::default(),
            cluster: None,
            idempotency_key: None,
            is_dry_run: false,
            observer,
        }
    }

    /// Lets the daemons find a server that only the caller's environment has.
    pub(crate) fn remember_programs(&self) -> Result<()> {
        // The search runs programs, whose loader would ignore `$ORIGIN` with the mixed user IDs of `as_owner`.
        let installed = Installed::in_directory(self.home)?;
        audit::as_owner(self.home, || installed.remember(self.home))
    }

    /// Fails unless the installed release of an engine is known to work, or passes its self-test.
    pub(crate) fn test_engine(&self, series: Series) -> Result<()> {
        self_test::require(self.home, series, |build| {
            self.step(format!("testing {build} on a scratch cluster"))
        })
    }

    /// The cluster that the call is for.
    pub fn layout(&self) -> Result<Layout> {
        self.named(self.cluster.unwrap_or(FIRST_NAME))
    }

    /// The cluster of this name. `main` need not have been created yet, but it must not have been removed.
    pub fn named(&self, name: &str) -> Result<Layout> {
        let layout = self.home.named(name)?;
        let is_removed = layout.is_home() && Cluster::load(&layout).is_ok_and(|cluster| !cluster.exists());
        require!(!is_removed, NotFound, "there is no cluster {name:?}";
            "`borealis cluster list` shows the clusters, and --cluster NAME names one");
        Ok(layout)
    }

    /// The host's configuration, which has the storage nodes. It remains when `main` is removed.
    pub fn host(&self) -> Result<Cluster> {
        if self.cluster.is_some() {
            self.layout()?;
        }
        Cluster::load(self.home)
    }

    /// Reports a step.
    pub fn step(&self, text: impl Into<String>) {
        self.observer.notify(Notice::Step(text.into()));
    }

    /// Reports something that needs no action.
    pub fn note(&self, text: impl Into<String>) {
        self.observer.notify(Notice::Note(text.into()));
    }

    /// Reports something that the user should look at.
    pub fn warn(&self, text: impl Into<String>) {
        self.observer.notify(Notice::Warning(text.into()));
    }

    /// The same for several.
    pub fn warn_all(&self, warnings: Vec<String>) {
        warnings.into_iter().for_each(|warning| self.warn(warning));
    }

    /// Reports how far a step has come.
    pub fn progress(&self, label: &str, done_bytes: u64, total_bytes: u64) {
        self.observer.notify(Notice::Progress {
            label: label.to_owned(),
            done_bytes,
            total_bytes,
        });
    }

    pub(crate) fn query(&self, query: impl Query) -> Result<Value> {
        Ok(serde_json::to_value(query.run(self)?)?)
    }

    pub(crate) fn change(&self, change: impl Change) -> Result<Value> {
        Ok(match self.is_dry_run {
            true => serde_json::to_value(change.plan(self)?)?,
            false => serde_json::to_value(change.apply(self)?)?,
        })
    }
}

/// Passes on warnings and progress. The steps describe a cluster that the caller has not asked for.
pub(crate) struct WithoutSteps<'a>(pub(crate) &'a dyn Observer);

impl Observer for WithoutSteps<'_> {
    fn notify(&self, notice: Notice) {
        if !matches!(notice, Notice::Step(_)) {
            self.0.notify(notice);
        }
    }
}

/// Runs asynchronous work, and the local tasks that it spawns, on this thread.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, work)
}
