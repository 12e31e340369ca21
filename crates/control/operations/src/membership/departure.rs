//! Draining and removing hosts.
//!
//! The store keeps the request. Writers move the segments, and agents the instances, whether or not the caller waits.
//!
//! Invariant: a removal commits only if the members that it was checked against still exist.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_records::hosts::{self, Hosts, MEMBERS};
use cluster_records::layout::{Cluster, Layout, StorageEntry};
use cluster_records::records;
use control_api::membership::{
    ChangedHost, DrainHost, DrainState, HostDrain, HostRole, KeepHost, ListedHost, RemoveHost,
};
use control_api::{Plan, error, fail, require};
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::wait::Wait;
use daemon_clients::{daemon, probe};
use metadata_store::Transaction;
use metadata_store::message::DesiredNodeState;
use volume::{VolumeDescriptor, tolerance};

use super::admission::NODES_PER_ZONE;
use super::upkeep::set_desired_states;
use super::{listing, record, survival};
use crate::context::{Change, Context, block_on};
use crate::storage::{intact_segments, segments};

/// A host among the others, as the store has them now.
struct Subject {
    host: ListedHost,
    all: Vec<ListedHost>,
    volumes: Vec<VolumeDescriptor>,
}

impl Change for DrainHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let subject = Subject::load(context, &self.name)?;
        subject.check_drain(context.home)?;
        let load = describe_load(subject.segments_count(), &subject.host.instances);
        Ok(Plan::new(format!("move {load} away from {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<HostDrain> {
        let (home, subject) = (context.home, Subject::load(context, &self.name)?);
        subject.check_drain(home)?;
        record::update(&home.store()?, &self.name, |host| host.is_draining = true)?;
        block_on(set_desired_states(home, &subject.host.storage, DesiredNodeState::Drain))?;
        refresh(home)?;
        let state = match self.waits {
            true => wait_until_empty(context, &subject.host)?,
            false => DrainState::InProgress,
        };
        Ok(HostDrain { name: self.name, state })
    }
}

impl Change for KeepHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        Subject::load(context, &self.name)?;
        Ok(Plan::new(format!("cancel any draining of {}", self.name)))
    }

    fn apply(self, context: &Context<'_>) -> Result<ChangedHost> {
        let (home, subject) = (context.home, Subject::load(context, &self.name)?);
        block_on(set_desired_states(home, &subject.host.storage, DesiredNodeState::Keep))?;
        record::update(&home.store()?, &self.name, |host| host.is_draining = false)?;
        refresh(home)?;
        Ok(subject.into_result())
    }
}

impl Change for RemoveHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let subject = Subject::load(context, &self.name)?;
        subject.check_removal(context.home)?;
        let mut consequence = "The host is excluded permanently, even if it returns.".to_owned();
        if let count @ 1.. = subject.segments_count() {
            consequence += &format!(" Other hosts must rebuild {}.", segments(count));
        }
        Ok(Plan::new(format!("remove {}", self.name)).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<ChangedHost> {
        let (home, store) = (context.home, context.home.store()?);
        let members = records::read(&store, MEMBERS)?;
        let subject = Subject::load(context, &self.name)?;
        subject.check_removal(home)?;
        let transaction = Transaction {
            expect: members.into_iter().map(|entry| (entry.key, entry.revision)).collect(),
            delete: vec![record::key_of(&self.name)],
            ..Transaction::default()
        };
        // The agents drain the nodes of a host that is no member.
        records::commit(&store, &transaction)?;
        if let Err(error) = refresh(home) {
            context.note(format!("this host has yet to learn of the removal: {error:#}"));
        }
        context.note("its directory has the hosts' keys: stop and erase it, or else run `borealis ca rotate`");
        Ok(subject.into_result())
    }
}

impl Subject {
    fn load(context: &Context<'_>, name: &str) -> Result<Subject> {
        let home = context.home;
        context.host()?;
        let alone = error!(InvalidState, "this is the only host"; "`borealis host invite` adds another one");
        let mut hosts = Hosts::load(home)?.context(alone)?;
        daemon::list(home)?;
        hosts.members = hosts::read_members(&home.store()?)?;
        let all = block_on(listing::list(home, &hosts))?;
        Ok(Subject {
            host: all
                .iter()
                .find(|host| host.name == name)
                .with_context(|| record::unknown(name))?
                .clone(),
            all,
            volumes: block_on(probe::kept_volumes(home))?,
        })
    }

    fn segments_count(&self) -> usize {
        segments_on(&self.host, &self.volumes)
    }

    fn into_result(self) -> ChangedHost {
        ChangedHost {
            segments: self.segments_count(),
            name: self.host.name,
        }
    }

