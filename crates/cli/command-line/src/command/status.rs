//! `borealis status`: the contract for scripts is the JSON form; fields are added, never renamed.

mod health;
mod table;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use compute::status::{InstanceState, InstanceStatus, Quorum, Role};
use supervision::Process;
use units::{Lsn, SegmentId, SegmentKind};
use volume::VolumeDescriptor;
use volume::descriptor::GroupDescriptor;
use wire_format::Request;
use wire_format::message::NodeStatus;

use crate::command::ask_agent;
use crate::output;
use cluster_config::asking::{ask_node, credentials, descriptor, instance_status};
use cluster_config::frozen;
use cluster_config::layout::{Cluster, Layout, USUAL_TIER};
use cluster_config::maintenance;
use cluster_config::surface::backup::Unfetched;
use cluster_config::surface::daemon::{Listed, State};
use cluster_config::surface::order::{Answer, Verb};
use cluster_config::surface::status::{
    Agent, Control, Endpoints, Health, Instance, Proxy, Quorums, Scrub, Status, Storage, Volume,
};

/// How long an instance may take to list the settings that wait for a restart.
const PENDING_RESTART_TIMEOUT: Duration = Duration::from_secs(3);

/// What the agent and the directory know, before any daemon is asked.
struct Known<'a> {
    layout: &'a Layout,
    cluster: &'a Cluster,
    /// The directory's first cluster, which has the storage nodes.
    first: &'a Cluster,
    listed: &'a [Listed],
    has_agent: bool,
}

