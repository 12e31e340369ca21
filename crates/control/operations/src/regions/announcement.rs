//! Each region tells its peers about its hosts, its certificate authorities and who may log in.
//!
//! Invariants:
//! - After its admission, a region is described only by itself. It cannot change its index or its identity.
//! - A secondary takes credentials only from the region that its own record names as the primary.

use std::collections::BTreeMap;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_config::{passwords, shared_files};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::regions::{Own, PEERS, Peer, Regions};
use cluster_records::{authority, global, records};
use control_api::{Error, require};
use metadata_store::Store;

use super::databases::{self, Database};
use super::peers;
use super::protocol::{Announcement, ClusterAccess, PeerRequest, ask};
use crate::context::Context;

/// An unchanged announcement is repeated after this time, because the peer may have ignored or lost a part of it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Sends this host's announcements. Each has a thread, so a silent region delays no other.
#[derive(Default)]
pub struct Announcer(BTreeMap<String, Delivery>);

#[derive(Default)]
struct Delivery {
    running: Option<JoinHandle<Result<()>>>,
    /// The last announcement and its time, unless it has failed.
    sent: Option<(Announcement, Instant)>,
    is_failing: bool,
}

impl Announcer {
    /// Starts the announcements that are due.
    pub fn step(&mut self, home: &Layout, hosts: &Hosts) -> Result<()> {
        let Some(regions) = Regions::load(home)?.filter(|regions| !regions.peers.is_empty()) else {
            return Ok(());
        };
        self.0.retain(|name, _| regions.peers.contains_key(name));
        let store = home.store()?.recent();
        let (own, databases) = (describe_own(home, &store, &regions.own)?, databases::all(home, &store)?);
        let is_local = |one: &Database| {
            one.cluster
                .writer()
                .is_some_and(|writer| hosts::is_local(Some(hosts), &writer.host))
        };
        for region in regions.peers.into_keys() {
            let announcement = compose(&own, &databases, &region, is_local)?;
            self.0
                .entry(region.clone())
                .or_default()
                .advance(home, region, announcement)?;
        }
        Ok(())
    }
}

impl Delivery {
    fn advance(&mut self, home: &Layout, region: String, announcement: Announcement) -> Result<()> {
        if let Some(thread) = self.running.take_if(|thread| thread.is_finished()) {
            let failure = thread
                .join()
                .expect("an announcement does not panic")
                .err()
                .map(Error::from);
            if let Some(error) = failure.as_ref().filter(|_| !self.is_failing) {
                tracing::warn!(region, "region.announce: {}", error.message);
            }
            self.is_failing = failure.is_some();
            self.sent.take_if(|_| failure.is_some());
        }
        let is_due = self
            .sent
            .as_ref()
            .is_none_or(|(sent, at)| *sent != announcement || REPEAT_INTERVAL < at.elapsed());
        if is_due && self.running.is_none() {
            self.sent = Some((announcement.clone(), Instant::now()));
            let (home, thread) = (
                home.clone(),
                std::thread::Builder::new().name("region.announce".to_owned()),
            );
            self.running = Some(thread.spawn(move || send(&home, &region, announcement))?);
        }
        Ok(())
    }
}

/// Brings a cluster's changed credentials to the other members before an operation returns, and warns about each that it misses.
pub(crate) fn distribute(context: &Context<'_>, layout: &Layout) -> Result<()> {
    let (Some(record), Some(regions)) = (global::load(layout)?, Regions::load(layout)?) else {
        return Ok(());
    };
    let (home, store) = (context.home, context.home.store()?);
    for region in regions.peers.keys().filter(|region| record.shared.has_region(region)) {
        let (own, databases) = (describe_own(home, &store, &regions.own)?, databases::all(home, &store)?);
        let announcement = compose(&own, &databases, region, |one| one.record.shared.id == record.shared.id)?;
        if let Err(error) = send(home, region, announcement) {
            let why = Error::from(error).message;
            context.warn(format!(
                "{region} receives the credentials when it is available again: {why}"
            ));
        }
    }
    Ok(())
}

