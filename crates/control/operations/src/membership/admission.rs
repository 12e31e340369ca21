//! A member's side of a join.
//!
//! Invariants:
//! - One transaction uses up the token, assigns the name and writes the host's record. The steps after it can be repeated.
//! - A caller without a token learns nothing about the clusters.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use cluster_config::desired;
use cluster_config::setup::{certificates, ports};
use cluster_records::engine_name::Series;
use cluster_records::hosts::{self, ADMISSIONS, Host, Hosts};
use cluster_records::layout::{FIRST_NAME, FORMAT_VERSION, Layout, StorageEntry};
use cluster_records::software::Software;
use cluster_records::{authority, events, records};
use control_api::clusters::Event;
use control_api::membership::HostRole;
use control_api::storage::ZONES;
use control_api::time::Time;
use control_api::{error, fail, require};
use metadata_store::Store;
use rustls_pki_types::ServerName;

use super::protocol::{Admitted, DISKS_MAX, JoinReply, JoinRequest};
use super::record;
use super::token::{self, INVITE_AGAIN, TokenRecord};

/// The hosts that can share their clusters. A removal checks all their records in one transaction.
pub const HOSTS_MAX: usize = 100;
/// A zone has two segments of each protection group, and a node at most one.
pub(super) const NODES_PER_ZONE: usize = 2;

/// Answers one request of the join service. It blocks while the metadata store does.
pub fn answer_join(home: &Layout, request: &[u8]) -> Result<Vec<u8>> {
    let reply = admit(home, request).unwrap_or_else(|error| {
        let error = control_api::Error::from(error);
        tracing::warn!("host.refuse: {}", error.message);
        JoinReply::Refused(error)
    });
    Ok((serde_json::to_string(&reply)? + "\n").into_bytes())
}

fn admit(home: &Layout, request: &[u8]) -> Result<JoinReply> {
    // The parser's message may quote the secret.
    let request: JoinRequest = serde_json::from_slice(request).ok().with_context(other_release)?;
    let own = Hosts::load(home)?.context("this host has invited no other")?.own;
    let (store, mut clusters) = (home.store()?, home.clusters()?);
    clusters.retain(|(_, cluster)| cluster.exists());
    let engines = Vec::from_iter(clusters.iter().map(|(_, cluster)| cluster.series()));
    let fingerprint = authority::read(&store)?.0.signer.fingerprint()?;
    let name = register(&store, &own, &fingerprint, &request, &engines)?;
    let Some(keys) = &request.keys else {
        let all = clusters
            .iter()
            .flat_map(|(_, cluster)| ports::of_further_endpoints(cluster).chain([cluster.port]));
        return Ok(JoinReply::Acceptable {
            endpoint_ports: all.collect(),
        });
    };
    let (cluster, ()) = desired::update(home, |latest| {
        add_nodes(&mut latest.storage, &name, &request);
        Ok(())
    })?;
    let message = format!(
        "{name} ({}) has joined in zone {}",
        request.host.address, request.host.zone
    );
    tracing::info!("host.admit: {message}");
    events::record(&store, &Event::now(FIRST_NAME, "host-joined", message))?;
    Ok(JoinReply::Admitted(Box::new(Admitted {
        certificates: authority::issue(&store, &name, keys)?,
        hosts: Hosts {
            own: name,
            members: hosts::read_members(&store)?,
        },
        cluster_secret: std::fs::read_to_string(home.cluster_secret_file()).context("read the cluster's secret")?,
        cluster,
        network: home.network()?,
        client_tls: certificates::export(home.directory())?,
    })))
}

