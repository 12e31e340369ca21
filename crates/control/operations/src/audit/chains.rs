//! Lists, verifies and archives the logs of the hosts.

use anyhow::{Context as _, Result};
use audit_log::{Head, Problem};
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout};
use control_api::audit::{
    ArchiveAuditLog, AuditArchive, AuditChain, AuditEntries, ChainState, ENTRIES_MAX, ListAuditEntries, VerifyAuditLog,
};
use control_api::{Error, Plan, error, require};
use daemon_clients::audit::anchor::{self, Anchor};
use daemon_clients::audit::{self, queries};

use crate::context::{Change, Context, Query};

impl Query for ListAuditEntries {
    fn run(self, context: &Context<'_>) -> Result<AuditEntries> {
        require!((1..=ENTRIES_MAX).contains(&self.limit), InvalidArgument, "the limit is from 1 to {ENTRIES_MAX}";
            "--after reads a longer log in parts");
        let is_ordered = self.since.zip(self.until).is_none_or(|(since, until)| since <= until);
        require!(is_ordered, InvalidArgument, "the range of time ends before it begins");
        let (hosts, own) = (
            hosts(context.home, self.host.as_deref())?,
            audit::own_host(context.home)?,
        );
        require!(self.after.is_none() || hosts.len() == 1, InvalidArgument, "each host numbers its own entries";
            "name one with --host");
        let mut all = AuditEntries::default();
        // Before this time, the entries of some host are missing.
        let mut complete_since = None;
        for host in &hosts {
            match queries::list(context.home, host, context.cluster, &self) {
                Ok(listing) if hosts.len() == 1 => return Ok(listing),
                Ok(listing) => {
                    let oldest = listing.entries.iter().map(|entry| entry.time).min();
                    complete_since = complete_since.max(oldest.filter(|_| listing.has_more));
                    all.log_bytes += listing.log_bytes;
                    all.entries.extend(listing.entries);
                }
                Err(error) if *host == own || hosts.len() == 1 => return Err(error),
                Err(error) => {
                    context.warn(format!(
                        "the entries of {host} are missing: {}",
                        Error::from(error).message
                    ));
                    all.missing_hosts.push(host.clone());
                }
            }
        }
        all.has_more = complete_since.is_some() || self.limit < all.entries.len();
        all.entries.retain(|entry| complete_since <= Some(entry.time));
        all.entries.sort_by_key(|entry| entry.time);
        all.entries.drain(..all.entries.len().saturating_sub(self.limit));
        Ok(all)
    }
}

impl Query for VerifyAuditLog {
    fn run(self, context: &Context<'_>) -> Result<Vec<AuditChain>> {
        refuse_cluster(context)?;
        let hosts = hosts(context.home, self.host.as_deref())?;
        let heads = self
            .heads
            .iter()
            .map(|text| parse_head(text, &hosts))
            .collect::<Result<Vec<_>>>()?;
        let chains = hosts.iter().map(|host| {
            let own = heads.iter().filter(|(name, _)| name == host);
            verify(context, host, &Vec::from_iter(own.map(|(_, head)| head.clone())))
        });
        Ok(chains.collect())
    }
}

impl Change for ArchiveAuditLog {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        refuse_cluster(context)?;
        let host = audit::own_host(context.home)?;
        anchor::read(&context.home.store()?, &host)?;
        let plan = Plan::new(format!(
            "move the audit log of {host} to a subfolder, and begin a new chain"
        ));
        Ok(plan
            .with_consequence("The earlier entries are no longer listed or verified, and saved heads become invalid."))
    }

    fn apply(self, context: &Context<'_>) -> Result<AuditArchive> {
        self.plan(context)?;
        let home = context.home;
        let folder = audit::as_owner(home, || Ok(audit::log(home).archive()?))?;
        anchor::reset(&home.store()?, &audit::own_host(home)?)
            .context("the new chain has no anchor; repeat the command")?;
        Ok(AuditArchive { folder })
    }
}

fn refuse_cluster(context: &Context<'_>) -> Result<()> {
    require!(context.cluster.is_none(), InvalidArgument, "all clusters of a host share one chain"; "leave out --cluster");
    Ok(())
}

/// The chosen host, or all hosts.
fn hosts(home: &Layout, chosen: Option<&str>) -> Result<Vec<String>> {
    Cluster::load(home)?;
    let mut hosts = Hosts::load(home)?.map_or(vec![FIRST_HOST.to_owned()], |hosts| hosts.members.into_keys().collect());
    if let Some(chosen) = chosen {
        require!(hosts.iter().any(|host| host == chosen), NotFound, "there is no host {chosen:?}"; "there are: {}", hosts.join(", "));
        hosts.retain(|host| host == chosen);
    }
    Ok(hosts)
}

fn parse_head<'a>(text: &'a str, hosts: &[String]) -> Result<(&'a str, Head)> {
    let parsed = text
        .trim()
        .split_once(':')
        .and_then(|(host, head)| Some((host, Head::parse(head)?)));
    let (host, head) = parsed.context(error!(InvalidArgument, "{text:?} is not the head of a chain";
        "pass HOST:NUMBER:HASH, as `borealis audit verify` prints it"))?;
    require!(hosts.iter().any(|name| name == host), NotFound, "the log of {host:?} is not among those that are verified";
        "leave out its head");
    Ok((host, head))
}

fn verify(context: &Context<'_>, host: &str, saved: &[Head]) -> AuditChain {
    let read_anchor = || context.home.store().and_then(|store| anchor::read(&store, host));
    let mut anchor = read_anchor().unwrap_or_else(|error| {
        context.warn(format!(
            "{host} is verified without its anchor: {}",
            Error::from(error).message
        ));
        None
    });
    let verdict = loop {
        let mut expected = anchor.as_ref().map(Anchor::expectations).unwrap_or_default();
        let expired_sequence = expected.expired_sequence;
        expected.heads.extend_from_slice(saved);
        let verdict = queries::verify(context.home, host, expected);
        let lacks_file = matches!(&verdict, Ok((Err(fault), _)) if fault.problem == Problem::MissingFile);
        // The agent may have deleted files after the anchor was read.
        match lacks_file.then(read_anchor) {
            Some(Ok(Some(latest))) if expired_sequence < Some(latest.expired_sequence) => anchor = Some(latest),
            _ => break verdict,
        }
    };
    let mut chain = AuditChain {
        host: host.to_owned(),
        state: ChainState::Intact,
        problem: None,
        bad_sequence: None,
        entries_count: None,
        head: None,
        anchored_sequence: anchor.as_ref().map(|anchor| anchor.head.sequence),
        lost_count: verdict.as_ref().ok().map(|(_, lost_count)| *lost_count),
    };
    match (verdict, anchor.and_then(|anchor| anchor.fault)) {
        (Ok((Err(fault), _)), _) | (_, Some(fault)) => {
            (chain.state, chain.problem) = (ChainState::Damaged, Some(fault.to_string()));
            chain.bad_sequence = Some(fault.sequence);
        }
        (Err(error), None) => {
            (chain.state, chain.problem) = (ChainState::Unavailable, Some(Error::from(error).message))
        }
        (Ok((Ok(verified), _)), None) => {
            chain.entries_count = Some(verified.head.sequence + 1 - verified.first_sequence);
            chain.head = Some(format!("{host}:{}", verified.head));
        }
    }
    chain
}
