//! The setting `endpoint-allow`: a cluster's own allow list, which changes while the cluster runs.

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::network::{ALLOWED_NETWORKS_MAX, AllowList};
use control_api::engine::EngineName;
use control_api::hosts::INHERIT;
use control_api::instances::ReloadSettings;
use control_api::require;
use daemon_clients::agent_protocol::{AgentRequest, ask};

use super::network;
use crate::context::{Change, Context};
use crate::instances::waiting::PROXY_DELAY;

pub(super) fn parse(values: &[String]) -> Result<AllowList> {
    let (inherited, own): (Vec<String>, _) = values.iter().cloned().partition(|value| value.trim() == INHERIT);
    require!(
        own.len() <= ALLOWED_NETWORKS_MAX,
        LimitExceeded,
        "endpoint-allow: at most {ALLOWED_NETWORKS_MAX} networks"
    );
    Ok(AllowList {
        networks: network::list("endpoint-allow", &own, network::allowed_network)?,
        is_exclusive: inherited.is_empty(),
    })
}

/// Stores the list, which the proxies follow, and has PostgreSQL read the matching rules of `pg_hba.conf`.
pub(super) fn set(context: &Context<'_>, layout: &Layout, cluster: &Cluster, values: &[String]) -> Result<()> {
    let request = AgentRequest::EndpointAllow { list: parse(values)? };
    if let Some(warning) = ask::<Option<String>>(layout, request)? {
        context.warn(warning);
    }
    if !layout.network()?.is_remote() {
        context.note("the endpoints listen on loopback only; `borealis config set listen ADDRESS` changes that");
        return Ok(());
    }
    std::thread::sleep(PROXY_DELAY);
    if cluster.engine == EngineName::Postgresql && !cluster.is_stopped {
        let reloaded = ReloadSettings.apply(context);
        reloaded.context("the list is in effect, but added networks can log in only after `borealis reload`")?;
    }
    Ok(())
}
