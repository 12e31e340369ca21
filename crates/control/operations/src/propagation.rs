//! Brings changed settings to all hosts before an operation returns. On a single host nothing here does anything.
//!
//! The agents read and write the files, because the caller may be root, and the files belong to the cluster's user.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result};
use cluster_config::shared_files;
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout};
use control_api::Error;
use daemon_clients::agent_protocol::{AgentRequest, ask};
use daemon_clients::broadcast;

use crate::context::Context;

/// Synchronizes this host's files with the metadata store.
pub(crate) fn synchronize(layout: &Layout) -> Result<()> {
    match Hosts::load(layout)? {
        Some(_) => {
            ask(layout, AgentRequest::SynchronizeSettings).context("synchronize the settings with the other hosts")
        }
        None => Ok(()),
    }
}

/// Brings this host's changes to the others. Returns the hosts that were not reached, and warns about each.
pub(crate) fn distribute(context: &Context<'_>, layout: &Layout) -> Result<BTreeSet<String>> {
    synchronize(layout)?;
    let warn = |(host, error)| {
        let why = Error::from(error).message;
        context.warn(format!(
            "{host} receives the settings when it is available again: {why}"
        ));
        host
    };
    Ok(broadcast::synchronize_others(layout)?.into_iter().map(warn).collect())
}

/// The same for the changes of all hosts, since a file may just have been edited on any of them.
pub(crate) fn converge(context: &Context<'_>, layout: &Layout) -> Result<BTreeSet<String>> {
    // The second round reports the hosts that fail.
    broadcast::synchronize_others(layout)?;
    let missed = distribute(context, layout)?;
    for difference in shared_files::differences(layout, &Cluster::load(layout)?)? {
        context.warn(difference);
    }
    Ok(missed)
}
