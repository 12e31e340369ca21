//! Creates and changes the keys of clusters. Each function returns its warnings.
//!
//! Invariant: the hosts unwrap a new key before it is committed, so a key service that fails afterwards stops no cluster.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::crash_points::crash_point;
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{FIRST_NAME, Layout};
use control_api::clusters::Event;
use control_api::{Error, ErrorCode, error, fail, require};
use encryption::{DataKey, KeySet};

use super::client::{self, SERVICE_TIMEOUT};
use super::master_key_use::unwrap_here;
use super::protocol::{HostRequest, KeyRequest};
use super::store;
use super::view::{HeldKeys, Scope};
use crate::agent_protocol::{self, AgentRequest, silent_host};
use crate::broadcast;
use crate::wrapped_keys::file::{KeyFile, owner_of};
use crate::wrapped_keys::record::{KeyRecord, KeyVersion};
use crate::wrapped_keys::source::KeySource;

/// How long another host may take, which includes its requests to the key service.
const HOST_TIMEOUT: Duration = Duration::from_secs(30);

/// The keys for the first cluster of a new directory, which has no agent yet.
pub fn first_version(home: &Layout, source: &KeySource) -> Result<KeyVersion> {
    let envelope = source.wrap_here(home, Some(FIRST_NAME), &KeySet::generate([]))?;
    Ok(KeyVersion::new(envelope, source.access.clone()))
}

/// Checks that the hosts can use a master key, and changes nothing.
pub fn check(layout: &Layout, source: &KeySource) -> Result<Vec<String>> {
    let version = wrap(layout, None, source, &KeySet::generate([]))?;
    verify(layout, None, &version, is_in_use(layout, source)?)
}

/// Encrypts a cluster under `source` unless it is encrypted, and adds the `inherited` keys that it lacks. It can be repeated.
pub fn inherit(layout: &Layout, source: &KeySource, inherited: &[DataKey]) -> Result<Vec<String>> {
    let Some((record, mut keys)) = latest(layout)? else {
        let version = KeyVersion {
            inherited: inherited.iter().map(DataKey::id).collect(),
            ..wrap(
                layout,
                Some(layout.name()),
                source,
                &KeySet::generate(inherited.to_vec()),
            )?
        };
        return commit(layout, None, version, "encryption-started", "encryption has started");
    };
    let added = Vec::from_iter(inherited.iter().filter(|key| keys.get(key.id()).is_none()).cloned());
    if added.is_empty() && record.divergent.is_empty() {
        return Ok(Vec::new());
    }
    let mut version = record.current.clone();
    version.revision += 1;
    version.was_encrypted |= std::mem::take(&mut version.is_complete);
    version.inherited.extend(added.iter().map(DataKey::id));
    keys.older.extend(added);
    version.envelope = version.envelope.with_keys(&keys);
    commit(layout, Some(&record), version, "keys-added", "older keys were added")
}

/// Gives a cluster a new active key, under `source` or its present master key. The keys come from the agent's memory, so a running
/// cluster can leave a master key that was lost.
pub fn rotate(layout: &Layout, source: Option<&KeySource>) -> Result<Vec<String>> {
    let (record, keys) = latest(layout)?.context(error!(InvalidState, "{} is not encrypted", layout.name()))?;
    let (previous, keys) = (&record.current, KeySet::generate(keys.keys().cloned()));
    let version = KeyVersion {
        rotations_count: previous.rotations_count + 1,
        was_encrypted: previous.was_encrypted || previous.is_complete,
        ..wrap(layout, Some(layout.name()), source.unwrap_or(&previous.source()), &keys)?
    };
    commit(
        layout,
        Some(&record),
        version,
        "key-rotation-started",
        "a key rotation has started",
    )
}

/// Points every record that `source` unwraps to it, and returns those records as they were, and the warnings. It changes the key file
/// first, because the metadata store may be unavailable.
pub fn relocate(
    home: &Layout,
    source: &KeySource,
    is_dry_run: bool,
) -> Result<(BTreeMap<String, KeyRecord>, Vec<String>)> {
    cluster_records::files::make_folder(&home.directory().join("run"))?;
    let lock = File::create(home.agent_lock()).context("open the agent's lock")?;
    let has_agent = match lock.try_lock() {
        Err(TryLockError::WouldBlock) => true,
        locked => locked.map(|()| false).context("take the agent's lock")?,
    };
    let mut file = KeyFile::load(home)?.unwrap_or_default();
    let (mut moved, mut failures) = (KeyFile::default(), Vec::<(KeySource, anyhow::Error)>::new());
    for (owner, record) in &file.clusters {
        for version in record.versions() {
            if failures.iter().any(|(failed, _)| *failed == version.source()) {
                continue;
            }
            let next = version.relocated(source);
            let opened = match has_agent {
                true => client::open(home, &next.envelope, &next.access),
                false => unwrap_here(home, None, &next.envelope, &next.access),
            };
            match opened {
                Ok(_) => moved.merge(&[(owner.clone(), next.into())].into()),
                Err(error) => failures.push((version.source(), error)),
            }
        }
    }
    let Some(sample) = moved.versions().next() else {
        let (_, error) = failures
            .pop()
            .context(error!(InvalidState, "no cluster is encrypted"))?;
        return Err(error.context(
            error!(InvalidArgument, "this master key unwraps the keys of no cluster";
            "name the same key in its new place; `borealis encryption rotate --key KEY` changes to another key"),
        ));
    };
    let warnings = if has_agent {
        verify(home, None, sample, true)?
    } else {
        Vec::new()
    };
    let mut before = file.clusters.clone();
    before.retain(|owner, _| moved.clusters.contains_key(owner));
    let records = moved.clusters;
    if !is_dry_run && has_agent {
        client::ask::<()>(home, &KeyRequest::Merge { records }, SERVICE_TIMEOUT)?;
    } else if !is_dry_run {
        file.merge(&records);
        file.store(home)?;
    }
    Ok((before, warnings))
}

