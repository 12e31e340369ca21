//! Searches and verifies a host's log: directly on this host, and through the API process on another.

use std::os::unix::fs::MetadataExt;

use anyhow::Result;
use audit_log::{Anchors, Entry, Fault, Kind, Log, LogFile, Outcome, Time, Verified};
use cluster_records::layout::Layout;
use control_api::audit::{AuditEntries, AuditKind, ListAuditEntries};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, to_value};

use super::local::{as_owner, log, own_host};
use crate::host_queries::{self, Topic};

/// A host lists no more entries than have this size, so that its answer fits into a message.
const LISTING_BYTES_MAX: usize = 8 << 20;
/// File systems record coarse times.
const MODIFICATION_SLACK_SECONDS: i64 = 2;

/// The result of a verification, and the number of lost entries.
pub type Verdict = (Result<Verified, Fault>, u64);

#[derive(Serialize, Deserialize)]
enum Query {
    List(Option<String>, ListAuditEntries),
    Verify(Anchors),
}

/// The matching entries of one host, in the order of its chain.
pub fn list(home: &Layout, host: &str, cluster: Option<&str>, request: &ListAuditEntries) -> Result<AuditEntries> {
    let mut listing: AuditEntries = ask(home, host, &Query::List(cluster.map(str::to_owned), request.clone()))?;
    listing
        .entries
        .iter_mut()
        .for_each(|entry| host.clone_into(&mut entry.host));
    Ok(listing)
}

/// Verifies the chain of one host.
pub fn verify(home: &Layout, host: &str, anchors: Anchors) -> Result<Verdict> {
    ask(home, host, &Query::Verify(anchors))
}

/// Answers the queries of other hosts until the process ends.
pub fn serve(home: &Layout) -> Result<()> {
    let log = log(home);
    host_queries::serve(home, Topic::Audit, move |query: Query| answer(&log, &query))
}

fn ask<T: DeserializeOwned>(home: &Layout, host: &str, query: &Query) -> Result<T> {
    Ok(serde_json::from_value(match host == own_host(home)? {
        true => as_owner(home, || answer(&log(home), query))?,
        false => host_queries::ask(home, host, Topic::Audit, query)?,
    })?)
}

fn answer(log: &Log, query: &Query) -> Result<Value> {
    Ok(match query {
        Query::List(cluster, request) => to_value(search(log, cluster.as_deref(), request)?)?,
        Query::Verify(anchors) => to_value((log.verify(anchors)?, log.state()?.lost_count))?,
    })
}

/// Reads backwards from the end, or forwards from `after`, and stops at the limit.
fn search(log: &Log, cluster: Option<&str>, request: &ListAuditEntries) -> Result<AuditEntries> {
    let mut listing = AuditEntries {
        log_bytes: log.bytes()?,
        ..AuditEntries::default()
    };
    let (is_match, mut listed_bytes) = (filter(cluster, request), 0);
    'files: for file in files_to_search(log, request)? {
        let mut lines = Vec::new();
        file.visit(|line| lines.extend((request.after < Some(line.sequence)).then(|| line.text.to_owned())))?;
        if request.after.is_none() {
            lines.reverse();
        }
        for line in lines
            .iter()
            .filter(|line| Entry::decode(line).is_some_and(|entry| is_match(&entry)))
        {
            listed_bytes += line.len();
            listing.has_more = listing.entries.len() == request.limit || LISTING_BYTES_MAX < listed_bytes;
            if listing.has_more {
                break 'files;
            }
            // A damaged entry must not hide the others. Verification reports it.
            listing.entries.extend(serde_json::from_str(line).ok());
        }
    }
    if request.after.is_none() {
        listing.entries.reverse();
    }
    Ok(listing)
}

fn files_to_search(log: &Log, request: &ListAuditEntries) -> Result<Vec<LogFile>> {
    let mut files = log.files()?;
    match request.after {
        Some(after) => drop(files.drain(..files.iter().rposition(|file| file.first_sequence <= after).unwrap_or(0))),
        None => files.reverse(),
    }
    if let Some(since) = request
        .since
        .map(|since| since.0.as_second() - MODIFICATION_SLACK_SECONDS)
    {
        files.retain(|file| !file.path.metadata().is_ok_and(|metadata| metadata.mtime() < since));
    }
    Ok(files)
}

fn filter(cluster: Option<&str>, request: &ListAuditEntries) -> impl Fn(&Entry) -> bool {
    let [since, until] = [request.since, request.until].map(|time| time.map(|time| Time::from(time.0)));
    let kind = request.kind.map(|kind| match kind {
        AuditKind::Login => Kind::Login,
        AuditKind::Operation => Kind::Operation,
        AuditKind::Key => Kind::Key,
        AuditKind::Sql => Kind::Sql,
        AuditKind::Log => Kind::Log,
    });
    move |entry| {
        since.as_ref().is_none_or(|since| *since <= entry.time)
            && until.as_ref().is_none_or(|until| entry.time <= *until)
            && kind.is_none_or(|kind| kind == entry.kind)
            && (cluster.is_none() || cluster == entry.cluster.as_deref())
            && (request.user.is_none() || request.user == entry.user)
            && (!request.only_refusals || entry.outcome == Outcome::Refused)
    }
}
