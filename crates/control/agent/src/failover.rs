//! Who is the writer next. The agent alone decides that, one failover at a time.
//!
//! The name in the metadata store counts: that instance takes the next epoch, and so fences the old one. The roles in the cluster's
//! file follow the name, also if the agent dies in between.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_config::engine_name::EngineFacts;
use compute::drain::WRITER_NAMED;
use compute::status::{InstanceState, InstanceStatus, Role};
use metadata_store::Client;
use rustix::process::Signal;
use units::{ByteCount, Lsn};
use wire_format::feed::Drain;

use super::Agent;
use super::metrics::{PROMOTIONS, PROMOTIONS_WITHHELD};
use super::write_quorum::{self, CONTROL_HINT, CONTROL_LIMIT, CONTROL_POLL};
use cluster_config::asking::instance_status;
use cluster_config::frozen;
use cluster_config::layout::{Cluster, InstanceEntry, USUAL_TIER};
use cluster_config::maintenance::{self, Request};
use cluster_config::setup;
use cluster_config::surface::daemon::Kind;
use cluster_config::surface::order::Answer;

/// The old writer waits so long before it starts as a reader, which would take the processor from the promotion.
const PROMOTION_FIRST: Duration = Duration::from_millis(300);
/// A planned failover waits so long for a writer to shut down, and then replaces it as after a crash.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);
const SHUTDOWN_POLL: Duration = Duration::from_millis(10);
/// A reader with more log to replay would take longer than a new writer takes to start.
pub const BEHIND_MAX: ByteCount = ByteCount(64 << 20);

/// `borealis failover`; `to` is empty if it names no reader.
pub(super) async fn by_order(agent: &RefCell<Agent>, to: &str) -> Result<Answer> {
    if std::mem::replace(&mut agent.borrow_mut().failing_over, true) {
        bail!("a restart or a failover is under way already\nhint:  `borealis status` shows it");
    }
    let failing_over = async {
        let layout = agent.borrow().layout.clone();
        write_quorum::require(&layout).await?;
        let candidate = match to {
            // Only a new server inherits the unlogged tables that an orderly end has left.
            "" if has_stopped_writer(&agent.borrow().cluster) => None,
            "" => best_reader(agent).await,
            name => Some(named_reader(agent, name).await?),
        };
        match candidate {
            Some(reader) => {
                let held_since = drain(agent).await;
                to_reader(agent, &reader).await?;
                Ok(Answer::Promoted {
                    name: reader.name,
                    held: held_since.elapsed(),
                })
            }
            None if agent.borrow().cluster.engine.facts().shuts_down_for_failover => after_shutdown(agent).await,
            None => {
                drain(agent).await;
                to_new_instance(agent).await
            }
        }
    };
    let outcome = failing_over.await;
    agent.borrow_mut().failing_over = false;
    outcome
}

/// The writer has died, and [`Agent::failing_over`] keeps it down. If no reader takes over, it starts again.
///
/// Without a write quorum the readers stay readers. The restarted writer waits for the quorum, or rebuilds it.
pub(super) async fn after_death(agent: &RefCell<Agent>) {
    let layout = agent.borrow().layout.clone();
    if let Err(why) = write_quorum::require(&layout).await {
        PROMOTIONS_WITHHELD.increment();
        tracing::warn!("writer.failover: no reader is promoted: {why:#}");
    } else if let Some(reader) = best_reader(agent).await
        && let Err(error) = to_reader(agent, &reader).await
    {
        tracing::error!("writer.failover: {error:#}");
    }
    agent.borrow_mut().failing_over = false;
}

/// Finishes a failover that broke off after the reader was named.
pub(super) async fn finish(agent: &RefCell<Agent>) {
    let control = agent.borrow().layout.control();
    let before = agent.borrow().cluster.writer().map(|writer| writer.name.clone());
    // Without the control process no reader learns of its name either.
    let Ok(Some(named)) = control.writer().await else {
        return;
    };
    let agent = &mut *agent.borrow_mut();
    let is_unchanged = !agent.failing_over && agent.cluster.writer().map(|writer| &writer.name) == before.as_ref();
    if is_unchanged
        && agent.cluster.readers().any(|reader| reader.name == named.name)
        && let Err(error) = change_roles(agent, &named.name)
    {
        tracing::error!("writer.failover: {error:#}");
    }
}

