//! What refuses an upgrade or a rollback before any client is held.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::maintenance::{self, Request};
use cluster_config::setup::configuration;
use cluster_config::{engines, installed, parameters};
use cluster_records::crash_points::permits_upgrade_to_same_major;
use cluster_records::engine_name::Series;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::validation;
use control_api::clusters::{Job, JobState};
use control_api::engine::EngineVersion;
use control_api::{fail, require, word};

use crate::clusters::jobs;
use crate::context::Context;
use crate::global::restrictions::require_standalone;
use crate::propagation;

/// The series to which the cluster is to be upgraded.
pub(super) fn target(layout: &Layout, version: EngineVersion) -> Result<Series> {
    let (cluster, name) = (Cluster::load(layout)?, layout.name());
    let present = cluster.series();
    let wanted = installed::series_of(cluster.engine, version)?;
    require!(present <= wanted, InvalidArgument, "{name} runs {present}, and cannot be converted to an earlier version";
        "`borealis upgrade --rollback` returns to the state before an upgrade");
    require!(present < wanted || permits_upgrade_to_same_major(), InvalidArgument, "{name} runs {present} already";
        "`borealis upgrade` applies a minor release");
    require_standalone(layout, "cannot be upgraded to another major version")?;
    require!(!cluster.is_stopped, InvalidState, "{name} is stopped"; "`borealis cluster start {name}` starts it");
    let target = installed::choose(&layout.home(), cluster.engine, Some(version))?;
    require_no_job(layout).map(|()| target)
}

pub(super) fn require_no_job(layout: &Layout) -> Result<()> {
    match running_job(&layout.home(), layout.name())? {
        Some(job) => fail!(Busy, "{} has a running {} job", job.cluster, word(&job.kind); "`borealis jobs` shows it"),
        None => Ok(()),
    }
}

pub(super) fn running_job(home: &Layout, cluster: &str) -> Result<Option<Job>> {
    Ok(jobs::list(&home.store()?)?
        .into_iter()
        .find(|job| job.cluster == cluster && job.state == JobState::Running))
}

/// Fails unless every instance could run the `target`, and the writer has nothing that the upgrade would lose.
pub(super) async fn require_ready(context: &Context<'_>, layout: &Layout, target: Series) -> Result<()> {
    propagation::converge(context, layout)?;
    let cluster = Cluster::load(layout)?;
    let writer = validation::writer(&cluster)?;
    for instance in [writer].into_iter().chain(
        cluster
            .readers()
            .filter(|reader| !cluster.stopped.contains(&reader.name)),
    ) {
        require_runnable(layout, &instance.name, target).await?;
    }
    let checked = maintenance::ask(layout, &writer.name, Request::CheckUpgrade).await;
    checked.with_context(|| format!("{} cannot be upgraded", layout.name()))
}

/// Fails unless an instance's host has the `series`, and that accepts the instance's settings.
pub(super) async fn require_runnable(layout: &Layout, instance: &str, series: Series) -> Result<()> {
    let own = parameters::read(layout, series.engine(), Some(instance))?.parameters;
    let checked = maintenance::ask(layout, instance, Request::CheckVersion(series)).await;
    checked
        .and_then(|()| parameters::check(&layout.home(), series, &own))
        .with_context(|| format!("{instance} could not run {series}"))
}

pub(super) fn warn_of_long_wait(context: &Context<'_>, layout: &Layout, took: Duration) -> Result<()> {
    let limit = Duration::from_millis(configuration::of_proxy(layout, &Cluster::load(layout)?)?.hold_ms_max);
    if limit < took {
        context.warn(format!(
            "the endpoints hold a request for {} s (hold_ms_max), so waiting clients will get an error",
            limit.as_secs()
        ));
    }
    Ok(())
}

/// Names each setting that the cluster leaves at its default, and whose default differs between two versions.
pub(super) fn warn_of_changed_defaults(context: &Context<'_>, layout: &Layout, versions: [Series; 2]) {
    let (before, after) = match versions.map(|series| parameters::definitions(&layout.home(), series)) {
        [Ok(before), Ok(after)] => (before, after),
        [Err(error), _] | [_, Err(error)] => {
            return context.warn(format!("the defaults of the two versions were not compared: {error:#}"));
        }
    };
    let engine = engines::of(versions[1].engine());
    let changed = Vec::from_iter(after.iter().filter_map(|new| {
        let old = before
            .iter()
            .find(|old| old.name == new.name && old.default != new.default)?;
        let [from, to] = differing_parts([old, new].map(|one| one.default.as_deref().unwrap_or_default()));
        (new.refusal.is_none() && !engine.is_configured(layout, &new.name))
            .then(|| format!("{} ('{from}' becomes '{to}')", new.name))
    }));
    if !changed.is_empty() {
        context.warn(format!(
            "these settings have another default in {}: {}",
            versions[1],
            changed.join(", ")
        ));
    }
}

/// Of two lists of switches, such as `optimizer_switch`, only those that differ. Other values stay whole.
fn differing_parts([from, to]: [&str; 2]) -> [String; 2] {
    [[from, to], [to, from]].map(|[own, other]| {
        let is_shared = |part: &str| part.contains('=') && other.split(',').any(|theirs| theirs == part);
        Vec::from_iter(own.split(',').filter(|part| !is_shared(part))).join(",")
    })
}
