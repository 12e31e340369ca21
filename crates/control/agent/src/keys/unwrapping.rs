//! Unwraps the envelopes of the key file. Each has its own thread, so one key service does not delay the clusters of another.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use cluster_records::events;
use control_api::Error;
use control_api::clusters::Event;
use daemon_clients::keys::{self, HeldKeys, KeyFile, KeyVersion};

use super::holder::{Holder, State};
use crate::metrics::KEY_UNWRAPS;

/// The pause after a failed attempt.
pub const KEY_RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How often a master key is tested while its data keys are in memory, so that its loss is noticed before the next start.
pub const KEY_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Starts a thread for each version that has none.
pub(super) fn start_missing(holder: &Arc<Holder>) {
    let State { view, attended, .. } = &mut *holder.state();
    for (owner, record) in view.file.iter().flat_map(|file| &file.clusters) {
        for version in record.versions() {
            if attended.iter().any(|other| other.is_wrapped_like(version)) {
                continue;
            }
            let (holder, owner, own) = (holder.clone(), owner.clone(), version.clone());
            let thread = std::thread::Builder::new().name("keys-unwrap".to_owned());
            match thread.spawn(move || attend(&holder, &owner, &own)) {
                Ok(_) => attended.push(version.clone()),
                Err(error) => tracing::error!(%error, "keys.unwrap"),
            }
        }
    }
}

/// Unwraps a version that is not committed yet, and keeps its keys.
pub(crate) fn verify(holder: &Holder, cluster: Option<&str>, version: &KeyVersion) -> Result<()> {
    let keys = keys::unwrap_here(&holder.home, cluster, &version.envelope, &version.access);
    KEY_UNWRAPS.add(usize::from(keys.is_err()), 1);
    let keys = HeldKeys::of(keys?.keys());
    holder.change(|state| state.view.keys.add(&keys));
    Ok(())
}

/// Runs for as long as the key file has the version. A failure that repeats itself is reported once.
fn attend(holder: &Holder, owner: &str, version: &KeyVersion) {
    let is_current = |state: &State| {
        let mut versions = state.view.file.iter().flat_map(KeyFile::versions);
        versions.any(|other| other.is_wrapped_like(version))
    };
    let mut last_failure = None;
    loop {
        let credentials_count = holder.state().credentials_count;
        let outcome = keys::open_here(&holder.home, &version.envelope, &version.access);
        KEY_UNWRAPS.add(usize::from(outcome.is_err()), 1);
        let previous = std::mem::replace(&mut last_failure, outcome.as_ref().err().cloned());
        if outcome.is_ok() || previous != last_failure {
            let cluster = name_of(holder, owner);
            let outcome =
                keys::record_unwrap(&holder.home, Some(&cluster), &version.envelope, outcome).map_err(Error::from);
            holder.change(|state| match &outcome {
                _ if !is_current(state) => {}
                Ok(keys) => {
                    state.view.keys.add(&HeldKeys::of(keys.keys()));
                    state.view.failures.remove(&version.active());
                }
                Err(error) => drop(state.view.failures.insert(version.active(), error.clone())),
            });
            report(holder, &cluster, outcome.err(), previous.is_some());
        }
        let pause = last_failure.as_ref().map_or(KEY_CHECK_INTERVAL, |_| KEY_RETRY_PAUSE);
        let mut state = holder.wait(pause, |state| {
            !is_current(state) || (last_failure.is_some() && state.credentials_count != credentials_count)
        });
        if !is_current(&state) {
            state.attended.retain(|other| !other.is_wrapped_like(version));
            return;
        }
    }
}

/// A cluster that was removed, or whose folder has not arrived yet, goes by its owner.
fn name_of(holder: &Holder, owner: &str) -> String {
    let layout = keys::owners(&holder.home)
        .ok()
        .and_then(|mut owners| owners.remove(owner));
    layout.as_ref().map_or(owner, |layout| layout.name()).to_owned()
}

fn report(holder: &Holder, cluster: &str, failure: Option<Error>, was_failing: bool) {
    match &failure {
        Some(error) => tracing::error!(cluster, hint = error.hint, "keys.unwrap: {}", error.message),
        None => tracing::info!(cluster, "keys.unwrap"),
    }
    let event = match (failure, was_failing) {
        (Some(error), false) => Event::now(cluster, "master-key-unavailable", error.message),
        (None, true) => Event::now(
            cluster,
            "master-key-available",
            "the master key is available again".to_owned(),
        ),
        _ => return,
    };
    if let Err(error) = holder.home.store().and_then(|store| events::record(&store, &event)) {
        tracing::warn!(cluster, "event.record: {error:#}");
    }
}