/// Lets the writer's transactions end, if it can. Answers since when new ones wait.
async fn drain(agent: &RefCell<Agent>) -> Instant {
    let writer = agent.borrow().cluster.writer().map(|writer| writer.name.clone());
    let Some(writer) = writer.filter(|writer| runs(&agent.borrow(), writer)) else {
        return Instant::now();
    };
    tracing::info!(writer, "writer.drain");
    let socket = agent.borrow().layout.feed_socket(&writer);
    let finished = compute::drain::ask(&socket, Drain::Finish).await;
    let held_since = Instant::now();
    let held = match finished {
        Ok(()) => compute::drain::ask(&socket, Drain::Hold).await,
        failed => failed,
    };
    if let Err(error) = held {
        tracing::warn!(%error, "writer.drain: its transactions are cut");
    }
    held_since
}

fn has_stopped_writer(cluster: &Cluster) -> bool {
    cluster
        .writer()
        .is_some_and(|writer| cluster.stopped.contains(&writer.name))
}

fn runs(agent: &Agent, name: &str) -> bool {
    agent
        .components
        .iter()
        .any(|one| one.name == name && !one.stopped && !one.paused)
}

/// Lowest tier first, then the largest page cache, then by name.
async fn best_reader(agent: &RefCell<Agent>) -> Option<InstanceEntry> {
    let tier = |reader: &InstanceEntry| reader.tier.unwrap_or(USUAL_TIER);
    let mut readers: Vec<InstanceEntry> = agent.borrow().cluster.readers().cloned().collect();
    readers.sort_by_key(|reader| (tier(reader), reader.name.clone()));
    for equals in readers.chunk_by(|one, other| tier(one) == tier(other)) {
        let mut fit = Vec::new();
        for reader in equals {
            match require_fit(agent, &reader.name).await {
                Ok(status) => fit.push((status.cache.map(|cache| cache.size_bytes), reader)),
                Err(why) => tracing::warn!(%why, "writer.failover: a reader is passed over"),
            }
        }
        if let Some((_, best)) = fit.into_iter().min_by_key(|(memory, _)| Reverse(*memory)) {
            return Some(best.clone());
        }
    }
    None
}

async fn named_reader(agent: &RefCell<Agent>, name: &str) -> Result<InstanceEntry> {
    const HINT: &str = "hint:  `borealis status` shows the readers; leave --to away, and the next writer is chosen";
    let reader = agent
        .borrow()
        .cluster
        .readers()
        .find(|reader| reader.name == name)
        .cloned();
    let reader = reader.with_context(|| format!("{name} is no reader\n{HINT}"))?;
    if let Err(why) = require_fit(agent, name).await {
        bail!("{why}\n{HINT}");
    }
    Ok(reader)
}

async fn require_fit(agent: &RefCell<Agent>, name: &str) -> Result<InstanceStatus> {
    ensure!(runs(&agent.borrow(), name), "{name} is stopped or paused");
    let process = agent
        .borrow()
        .components
        .iter()
        .find(|one| one.name == name)
        .and_then(|one| one.process());
    if let Some(why) = process.and_then(frozen::describe) {
        bail!("{name} is unresponsive: {why}");
    }
    let layout = agent.borrow().layout.clone();
    let status = instance_status(&layout, name)
        .await
        .with_context(|| format!("{name} does not answer"))?;
    ensure!(
        (status.role, status.state) == (Some(Role::Reader), InstanceState::Available),
        "{name} is starting"
    );
    let [durable, replayed] = [&status.durable_lsn, &status.replay_lsn].map(|lsn| lsn.as_ref()?.parse::<Lsn>().ok());
    match durable
        .zip(replayed)
        .and_then(|(durable, replayed)| durable.bytes_since(replayed))
    {
        Some(behind) if BEHIND_MAX < behind => bail!("{name} has {behind} of log still to replay"),
        _ => Ok(status),
    }
}

async fn to_reader(agent: &RefCell<Agent>, reader: &InstanceEntry) -> Result<()> {
    let control = agent.borrow().layout.control();
    name_writer(&control, reader).await?;
    change_roles(&mut agent.borrow_mut(), &reader.name)
}

/// The old writer returns as a reader.
fn change_roles(agent: &mut Agent, writer: &str) -> Result<()> {
    let old = agent.cluster.writer().map(|old| old.name.clone()).unwrap_or_default();
    tracing::warn!(old, writer, "writer.failover");
    PROMOTIONS.increment();
    for instance in agent.cluster.instances.iter_mut().filter(|instance| !instance.retired) {
        instance.reader = instance.name != writer;
    }
    // The file comes second: writes stand still meanwhile, and no instance waits for it.
    let told = tell_instances(agent, &old);
    agent.cluster.store(&agent.layout).and(told)
}

