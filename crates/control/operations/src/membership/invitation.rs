//! Inviting hosts. The first invitation makes a single directory the host `host-1`, in steps that can all be repeated.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::admission;
use cluster_config::this_host;
use cluster_records::hosts::{self, DEFAULT_PORT, FIRST_HOST, Host, Hosts};
use cluster_records::identity::random_hex;
use cluster_records::layout::Layout;
use cluster_records::{authority, records};
use control_api::membership::{HostRole, Invitation, InviteHost, RevokeTokens, TokensRevoked};
use control_api::time::Time;
use control_api::{Plan, error, require};
use daemon_clients::daemon;
use daemon_clients::wait::Wait;
use metadata_store::{Store, Transaction};

use super::record;
use super::token::{self, RegionGrant, Token, TokenRecord};
use crate::backups::automatic;
use crate::context::{Change, Context};

/// The tokens that the store keeps. Used and expired ones stay, so that a refusal can name its reason.
const TOKENS_MAX: usize = 1000;
const VALID_SECONDS_MAX: u64 = 366 * 86_400;
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(30);

impl Change for InviteHost {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        require!(context.host()?.exists(), Unsupported, "several hosts need the cluster main, which was removed";
            "`borealis cluster create main` creates it");
        require!(
            self.valid_seconds
                .is_none_or(|seconds| (1..=VALID_SECONDS_MAX).contains(&seconds)),
            InvalidArgument,
            "--expires: from 1s to 366d, or never"
        );
        let network = context.home.network()?;
        require!(network.is_remote(), InvalidState, "other hosts cannot reach this one, because it listens only on loopback";
            "run `borealis down`, then `borealis up --listen ADDRESS --zone a`");
        daemon::list(context.home)?;
        if Hosts::load(context.home)?.is_some() {
            return Ok(Plan::new("create a join token"));
        }
        let backups = backup_service::config::all(context.home)?;
        if backups
            .iter()
            .any(|(_, backup)| !backup.is_automatic && backup.location.is_inside(context.home.directory()))
        {
            context.warn(
                "other hosts cannot continue or read the backups in this directory; \
                `borealis backup store set URL`, then `backup off` and `backup on` for each cluster, start shared ones",
            );
        }
        let port = network.gateway_port.unwrap_or(DEFAULT_PORT);
        admission::check_port(&network, port).map_err(|failed| {
            error!(AlreadyExists, "the gateway cannot listen on {}: {}", failed.address, failed.error;
                "run `borealis down`, then `borealis up --gateway-port PORT`")
        })?;
        Ok(Plan::new(format!(
            "accept other hosts on port {port}, and create a join token"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<Invitation> {
        self.plan(context)?;
        issue(context, &self, None)
    }
}

impl Change for RevokeTokens {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        context.home.store()?;
        Ok(Plan::new("invalidate all join tokens"))
    }

    fn apply(self, context: &Context<'_>) -> Result<TokensRevoked> {
        let store = context.home.store()?;
        let keys = Vec::from_iter(records::read(&store, token::PREFIX)?.into_iter().map(|entry| entry.key));
        records::delete(&store, &keys)?;
        Ok(TokensRevoked { count: keys.len() })
    }
}

/// Opens the gateway and creates a token. The caller has checked the request.
pub(crate) fn issue(context: &Context<'_>, request: &InviteHost, grant: Option<RegionGrant>) -> Result<Invitation> {
    let (home, store) = (context.home, context.home.store()?);
    require!(records::read(&store, token::PREFIX)?.len() < TOKENS_MAX, LimitExceeded,
        "there are {TOKENS_MAX} join tokens"; "`borealis host revoke-tokens` deletes them");
    let token = Token {
        region: grant.as_ref().map(|grant| grant.region.clone()),
        cluster: context.host()?.cluster.chars().take(token::CLUSTER_DIGITS).collect(),
        fingerprint: authority::ensure(home, &store)?,
        secret: random_hex(token::SECRET_BYTES)?,
    };
    let become_first = || automatic::stop_local(context).and_then(|()| become_first_host(home, &store));
    let hosts = Hosts::load(home)?.map_or_else(become_first, Ok)?;
    let own = hosts
        .members
        .get(&hosts.own)
        .with_context(|| record::unknown(&hosts.own))?;
    wait_for_gateway(home, own.port, &token.fingerprint)?;
    let stored = TokenRecord {
        issuer: hosts.own.clone(),
        expires_at: request
            .valid_seconds
            .map(|seconds| Time(Time::now().0 + Duration::from_secs(seconds))),
        is_reusable: request.is_reusable,
        used_by: None,
        grant,
    };
    let put = vec![(
        token::key_of(&token.fingerprint, &token.secret),
        serde_json::to_string(&stored)?,
    )];
    records::commit(
        &store,
        &Transaction {
            put,
            ..Transaction::default()
        },
    )?;
    let address = own.gateway_address();
    // A shell would take the brackets of an IPv6 address for a pattern.
    let quote = if address.starts_with('[') { "'" } else { "" };
    let command = token.region.as_ref().map_or("join", |_| "global join");
    Ok(Invitation {
        command: format!("borealis {command} {quote}{address}{quote} --token {token}"),
        address,
        token: token.to_string(),
        valid_seconds: request.valid_seconds,
        reusable: request.is_reusable,
    })
}

fn become_first_host(home: &Layout, store: &dyn Store) -> Result<Hosts> {
    let host = this_host::record(home, &home.network()?, HostRole::ALL.into())?;
    let earlier = records::get::<Host>(store, &record::key_of(FIRST_HOST))?;
    records::commit(
        store,
        &record::put(FIRST_HOST, &host, earlier.map_or(0, |(_, revision)| revision))?,
    )?;
    let hosts = Hosts {
        own: FIRST_HOST.to_owned(),
        members: hosts::read_members(store)?,
    };
    hosts.store(home)?;
    Ok(hosts)
}

/// Connects to a listening address, because the advertised one may work only from outside.
fn wait_for_gateway(home: &Layout, port: u16, fingerprint: &str) -> Result<()> {
    let address = match home.network()?.listen.first() {
        None | Some(&IpAddr::V4(Ipv4Addr::UNSPECIFIED)) => Ipv4Addr::LOCALHOST.into(),
        Some(&IpAddr::V6(Ipv6Addr::UNSPECIFIED)) => Ipv6Addr::LOCALHOST.into(),
        Some(address) => *address,
    };
    let address = SocketAddr::new(address, port).to_string();
    Wait::up_to(GATEWAY_TIMEOUT).with_costly_probes().retry(|| host_link::join::dial(&address, fingerprint, GATEWAY_TIMEOUT))
.map_err(|cause| error!(Timeout, "the gateway does not answer on {address}: {cause}"; "`borealis logs gateway` shows why"))?;
    Ok(())
}
