//! Gets keys from the agent, once or continuously.
//!
//! Invariant: a follower forgets no key, so a running daemon depends on neither the agent nor the key service.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use control_api::{Error, error};
use encryption::{KeySet, Keyring};
use key_service::{Environment, KeyAccess, KeyEnvelope, MasterKey};
use local_requests::Limits;
use local_requests::blocking::Connection;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::protocol::{self, FOLLOW_TIMEOUT, KeyRequest, ViewId};
use super::view::{ClusterKeys, HeldKeys, KeyState, Scope, View};
use crate::wrapped_keys::file::{KeyFile, owner_of};

/// How long the agent may take to answer from its memory.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);
/// How long it may take if it has to ask a key service.
pub(super) const SERVICE_TIMEOUT: Duration = Duration::from_secs(60);
const RECONNECT_PAUSE: Duration = Duration::from_millis(500);

/// A storage node's keyring, which a thread keeps up to date.
pub fn keyring(layout: &Layout) -> Result<Keyring> {
    let keyring = Keyring::default();
    let updated = keyring.clone();
    follow_scope(layout, Scope::Storage, move |view| {
        let assignments = view.file.as_ref().map(KeyFile::assignments);
        updated.update(view.keys.iter().cloned(), assignments.unwrap_or_default());
    })?;
    Ok(keyring)
}

/// The state of a cluster's keys, which a thread keeps up to date for as long as the process runs.
pub fn follow(layout: &Layout) -> Result<watch::Receiver<KeyState>> {
    let (owner, (sender, receiver)) = (owner_of(layout)?, watch::channel(KeyState::Unencrypted));
    follow_scope(layout, Scope::Cluster(owner.clone()), move |view| {
        sender.send_if_modified(|state| std::mem::replace(state, view.cluster(&owner)) != *state);
    })?;
    Ok(receiver)
}

/// The present state of a cluster's keys. An encrypted cluster needs the agent.
pub fn current(layout: &Layout) -> Result<KeyState> {
    let owner = &owner_of(layout)?;
    match KeyFile::load(layout)? {
        Some(file) if file.is_missing || file.clusters.contains_key(owner) => {
            Ok(view(layout, Scope::Cluster(owner.to_owned()))?.cluster(owner))
        }
        _ => Ok(KeyState::Unencrypted),
    }
}

/// A cluster's keys, or `None` if it is not encrypted. It is an error if they are not available.
pub fn require(layout: &Layout) -> Result<Option<ClusterKeys>> {
    Ok(current(layout)?.into_result()?)
}

/// The agent's present view.
pub(super) fn view(layout: &Layout, scope: Scope) -> Result<View> {
    Ok(next_view(layout, scope, None, HeldKeys::default())?.1)
}

/// Has the agent unwrap an envelope, with the rights and the credentials of the daemons.
pub fn open(layout: &Layout, envelope: &KeyEnvelope, access: &KeyAccess) -> Result<KeySet> {
    pass_credentials_for(layout, envelope.master_key(), access)?;
    let request = KeyRequest::Unwrap {
        envelope: envelope.clone(),
        access: access.clone(),
    };
    let keys: HeldKeys = ask(layout, &request, SERVICE_TIMEOUT)?;
    let keys = keys.set(envelope.active_key(), envelope.older_keys().iter().copied());
    keys.context("the agent has returned other keys")
}

/// Gives the agent the credentials for key services that this process has in its environment. The agent's own environment has none,
/// because the daemons inherit it.
pub fn pass_credentials(layout: &Layout) -> Result<()> {
    pass(layout, Environment::of_process())
}

fn pass(layout: &Layout, environment: Environment) -> Result<()> {
    match environment {
        environment if environment.is_empty() => Ok(()),
        environment => ask(layout, &KeyRequest::Credentials { environment }, VIEW_TIMEOUT),
    }
}

/// The same if this master key can need them.
pub(super) fn pass_credentials_for(layout: &Layout, master: &MasterKey, access: &KeyAccess) -> Result<()> {
    match (master, &access.credentials) {
        _ if master.is_file() => Ok(()),
        (_, Some(_)) => pass(layout, Environment::without_keys()),
        _ => pass_credentials(layout),
    }
}

pub(super) fn ask<T: DeserializeOwned>(layout: &Layout, request: &KeyRequest, timeout: Duration) -> Result<T> {
    let absent = error!(NotRunning, "the agent, which holds the keys, is not running or belongs to an earlier release";
        "`borealis up` starts it, and `borealis upgrade` upgrades it");
    let mut agent = Connection::open(
        &protocol::socket(layout),
        Limits::new(protocol::MESSAGE_BYTES_MAX, timeout),
    )
    .context(absent)?;
    let reply = agent.ask::<Result<T, Error>>(request);
    Ok(reply
        .context(error!(Unavailable, "the agent does not answer"; "`borealis logs agent` shows what it does"))??)
}

fn next_view(layout: &Layout, scope: Scope, applied: Option<ViewId>, keys: HeldKeys) -> Result<(ViewId, View)> {
    let timeout = applied.as_ref().map_or(VIEW_TIMEOUT, |_| FOLLOW_TIMEOUT + VIEW_TIMEOUT);
    let request = KeyRequest::Follow {
        scope,
        pid: std::process::id(),
        applied,
        keys,
    };
    ask(layout, &request, timeout)
}

/// Without the agent, the first view comes from the key file, which says what must not be written unencrypted.
fn follow_scope(layout: &Layout, scope: Scope, mut apply: impl FnMut(&View) + Send + 'static) -> Result<()> {
    let (mut applied, mut view) = match next_view(layout, scope.clone(), None, HeldKeys::default()) {
        Ok((id, view)) => (Some(id), view),
        Err(error) => {
            tracing::debug!("keys.follow: {error:#}");
            let file = KeyFile::load(layout)?;
            (
                None,
                View {
                    file,
                    ..View::default()
                },
            )
        }
    };
    apply(&view);
    let layout = layout.clone();
    std::thread::Builder::new().name("keys".to_owned()).spawn(move || {
        loop {
            match next_view(&layout, scope.clone(), applied.clone(), view.keys.clone()) {
                Ok((id, mut next)) => {
                    next.keys.add(&view.keys);
                    (applied, view) = (Some(id), next);
                    apply(&view);
                }
                Err(error) => {
                    tracing::debug!("keys.follow: {error:#}");
                    std::thread::sleep(RECONNECT_PAUSE);
                }
            }
        }
    })?;
    Ok(())
}