/// Has this host's agent merge its key file with the metadata store now.
pub fn refresh(layout: &Layout) -> Result<()> {
    if KeyFile::load(layout)?.is_none() {
        return Ok(());
    }
    let request = HostRequest::Synchronize;
    agent_protocol::ask(&layout.home(), AgentRequest::Keys { request })
}

fn latest(layout: &Layout) -> Result<Option<(KeyRecord, KeySet)>> {
    refresh(layout)?;
    let owner = owner_of(layout)?;
    let view = client::view(layout, Scope::Cluster(owner.clone()))?;
    let keys = view.cluster(&owner).into_result()?;
    Ok(view.record(&owner).cloned().zip(keys.map(|keys| keys.keys)))
}

/// Has the agent wrap keys, with the rights and the credentials of the daemons.
pub fn wrap(layout: &Layout, cluster: Option<&str>, source: &KeySource, keys: &KeySet) -> Result<KeyVersion> {
    client::pass_credentials_for(layout, &source.master, &source.access)?;
    let request = KeyRequest::Wrap {
        cluster: cluster.map(str::to_owned),
        source: source.clone(),
        active: keys.active.id(),
        keys: HeldKeys::of(keys.keys()),
    };
    let envelope = client::ask(layout, &request, SERVICE_TIMEOUT)?;
    Ok(KeyVersion::new(envelope, source.access.clone()))
}

fn commit(
    layout: &Layout,
    before: Option<&KeyRecord>,
    version: KeyVersion,
    kind: &str,
    what: &str,
) -> Result<Vec<String>> {
    let (owner, name, store, source) = (owner_of(layout)?, layout.name(), layout.store()?, version.source());
    let (is_known, known_hosts) = (is_in_use(layout, &source)?, Hosts::load(layout)?);
    let mut warnings = verify(layout, Some(name), &version, is_known)?;
    crash_point("keys-verified");
    if !is_known {
        ask_hosts(layout, HostRequest::Activate, false)?;
        let was_asked = |name| known_hosts.iter().any(|hosts| hosts.members.contains_key(name));
        require!(hosts::read_members(&store)?.keys().all(was_asked), Busy, "a host has joined meanwhile"; "try again");
    }
    crash_point("keys-activated");
    let message = format!("{what}: data key {} under {}", version.active(), source.master);
    require!(store::replace(&store, &owner, before, version, &Event::now(name, kind, message))?,
        Busy, "another operation has changed the keys of {name}"; "`borealis encryption` shows them");
    crash_point("keys-committed");
    // The agents notice the change by themselves, but the caller continues with this host's file.
    if let Err(error) = refresh(layout) {
        warnings.push(format!(
            "the change is committed, but this host has not applied it yet: {error:#}"
        ));
    }
    Ok(warnings)
}

/// A master key that is in use has been verified before, so a host that is down does not hold up its further use.
fn is_in_use(layout: &Layout, source: &KeySource) -> Result<bool> {
    let file = KeyFile::load(layout)?.unwrap_or_default();
    Ok(file.versions().any(|version| version.source() == *source))
}

fn verify(
    layout: &Layout,
    cluster: Option<&str>,
    version: &KeyVersion,
    tolerates_silence: bool,
) -> Result<Vec<String>> {
    let request = HostRequest::Verify {
        cluster: cluster.map(str::to_owned),
        version: Box::new(version.clone()),
    };
    ask_hosts(layout, request, tolerates_silence)
}

fn ask_hosts(layout: &Layout, request: HostRequest, tolerates_silence: bool) -> Result<Vec<String>> {
    let (home, request, mut warnings) = (layout.home(), AgentRequest::Keys { request }, Vec::new());
    let Some(hosts) = Hosts::load(&home)? else {
        return agent_protocol::ask(&home, request).map(|()| warnings);
    };
    for (host, answer) in broadcast::ask_within::<()>(HOST_TIMEOUT, &home, hosts.members.keys(), &request) {
        let Err(error) = answer else { continue };
        match error.downcast_ref::<Error>() {
            Some(error) if *error == silent_host(&host) => {
                require!(tolerates_silence, Unavailable, "{host} does not answer, so it is unknown whether it can use the master key";
                    "start it, or remove it with `borealis host remove {host}`");
                warnings.push(format!(
                    "{host} does not answer, and needs the master key when it returns"
                ));
            }
            Some(error) if error.code == ErrorCode::Unsupported => {
                fail!(Unsupported, "{host} runs a release without encryption"; "`borealis upgrade` upgrades all hosts")
            }
            _ => return Err(error.context(format!("on {host}"))),
        }
    }
    Ok(warnings)
}
