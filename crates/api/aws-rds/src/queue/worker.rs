//! Works through the clusters' queues on the coordinator: in order for each cluster, and in parallel across clusters.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api_service::{Host, errors};
use cluster_records::events;
use control_api::clusters::StopCluster;
use control_api::{ErrorCode, require};

use crate::model::aspect::Step;
use crate::model::db_cluster::DbCluster;
use crate::model::inventory::{self, Dispatcher, Inventory};
use crate::model::store::transact;
use crate::model::tasks::{Status, Task, Work};
use crate::queue::{progress, steps};

/// The clusters whose tasks run at the same time.
const WORKERS_MAX: usize = 8;
/// How long a task is repeated while something that it needs is busy or unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
/// The pause before a retry, and between two looks for work that another host has queued.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time until a single host notices that others have joined.
const IDLE_PAUSE: Duration = Duration::from_secs(10);
/// The pause between two looks for the records of clusters that the command line has removed.
const SWEEP_PAUSE: Duration = Duration::from_secs(60);

/// The names of the clusters that have a worker thread.
#[derive(Default)]
struct Workers(Mutex<BTreeSet<String>>);

impl Workers {
    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().expect("no worker has panicked")
    }
}

pub(crate) fn start(host: &Arc<Host>) -> Result<()> {
    let mut swept_at = Instant::now();
    host.every("rds-dispatcher", Duration::ZERO, move |host| {
        host.state::<Dispatcher>().0.get_or_init(std::thread::current);
        let is_coordinator = host.is_coordinator();
        let mut outcome = if is_coordinator { dispatch(host) } else { Ok(()) };
        if is_coordinator && outcome.is_ok() && SWEEP_PAUSE <= swept_at.elapsed() {
            (outcome, swept_at) = (sweep(host), Instant::now());
        }
        // On a single host, every action wakes this thread.
        let must_poll = !is_coordinator || outcome.is_err() || host.home.hosts_file().exists();
        std::thread::park_timeout(if must_poll { PAUSE } else { IDLE_PAUSE });
        outcome
    })
}

fn dispatch(host: &Arc<Host>) -> Result<()> {
    let workers = host.state::<Workers>();
    for name in inventory::with_work(host)? {
        let mut names = workers.names();
        if names.len() < WORKERS_MAX && !names.contains(&name) {
            let (host, own) = (Arc::clone(host), name.clone());
            let thread = std::thread::Builder::new().name("rds-worker".to_owned());
            thread.spawn(move || attend(&host, &own)).context("start a worker")?;
            names.insert(name);
        }
    }
    Ok(())
}

/// Deletes the records and the secrets of clusters that no longer exist.
fn sweep(host: &Host) -> Result<()> {
    transact(host, |transaction| {
        let inventory = Inventory::load(host)?;
        for name in inventory.obsolete.keys() {
            inventory.delete_obsolete_secret(host, name)?;
            inventory.delete(transaction, name);
        }
        Ok(())
    })
}

fn attend(host: &Arc<Host>, name: &str) {
    if let Err(error) = empty_queue(host, name) {
        tracing::warn!(cluster = name, "queue.interrupted: {error:#}");
        std::thread::sleep(PAUSE);
    }
    host.state::<Workers>().names().remove(name);
    inventory::wake_dispatcher(host);
}

fn empty_queue(host: &Arc<Host>, name: &str) -> Result<()> {
    let mut failing_since = None;
    while host.is_coordinator()
        && let Some(cluster) = Inventory::of_cluster(host, name)?
            .clusters
            .into_iter()
            .find(|one| one.name == name)
        && let Some(work) = cluster.record.queue.first()
    {
        let error = attempt(&Step {
            host,
            cluster: &cluster,
            work,
        })
        .err();
        if let Some(error) = error.as_ref().filter(|error| is_transient(error)) {
            let since = *failing_since.get_or_insert_with(|| {
                tracing::warn!(cluster = name, "task.retry: {error:#}");
                Instant::now()
            });
            if since.elapsed() < RETRY_TIMEOUT {
                std::thread::sleep(PAUSE.max(since.elapsed() / 8));
                continue;
            }
        }
        failing_since = None;
        let message = error.map(|error| errors::for_client(error).message);
        if let Some(error) = &message {
            tracing::warn!(cluster = name, error, "task.failed");
        }
        finish(host, &cluster, work, message.as_deref())?;
    }
    Ok(())
}

fn attempt(step: &Step<'_>) -> Result<()> {
    let task = step.work.tasks.first().context("the work has no tasks")?;
    let leads_to_deletion = step.work.status == Status::Deleting || matches!(task, Task::SetDeletionProtection(_));
    require!(
        leads_to_deletion || !step.cluster.record.has_failed(),
        InvalidState,
        "the creation of the cluster has failed"
    );
    let is_protected = step
        .cluster
        .actual
        .as_ref()
        .is_some_and(|actual| actual.has_deletion_protection);
    require!(
        !(is_protected && step.work.deletes_cluster()),
        InvalidState,
        "deletion protection was turned on meanwhile"
    );
    steps::run(step, task)
}

fn is_transient(error: &anyhow::Error) -> bool {
    use ErrorCode::{Busy, NotRunning, Timeout, Unavailable};
    matches!(errors::code_of(error), Some(Busy | NotRunning | Timeout | Unavailable))
}

/// Records the end of a task together with its event.
fn finish(host: &Host, before: &DbCluster, work: &Work, error: Option<&str>) -> Result<()> {
    transact(host, |transaction| {
        let inventory = Inventory::of_cluster(host, &before.name)?;
        let mut cluster = inventory.cluster(host, &before.record.resource_id)?.clone();
        if !progress::is_next(&cluster.record, work) {
            return Ok(());
        }
        if let Some(event) = progress::advance(&cluster.name, &mut cluster.record, error) {
            events::add(transaction, &event)?;
        }
        let is_last = error.is_none() && work.tasks.len() == 1;
        if is_last && work.deletes_cluster() {
            inventory.delete(transaction, &cluster.name);
            return Ok(());
        }
        if cluster.runs_without_instances() {
            host.run(
                None,
                StopCluster {
                    name: cluster.name.clone(),
                },
            )?;
        }
        inventory.put(transaction, &cluster)
    })
}
