//! Carries out the steps of the planner's [`Failover`], and completes failovers that were interrupted.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::maintenance::{self, Request};
use cluster_records::hosts;
use cluster_records::layout::Stage;
use compute::async_commits::NOT_DURABLE;
use compute::status::{InstanceState, Role};
use control_api::fail;
use daemon_clients::agent_protocol::FailedOver;
use daemon_clients::frozen;
use daemon_clients::probe::instance_status;
use daemon_clients::resume::resume;
use daemon_clients::wait::Wait;
use metadata_store::ControlError;
use planner::failover::{Cause, Input, ServingReader, Step};
use planner::{Assigned, Change, Failover, StalePlan, Unfitness};
use rustix::process::Signal;
use units::{ByteCount, Lsn};
use wire_format::feed::Drain;

use super::component::Component;
use super::metrics::PROMOTIONS_WITHHELD;
use super::planning::explain;
use super::state::Shared;
use super::write_quorum;

/// A planned failover waits this long for a writer to shut down, and then replaces it as after a crash.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);
const SHUTDOWN_POLL: Duration = Duration::from_millis(10);
const READER_START_TIMEOUT: Duration = Duration::from_secs(30);

/// `borealis failover`.
pub(super) async fn on_request(agent: &Shared, target: Option<String>) -> Result<FailedOver> {
    if target.is_some() {
        agent.borrow().cluster.require_single_writer("has no readers")?;
    }
    // Only a running reader can be promoted. A writer that cannot resume may be the reason for the request.
    let layout = agent.borrow().layout.clone();
    if let Err(error) = resume(&layout).await {
        tracing::warn!(
            cluster = layout.name(),
            "writer.failover: the cluster was not resumed: {error:#}"
        );
    }
    begin(agent, Cause::Requested { target }).await
}

/// Hands the writer of a draining host over. Readers that have just left that host get the time to start.
pub(super) async fn off_draining_host(agent: &Shared) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let wait = Wait::up_to(READER_START_TIMEOUT).with_costly_probes();
    for reader in cluster.readers().filter(|_| cluster.serves()) {
        let is_available = async || {
            let status = instance_status(&layout, &reader.name).await;
            status.is_ok_and(|status| status.accepts_clients())
        };
        while !is_available().await && wait.pause_async().await {}
    }
    if agent.borrow().has_local_writer() {
        on_request(agent, None).await?;
    }
    Ok(())
}

/// Runs a failover, unless another one or a restart is in progress on this host.
pub(super) async fn begin(agent: &Shared, cause: Cause) -> Result<FailedOver> {
    let plan = planner::failover::admit(&agent.borrow().assigned()).map_err(explain)?;
    agent.borrow_mut().carry_out(&plan)?;
    run(agent, cause).await
}

/// Runs the failover that the planner has begun after the writer's death. If no reader takes over, the writer is restarted.
pub(super) async fn after_death(agent: &Shared, assigned: Assigned) {
    let cause = Cause::of_death(&assigned, agent.borrow().hosts.is_some());
    if let Err(error) = run(agent, cause).await {
        tracing::warn!("writer.failover: it was not completed: {error:#}");
    }
}

/// Lets the roles follow the writer's name in the metadata store, if the two may differ.
pub(super) async fn follow_store(agent: &Shared) {
    let (control, assigned) = {
        let agent = agent.borrow();
        let has_volume = agent.cluster.exists() && matches!(agent.cluster.stage(), Stage::Newborn | Stage::Ready);
        let may_differ = !agent.is_writer_confirmed || agent.cluster.readers().next().is_some();
        if !has_volume || !may_differ || agent.hosts.is_some() {
            return;
        }
        (agent.layout.control(), agent.assigned())
    };
    let named = match control.writer().await {
        Ok(named) => named,
        // Without the control process no instance learns of its name either.
        Err(error @ ControlError::Unreachable { .. }) => return tracing::debug!(%error, "writer.read"),
        Err(error) => return tracing::warn!(%error, "writer.read"),
    };
    let agent = &mut *agent.borrow_mut();
    match named.and_then(|named| planner::follow_named_writer(&assigned, &named.name)) {
        None => agent.is_writer_confirmed = !agent.failing_over && agent.generation == assigned.generation,
        Some(plan) => match agent.carry_out(&plan) {
            Err(error) if !error.is::<StalePlan>() => tracing::error!("writer.failover: {error:#}"),
            // The next reading confirms the result, or leads to a current plan.
            _ => {}
        },
    }
}

