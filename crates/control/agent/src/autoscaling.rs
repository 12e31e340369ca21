//! Observes the clusters whose writers run on this host, and carries out the decisions of their [`Autoscaler`].
//!
//! Invariants:
//! - A decision commits only if the desired state is still the one that was observed. So of two agents, one acts.
//! - Which readers were added, when, and which one is draining is in the desired state. So any agent can continue.

use std::time::Duration;

use anyhow::Result;
use cluster_config::{autoscaling, setup};
use cluster_records::layout::{Cluster, Stage};
use compute::status::InstanceState;
use control_api::clusters::Event;
use control_api::instances::TIER_MAX;
use control_api::scaling::{AUTOSCALING_TAG, Activity, AutoscalingStatus};
use control_api::{Error, ErrorCode, require};
use daemon_clients::agent_protocol::{AgentRequest, Envelope};
use daemon_clients::probe::instance_status;
use scaling::readers::{Action, Autoscaler, Decision, INTERVAL, Metric, Observation};
use telemetry::metrics::Scrape;

use super::metrics::{AUTOSCALED_READERS, READER_SCALINGS};
use super::observation::look;
use super::state::{Agent, Shared, all};
use super::{reader_load, routing};

/// The pause after a decision that could not be carried out.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Runs for as long as the agent does. Each cluster has its own task, so that a slow one delays no other.
pub(super) async fn run(first: Shared) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        for agent in all(&first) {
            if agent.borrow().autoscaling.is_none() && agent.borrow().scales_readers() {
                agent.borrow_mut().autoscaling = Some(AutoscalingStatus::default());
                tokio::task::spawn_local(follow_load(first.clone(), agent));
            }
        }
    }
}

async fn follow_load(first: Shared, agent: Shared) {
    let mut autoscaler = Autoscaler::default();
    while agent.borrow().scales_readers() {
        match step(&first, &agent, &mut autoscaler).await.map_err(Error::from) {
            Err(error) if error.code != ErrorCode::Busy => {
                tracing::warn!(
                    cluster = agent.borrow().layout.name(),
                    "reader.autoscale: {}",
                    error.message
                );
                agent.borrow_mut().autoscaling.get_or_insert_default().waits_because = Some(error.message);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            // After a concurrent change, the next observation leads to a new decision.
            _ => tokio::time::sleep(INTERVAL).await,
        }
    }
    agent.borrow_mut().autoscaling = None;
}

async fn step(first: &Shared, agent: &Shared, autoscaler: &mut Autoscaler) -> Result<()> {
    let cluster = agent.borrow().cluster.clone();
    let (status, seen) = match reason_to_wait(agent, &cluster).await {
        Some(reason) => (AutoscalingStatus::waiting(reason), None),
        None => {
            let seen = reader_load::observe(agent, &cluster).await?;
            (status_of(&seen), Some(seen))
        }
    };
    agent.borrow_mut().autoscaling = Some(status);
    let decision = autoscaler.step(agent.borrow().began.elapsed(), seen.as_ref());
    let was_promoted = cluster.writer().is_some_and(|writer| writer.is_draining);
    if decision.is_none() && !was_promoted {
        return Ok(());
    }
    require!(
        first.borrow().has_control_process(),
        Unavailable,
        "the control process is not running"
    );
    match decision {
        Some(decision) => carry_out(first, agent, cluster, decision).await,
        None => agent.borrow_mut().set_draining(&cluster, None),
    }
}

/// Asks only the instance process, which does not resume a paused server.
async fn reason_to_wait(agent: &Shared, cluster: &Cluster) -> Option<&'static str> {
    if agent.borrow().is_auto_paused() {
        return Some("the cluster is paused");
    }
    let layout = agent.borrow().layout.clone();
    let Some(writer) = cluster.writer().filter(|_| !agent.borrow().failing_over) else {
        return Some("the writer is being replaced or restarted");
    };
    match instance_status(&layout, &writer.name).await {
        Ok(status) if status.state == InstanceState::Available => None,
        Ok(_) | Err(_) => Some("the writer is unavailable"),
    }
}

fn status_of(seen: &Observation) -> AutoscalingStatus {
    let unavailable = seen.readers.iter().find(|reader| !reader.is_available);
    AutoscalingStatus {
        average_cpu_percent: seen.average(Metric::Cpu),
        average_connections: seen.average(Metric::Connections),
        waits_because: (unavailable.map(|reader| format!("{} is unavailable", reader.name))).or_else(|| {
            seen.is_partial
                .then(|| "a proxy does not report its sessions".to_owned())
        }),
    }
}

