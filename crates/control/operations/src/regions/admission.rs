//! The primary's side of a region's join.
//!
//! Invariants:
//! - Every peer has accepted the new region before this one does, so all members of a global database are peers of each other.
//! - One transaction uses up the token, adds the peer and admits its cluster. Only the same attempt gets the answer again.
//! - A caller without a token learns nothing about the clusters.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result};
use cluster_config::setup::certificates;
use cluster_config::setup::region::Admitted;
use cluster_records::crash_points::crash_point;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{FIRST_NAME, Layout};
use cluster_records::regions::{Own, Peer, Regions};
use cluster_records::{authority, events, global, records, region_files};
use control_api::clusters::Event;
use control_api::time::Time;
use control_api::{error, require};
use global_state::Record;
use metadata_store::{Connection, EPOCH_COUNTER, Transaction};
use serde_json::{Value, to_value};

use super::databases::{self, Database};
use super::invitation::member;
use super::protocol::{Description, JoinRequest, NewRegion, PeerRequest, ask_all, encode_reply};
use super::{announcement, peers};
use crate::global::instance::explain;
use crate::membership::token::{self, INVITE_REGION_AGAIN, TokenRecord};

/// A repeated request must not overlap with the withdrawal of the one before it.
static ADMITTING: Mutex<()> = Mutex::new(());

/// A request whose token is known.
struct Admission<'a> {
    home: &'a Layout,
    store: Connection,
    request: &'a NewRegion,
    token_key: String,
    /// The name of the new region.
    name: String,
    /// The ID of its member, which follows from the secrets of the token and of the attempt.
    member: String,
    database: Database,
}

/// Answers a request of the join service, unless it is not a region's.
pub fn answer_join(home: &Layout, request: &[u8]) -> Option<Result<Vec<u8>>> {
    Some(encode_reply(carry_out(home, &serde_json::from_slice(request).ok()?)))
}

fn carry_out(home: &Layout, request: &JoinRequest) -> Result<Value> {
    let (JoinRequest::CheckRegion(new) | JoinRequest::AdmitRegion(new)) = request;
    let admission = Admission::open(home, new)?;
    let _admitting = ADMITTING.lock().unwrap_or_else(PoisonError::into_inner);
    let planned = (!admission.is_admitted()?).then(|| admission.plan()).transpose()?;
    admission.database.check(&admission.store, &new.abilities)?;
    if matches!(request, JoinRequest::CheckRegion(_)) {
        return Ok(to_value(super::protocol::PrimaryEngine::from(
            admission.database.cluster.series(),
        ))?);
    }
    if let Some((others, peer)) = planned {
        admission.admit(&others, &peer)?;
    }
    region_files::render(home, &admission.store)?;
    Ok(to_value(admission.describe()?)?)
}

