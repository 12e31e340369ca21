//! The set of this region's peers.
//!
//! Invariants:
//! - No two of a region's peers have the same share index, and none has the region's own. Every addition rewrites `regions/own`, so
//!   concurrent additions conflict.
//! - A peer that shares a global database is neither forgotten nor replaced.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_records::layout::Layout;
use cluster_records::network::bracketed;
use cluster_records::regions::{OWN, Own, PEERS, Peer, Regions, SHARES_COUNT};
use cluster_records::{records, region_files};
use control_api::regions::{ForgetRegion, ForgottenRegion, ListPeers, ListedPeer};
use control_api::{Error, Plan, error, fail, require};
use metadata_store::{Store, Transaction};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};

use super::databases;
use super::protocol::{Description, PeerRequest, ask, ask_all};
use crate::context::{Change, Context, Query};

impl Query for ListPeers {
    fn run(self, context: &Context<'_>) -> Result<Vec<ListedPeer>> {
        context.host()?;
        let peers = Regions::load(context.home)?
            .map(|regions| regions.peers)
            .unwrap_or_default();
        let answers = ask_all::<Description>(context.home, peers.keys(), &PeerRequest::Describe);
        let listed = answers.into_iter().map(|(name, answer)| {
            let (gateways, answer) = (peers[&name].hosts.values(), answer.map_err(Error::from));
            ListedPeer {
                name,
                addresses: gateways
                    .map(|(address, port)| format!("{}:{port}", bracketed(address)))
                    .collect(),
                problem: answer.as_ref().err().map(|error| error.message.clone()),
                databases: answer.map(|description| description.databases).unwrap_or_default(),
            }
        });
        Ok(listed.collect())
    }
}

impl Change for ForgetRegion {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (store, name) = (context.home.store()?, &self.name);
        require!(read(&store)?.peers.contains_key(name), NotFound, "the region {name:?} is not a peer of this one";
            "`borealis global peers` lists them");
        require_unshared(context.home, &store, name)?;
        Ok(
            Plan::new(format!("end the peering with the region {name}")).with_consequence(
                "The two can never share a global database again, because a region joins only with an empty directory.",
            ),
        )
    }

    fn apply(self, context: &Context<'_>) -> Result<ForgottenRegion> {
        self.plan(context)?;
        let (home, store, name) = (context.home, context.home.store()?, self.name);
        let Regions { own, peers } = read(&store)?;
        let request = PeerRequest::Forget {
            name: own.name.clone(),
            cluster: context.host()?.cluster,
        };
        if let Err(error) = ask::<()>(home, &name, &request) {
            let why = Error::from(error).message;
            context.note(format!(
                "if {name} still exists, run `borealis global forget {}` there: {why}",
                own.name
            ));
        }
        if let Some(peer) = peers.get(&name) {
            remove(home, &store, &name, &peer.cluster)?;
        }
        region_files::render(home, &store)?;
        Ok(ForgottenRegion { name })
    }
}

pub(super) fn read(store: &dyn Store) -> Result<Regions> {
    Regions::read(store)?
        .context(error!(NotFound, "this region has no peers"; "`borealis global invite REGION` adds one"))
}

/// The same for a transaction that conflicts with every other change of the set.
pub(super) fn read_for_change(store: &dyn Store, transaction: &mut Transaction) -> Result<Regions> {
    let (own, revision) = records::get::<Own>(store, OWN)?.context("the metadata store has no region")?;
    transaction.expect.push((OWN.to_owned(), revision));
    transaction.put.push((OWN.to_owned(), serde_json::to_string(&own)?));
    read(store)
}

/// A region's name is also its region in the API.
pub(super) fn check_spelling(name: &str) -> Result<()> {
    let is_plain = name
        .bytes()
        .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    require!(is_plain && !name.starts_with('-') && (2..=32).contains(&name.len()), InvalidArgument,
        "{name:?} is not a valid name for a region"; "use 2 to 32 lowercase letters, digits and hyphens, such as eu-west-1");
    Ok(())
}

/// Refuses a description from which this region could not build its certificates or connections.
pub(super) fn check_description(peer: &Peer) -> Result<()> {
    for name in peer.hosts.values().map(|(address, _)| address).chain(&peer.names) {
        require!(ServerName::try_from(name.trim_start_matches("*.")).is_ok(), InvalidArgument, "{name:?} is no host name or address";
            "name this host with --advertise");
    }
    require!(
        CertificateDer::from_pem_slice(peer.trusted.as_bytes()).is_ok(),
        InvalidArgument,
        "the region has no certificate authority"
    );
    Ok(())
}

