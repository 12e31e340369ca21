//! Collects the status of a cluster from the agent, the metadata store and the daemons themselves.
//!
//! Invariant: a daemon that does not answer never fails the query. Its fields stay empty.

mod bundle;
mod diagnosis;
mod health;
mod hints;
pub(crate) mod instances;
mod storage;
mod survey;

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::api;
use cluster_config::desired::settings;
use cluster_records::global;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, EndpointEntry, InstanceEntry};
use compute::slots::SlotStatus;
use compute::status::InstanceStatus;
use control_api::instances::State;
use control_api::membership::ListedHost;
use control_api::status::{
    Agent, Api, Control, Endpoints, GetHealth, GetStatus, GetTopology, Health, Proxy, Quorum, Quorums, ReplicationSlot,
    Role, SegmentKinds, SegmentMove, SlotState, Status, StatusRequest, Topology, Volume,
};
use control_api::{Error, ErrorCode};
use daemon_clients::agent_protocol::{AgentRequest, ask_host};
use daemon_clients::daemon;
use daemon_clients::probe::{self, ProbeError};
use metadata_store::ControlError;
use serde_json::Value;
use units::Lsn;
use volume::VolumeDescriptor;

use crate::context::{Context, Query, block_on};
use crate::encryption::description;
use crate::membership::listing;
use crate::membership::survival::{self, Voters};
use survey::Survey;

/// How long a metadata store that spans hosts may take. Without a majority it does not answer.
const STORE_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) fn dispatch(context: &Context<'_>, request: StatusRequest) -> Result<Value> {
    match request {
        StatusRequest::GetStatus(request) => context.query(*request),
        StatusRequest::GetTopology(request) => context.query(*request),
        StatusRequest::Diagnose(request) => context.query(*request),
        StatusRequest::CollectBundle(request) => context.query(*request),
        StatusRequest::GetHealth(request) => context.query(*request),
    }
}

impl Query for GetStatus {
    fn run(self, context: &Context<'_>) -> Result<Status> {
        let survey = survey(context)?;
        let mut status = block_on(async {
            let mut status = collect(&survey).await?.status;
            // Without a quorum, a new session might wait for its pages.
            if status
                .volume
                .as_ref()
                .is_some_and(|volume| volume.quorum.write == Quorum::Ok)
            {
                instances::add_pending_restarts(&survey.layout, &mut status.instances).await?;
            }
            if let Some(cluster) = &survey.cluster
                && survey.hosts.is_some()
                && status.control.state == State::Available
            {
                status.settings_differences = settings::differences(&survey.layout, cluster).unwrap_or_else(|error| {
                    vec![format!(
                        "the settings cannot be compared: {}",
                        Error::from(error).message
                    )]
                });
            }
            Ok(status)
        })?;
        if status.encryption.master_key.is_some() && status.control.state == State::Available {
            description::add_details(&survey.layout, &mut status.encryption);
        }
        Ok(status)
    }
}

impl Query for GetHealth {
    fn run(self, context: &Context<'_>) -> Result<Health> {
        Ok(block_on(collect(&survey(context)?))?.status.health)
    }
}

impl Query for GetTopology {
    fn run(self, context: &Context<'_>) -> Result<Topology> {
        block_on(collect(&survey(context)?))
    }
}

fn survey(context: &Context<'_>) -> Result<Survey> {
    let host = context.host()?;
    let (layout, cluster) = match context.layout().map_err(Error::from) {
        Ok(layout) => (layout.clone(), Some(Cluster::load(&layout)?).filter(Cluster::exists)),
        // `main` was removed, and no other cluster is named.
        Err(error) if error.code == ErrorCode::NotFound => (context.home.clone(), None),
        Err(error) => return Err(error.into()),
    };
    let (hosts, mut observed) = (Hosts::load(&layout)?, daemon::observe(&layout)?);
    if let Some(hosts) = hosts.as_ref().filter(|_| observed.agent_error.is_some()) {
        // This host's agent would have listed the daemons of the others.
        for name in block_on(listing::reachable(context.home, hosts))? {
            let theirs: Vec<daemon::Listed> = ask_host(&layout, &name, AgentRequest::List).unwrap_or_default();
            let nodes = host.storage.iter().map(|node| &node.name);
            let names = Vec::from_iter(
                nodes.chain(
                    cluster
                        .iter()
                        .flat_map(|cluster| &cluster.instances)
                        .map(|one| &one.name),
                ),
            );
            observed
                .daemons
                .extend(theirs.into_iter().filter(|daemon| names.contains(&&daemon.name)));
        }
    }
    Ok(Survey {
        global: global::load(&layout)?.and_then(|record| crate::global::description::observe(&layout, record)),
        observed,
        hosts,
        layout,
        host,
        cluster,
    })
}

