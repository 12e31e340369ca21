//! The new region's side of `global join`.
//!
//! Invariant: whatever can be checked is checked before the directory is written to, and before the token is used up.

use anyhow::Result;
use cluster_config::admission;
use cluster_config::agent_settings::AgentConfig;
use cluster_config::setup::region::{Admitted, Attempt, Choices};
use cluster_config::this_host;
use cluster_config::{engines, setup};
use cluster_records::crash_points::crash_point;
use cluster_records::engine_name::EngineFacts;
use cluster_records::hosts::{FIRST_HOST, Host};
use cluster_records::layout::{Cluster, FORMAT_VERSION, Layout};
use cluster_records::network::Network;
use cluster_records::regions::Peer;
use control_api::hosts::{SettingKey, StartHost};
use control_api::membership::HostRole;
use control_api::regions::RegionJoinOptions;
use control_api::{Error, error, require};
use serde::de::DeserializeOwned;

use super::{backup_seed, checks, directory, joining, master_key};
use crate::context::Context;
use crate::membership::token::{self, INVITE_REGION_AGAIN, Token};
use crate::regions::protocol::{Abilities, JoinRequest, NewRegion, PrimaryEngine};

/// The join of a directory that has no cluster yet.
pub(super) struct Join<'a> {
    request: &'a StartHost,
    address: &'a str,
    token: Token,
    host: Host,
}

impl<'a> Join<'a> {
    /// The join that a start asks for, unless its directory has a cluster.
    pub(super) fn of(home: &Layout, request: &'a StartHost, network: &Network) -> Result<Option<Join<'a>>> {
        let Some(RegionJoinOptions { address, token, .. }) =
            request.region_join.as_ref().filter(|_| !home.cluster_file().exists())
        else {
            return Ok(None);
        };
        let token = joining::parse_token(token.as_deref())?;
        require!(token.region.is_some(), InvalidArgument, "the token admits a host, not a region"; "{INVITE_REGION_AGAIN}");
        require!(network.is_remote(), InvalidArgument, "other regions could not reach this one";
            "--listen takes an address of this host other than loopback");
        if home.directory().exists() {
            setup::refuse_others(home.directory())?;
        }
        let host = this_host::record(home, network, HostRole::ALL.into())?;
        Ok(Some(Join {
            request,
            address,
            token,
            host,
        }))
    }

    /// Asks the primary whether it would admit this region, and checks the options against its engine. Returns the cluster's port.
    pub(super) fn check(&self, context: &Context<'_>, network: &Network) -> Result<u16> {
        let home = context.home;
        let primary: PrimaryEngine = self.ask(JoinRequest::CheckRegion, &Attempt::resume_or_generate(home)?)?;
        let series = checks::series(context, self.request, Some(primary.into()))?;
        engines::of(series.engine()).environment()?;
        let (port, _) = directory::check_new(home, self.request, series, network)?;
        require!(
            port != self.host.port,
            InvalidArgument,
            "--port and --gateway-port must differ"
        );
        admission::check_port(network, self.host.port).map_err(|failed| {
            error!(AlreadyExists, "the gateway cannot listen on {}: {}", failed.address, failed.error;
                "choose another port with --gateway-port")
        })?;
        Ok(port)
    }

    /// Becomes a member, and creates the directory. The `network` gets the primary's access rules unless the request has its own.
    pub(super) fn create(self, context: &Context<'_>, network: &mut Network) -> Result<Cluster> {
        let (home, request) = (context.home, self.request);
        let (port, keys) = (
            self.check(context, network)?,
            master_key::first_version(context, request)?,
        );
        let awaits_backup = backup_seed::find(context, request)?.is_some();
        let _lock = joining::lock(home.directory())?;
        let attempt = Attempt::resume_or_generate(home)?;
        attempt.begin(home)?;
        let mut admitted: Admitted = self.ask(JoinRequest::AdmitRegion, &attempt)?;
        admitted.record.awaits_backup = awaits_backup;
        crash_point("region-join-admitted");
        let (name, region) = (&admitted.record.shared.settings.name, &admitted.record.region);
        context.step(format!(
            "joining the global database {name} as the region {region} in {}",
            home.directory().display()
        ));
        let is_given = |key| request.settings.iter().any(|setting| setting.key() == key);
        if !is_given(SettingKey::Allow) {
            network.allow.clone_from(&admitted.network.allow);
        }
        if !is_given(SettingKey::RequireTls) {
            network.require_tls = admitted.network.require_tls;
        }
        let default_readers = admitted.settings.engine.facts().default_readers_count;
        let choices = Choices {
            host: self.host,
            network,
            port,
            ports: request.ports.map(directory::stored_ports),
            readers_count: request.readers.unwrap_or(default_readers),
            keys,
            token_hash: token::hash(&self.token.secret),
        };
        let (cluster, warnings) = attempt.prepare(home, &admitted, choices)?;
        context.warn_all(warnings);
        AgentConfig::update(home, |agent| agent.api_region.clone_from(region))?;
        setup::region::complete(home, &cluster)?;
        crash_point("region-join-created");
        Cluster::load(home)
    }

    fn ask<T: DeserializeOwned>(&self, kind: fn(NewRegion) -> JoinRequest, attempt: &Attempt) -> Result<T> {
        let request = kind(NewRegion {
            secret: self.token.secret.clone(),
            attempt: attempt.secret.clone(),
            peer: Peer {
                cluster: attempt.cluster.clone(),
                trusted: attempt.authority.certificate().to_owned(),
                hosts: [(FIRST_HOST.to_owned(), (self.host.address.clone(), self.host.port))].into(),
                names: self.host.names.iter().cloned().collect(),
                ..Peer::default()
            },
            abilities: Abilities {
                format_version: FORMAT_VERSION,
                software: self.host.software.clone(),
                has_master_key: self.request.creation.encryption.is_some(),
            },
        });
        Ok(joining::exchange::<Result<T, Error>>(
            self.address,
            &self.token,
            &request,
        )??)
    }
}