async fn carry_out(first: &Shared, agent: &Shared, mut observed: Cluster, decision: Decision) -> Result<()> {
    let (Decision { action, cause }, layout) = (decision, agent.borrow().layout.clone());
    let record = |activity, name: &str| agent.borrow_mut().record_activity(activity, name, &cause);
    match action {
        Action::Add(count) => (0..count).try_for_each(|_| {
            let name = agent.borrow_mut().add_tagged_reader(&observed)?;
            observed = agent.borrow().cluster.clone();
            look(agent);
            record(Activity::ScaledOut, &name)
        }),
        Action::Drain(name) => {
            tracing::info!(cluster = layout.name(), name, cause, "reader.drain");
            agent.borrow_mut().set_draining(&observed, Some(&name))
        }
        Action::Keep(name) => {
            agent.borrow_mut().set_draining(&observed, None)?;
            record(Activity::ScaleInCancelled, &name)
        }
        Action::Remove(name) => {
            // The reader is stopped only after the store has confirmed that it is still draining.
            agent.borrow_mut().set_draining(&observed, Some(&name))?;
            let envelope = Envelope {
                cluster: Some(layout.name().to_owned()),
                is_local: false,
                request: AgentRequest::ReaderRemove { name: name.clone() },
            };
            routing::carry_out(first, envelope).await?;
            record(Activity::ScaledIn, &name)
        }
    }
}

impl Agent {
    pub(crate) fn sample_autoscaling(&self, scrape: &mut Scrape) {
        if self.scales_readers() {
            let added = self.cluster.readers().filter(|one| autoscaling::is_added(one));
            scrape.set(&AUTOSCALED_READERS, &[self.layout.name()], added.count() as u64);
        }
    }

    fn scales_readers(&self) -> bool {
        let is_serving = self.cluster.stage() == Stage::Ready && !self.cluster.is_stopped;
        self.cluster.scaling.readers.is_some()
            && is_serving
            && self.has_local_writer()
            && !self.going_down
            && !self.switching
    }

    /// The reader gets the writer's settings, and with them its class. Returns its name.
    fn add_tagged_reader(&mut self, observed: &Cluster) -> Result<String> {
        let (layout, host) = (self.layout.clone(), self.host_for_instance(None)?);
        let name = self.change_observed(observed, |cluster| {
            setup::add_reader(&layout, cluster, Some(TIER_MAX))?;
            let reader = cluster.instances.last_mut().expect("the reader was added");
            reader.host.clone_from(&host);
            (reader.identity.tags).insert(AUTOSCALING_TAG.to_owned(), format!("cluster:{}", layout.name()));
            Ok(reader.name.clone())
        })?;
        self.add_missing_instances();
        Ok(name)
    }

    fn set_draining(&mut self, observed: &Cluster, name: Option<&str>) -> Result<()> {
        self.change_observed(observed, |cluster| {
            autoscaling::set_draining(cluster, name);
            Ok(())
        })
    }

    fn change_observed<T>(&mut self, observed: &Cluster, change: impl Fn(&mut Cluster) -> Result<T>) -> Result<T> {
        // A failover does not raise the generation.
        let version = |cluster: &Cluster| (cluster.generation, cluster.writer().map(|one| one.name.clone()));
        let is_responsible = self.scales_readers() && !self.failing_over;
        self.change(|cluster| {
            require!(
                is_responsible && version(cluster) == version(observed),
                Busy,
                "the cluster has changed meanwhile"
            );
            change(cluster)
        })
    }

    /// After an error the event stays queued.
    fn record_activity(&mut self, activity: Activity, reader: &str, cause: &str) -> Result<()> {
        let verb = match activity {
            Activity::ScaledOut => "added",
            Activity::ScaledIn => "removed",
            Activity::ScaleInCancelled => "kept",
        };
        let message = format!("{verb} {reader}, because {cause}");
        tracing::info!(cluster = self.layout.name(), "reader.autoscale: {message}");
        READER_SCALINGS.add(activity as usize, 1);
        self.unrecorded
            .push_back(Event::now(self.layout.name(), activity.event_kind(), message));
        self.record_events()
    }
}