/// Runs a failover that has begun, and ends it whatever its outcome.
async fn run(agent: &Shared, cause: Cause) -> Result<FailedOver> {
    let mut execution = Execution {
        agent,
        is_automatic: matches!(cause, Cause::WriterDied | Cause::WriterLost { .. }),
        successor_host: match &cause {
            Cause::Relocation { host } => Some(host.clone()),
            _ => None,
        },
        held_since: None,
        shut_down: None,
    };
    let (mut failover, first) = Failover::begin(cause);
    let outcome = execution.follow(&mut failover, first).await;
    for why in failover.passed_over() {
        tracing::warn!(%why, "writer.failover: a reader is passed over");
    }
    let agent = &mut *agent.borrow_mut();
    if let Some(writer) = execution.shut_down {
        agent.keep_down(&writer, false);
    }
    agent.carry_out_now(Change::EndFailover)?;
    outcome
}

/// What the agent remembers between the steps of one failover.
struct Execution<'a> {
    agent: &'a Shared,
    is_automatic: bool,
    /// The host of a new instance, if it is chosen already.
    successor_host: Option<String>,
    /// Since when new transactions wait.
    held_since: Option<Instant>,
    /// The writer that was shut down, and has to start again unless it is replaced.
    shut_down: Option<String>,
}