impl Known<'_> {
    fn daemon(&self, name: &str) -> Option<&Listed> {
        self.listed.iter().find(|one| one.name == name)
    }

    fn pid(&self, name: &str) -> Option<u32> {
        self.daemon(name)?.pid
    }

    fn metrics(&self, name: &str) -> Option<String> {
        let is_own = name == "proxy" || self.cluster.instances.iter().any(|instance| instance.name == name);
        if is_own { self.cluster } else { self.first }
            .metrics
            .get(name)
            .cloned()
    }

    async fn collect(&self) -> Result<Status> {
        let (mut instances, writer) = self.instances().await;
        let durable = writer
            .as_ref()
            .and_then(|writer| writer.durable_lsn.as_ref()?.parse().ok());
        let control = self.layout.control();
        // Without it, what the nodes say of themselves has to do.
        let descriptor = descriptor(&control).await;
        let (control_answers, descriptor) = (descriptor.is_ok(), descriptor.ok().flatten());
        let (mut storage, mut missing, mut counting) = (Vec::new(), Vec::new(), BTreeSet::new());
        let told = self.ask_nodes().await?;
        let unfetched = descriptor.as_ref().and_then(|descriptor| unfetched(&told, descriptor));
        for (node, told) in self.first.storage.iter().zip(told) {
            let held = told.iter().flat_map(|told| &told.segments);
            // One that stopped acknowledging, or does not vouch for what it acknowledged, counts for no quorum.
            let takes_log = told.as_ref().is_some_and(|told| told.stopped.is_none());
            let voting = held
                .clone()
                .filter(|segment| takes_log && segment.vouches && !segment.copying);
            counting.extend(voting.map(|segment| segment.segment));
            let members: BTreeSet<SegmentId> = match &descriptor {
                Some(descriptor) => descriptor
                    .listed()
                    .filter(|member| member.node == node.name)
                    .map(|member| member.segment)
                    .collect(),
                None => held.map(|segment| segment.segment).collect(),
            };
            if (descriptor.is_none() && told.is_none()) || !members.is_subset(&counting) {
                missing.push(node.name.clone());
            }
            let own = told.map(|told| storage_of(told, &members, durable));
            storage.push(Storage {
                name: node.name.clone(),
                zone: node.zone.clone(),
                pid: self.pid(&node.name),
                state: State::of(self.daemon(&node.name), own.as_ref().map(|own| own.state)),
                address: format!("127.0.0.1:{}", node.port),
                metrics: self.metrics(&node.name),
                ..own.unwrap_or_default()
            });
        }
        let quorum = quorums(descriptor.as_ref(), &counting, missing);
        if descriptor.is_some() && quorum.write == Quorum::Lost {
            let is_opening = |one: &&mut Instance| (one.role, one.state) == (Some(Role::Writer), State::Starting);
            instances
                .iter_mut()
                .filter(is_opening)
                .for_each(|writer| writer.state = State::WaitingForQuorum);
        }
        let serving = self.cluster.instances.iter().filter(|instance| !instance.retired);
        let urls = serving.map(|instance| Ok((instance.name.clone(), self.layout.url(instance.port)?)));
        let custom = self
            .cluster
            .endpoints
            .iter()
            .map(|endpoint| Ok((endpoint.name.clone(), self.layout.url(endpoint.port)?)));
        Ok(Status {
            health: Health::default(),
            volume: Volume {
                id: descriptor.as_ref().map(|descriptor| descriptor.volume.to_string()),
                engine: self.cluster.engine,
                groups: descriptor.as_ref().map_or(0, |descriptor| descriptor.groups.len()),
                segments: descriptor.as_ref().map(|descriptor| descriptor.segments),
                quorum,
                ..writer.map(volume_of).unwrap_or_default()
            },
            storage,
            instances,
            endpoints: Endpoints {
                cluster: self.layout.url(self.cluster.port)?,
                reader: self.cluster.reader_port.map(|port| self.layout.url(port)).transpose()?,
                custom: custom.collect::<Result<_>>()?,
                instances: urls.collect::<Result<_>>()?,
            },
            network: self.layout.network()?,
            control: Control {
                state: State::of(self.daemon("control"), control_answers.then_some(State::Available)),
                pid: self.pid("control"),
                api: (),
                metrics: self.metrics("control"),
            },
            proxy: Proxy {
                state: self.proxy_state(),
                pid: self.pid("proxy"),
                metrics: self.metrics("proxy"),
            },
            agent: Agent {
                running: self.has_agent,
                metrics: self.metrics("agent"),
            },
            clusters: super::cluster::listed(self.layout).await?,
            backup: super::backup::status(self.layout)?,
            unfetched,
        })
    }

    /// The proxy is available while the cluster endpoint's port has a listener.
    fn proxy_state(&self) -> State {
        let listener = supervision::Listener::at(([127, 0, 0, 1], self.cluster.port).into());
        let own = (!matches!(listener, Ok(None))).then_some(State::Available);
        State::of(self.daemon("proxy").filter(|_| !self.cluster.is_stopped), own)
    }

    /// The instances, and all that the writer tells.
    async fn instances(&self) -> (Vec<Instance>, Option<InstanceStatus>) {
        let (mut instances, mut of_writer) = (Vec::new(), None);
        for entry in &self.cluster.instances {
            let listed = self.daemon(&entry.name);
            let told = match listed {
                None if entry.retired => continue,
                Some(listed)
                    if listed.paused || listed.pid.and_then(Process::of).is_some_and(|own| own.is_stopped()) =>
                {
                    None
                }
                _ => instance_status(self.layout, &entry.name).await,
            };
            let is_writer = self.cluster.writer().is_some_and(|writer| writer.name == entry.name);
            if is_writer {
                of_writer.clone_from(&told);
            }
            let role = is_writer
                .then_some(Role::Writer)
                .or(entry.reader.then_some(Role::Reader));
            // One that has not heard of its new role yet is starting.
            let own = told
                .filter(|told| told.role.zip(role).is_none_or(|(told, role)| told == role))
                .map(instance_of);
            let why_unresponsive = listed
                .filter(|listed| !listed.paused)
                .and_then(|listed| listed.unresponsive.clone());
            instances.push(Instance {
                activity: why_unresponsive.or_else(|| own.as_ref()?.activity.clone()),
                name: entry.name.clone(),
                role,
                promotion_tier: entry.tier.unwrap_or(USUAL_TIER),
                process_pid: self.pid(&entry.name),
                state: State::of(
                    listed.filter(|_| !self.cluster.is_stopped),
                    own.as_ref().map(|own| own.state),
                ),
                address: format!("127.0.0.1:{}", entry.port),
                metrics: self.metrics(&entry.name),
                ..own.unwrap_or_default()
            });
        }
        (instances, of_writer)
    }

    /// All at once: one that hangs does not add its patience to that of the others.
    async fn ask_nodes(&self) -> Result<Vec<Option<NodeStatus>>> {
        let credentials = credentials(self.layout, self.cluster)?;
        let (mut asked, mut told) = (Vec::new(), Vec::new());
        for node in &self.first.storage {
            let lives = self
                .daemon(&node.name)
                .is_some_and(|one| one.pid.is_some() && !one.paused && one.unresponsive.is_none());
            let (credentials, port) = (credentials.clone(), lives.then_some(node.port));
            asked.push(tokio::spawn(async move {
                ask_node(&credentials, port?, &Request::Status).await
            }));
        }
        for answer in asked {
            told.push(answer.await?);
        }
        Ok(told)
    }
}