/// This region, as its peers record it.
pub(super) fn describe_own(home: &Layout, store: &dyn Store, own: &Own) -> Result<Peer> {
    let ((authority, _), members) = (authority::read(store)?, hosts::read_members(store)?);
    Ok(Peer {
        index: own.index,
        cluster: Cluster::load(home)?.cluster,
        trusted: authority.certificates(),
        generation: authority.generation,
        names: members.values().flat_map(|host| host.names.clone()).collect(),
        hosts: members
            .into_iter()
            .map(|(name, host)| (name, (host.address, host.port)))
            .collect(),
        networks: BTreeMap::new(),
    })
}

/// Records what an authenticated region has announced.
pub(super) fn receive(home: &Layout, store: &dyn Store, region: &str, announcement: &Announcement) -> Result<()> {
    peers::check_description(&announcement.peer)?;
    records::update(store, &format!("{PEERS}{region}"), |known: &mut Option<Peer>| {
        merge(known.as_mut().context("the sender was forgotten")?, announcement)
    })?;
    for Database { layout, record, .. } in databases::all(home, store)? {
        if record.shared.primary() == region
            && let Some(Some(access)) = announcement.databases.get(&record.shared.id)
            && let Some(credentials) = &access.credentials
        {
            passwords::import(&layout, credentials)?;
        }
    }
    Ok(())
}

fn compose(
    own: &Peer,
    all: &[Database],
    region: &str,
    is_described: impl Fn(&Database) -> bool,
) -> Result<Announcement> {
    let mut databases = BTreeMap::new();
    for one in all.iter().filter(|one| one.record.shared.has_region(region)) {
        let describe = || {
            anyhow::Ok(ClusterAccess {
                networks: one.cluster.allow.applied_to(&one.layout.network()?).allow,
                credentials: one
                    .record
                    .is_primary()
                    .then(|| passwords::export(&one.layout))
                    .transpose()?,
            })
        };
        let has_files = shared_files::is_complete(&one.layout, &one.cluster)?;
        databases.insert(
            one.record.shared.id.clone(),
            (has_files && is_described(one)).then(describe).transpose()?,
        );
    }
    Ok(Announcement {
        peer: own.clone(),
        databases,
    })
}

fn send(home: &Layout, region: &str, announcement: Announcement) -> Result<()> {
    let generation = announcement.peer.generation;
    ask::<()>(home, region, &PeerRequest::Announce(announcement))?;
    authority::confirm_region(&home.store()?, region, generation)
}

fn merge(known: &mut Peer, Announcement { peer, databases }: &Announcement) -> Result<()> {
    require!(
        (known.index, &known.cluster) == (peer.index, &peer.cluster),
        PermissionDenied,
        "another region has the sender's name"
    );
    // A delayed announcement must not bring a replaced authority back.
    if known.generation <= peer.generation {
        let networks = databases.iter().filter_map(|(id, access)| {
            let networks = access
                .as_ref()
                .map(|access| &access.networks)
                .or(known.networks.get(id))?;
            Some((id.clone(), networks.clone()))
        });
        *known = Peer {
            networks: networks.collect(),
            ..peer.clone()
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_changes_neither_the_index_nor_a_newer_authority_and_keeps_what_it_does_not_describe() {
        let announced = |index, generation| Announcement {
            peer: Peer {
                index,
                generation,
                ..Peer::default()
            },
            databases: [("kept".to_owned(), None)].into(),
        };
        let mut known = announced(1, 2).peer;
        known
            .networks
            .extend(["kept", "left"].map(|id| (id.to_owned(), Vec::new())));
        let before = known.clone();
        assert!(merge(&mut known, &announced(2, 3)).is_err());
        merge(&mut known, &announced(1, 1)).unwrap();
        assert_eq!(known, before);
        merge(&mut known, &announced(1, 3)).unwrap();
        assert_eq!(
            (known.generation, Vec::from_iter(known.networks.into_keys())),
            (3, vec!["kept".to_owned()])
        );
    }
}
