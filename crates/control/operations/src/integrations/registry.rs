//! Reads and changes a cluster's registrations, which are one of its secret files.

use anyhow::{Context as _, Result};
use cluster_config::shared_files::{self, INTEGRATIONS};
use cluster_records::layout::{Cluster, Layout};
use control_api::integrations::CredentialKind;
use control_api::{Error, Plan, error, require};
use daemon_clients::audit::as_owner;
use model_gateway::config::REGISTRATIONS_MAX;
use model_gateway::registry::Registry;
use object_store::{Access, CredentialSource};

use crate::context::Context;
use crate::propagation;

/// This host's copy.
pub(super) fn load(context: &Context<'_>) -> Result<Registry> {
    let layout = existing_cluster(context)?;
    let file = layout.directory().join(INTEGRATIONS);
    let content = as_owner(&layout, || {
        Registry::read(&file).with_context(|| format!("read {}", file.display()))
    })?;
    parse(&layout, content.as_deref())
}

/// Changes the registrations on all hosts. In a dry run it only checks the change.
pub(super) fn change(context: &Context<'_>, edit: impl Fn(&mut Registry) -> Result<()> + Sync) -> Result<()> {
    let edited = |mut registry: Registry| -> Result<Option<Vec<u8>>> {
        edit(&mut registry)?;
        require!(registry.models.len() + registry.functions.len() + registry.buckets.len() <= REGISTRATIONS_MAX, LimitExceeded,
            "a cluster has at most {REGISTRATIONS_MAX} models, functions and buckets"; "remove one that is not used");
        Ok(Some(serde_json::to_vec_pretty(&registry)?))
    };
    if context.is_dry_run {
        return edited(load(context)?).map(drop);
    }
    let layout = existing_cluster(context)?;
    as_owner(&layout, || {
        shared_files::update_secret(&layout, INTEGRATIONS, |content| edited(parse(&layout, content)?))
    })?;
    if let Err(error) = propagation::distribute(context, &layout) {
        context.warn(format!(
            "the other hosts receive the change later: {}",
            Error::from(error).message
        ));
    }
    Ok(())
}

/// Refuses to overwrite a registration by accident.
pub(super) fn check_replacement(noun: &str, name: &str, exists: bool, replace: bool) -> Result<()> {
    require!(replace || !exists, AlreadyExists, "the {noun} {name} is already registered"; "--replace replaces it");
    Ok(())
}

/// Removes a registration, or only checks that in a dry run. `take` returns whether it was there.
pub(super) fn remove(
    context: &Context<'_>,
    noun: &str,
    name: &str,
    take: impl Fn(&mut Registry) -> bool + Sync,
) -> Result<Plan> {
    change(context, |registry| {
        require!(take(registry), NotFound, "there is no {noun} {name:?}"; "`borealis {noun} list` shows them");
        Ok(())
    })?;
    Ok(Plan::new(format!("remove the registration of the {noun} {name}"))
        .with_consequence("Statements that use it will fail."))
}

pub(super) fn credential_kind(access: &Access) -> CredentialKind {
    match access.credential_source {
        Some(CredentialSource::File { .. }) => CredentialKind::File,
        Some(CredentialSource::Instance { .. }) => CredentialKind::Instance,
        Some(CredentialSource::Container { .. }) => CredentialKind::Container,
        Some(CredentialSource::WebIdentity { .. }) => CredentialKind::WebIdentity,
        None if access.credentials.is_some() => CredentialKind::AccessKey,
        None => CredentialKind::None,
    }
}

fn existing_cluster(context: &Context<'_>) -> Result<Layout> {
    let layout = context.layout()?;
    Cluster::load(&layout).map(|_| layout)
}

fn parse(layout: &Layout, content: Option<&[u8]>) -> Result<Registry> {
    let file = layout.directory().join(INTEGRATIONS);
    Ok(Registry::parse(content).map_err(|why| {
        error!(InvalidConfiguration, "{}: {why}", file.display(); "correct the file, or delete it and register everything again")
    })?)
}