fn instance_of(told: InstanceStatus) -> Instance {
    Instance {
        pid: told.postmaster_pid,
        state: match told.state {
            InstanceState::Starting => State::Starting,
            // That it is being stopped is the agent's to say.
            InstanceState::Available | InstanceState::Stopped => State::Available,
        },
        replay_lsn: told.replay_lsn,
        lag_ms: told.lag_ms,
        hears_writer: told.hears_writer,
        pages_read: Some(told.pages_read),
        cache: told.cache,
        activity: Some(told.activity),
        failure: told.failure,
        ..Instance::default()
    }
}

fn volume_of(writer: InstanceStatus) -> Volume {
    // No volume is empty, so 0 means that the writer has not measured it.
    let is_open = writer.size_bytes != 0;
    Volume {
        epoch: writer.epoch,
        durable_lsn: writer.durable_lsn,
        size_bytes: is_open.then_some(writer.size_bytes),
        free_bytes: is_open.then_some(writer.free_bytes),
        changes: Some(writer.changes),
        retention_seconds: Some(writer.retention_seconds),
        retention_gives_way: Some(writer.retention_gives_way),
        floor_lsn: writer.floor_lsn,
        log_bytes_shipped: Some(writer.log_bytes_shipped),
        log_bytes_received: Some(writer.log_bytes_received),
        ..Volume::default()
    }
}

/// `members` are the copies that the node should have.
fn storage_of(told: NodeStatus, members: &BTreeSet<SegmentId>, durable: Option<Lsn>) -> Storage {
    let held = || told.segments.iter();
    let (copying, whole): (Vec<_>, Vec<_>) = held().partition(|segment| segment.copying);
    // Group 0 takes part in everything; a copy of another group ends where that was last written.
    let furthest = whole
        .iter()
        .filter(|segment| members.contains(&segment.segment))
        .max_by_key(|segment| (segment.group == units::GroupId::LEAD, segment.complete));
    let complete = furthest.map(|segment| segment.complete.lsn);
    let lag_bytes = durable
        .zip(complete)
        .map(|(durable, complete)| durable.raw().saturating_sub(complete.raw()));
    let is_behind = Some(1 << 20) < lag_bytes || !copying.is_empty();
    Storage {
        state: if is_behind { State::CatchingUp } else { State::Available },
        segments: Some(held().len()),
        tails: Some(held().filter(|segment| segment.kind == SegmentKind::Tail).count()),
        complete_lsn: complete.map(|lsn| lsn.to_string()),
        lag_bytes,
        journal_bytes: Some(told.journal_bytes),
        layer_bytes: Some(held().map(|segment| segment.layer_bytes).sum()),
        pages_read: Some(told.pages_read),
        damaged: Some(held().any(|segment| !segment.vouches)),
        stranded: Some(held().any(|segment| segment.stranded)),
        mending: Some(held().any(|segment| segment.mending)),
        lost: Some(members.len() - held().filter(|segment| members.contains(&segment.segment)).count()),
        copying: Some(copying.len()),
        copied_bytes: copying.iter().map(|segment| segment.copied_bytes).sum(),
        copied_bytes_expected: copying.iter().map(|segment| segment.copied_bytes_expected).sum(),
        scrub: Some(Scrub {
            running: told.scrub.is_under_way,
            last_ended_at: (0 < told.scrub.ended_at).then_some(told.scrub.ended_at),
            bytes_checked: told.scrub.bytes,
            bytes_expected: told.scrub.bytes_expected,
            files_damaged: told.scrub.damaged,
            files_mended: told.scrub.mended,
            failed: told.scrub.failed,
        }),
        stopped_because: told.stopped,
        ..Storage::default()
    }
}

fn unfetched(told: &[Option<NodeStatus>], descriptor: &VolumeDescriptor) -> Option<Unfetched> {
    let mut all = Unfetched::default();
    for node in told.iter().flatten() {
        for segment in node
            .segments
            .iter()
            .filter(|segment| segment.volume == descriptor.volume)
        {
            all.bytes += segment.unfetched_bytes;
            all.bytes_total += segment.layer_bytes;
            if 0 < segment.unfetched_bytes && all.error.is_none() {
                all.error.clone_from(&node.fetch_error);
            }
        }
    }
    (0 < all.bytes).then_some(all)
}

fn quorums(descriptor: Option<&VolumeDescriptor>, counting: &BTreeSet<SegmentId>, missing: Vec<String>) -> Quorums {
    let (write, read) = match descriptor {
        Some(descriptor) => (
            descriptor
                .groups
                .iter()
                .all(|group| group.membership().writable(counting)),
            descriptor
                .groups
                .iter()
                .all(|group| group.membership().fenced(counting)),
        ),
        // As many copies as one group needs.
        None => (
            quorum::WRITE_QUORUM <= counting.len(),
            quorum::READ_QUORUM <= counting.len(),
        ),
    };
    Quorums {
        write: write.into(),
        read: read.into(),
        missing,
        hint: descriptor.and_then(|descriptor| hopeless(descriptor, counting)),
    }
}