impl<'a> Admission<'a> {
    fn open(home: &'a Layout, request: &'a NewRegion) -> Result<Admission<'a>> {
        let store = home.store()?;
        let token_key = token::key_of(&authority::read(&store)?.0.signer.fingerprint()?, &request.secret);
        let grant = read_token(&store, &token_key)?.0.grant.with_context(wrong_token)?;
        Ok(Admission {
            database: databases::with_id(home, &store, &grant.database)?,
            member: token::hash(&format!("{}.{}", request.secret, request.attempt)),
            name: grant.region,
            home,
            store,
            request,
            token_key,
        })
    }

    fn record(&self) -> Result<(Record, u64)> {
        let stored = records::get::<Record>(&self.store, &global::key(&self.database.layout))?;
        stored
            .filter(|(record, _)| record.shared.id == self.database.record.shared.id)
            .with_context(databases::left)
    }

    fn is_admitted(&self) -> Result<bool> {
        Ok(self
            .record()?
            .0
            .shared
            .members
            .get(&self.member)
            .is_some_and(|member| !member.is_removed))
    }

    /// Checks the request. Returns the peers that have to accept the region, and its description with an index that none of them uses.
    fn plan(&self) -> Result<(BTreeSet<String>, Peer)> {
        self.use_token(&mut Transaction::default())?;
        peers::check_description(&self.request.peer)?;
        peers::require_free_name(self.home, &self.store, &self.name)?;
        let Regions { own, mut peers } = peers::read(&self.store)?;
        peers.remove(&self.name);
        let mut taken = BTreeSet::from_iter(peers.values().map(|peer| peer.index).chain([own.index]));
        for answer in ask_all::<Description>(self.home, peers.keys(), &PeerRequest::Describe).into_values() {
            let mut indexes = answer.context("every region has to accept a new one")?.indexes;
            indexes.remove(&self.name);
            taken.extend(indexes.into_values());
        }
        let peer = Peer {
            index: peers::free_index(&taken)?,
            ..self.request.peer.clone()
        };
        Ok((peers.into_keys().collect(), peer))
    }

    fn admit(&self, others: &BTreeSet<String>, peer: &Peer) -> Result<()> {
        let introduction = PeerRequest::Introduce {
            name: self.name.clone(),
            peer: peer.clone(),
        };
        let accepted: Result<()> = ask_all::<()>(self.home, others, &introduction).into_values().collect();
        crash_point("region-join-introduced");
        let outcome = accepted
            .and_then(|()| records::transact(&self.store, |transaction| self.register(transaction, others, peer)));
        // The outcome of a commit that has failed is unknown.
        if self.is_admitted()? {
            tracing::info!(region = self.name, index = peer.index, "region.admit");
            return Ok(());
        }
        let withdrawal = PeerRequest::Forget {
            name: self.name.clone(),
            cluster: peer.cluster.clone(),
        };
        for (region, answer) in ask_all::<()>(self.home, others, &withdrawal) {
            if let Err(error) = answer {
                tracing::warn!(region, "region.withdraw: it may still list {}: {error:#}", self.name);
            }
        }
        outcome
    }

    fn register(&self, transaction: &mut Transaction, others: &BTreeSet<String>, peer: &Peer) -> Result<()> {
        let regions = peers::read_for_change(&self.store, transaction)?;
        require!(regions.peers.keys().all(|name| *name == self.name || others.contains(name)), Busy,
            "another region is joining at the same time"; "try again");
        peers::require_unshared(self.home, &self.store, &self.name)?;
        peers::add(transaction, &regions, &self.name, peer)?;
        self.use_token(transaction)?;
        let message = format!("the region {} has joined the global database", self.name);
        events::add(
            transaction,
            &Event::now(self.database.layout.name(), "region-joined", message),
        )
    }

    /// Adds to a transaction that the token is used up and the member admitted, or refuses either.
    fn use_token(&self, transaction: &mut Transaction) -> Result<()> {
        let (mut token, token_revision) = read_token(&self.store, &self.token_key)?;
        token.check(
            &Hosts::load(self.home)?.context("this host has invited no other")?.own,
            Time::now(),
        )?;
        token.used_by = Some(format!("the region {}", self.name));
        let ((mut record, revision), key) = (self.record()?, global::key(&self.database.layout));
        record
            .admit(self.member.clone(), member(&self.name, FIRST_NAME))
            .map_err(explain)?;
        transaction
            .expect
            .extend([(self.token_key.clone(), token_revision), (key.clone(), revision)]);
        transaction
            .put
            .push((self.token_key.clone(), serde_json::to_string(&token)?));
        transaction.put.push((key, serde_json::to_string(&record)?));
        Ok(())
    }

    fn describe(&self) -> Result<Admitted> {
        let Regions { own, mut peers } = peers::read(&self.store)?;
        let (name, index) = (
            self.name.clone(),
            peers.remove(&self.name).context("the new region was forgotten")?.index,
        );
        peers.insert(
            own.name.clone(),
            announcement::describe_own(self.home, &self.store, &own)?,
        );
        Ok(Admitted {
            record: Record::new(name.clone(), self.member.clone(), self.record()?.0.shared),
            regions: Regions {
                own: Own { name, index },
                peers,
            },
            last_epoch: records::get(&self.store, EPOCH_COUNTER)?.map_or(0, |(epoch, _)| epoch),
            settings: self.database.settings()?,
            network: self.database.cluster.allow.applied_to(&self.home.network()?),
            client_tls: certificates::export(self.home.directory())?,
        })
    }
}

fn read_token(store: &Connection, key: &str) -> Result<(TokenRecord, u64)> {
    records::get(store, key)?.with_context(wrong_token)
}

fn wrong_token() -> control_api::Error {
    error!(PermissionDenied, "the token is wrong, or was revoked"; "{INVITE_REGION_AGAIN}")
}
