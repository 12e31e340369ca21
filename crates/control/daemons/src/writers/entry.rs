//! A writer without a server gets its next volume, by joining the others or by recovering the group.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_config::setup::ports;
use cluster_records::hosts::Hosts;
use cluster_records::layout::Cluster;
use compute::Ended;
use compute::metrics::{GROUP_JOINS, GROUP_RECOVERIES};
use compute::pin::Pin;
use compute::status::SharedStatus;
use compute_mariadb::galera::{Address, Credential, Donor, Start};
use daemon_clients::writers::{self, Request};
use metadata_store::Client;
use planner::writers::policy::{Entry, Phase};
use planner::writers::steps::{Assignment, State};
use planner::writers::{Group, Slot};

use super::member::Member;
use super::requests::Cut;

const POLL: Duration = Duration::from_millis(100);
/// The pause after a failure doubles up to this. Each attempt adds an epoch to the volumes that it fences.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);

/// Returns the client for the volume to open.
pub(super) async fn run(member: &Member, status: &SharedStatus) -> Result<Client, Ended> {
    let (mut progress_at, mut pause) = (Instant::now(), POLL);
    loop {
        match attempt(member, status, &mut progress_at).await {
            Ok(Some(slot)) => return Ok(member.effects.control(slot)),
            Ok(None) => tokio::time::sleep(POLL).await,
            Err(error) => {
                tracing::warn!("writers.enter: {error:#}");
                status.borrow_mut().activity = format!("waiting to join the other writers: {error:#}");
                let was_trying = member.report.borrow().phase != Phase::Waiting;
                member.set_phase(Phase::Waiting);
                tokio::time::sleep(pause).await;
                pause = (2 * pause).min(if was_trying { RETRY_PAUSE_MAX } else { 10 * POLL });
            }
        }
        if member.writer.is_first
            && let Ok(Some(named)) = member.effects.layout.control().writer().await
            && named.name != member.writer.name
        {
            return Err(Ended::Replaced(format!("{} is the first writer", named.name)));
        }
    }
}

async fn attempt(member: &Member, status: &SharedStatus, progress_at: &mut Instant) -> Result<Option<Slot>> {
    let Some(view) = member.view().await? else {
        return Ok(Some(Slot::CLUSTER));
    };
    // The first writer begins the first term, after it has created the volume and completed an earlier backtrack.
    let is_early = view.group.term == 0 && !member.writer.is_first;
    if view.has_progress() || is_early {
        *progress_at = Instant::now();
    }
    let own = match view.entry(member.writer.is_first, progress_at.elapsed()) {
        Entry::Join(donor) => {
            status.borrow_mut().activity = format!("forking the volume of {donor}");
            let joined = join(member, &view.group, &donor).await;
            *progress_at = Instant::now();
            joined.with_context(|| format!("join {donor}"))?
        }
        Entry::Recover if !is_early => {
            status.borrow_mut().activity = "finding the most advanced volume".to_owned();
            recover(member, &view.group).await.context("recover")?
        }
        Entry::Wait | Entry::Recover => {
            status.borrow_mut().activity = "waiting for the other writers".to_owned();
            return Ok(None);
        }
    };
    member.report.borrow_mut().term = own.term;
    Ok(Some(member.assignment.borrow_mut().insert(own).slot))
}

async fn join(member: &Member, group: &Group, donor: &str) -> Result<Assignment> {
    member.set_phase(Phase::Joining);
    let layout = &member.effects.layout;
    let _pin = Pin::take(&layout.feed_socket(donor)).await?;
    let cut = async {
        let Cut {
            point,
            donor,
            credential,
        } = writers::ask(layout, donor, Request::Cut(group.term)).await?;
        let sequence = donor.position.sequence;
        prepare_start(member, credential, Some(donor)).await?;
        Ok(State { point, sequence })
    };
    let own = member.writer.join(&member.effects, group, cut).await?;
    GROUP_JOINS.increment();
    Ok(own)
}

async fn recover(member: &Member, group: &Group) -> Result<Assignment> {
    member.set_phase(Phase::Recovering);
    member.report.borrow_mut().term = group.term + 1;
    if member.runs_galera() {
        // The servers of earlier terms do not have it, and so cannot connect.
        let made = rcgen::generate_simple_self_signed(["borealis-writers".to_owned()])?;
        let credential = Credential {
            certificate: made.cert.pem(),
            key: made.signing_key.serialize_pem(),
        };
        prepare_start(member, credential, None).await?;
    }
    let own = member.writer.recover(&member.effects, group.term).await?;
    GROUP_RECOVERIES.increment();
    if 1 < group.members.len() && group.backtrack.is_none() {
        member.record(
            "writers-recovered",
            &format!("continues with the most advanced of {} volumes", group.members.len()),
        );
    }
    Ok(own)
}

async fn prepare_start(member: &Member, credential: Credential, donor: Option<Donor>) -> Result<()> {
    let layout = &member.effects.layout;
    let (cluster, hosts) = (Cluster::load(layout)?, Hosts::load(layout)?);
    member.spans_hosts.set(hosts.is_some());
    let host = match hosts.and_then(|mut hosts| hosts.members.remove(&hosts.own)) {
        None => Ipv4Addr::LOCALHOST.into(),
        Some(own) => {
            let found = tokio::net::lookup_host((own.address.as_str(), 0)).await?;
            let best = found
                .map(|found| found.ip())
                .min_by_key(|address| address.is_loopback());
            best.with_context(|| format!("{} has no address", own.address))?
        }
    };
    // The writers of one host choose at the same time, and Galera listens on the second port only during a transfer.
    member.ports.take();
    let (own, transfer) = (ports::reserve(&cluster)?, ports::reserve(&cluster)?);
    let address = Address {
        host,
        port: own.port,
        transfer_port: transfer.port,
    };
    member.ports.set(Some([own, transfer]));
    member.start.send_replace(Some(Start {
        name: member.writer.name.clone(),
        address,
        history: member.effects.cluster.identity.id.clone(),
        credential,
        donor,
    }));
    Ok(())
}