/// The daemons that live without an agent.
fn left_behind(layout: &Layout) -> Result<Vec<Listed>> {
    let home = layout.home();
    let mut living = super::up::living(layout)?;
    if !layout.is_home() {
        let is_common = |(name, _): &(String, _)| super::serves_all_clusters(name);
        living.extend(super::up::living(&home)?.into_iter().filter(is_common));
    }
    Ok(living
        .into_iter()
        .map(|(name, process)| Listed {
            pid: Some(process.pid()),
            paused: frozen::is_paused(
                if super::serves_all_clusters(&name) {
                    &home
                } else {
                    layout
                },
                &name,
            ),
            unresponsive: frozen::describe(process),
            name,
            stopped: false,
            failing: false,
        })
        .collect())
}

/// Asks all available instances at once. The answer of one that fails or is slow stays null.
async fn add_pending_restarts(layout: &Layout, instances: &mut [Instance]) -> Result<()> {
    let mut asked = Vec::new();
    for instance in instances
        .iter_mut()
        .filter(|instance| instance.state == State::Available)
    {
        let (layout, name) = (layout.clone(), instance.name.clone());
        let answer = async move { maintenance::ask(&layout, &name, maintenance::Request::PendingRestart).await };
        asked.push((
            instance,
            tokio::spawn(tokio::time::timeout(PENDING_RESTART_TIMEOUT, answer)),
        ));
    }
    for (instance, answer) in asked {
        instance.pending_restart = answer.await?.ok().and_then(Result::ok);
    }
    Ok(())
}

/// Prints the status, or with `is_check` only the health, which then also decides the exit code.
pub fn run(layout: &Layout, as_json: bool, is_check: bool) -> Result<ExitCode> {
    let mut status = collect(layout)?;
    if is_check {
        match as_json {
            true => output::json(&status.health)?,
            false => println!("{}", status.health),
        }
        return Ok(ExitCode::from(status.health.state as u8));
    }
    // Without a quorum, a new session might wait for its pages.
    if status.volume.quorum.write == Quorum::Ok {
        super::block_on(add_pending_restarts(layout, &mut status.instances))?;
    }
    match as_json {
        true => output::json(&status)?,
        false if std::io::stdout().is_terminal() => print!("{}\n{}", status.health, table::of(&status)),
        // Scripts rely on the first line.
        false => print!("{}", table::of(&status)),
    }
    Ok(ExitCode::SUCCESS)
}

fn collect(layout: &Layout) -> Result<Status> {
    let cluster = Cluster::load(layout)?;
    let (listed, has_agent) = match ask_agent(layout, Verb::List, "") {
        Ok(Answer::List(listed)) => (listed, true),
        Ok(_) => anyhow::bail!("an answer to another order"),
        // Data flows without the agent: what lives is known by the pid files.
        Err(_) => (left_behind(layout)?, false),
    };
    let known = Known {
        layout,
        cluster: &cluster,
        first: &Cluster::load(&layout.home())?,
        listed: &listed,
        has_agent,
    };
    let status = super::block_on(known.collect()).context("collect the status")?;
    Ok(Status {
        health: health::assess(&status, cluster.is_stopped),
        ..status
    })
}

/// What to do about groups without a write quorum: nothing mends them but the nodes that are missing, or an operator who says that
/// those are lost for good.
fn hopeless(descriptor: &VolumeDescriptor, counting: &BTreeSet<SegmentId>) -> Option<String> {
    let is_short = |group: &&GroupDescriptor| !group.membership().writable(counting);
    let short: Vec<&GroupDescriptor> = descriptor.groups.iter().filter(is_short).collect();
    let members = short.iter().flat_map(|group| group.all_members());
    let missing = members.filter(|member| !counting.contains(&member.segment));
    let missing: BTreeSet<String> = missing.map(|member| member.node).collect();
    if missing.is_empty() {
        return None;
    }
    let missing: Vec<String> = missing.into_iter().collect();
    let count = match short.len() {
        1 => "one group has".to_owned(),
        count => format!("{count} groups have"),
    };
    let names = missing.join(", ");
    if !short.iter().all(|group| group.membership().fenced(counting)) {
        return Some(format!(
            "{count} too few copies left to be read; start what is missing of {names}"
        ));
    }
    Some(format!(
        "{count} too few copies left to be written; start what is missing of {names}. If their copies are lost for good: `borealis \
         storage replace {}`, and so for each of them",
        missing[0]
    ))
}