/// Checks the request, and returns the host's name. If the request has keys, the host is a member afterwards.
fn register(
    store: &dyn Store,
    own: &str,
    fingerprint: &str,
    request: &JoinRequest,
    engines: &[Series],
) -> Result<String> {
    let token_key = token::key_of(fingerprint, &request.secret);
    let attempt = serde_json::to_string(&request.attempt.as_deref().map(token::hash))?;
    for _ in 0..record::ATTEMPTS_MAX {
        let stored = records::get::<TokenRecord>(store, &token_key)?;
        let Some((mut token, revision)) = stored.filter(|(token, _)| token.grant.is_none()) else {
            fail!(PermissionDenied, "the token is wrong, or was revoked"; "{INVITE_AGAIN}");
        };
        let (admissions, members) = (records::read(store, ADMISSIONS)?, hosts::read_members(store)?);
        let mut earlier = admissions
            .iter()
            .filter(|entry| request.attempt.is_some() && entry.value == attempt);
        if let Some((name, host)) = earlier.find_map(|entry| members.get_key_value(&entry.key[ADMISSIONS.len()..])) {
            require!((&host.zone, &host.roles) == (&request.host.zone, &request.host.roles), InvalidArgument,
                "this directory has begun to join as {name} with another zone or other roles";
                "repeat the first command, or run `borealis host remove {name}` on a member");
            return Ok(name.clone());
        }
        token.check(own, Time::now())?;
        check(request, &members, engines)?;
        // The first host has not joined.
        let name = format!("host-{}", admissions.len() + 2);
        token.used_by = Some(name.clone());
        let mut transaction = record::put(&name, &request.host, 0)?;
        transaction
            .expect
            .extend([(token_key.clone(), revision), (format!("{ADMISSIONS}{name}"), 0)]);
        transaction
            .put
            .push((token_key.clone(), serde_json::to_string(&token)?));
        transaction.put.push((format!("{ADMISSIONS}{name}"), attempt.clone()));
        if request.keys.is_none() || records::try_commit(store, &transaction)?.is_some() {
            return Ok(name);
        }
    }
    fail!(Busy, "too many hosts are joining at once"; "try again")
}

fn check(request: &JoinRequest, members: &BTreeMap<String, Host>, engines: &[Series]) -> Result<()> {
    let host = &request.host;
    anyhow::ensure!(request.format_version == FORMAT_VERSION, other_release());
    require!(
        members.len() < HOSTS_MAX,
        LimitExceeded,
        "there are {HOSTS_MAX} hosts, and there cannot be more"
    );
    require!(
        ZONES.contains(&host.zone.as_str()) && !host.roles.is_empty() && request.disks.len() <= DISKS_MAX,
        InvalidArgument,
        "a host needs a zone and a role, and has at most {DISKS_MAX} disks"
    );
    for name in host.names.iter().chain([&host.address]) {
        require!(ServerName::try_from(name.trim_start_matches("*.")).is_ok(), InvalidArgument, "{name:?} is no host name or address";
            "name this host with --advertise");
    }
    if host.roles.contains(&HostRole::Compute)
        && let Some((name, reason)) = mismatch(&host.software, members, engines)
    {
        fail!(Unsupported, "this host differs from {name}: {reason}";
            "install the same versions, or join with `--roles storage,endpoint`");
    }
    Ok(())
}

/// A compute host whose software differs, and the difference. Members differ during a rolling upgrade, so it is enough to equal one.
pub(crate) fn mismatch<'a>(
    software: &Software,
    members: &'a BTreeMap<String, Host>,
    engines: &[Series],
) -> Option<(&'a str, String)> {
    let peers = members
        .iter()
        .filter(|(_, member)| member.roles.contains(&HostRole::Compute));
    let mismatches = peers.map(|(name, member)| {
        let reason = engines
            .iter()
            .find_map(|engine| software.mismatch(&member.software, *engine))?;
        Some((name.as_str(), reason))
    });
    mismatches.collect::<Option<Vec<_>>>()?.into_iter().next()
}

/// Adds a node for each disk, but enough for the host to be alone in its zone.
fn add_nodes(nodes: &mut Vec<StorageEntry>, host: &str, request: &JoinRequest) {
    if !request.host.roles.contains(&HostRole::Storage) || nodes.iter().any(|node| hosts::name_of(&node.host) == host) {
        return;
    }
    let number = |node: &StorageEntry| node.name.strip_prefix("storage-")?.parse::<usize>().ok();
    let (last, mut disks) = (
        nodes.iter().filter_map(number).max().unwrap_or(0),
        request.disks.iter().cycle(),
    );
    nodes.extend(
        (1..=request.disks.len().max(NODES_PER_ZONE)).map(|offset| StorageEntry {
            name: format!("storage-{}", last + offset),
            zone: request.host.zone.clone(),
            // The new host chooses it.
            port: 0,
            host: Some(host.to_owned()),
            disk: disks.next().cloned(),
        }),
    );
}

