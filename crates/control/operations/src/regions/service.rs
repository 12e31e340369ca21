//! Answers the requests of peers, which the gateway has authenticated.

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use cluster_records::regions::Peer;
use cluster_records::{global, records, region_files};
use control_api::{error, require};
use daemon_clients::probe::descriptor;
use global_state::{Record, Shared};
use metadata_store::Store;
use serde_json::{Value, to_value};

use super::databases::{self, Database};
use super::invitation::member;
use super::protocol::{Description, NewMember, PeerRequest, encode_reply, other_release};
use super::{announcement, peers};
use crate::context::block_on;
use crate::global::instance::explain;

/// Answers one request of a `region`. It blocks while the metadata store does.
pub fn answer_peer(home: &Layout, region: &str, request: &[u8]) -> Result<Vec<u8>> {
    let request = serde_json::from_slice(request).ok().with_context(other_release);
    encode_reply(request.and_then(|request| carry_out(home, region, request)))
}

fn carry_out(home: &Layout, region: &str, request: PeerRequest) -> Result<Value> {
    let store = &home.store()?;
    let result = match request {
        PeerRequest::Describe => describe(home, store).map(to_value),
        PeerRequest::Announce(announcement) => announcement::receive(home, store, region, &announcement).map(to_value),
        PeerRequest::Introduce { name, peer } => accept(home, store, &name, &peer).map(to_value),
        // The gateway ends this connection once the file lacks its sender, so the reply comes first.
        PeerRequest::Forget { name, cluster } => {
            return peers::remove(home, store, &name, &cluster).map(|()| Value::Null);
        }
        PeerRequest::CheckMember(new) => check_member(home, store, region, &new)?.settings().map(to_value),
        PeerRequest::AdmitMember(new) => admit_member(home, store, region, &new).map(to_value),
        PeerRequest::DescribeVolume { database } => describe_volume(home, store, region, &database).map(to_value),
        PeerRequest::Withdraw { database, member } => {
            withdraw(&databases::with_id(home, store, &database)?, store, region, &member).map(to_value)
        }
    };
    region_files::render(home, store)?;
    Ok(result??)
}

fn describe(home: &Layout, store: &dyn Store) -> Result<Description> {
    Ok(Description {
        indexes: peers::read(store)?
            .peers
            .into_iter()
            .map(|(name, peer)| (name, peer.index))
            .collect(),
        databases: databases::all(home, store)?.iter().map(Database::listed).collect(),
    })
}

fn describe_volume(home: &Layout, store: &dyn Store, region: &str, id: &str) -> Result<(String, Shared)> {
    let before = databases::with_id(home, store, id)?;
    require!(
        before.record.shared.has_region(region),
        PermissionDenied,
        "{region} is not part of the global database"
    );
    let volume = block_on(descriptor(&before.layout.control()))?;
    let after = databases::with_id(home, store, id)?.record;
    let is_settled = after.is_primary() && before.record.volume_history == after.shared.history;
    let volume = volume
        .filter(|_| is_settled)
        .context(error!(Busy, "the primary has changed"; "repeat the command"))?;
    Ok((volume.to_text(), after.shared))
}

fn accept(home: &Layout, store: &dyn Store, name: &str, peer: &Peer) -> Result<()> {
    peers::check_spelling(name)?;
    peers::check_description(peer)?;
    peers::require_free_name(home, store, name)?;
    records::transact(store, |transaction| {
        let regions = peers::read_for_change(store, transaction)?;
        peers::require_unshared(home, store, name)?;
        peers::add(transaction, &regions, name, peer)
    })
}

fn check_member(home: &Layout, store: &dyn Store, region: &str, new: &NewMember) -> Result<Database> {
    let database = databases::with_id(home, store, &new.database)?;
    admit(&mut database.record.clone(), region, new)?;
    database.check(store, &new.abilities).map(|()| database)
}

fn admit_member(home: &Layout, store: &dyn Store, region: &str, new: &NewMember) -> Result<Record> {
    global::update(store, &check_member(home, store, region, new)?.layout, |record| {
        let record = record
            .as_mut()
            .filter(|record| record.shared.id == new.database)
            .with_context(databases::left)?;
        admit(record, region, new)?;
        Ok(Record::new(
            region.to_owned(),
            new.member.clone(),
            record.shared.clone(),
        ))
    })
}

/// Only regions that are peers of each other are known to have different shares of the epochs.
fn admit(record: &mut Record, region: &str, new: &NewMember) -> Result<()> {
    for other in record.shared.active_members().filter(|other| other.region != region) {
        require!(
            new.peers.contains(&other.region),
            InvalidState,
            "{region} is not a peer of {}, which is part of the global database",
            other.region
        );
    }
    let wanted = member(region, &new.cluster);
    record.admit(new.member.clone(), wanted.clone()).map_err(explain)?;
    require!(
        record.shared.members.get(&new.member) == Some(&wanted),
        InvalidState,
        "{region} was removed meanwhile"
    );
    Ok(())
}

fn withdraw(database: &Database, store: &dyn Store, region: &str, id: &str) -> Result<()> {
    global::update(store, &database.layout, |record| {
        let record = record.as_mut().with_context(databases::left)?;
        if record
            .shared
            .members
            .get(id)
            .is_some_and(|member| member.region == region && !member.is_removed)
        {
            record.remove(region).map_err(explain)?;
        }
        Ok(())
    })
}
