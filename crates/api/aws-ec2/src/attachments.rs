//! Turns the rules of a cluster's security groups into its allow list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use anyhow::{Context, Result};
use api_service::{Host, refuse};
use cluster_config::desired;
use cluster_records::engine_name::EngineFacts;
use cluster_records::identity::new_id;
use cluster_records::layout::Cluster;
use cluster_records::records;
use control_api::hosts::{INHERIT, SetConfig, Setting};

use crate::permissions::Peer;
use crate::state::{ATTACHMENTS, Attachment, DEFAULT_GROUP_ID, State};

/// The groups of one cluster, as in EC2.
pub(crate) const GROUPS_MAX: usize = 5;

/// Held while this process applies rules.
#[derive(Default)]
struct Applying(Mutex<()>);

/// Fails unless a cluster can have these groups.
pub fn check(host: &Host, groups: &[String]) -> Result<()> {
    if GROUPS_MAX < groups.len() {
        refuse!(
            "InvalidParameterValue",
            "A cluster has at most {GROUPS_MAX} security groups."
        );
    }
    let state = State::load(host)?;
    match groups.iter().find(|id| !state.groups.contains_key(*id)) {
        Some(id) => refuse!("InvalidParameterValue", "The security group '{id}' does not exist."),
        None => Ok(()),
    }
}

/// Replaces the groups of the cluster with this name and ID. A group that was deleted since [`check`] admits nobody.
pub fn attach(host: &Host, name: &str, cluster_id: &str, groups: &[String]) -> Result<()> {
    let attachment = Attachment {
        cluster_id: cluster_id.to_owned(),
        groups: groups.to_vec(),
        pending: Some(new_id()?),
    };
    update(host, |state| {
        forget_removed(host, state)?;
        state.attachments.insert(name.to_owned(), attachment.clone());
        Ok(())
    })
}

/// The attachments by the clusters' names.
pub fn list(host: &Host) -> Result<BTreeMap<String, Attachment>> {
    Ok(records::get(&host.home.store()?, ATTACHMENTS)?.unwrap_or_default().0)
}

/// Commits a change and applies it to the clusters. One that is unavailable stays pending, and gets the change later.
pub(crate) fn update<T>(host: &Host, change: impl FnMut(&mut State) -> Result<T>) -> Result<T> {
    let outcome = State::update(host, change)?;
    if let Err(error) = apply_pending(host) {
        tracing::warn!("security_groups.apply: {error:#}");
    }
    Ok(outcome)
}

/// Tries every pending cluster, and returns the first failure.
pub(crate) fn apply_pending(host: &Host) -> Result<()> {
    let applying = host.state::<Applying>();
    let _held = applying.0.lock().expect("no holder has panicked");
    let mut outcome = Ok(());
    for (name, _) in list(host)?.into_iter().filter(|(_, one)| one.pending.is_some()) {
        outcome = outcome.and(apply(host, &name).with_context(|| format!("set the allow list of {name}")));
    }
    outcome
}

/// Drops the attachments of the clusters that no longer exist.
pub(crate) fn forget_removed(host: &Host, state: &mut State) -> Result<()> {
    let store = host.home.store()?;
    for (name, attachment) in std::mem::take(&mut state.attachments) {
        if desired::read(&store, &attachment.cluster_id)?.is_some() {
            state.attachments.insert(name, attachment);
        }
    }
    Ok(())
}

fn apply(host: &Host, name: &str) -> Result<()> {
    let state = State::load(host)?;
    let Some(attachment) = state.attachments.get(name) else {
        return Ok(());
    };
    let mut clusters = host.home.clusters()?.into_iter();
    let Some((_, cluster)) = clusters.find(|(_, one)| one.exists() && one.identity.id == attachment.cluster_id) else {
        return State::update(host, |state| forget_removed(host, state));
    };
    let setting = Setting::EndpointAllow(allow_list(&state, attachment, &cluster));
    host.run(Some(name), SetConfig { setting })?;
    State::update(host, |state| {
        if let Some(latest) = state.attachments.get_mut(name) {
            // Another host may have applied later rules, which this one has just overwritten.
            latest.pending = (latest.pending != attachment.pending).then(new_id).transpose()?;
        }
        Ok(())
    })
}

/// The engine's standard port counts as the cluster's, because its DB proxies have that one, and it may not have got the port itself.
fn allow_list(state: &State, attachment: &Attachment, cluster: &Cluster) -> Vec<String> {
    let ports = [
        cluster.port,
        cluster.endpoint_port(),
        cluster.engine.facts().standard_port,
    ];
    let mut values = BTreeSet::new();
    for group in attachment.groups.iter().filter_map(|id| state.groups.get(id)) {
        if group.id == DEFAULT_GROUP_ID {
            values.insert(INHERIT.to_owned());
        } else {
            let open = group
                .permissions()
                .filter(|one| ports.iter().any(|port| one.opens(*port)));
            values.extend(open.filter_map(|permission| match permission.peer {
                Peer::Network(network) => Some(network.to_string()),
                Peer::Group(_) => None,
            }));
        }
    }
    values.into_iter().collect()
}
