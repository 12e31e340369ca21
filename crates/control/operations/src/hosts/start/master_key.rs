//! The master key during a start: creating the first cluster's keys, and waiting for them.

use std::time::Duration;

use anyhow::Result;
use cluster_records::layout::Cluster;
use control_api::hosts::StartHost;
use control_api::require;
use daemon_clients::keys::{self, KeyFile, KeySource, KeyState, KeyVersion};
use daemon_clients::wait::Wait;

use super::systemd;
use crate::context::Context;
use crate::key_options;

/// How long a start in the background waits. The agent keeps trying after that.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// The keys of a new, empty cluster. A restore creates its keys later, because it adds those of the backup.
pub(super) fn first_version(context: &Context<'_>, request: &StartHost) -> Result<Option<KeyVersion>> {
    let options = request
        .creation
        .encryption
        .as_ref()
        .filter(|_| request.restore.is_none());
    options
        .map(|options| keys::first_version(context.home, &key_options::parse(context, options)?))
        .transpose()
}

/// A service repeats its command line, so `--key` is accepted for an existing cluster, unless that would pass for being encrypted.
pub(super) fn check_existing(context: &Context<'_>, request: &StartHost, cluster: &Cluster) -> Result<()> {
    let Some(options) = request.creation.encryption.as_ref().filter(|_| cluster.exists()) else {
        return Ok(());
    };
    let wanted = KeySource::parse(context.home, options)?;
    // The agent rebuilds a key file that is damaged.
    let file = KeyFile::load(context.home).map_or_else(|_| KeyFile::missing(), Option::unwrap_or_default);
    let present = file
        .clusters
        .get(&cluster.key_owner(context.home))
        .map(|record| record.current.source());
    require!(present.is_some() || file.is_missing, InvalidArgument, "--key applies only to a new cluster, and this one is not encrypted";
        "start it without --key, and run `borealis encryption on --key KEY`");
    if let Some(present) = present.filter(|present| *present != wanted) {
        context.note(format!(
            "--key applies only to a new cluster; this one keeps {} and its settings (see `borealis encryption --help`)",
            present.master
        ));
    }
    Ok(())
}

/// Waits until the first cluster has its keys, and reports why it does not.
pub(super) fn wait(context: &Context<'_>, timeout: Duration, is_interrupted: impl Fn() -> bool) -> Result<()> {
    let (wait, mut reported) = (Wait::up_to(timeout).with_costly_probes(), None);
    while !is_interrupted()
        && Cluster::load(context.home)?.exists()
        && let KeyState::Waiting(why) = keys::current(context.home)?
    {
        if reported.replace(why.clone()).as_ref() != Some(&why) {
            context.step(format!("  {}", why.message));
        }
        systemd::extend_timeout(context, TIMEOUT);
        if !wait.pause() {
            return Err(why.into());
        }
    }
    Ok(())
}