fn other_release() -> control_api::Error {
    error!(Unsupported, "the hosts run incompatible releases of Borealis"; "install the members' release on the new host")
}

#[cfg(test)]
mod tests {
    use metadata_store::{MemoryStore, Transaction};

    use super::*;

    fn request(secret: &str, attempt: &str) -> JoinRequest {
        let mut host = Host {
            zone: "b".to_owned(),
            address: "192.0.2.2".to_owned(),
            roles: HostRole::ALL.into(),
            ..Host::default()
        };
        host.software.glibc = Some("2.36".to_owned());
        JoinRequest {
            secret: secret.to_owned(),
            attempt: Some(attempt.to_owned()),
            format_version: FORMAT_VERSION,
            host,
            disks: Vec::new(),
            keys: Some(host_link::Keys::generate().unwrap().public()),
        }
    }

    fn store() -> MemoryStore {
        let (store, mut transaction) = (MemoryStore::default(), Transaction::default());
        for (secret, is_reusable) in [("single", false), ("reusable", true)] {
            let record = serde_json::json!({"issuer": "host-1", "is_reusable": is_reusable});
            transaction.put.push((token::key_of("ca", secret), record.to_string()));
        }
        records::commit(&store, &transaction).unwrap();
        store
    }

    fn outcome(store: &MemoryStore, request: &JoinRequest) -> String {
        register(store, "host-1", "ca", request, &[Series::default()]).unwrap_or_else(|error| error.to_string())
    }

    #[test]
    fn a_token_admits_one_directory_however_often_it_tries_and_no_name_returns() {
        let store = store();
        let join = |secret, attempt| outcome(&store, &request(secret, attempt));
        let dry_run = JoinRequest {
            keys: None,
            ..request("single", "dry")
        };
        assert_eq!(outcome(&store, &dry_run), "host-2");
        assert_eq!([join("single", "x"), join("single", "x")], ["host-2", "host-2"]);
        assert!(join("single", "y").contains("already used by host-2"));
        assert!(join("guess", "x").contains("wrong"));
        records::delete(&store, &[record::key_of("host-2")]).unwrap();
        assert!(join("single", "x").contains("already used"));
        assert_eq!([join("reusable", "x"), join("reusable", "y")], ["host-3", "host-4"]);
    }

    #[test]
    fn another_collation_is_refused_only_for_a_compute_host_and_costs_no_token() {
        let (store, mut other) = (store(), request("single", "y"));
        assert_eq!(outcome(&store, &request("reusable", "x")), "host-2");
        other.host.software.glibc = Some("2.41".to_owned());
        assert!(outcome(&store, &other).contains("glibc has version 2.41 instead of 2.36"));
        other.host.roles.remove(&HostRole::Compute);
        assert_eq!(outcome(&store, &other), "host-3");
    }

    #[test]
    fn another_certificate_authority_invalidates_the_secret() {
        assert!(register(&store(), "host-1", "rotated", &request("reusable", "x"), &[]).is_err());
    }

    #[test]
    fn a_host_gets_a_node_for_each_disk_but_at_least_two() {
        for (disks, expected) in [("", "- -"), ("/1", "/1 /1"), ("/1 /2 /3", "/1 /2 /3")] {
            let disks = disks.split_whitespace().map(str::to_owned).collect();
            let (request, mut nodes) = (
                JoinRequest {
                    disks,
                    ..request("", "")
                },
                Vec::new(),
            );
            add_nodes(&mut nodes, "host-2", &request);
            add_nodes(&mut nodes, "host-2", &request);
            assert_eq!(
                Vec::from_iter(nodes.iter().map(|node| node.disk.as_deref().unwrap_or("-"))).join(" "),
                expected
            );
        }
    }
}