async fn collect(survey: &Survey) -> Result<Topology> {
    let (layout, cluster) = (&survey.layout, survey.cluster.as_ref());
    let (instances, answer, hosts, clusters) = tokio::join!(
        instances::collect(survey),
        descriptor(survey),
        hosts(survey),
        crate::clusters::listed(layout)
    );
    let ((mut instances, writer), (hosts, voters)) = (instances?, hosts?);
    let durable = writer
        .as_ref()
        .and_then(|writer| writer.durable_lsn.as_ref()?.parse().ok());
    let control = control(survey, answer.as_ref().err());
    let descriptor = answer.ok().flatten();
    let mut nodes = storage::collect(survey, descriptor.as_ref(), durable).await?;
    let encryption = cluster
        .map(|_| description::brief(layout))
        .transpose()?
        .unwrap_or_default();
    if let (Some(hint), Some(_)) = (&mut nodes.quorums.hint, &encryption.waiting_for) {
        *hint =
            "storage nodes count toward the quorums only when they have the data keys; make the master key available"
                .to_owned();
    }
    if descriptor.is_some() && nodes.quorums.write == Quorum::Lost {
        for instance in &mut instances {
            if (instance.role, instance.state) == (Some(Role::Writer), State::Starting) {
                instance.state = State::WaitingForQuorum;
            }
        }
    }
    let has_proxy = survey.hosts.iter().all(Hosts::runs_proxies);
    let mut status = Status {
        health: Health::default(),
        fault_tolerance: nodes
            .tolerance
            .map(|storage| survival::assess(storage, &hosts, &voters)),
        hosts,
        metadata_hosts: voters,
        settings_differences: Vec::new(),
        id: cluster.map(|cluster| cluster.identity.id.clone()),
        tags: cluster.map(|cluster| cluster.identity.tags.clone()).unwrap_or_default(),
        volume: cluster.map(|cluster| volume(cluster, descriptor.as_ref(), nodes.quorums, writer)),
        storage: nodes.storage,
        instances,
        endpoints: cluster.map(|cluster| endpoints(survey, cluster)).transpose()?,
        network: layout.network()?.describe(),
        control,
        proxy: cluster.filter(|_| has_proxy).map(|cluster| proxy(survey, cluster)),
        api: api(survey)?,
        agent: Agent {
            running: survey.observed.agent_error.is_none(),
            probe_error: survey.observed.agent_fault().map(|error| error.message.clone()),
            metrics: survey.host.metrics.get("agent").cloned(),
        },
        clusters: clusters.context("list the clusters")?,
        backup: cluster.map(|_| crate::backups::describe(layout)).transpose()?.flatten(),
        encryption,
        global: survey.global.clone(),
        unfetched: nodes.unfetched,
    };
    status.health = health::assess(&status, cluster.is_some_and(|cluster| cluster.is_stopped));
    Ok(Topology {
        status,
        segments: nodes.segments,
    })
}

async fn descriptor(survey: &Survey) -> Result<Option<VolumeDescriptor>> {
    let control = survey.layout.control();
    let answer = async {
        match &survey.cluster {
            Some(cluster) => {
                // The states of several writers show why none of them is the source.
                let source = daemon_clients::writers::Source::of(&survey.layout, cluster).await;
                probe::descriptor(&source.map_or(control.clone(), |source| source.layout.control())).await
            }
            None => Ok(control.storage().await.map(|_| None)?),
        }
    };
    match survey.hosts {
        Some(_) => tokio::time::timeout(STORE_TIMEOUT, answer)
            .await
            .ok()
            .context("the metadata store has timed out")?,
        None => answer.await,
    }
}

async fn hosts(survey: &Survey) -> Result<(Vec<ListedHost>, Voters)> {
    let (home, Some(hosts)) = (survey.layout.home(), &survey.hosts) else {
        return Ok(Default::default());
    };
    let (listed, voters) = tokio::join!(listing::list(&home, hosts), listing::voters(&home));
    // The state of the control process says why the store does not answer.
    Ok((listed?, voters.unwrap_or_default()))
}

fn volume(
    cluster: &Cluster,
    descriptor: Option<&VolumeDescriptor>,
    quorum: Quorums,
    writer: Option<InstanceStatus>,
) -> Volume {
    Volume {
        id: descriptor.map(|descriptor| descriptor.volume.to_string()),
        engine: cluster.engine,
        engine_version: Some(cluster.series().version()),
        groups: descriptor.map_or(0, |descriptor| descriptor.groups.len()),
        segments: descriptor.map(|descriptor| match descriptor.segments {
            volume::SegmentKinds::Full => SegmentKinds::Full,
            volume::SegmentKinds::FullAndTail | volume::SegmentKinds::AlwaysFullAndTail => SegmentKinds::FullAndTail,
        }),
        quorum,
        ..writer.map(volume_of_writer).unwrap_or_default()
    }
}