impl Execution<'_> {
    async fn follow(&mut self, failover: &mut Failover, mut step: Step) -> Result<FailedOver> {
        let previous = self.agent.borrow().last_writer().unwrap_or_default();
        loop {
            let input = match step {
                Step::ConfirmQuorum => self.confirm_quorum().await?,
                Step::AskReader(name) => Input::Reader(self.ask_reader(&name).await),
                Step::Drain(writer) => self.drain(&writer).await?,
                Step::ShutDown(writer) => self.shut_down(writer).await,
                Step::ConfigureInstance => Input::Configured(self.configure_instance(&previous)?),
                Step::ReadWriter { after } => self.read_writer(after).await,
                Step::NameWriter { name, replaces } => self.name_writer(&name, replaces.as_deref()).await?,
                Step::Commit(plan) => {
                    let agent = &mut *self.agent.borrow_mut();
                    agent.complete_failover(&plan, &previous)?;
                    return Ok(FailedOver {
                        writer: agent.last_writer().context("no instance is the writer")?,
                        previous,
                        held: self.held_since.map(|since| since.elapsed()),
                    });
                }
                Step::Abandon(refusal) => return Err(explain(refusal).into()),
            };
            let agent = self.agent.borrow();
            step = failover.step(&agent.desired(), &agent.assigned(), input, agent.began.elapsed());
        }
    }

    async fn confirm_quorum(&self) -> Result<Input> {
        let layout = self.agent.borrow().layout.clone();
        let has_hosts = self.agent.borrow().hosts.is_some();
        let verdict = match self.is_automatic && has_hosts {
            true => write_quorum::confirm_recoverable(&layout).await,
            false => write_quorum::confirm(&layout).await,
        };
        if self.is_automatic && !matches!(verdict, Ok(Ok(()))) {
            PROMOTIONS_WITHHELD.increment();
        }
        verdict.map(Input::Quorum)
    }

    fn configure_instance(&self, previous: &str) -> Result<String> {
        let agent = &mut *self.agent.borrow_mut();
        if agent.hosts.is_none() {
            let successor = agent.configure_successor()?;
            return Ok(agent.successor.insert(successor).name.clone());
        }
        // Only this host is known to reach the storage nodes, and only it has the unlogged tables of a writer that was stopped.
        let own = agent.own_host().to_owned();
        let was_stopped = agent.cluster.stopped.iter().any(|name| name == previous);
        let stays = self.is_automatic || (was_stopped && agent.host_for_instance(Some(&own)).is_ok());
        let placement = agent.placement();
        let wanted = self.successor_host.as_deref().or(placement.best_host_for_writer());
        let host = if stays { None } else { agent.host_for_instance(wanted)? };
        agent.record_successor(&host.unwrap_or(own))
    }

    fn check_host(&self, reader: &str) -> Result<(), Unfitness> {
        let agent = self.agent.borrow();
        let Some((hosts, reader)) = agent
            .hosts
            .as_ref()
            .zip(agent.cluster.readers().find(|one| one.name == reader))
        else {
            return Ok(());
        };
        let host = hosts::name_of(&reader.host);
        let is_draining = hosts.members.get(host).is_some_and(|host| host.is_draining);
        Err(Unfitness::Host(match agent.incompatibility(host) {
            Some(why) => format!("is not compatible: {why}"),
            None if !agent.is_up(host) => "does not answer, is shutting down or cannot write to its disk".to_owned(),
            None if is_draining && !self.is_automatic => "is being drained".to_owned(),
            None => return Ok(()),
        }))
    }

    async fn ask_reader(&self, name: &str) -> Result<ServingReader, Unfitness> {
        self.check_host(name)?;
        let process = self.agent.borrow().component(name).and_then(Component::process);
        if let Some(why) = process.and_then(frozen::describe) {
            return Err(Unfitness::Frozen(why));
        }
        let layout = self.agent.borrow().layout.clone();
        let status = instance_status(&layout, name).await.map_err(|error| {
            tracing::warn!(name, %error, "reader.ask");
            Unfitness::Silent
        })?;
        if (status.role, status.state) != (Some(Role::Reader), InstanceState::Available) {
            return Err(Unfitness::Starting);
        }
        let [durable, replayed] =
            [&status.durable_lsn, &status.replay_lsn].map(|lsn| lsn.as_ref()?.parse::<Lsn>().ok());
        Ok(ServingReader {
            cache_size: status.cache.map(|cache| ByteCount(cache.size_bytes)),
            replay_backlog: (durable.zip(replayed)).and_then(|(durable, replayed)| durable.bytes_since(replayed)),
        })
    }

    async fn drain(&mut self, writer: &str) -> Result<Input> {
        tracing::info!(writer, "writer.drain");
        let socket = self.agent.borrow().layout.feed_socket(writer);
        let finished = compute::drain::ask(&socket, Drain::Finish).await;
        self.held_since = Some(Instant::now());
        let held = match finished {
            Ok(()) => compute::drain::ask(&socket, Drain::Hold).await,
            failed => failed,
        };
        if let Err(error) = held {
            if error.kind() == NOT_DURABLE {
                fail!(Unavailable, "{writer} stays the writer: {error}"; "try again; `borealis kill writer` fails over without them");
            }
            tracing::warn!(%error, "writer.drain: its transactions are aborted");
        }
        Ok(Input::Done)
    }

    async fn shut_down(&mut self, writer: String) -> Input {
        let Some(process) = self.agent.borrow().component(&writer).and_then(Component::process) else {
            return Input::Done;
        };
        let layout = self.agent.borrow().layout.clone();
        self.agent.borrow_mut().keep_down(&writer, true);
        self.held_since.get_or_insert_with(Instant::now);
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
        let ended = tokio::time::timeout(SHUTDOWN_TIMEOUT, shutdown).await;
        if let Err(error) = ended.unwrap_or_else(|late| Err(late.into())) {
            tracing::warn!(writer, "writer.shutdown: it is replaced as after a crash: {error:#}");
        }
        self.shut_down = Some(writer);
        Input::Done
    }

    async fn read_writer(&mut self, after: Duration) -> Input {
        self.held_since.get_or_insert_with(Instant::now);
        // Even a sleep of no time would wait for the timer's next tick.
        if !after.is_zero() {
            tokio::time::sleep(after).await;
        }
        let control = self.agent.borrow().layout.control();
        let named = control.writer().await;
        named.map_or_else(store_failure, |named| Input::Named(named.map(|writer| writer.name)))
    }

    async fn name_writer(&self, name: &str, replaces: Option<&str>) -> Result<Input> {
        let (control, address) = {
            let agent = self.agent.borrow();
            let mut instances = agent
                .cluster
                .instances
                .iter()
                .chain(&agent.cluster.successors)
                .chain(&agent.successor);
            let instance = instances.find(|instance| instance.name == name);
            let port = instance.with_context(|| format!("{name} was removed meanwhile"))?.port;
            (agent.layout.control(), format!("127.0.0.1:{port}"))
        };
        self.agent.borrow_mut().named_writer = Some(name.to_owned());
        let named = control.set_writer(name, &address, replaces).await;
        Ok(named.map_or_else(store_failure, |()| Input::Done))
    }
}

fn store_failure(error: ControlError) -> Input {
    tracing::warn!(%error, "writer.set");
    Input::StoreFailed(error.to_string())
}