/// A new region may take the name of a peer that shares no global database and does not answer.
pub(super) fn require_free_name(home: &Layout, store: &dyn Store, name: &str) -> Result<()> {
    if Regions::read(store)?.is_some_and(|regions| regions.peers.contains_key(name)) {
        if let Some(shared) = databases::shared_with(home, store, name)?.first() {
            fail!(AlreadyExists, "the global database {} already has a region {name}", shared.listed().name;
                "choose another name, or if that region is lost, run `borealis global remove {name}` in the primary region");
        }
        require!(ask::<Description>(home, name, &PeerRequest::Describe).is_err(), AlreadyExists, "the region {name} is already a peer";
            "`borealis global attach` there adds a secondary, and `borealis global forget {name}` frees the name");
    }
    Ok(())
}

/// The lowest share that is not `taken`.
pub(super) fn free_index(taken: &BTreeSet<u8>) -> Result<u8> {
    let full = error!(LimitExceeded, "at most {SHARES_COUNT} regions can be peers"; "`borealis global forget REGION` removes one");
    (0..SHARES_COUNT).find(|index| !taken.contains(index)).context(full)
}

/// Adds a peer, or replaces the one of that name, in the transaction for which the `regions` were read.
pub(super) fn add(transaction: &mut Transaction, regions: &Regions, name: &str, peer: &Peer) -> Result<()> {
    require!(name != regions.own.name, AlreadyExists, "the name {name} is taken"; "invite the region under another one");
    let mut others = regions
        .peers
        .iter()
        .filter(|(other, _)| *other != name)
        .map(|(_, other)| other);
    require!(others.clone().all(|other| other.cluster != peer.cluster), AlreadyExists,
        "this directory has begun to join under another name"; "repeat that join, or delete the directory");
    require!(peer.index != regions.own.index && others.all(|other| other.index != peer.index), Busy,
        "another region is joining at the same time"; "try again");
    transaction
        .put
        .push((format!("{PEERS}{name}"), serde_json::to_string(peer)?));
    Ok(())
}

/// Removes the peer whose hosts share this `cluster` ID. A later region of the same name stays.
pub(super) fn remove(home: &Layout, store: &dyn Store, name: &str, cluster: &str) -> Result<()> {
    records::transact(store, |transaction| {
        if read_for_change(store, transaction)?
            .peers
            .get(name)
            .is_some_and(|peer| peer.cluster == cluster)
        {
            require_unshared(home, store, name)?;
            transaction.delete.push(format!("{PEERS}{name}"));
        }
        Ok(())
    })
}

pub(super) fn require_unshared(home: &Layout, store: &dyn Store, name: &str) -> Result<()> {
    if let Some(shared) = databases::shared_with(home, store, name)?.first() {
        fail!(InvalidState, "the region {name} is part of the global database {}", shared.listed().name;
            "`borealis global remove REGION --cluster {}` detaches a secondary", shared.layout.name());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use metadata_store::MemoryStore;

    use super::*;

    fn prepare(store: &MemoryStore, name: &str, index: u8) -> Result<Transaction> {
        let (mut transaction, cluster) = (Transaction::default(), name.to_owned());
        let regions = read_for_change(store, &mut transaction)?;
        add(
            &mut transaction,
            &regions,
            name,
            &Peer {
                index,
                cluster,
                ..Peer::default()
            },
        )
        .map(|()| transaction)
    }

    #[test]
    fn no_two_peers_get_one_index_even_concurrently() -> Result<()> {
        let (store, own) = (
            MemoryStore::default(),
            Own {
                name: "us".to_owned(),
                index: 0,
            },
        );
        records::transact(&store, |transaction| own.create(&store, transaction))?;
        let (first, second) = (prepare(&store, "eu", 1)?, prepare(&store, "ap", 1)?);
        records::commit(&store, &first)?;
        assert_eq!(records::try_commit(&store, &second)?, None);
        for (name, index, is_accepted) in [
            ("ap", 1, false),
            ("ap", 0, false),
            ("us", 2, false),
            ("ap", 2, true),
            ("eu", 1, true),
        ] {
            assert_eq!(prepare(&store, name, index).is_ok(), is_accepted, "{name} {index}");
        }
        Ok(())
    }

    #[test]
    fn the_shares_run_out() {
        assert_eq!(free_index(&[0, 1, 3].into()).unwrap(), 2);
        assert!(free_index(&(0..SHARES_COUNT).collect()).is_err());
    }
}