fn volume_of_writer(writer: InstanceStatus) -> Volume {
    // No volume is empty, so 0 means that the writer has not measured it.
    let is_open = writer.size_bytes != 0;
    let moves = writer.changes.into_iter().map(|change| SegmentMove {
        group: change.group,
        leaving: change.leaving,
        joining: change.joining,
        activity: change.activity,
        copied_bytes: change.copied_bytes,
        copied_bytes_expected: change.copied_bytes_expected,
        why: change.why,
    });
    let durable = writer.durable_lsn.as_ref().and_then(|lsn| lsn.parse().ok());
    let slots = writer.replication_slots.into_iter();
    Volume {
        epoch: writer.epoch,
        replication_slots: slots
            .filter_map(|slot| Some(replication_slot(slot, durable?)))
            .collect(),
        durable_lsn: writer.durable_lsn,
        async_commit_window_ms: Some(writer.async_commits.window_ms),
        size_bytes: is_open.then_some(writer.size_bytes),
        free_bytes: is_open.then_some(writer.free_bytes),
        changes: Some(moves.collect()),
        retention_seconds: Some(writer.retention_seconds),
        is_retention_reduced: Some(writer.retention_gives_way),
        is_full: Some(writer.is_full),
        gc_horizon_lsn: writer.floor_lsn,
        log_bytes_shipped: Some(writer.log_bytes_shipped),
        log_bytes_received: Some(writer.log_bytes_received),
        ..Volume::default()
    }
}

fn replication_slot(slot: SlotStatus, durable: Lsn) -> ReplicationSlot {
    ReplicationSlot {
        state: match slot.invalid_because {
            Some(_) => SlotState::Invalid,
            None if slot.is_active => SlotState::Active,
            None => SlotState::Inactive,
        },
        confirmed_lsn: Lsn::from_raw(slot.confirmed).to_string(),
        lag_bytes: slot.lag_bytes(durable),
        retained_bytes: slot.retained_bytes(durable),
        retained_bytes_max: slot.retained_bytes_max,
        name: slot.name,
        plugin: slot.plugin,
        invalid_because: slot.invalid_because,
        is_inherited: slot.is_inherited,
    }
}

fn endpoints(survey: &Survey, cluster: &Cluster) -> Result<Endpoints> {
    let layout = &survey.layout;
    let custom = |entry: &EndpointEntry| Ok((entry.name.clone(), layout.url(entry.port)?));
    let direct = |entry: &InstanceEntry| Ok((entry.name.clone(), layout.url(entry.port)?));
    let serving = cluster
        .instances
        .iter()
        .filter(|instance| !instance.retired && survey.is_local(&instance.host));
    Ok(Endpoints {
        cluster: layout.url(cluster.port)?,
        reader: cluster.reader_port.map(|port| layout.url(port)).transpose()?,
        custom: cluster.endpoints.iter().map(custom).collect::<Result<_>>()?,
        instances: serving.map(direct).collect::<Result<_>>()?,
    })
}

/// `failure` is why the request to the control process has failed.
fn control(survey: &Survey, failure: Option<&anyhow::Error>) -> Control {
    let reason = |failure: &anyhow::Error| match failure.downcast_ref() {
        Some(ControlError::Unreachable { error, .. }) => ProbeError::from(std::io::Error::from(error.kind())).fault(),
        _ => Some(failure.root_cause().to_string()),
    };
    Control {
        state: daemon::state(survey.daemon("control"), failure.is_none().then_some(State::Available)),
        probe_error: failure.and_then(reason),
        pid: survey.pid("control"),
        api: (),
        metrics: survey.host.metrics.get("control").cloned(),
    }
}

/// The proxy is available while the cluster endpoint's port has a listener.
fn proxy(survey: &Survey, cluster: &Cluster) -> Proxy {
    let listener = supervision::Listener::at(([127, 0, 0, 1], cluster.port).into());
    let reported = (!matches!(listener, Ok(None))).then_some(State::Available);
    Proxy {
        state: daemon::state(survey.daemon("proxy").filter(|_| !cluster.is_stopped), reported),
        pid: survey.pid("proxy"),
        metrics: cluster.metrics.get("proxy").cloned(),
    }
}

fn api(survey: &Survey) -> Result<Api> {
    let url = api::url(&survey.layout)?;
    Ok(Api {
        state: daemon::state(survey.daemon(api::NAME), url.is_some().then_some(State::Available)),
        pid: survey.pid(api::NAME),
        url,
        metrics: survey.host.metrics.get(api::NAME).cloned(),
    })
}