fn tell_instances(agent: &mut Agent, old: &str) -> Result<()> {
    for instance in agent.components.iter_mut().filter(|one| one.kind == Kind::Instance) {
        if instance.name == old {
            instance.demote(agent.began.elapsed(), PROMOTION_FIRST);
        } else if let Some(process) = instance.process() {
            process.signal(WRITER_NAMED)?;
        }
    }
    kill_replaced(agent, old)
}

/// Its server dies with it, which frees the page cache for the next one. One that is paused is left to end itself when it wakes: it is
/// fenced.
fn kill_replaced(agent: &Agent, old: &str) -> Result<()> {
    let replaced = agent
        .components
        .iter()
        .find(|component| component.name == old && !component.paused);
    if let Some(running) = replaced.and_then(|component| component.process()) {
        running.signal(Signal::KILL)?;
    }
    Ok(())
}

/// Lets the writer's transactions end and shuts it down, if it runs. Then a new instance takes over.
async fn after_shutdown(agent: &RefCell<Agent>) -> Result<Answer> {
    let running = |agent: &Agent| {
        let name = &agent.cluster.writer().filter(|writer| runs(agent, &writer.name))?.name;
        let process = agent.components.iter().find(|one| one.name == *name)?.process()?;
        Some((name.clone(), process, agent.layout.clone()))
    };
    let Some((writer, process, layout)) = running(&agent.borrow()) else {
        return to_new_instance(agent).await;
    };
    let keep_down = |is_wanted: bool| {
        let agent = &mut *agent.borrow_mut();
        for one in agent.components.iter_mut().filter(|one| one.name == writer) {
            one.stopped = is_wanted || agent.cluster.stopped.contains(&writer);
        }
    };
    let shutdown = async {
        if let Err(error) = maintenance::ask::<()>(&layout, &writer, Request::Drain).await {
            tracing::warn!(writer, "writer.drain: its transactions are rolled back: {error:#}");
        }
        process.signal(Signal::TERM)?;
        while process.is_alive() {
            tokio::time::sleep(SHUTDOWN_POLL).await;
        }
        anyhow::Ok(())
    };
    keep_down(true);
    let ended = tokio::time::timeout(SHUTDOWN_TIMEOUT, shutdown).await;
    if let Err(error) = ended.unwrap_or_else(|late| Err(late.into())) {
        tracing::warn!(writer, "writer.shutdown: it is replaced as after a crash: {error:#}");
    }
    let outcome = to_new_instance(agent).await;
    // It is retired by now, or else it has to start again.
    keep_down(outcome.is_ok());
    outcome
}

/// Without a reader, a new instance takes over.
async fn to_new_instance(agent: &RefCell<Agent>) -> Result<Answer> {
    let layout = agent.borrow().layout.clone();
    let cluster = agent.borrow().cluster.clone();
    let old = cluster
        .writer()
        .or(cluster.instances.iter().rfind(|instance| !instance.reader));
    let old = old.context("there is no instance")?.name.clone();
    let entry = setup::configure_successor(&layout, &cluster, &old)?;
    // Control first: an instance that finds another one named retires.
    name_writer(&layout.control(), &entry).await?;
    let mut agent = agent.borrow_mut();
    for instance in agent.cluster.instances.iter_mut() {
        instance.retired |= instance.name == old;
    }
    agent.cluster.stopped.retain(|name| *name != old);
    agent.cluster.instances.push(entry.clone());
    agent.cluster.store(&layout)?;
    kill_replaced(&agent, &old)?;
    agent.add(Kind::Instance, &entry.name);
    Ok(Answer::Done(format!("{} takes over from {old}", entry.name)))
}

/// Names the writer in the metadata store. Tries again while that restarts: what was asked for may have been done.
async fn name_writer(control: &Client, entry: &InstanceEntry) -> Result<()> {
    let address = format!("127.0.0.1:{}", entry.port);
    let deadline = Instant::now() + CONTROL_LIMIT;
    loop {
        let naming = async {
            let current = control.writer().await?.map(|writer| writer.name);
            control.set_writer(&entry.name, &address, current.as_deref()).await
        };
        match naming.await {
            Ok(()) => return Ok(()),
            Err(error) if deadline < Instant::now() => {
                bail!("without the control process no writer can be named: {error}\n{CONTROL_HINT}");
            }
            Err(error) => tracing::warn!(%error, "writer.set"),
        }
        tokio::time::sleep(CONTROL_POLL).await;
    }
}