    fn check_drain(&self, home: &Layout) -> Result<()> {
        let name = &self.host.name;
        require!(self.host.reachable, InvalidState, "{name} does not answer";
            "start it, or run `borealis host remove {name}` if it is lost");
        let others = || {
            self.all
                .iter()
                .filter(|host| host.name != *name && host.reachable && !host.draining)
        };
        let (nodes, roster) = (
            Cluster::load(home)?.storage,
            block_on(async { Ok(home.control().storage().await?) })?,
        );
        let takes_segments = |node: &&StorageEntry| {
            let is_drained = roster
                .nodes
                .iter()
                .any(|known| known.name == node.name && known.wish == DesiredNodeState::Drain);
            !is_drained && others().any(|host| host.storage.contains(&node.name))
        };
        for StorageEntry { name: node, zone, .. } in nodes.iter().filter(|node| self.host.storage.contains(&node.name))
        {
            let targets = nodes.iter().filter(|other| other.zone == *zone).filter(takes_segments);
            require!(probe::copies_count(&self.volumes, node) == 0 || NODES_PER_ZONE <= targets.count(), InvalidState,
                "no other host in zone {zone} can take the segments of {name}"; "join another host with `--zone {zone}` first");
        }
        require!(self.host.instances.is_empty() || others().any(|host| host.roles.contains(&HostRole::Compute)), InvalidState,
            "no other host can take the instances of {name}"; "join another host with the role compute first");
        Ok(())
    }

    fn check_removal(&self, home: &Layout) -> Result<()> {
        let name = &self.host.name;
        if self.segments_count() != 0 {
            // An unreachable host is in no quorum now, and its removal starts the repair that restores one.
            let remaining = self.quorums_without(home)?;
            require!(remaining.write || !self.host.reachable, InvalidState, "a write quorum needs {name}";
                "start the other hosts, and drain it first");
            require!(remaining.read, InvalidState, "a read quorum needs {name}, so its segments could not be rebuilt";
                "start it or the other unreachable hosts, or else restore a backup");
        }
        cluster_records::metadata::check_removal(home, name)?;
        let voters = block_on(listing::voters(home))?;
        if let Some(lack) = survival::lack_without(&self.all, &voters, |host| host.name == *name) {
            fail!(InvalidState, "without {name}, {lack}"; "start the other hosts, or join another one first");
        }
        let (count, instances) = (self.segments_count(), &self.host.instances);
        require!(!self.host.reachable || (count == 0 && instances.is_empty()), InvalidState,
            "{name} is running, and has {}", describe_load(count, instances); "`borealis host drain {name}` empties it");
        require!(!self.host.local, InvalidArgument, "a host cannot remove itself"; "run this command on another host");
        Ok(())
    }

    /// The nodes are asked now, because a heartbeat is seconds old and does not show a damaged segment.
    fn quorums_without(&self, home: &Layout) -> Result<tolerance::Quorums> {
        let (top, hosts) = (Cluster::load(home)?, Hosts::load(home)?);
        let intact = block_on(intact_segments(home, &top))?;
        let listed = self
            .volumes
            .iter()
            .flat_map(VolumeDescriptor::listed)
            .map(|member| member.segment);
        let lost: BTreeSet<_> = listed.filter(|segment| !intact.contains(segment)).collect();
        let nodes = cluster_records::locations::storage_nodes(&top, hosts.as_ref());
        Ok(tolerance::without_hosts(
            &self.volumes,
            &nodes,
            &lost,
            &[&self.host.name],
        ))
    }
}

/// The store may not answer for a moment, while its own member leaves the host.
fn wait_until_empty(context: &Context<'_>, host: &ListedHost) -> Result<DrainState> {
    let (home, mut reported) = (context.home, String::new());
    let wait = Wait::indefinitely().with_costly_probes();
    loop {
        daemon::list(home)?;
        if !Hosts::load(home)?.is_some_and(|hosts| hosts.members.get(&host.name).is_some_and(|host| host.is_draining)) {
            return Ok(DrainState::Cancelled);
        }
        let instances = listing::instances_on(&home.clusters()?, &host.name);
        let line = match block_on(probe::kept_volumes(home)).map(|volumes| segments_on(host, &volumes)) {
            Ok(0) if instances.is_empty() => return Ok(DrainState::Completed),
            Ok(count) => format!("  {} still has {}", host.name, describe_load(count, &instances)),
            Err(error) => format!("  waiting for the metadata store: {}", error.root_cause()),
        };
        if line != reported {
            context.step(&line);
            reported = line;
        }
        wait.pause();
    }
}

fn segments_on(host: &ListedHost, volumes: &[VolumeDescriptor]) -> usize {
    host.storage.iter().map(|node| probe::copies_count(volumes, node)).sum()
}

fn describe_load(segments_count: usize, instances: &[String]) -> String {
    match instances {
        [] => segments(segments_count),
        _ => format!("{} and {}", segments(segments_count), instances.join(", ")),
    }
}

/// Lets the next command on this host see the change.
fn refresh(home: &Layout) -> Result<()> {
    agent_protocol::ask(home, AgentRequest::Refresh)
}
