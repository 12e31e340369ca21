//! Gives a copy its source's restrictions on who may connect, before it has a server.

use anyhow::Result;
use cluster_records::iam;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::restrictions::Restrictions;
use daemon_clients::agent_protocol::{AgentRequest, ask};

use crate::context::Context;

/// It can be repeated.
pub(crate) fn inherit(context: &Context<'_>, layout: &Layout, restrictions: &Restrictions) -> Result<()> {
    let mut options = Vec::new();
    if restrictions.networks.is_some() {
        let list = restrictions.allow_list(&layout.network()?.allow);
        context.warn_all(Vec::from_iter(ask::<Option<String>>(
            layout,
            AgentRequest::EndpointAllow { list },
        )?));
        options.push("endpoint-allow");
    }
    if restrictions.is_private {
        ask::<()>(layout, AgentRequest::PublicAccess { is_enabled: false })?;
        options.push("public-access");
    }
    if restrictions.refuses_tokens {
        iam::set_enabled(&layout.store()?, &Cluster::load(layout)?.identity.id, false)?;
        options.push("iam-authentication");
    }
    if !options.is_empty() {
        let (name, options) = (layout.name(), options.join(", "));
        context.note(format!(
            "{name} is restricted like its source; `borealis config set` changes {options}"
        ));
    }
    Ok(())
}
