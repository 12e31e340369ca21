//! A cluster that is restored from a snapshot for the duration of one operation.

use anyhow::{Context as _, Result};
use backup_service::random;
use cluster_records::hosts::has_endpoints;
use control_api::backups::{ExportSnapshot, StoreOptions};
use control_api::clusters::{ClusterOptions, RemoveCluster, RestoreCluster, RestoreSource, StopCluster};
use control_api::require;

use crate::context::{Change, Context, WithoutSteps};

/// Restores the snapshot, runs `work` in the context of the new cluster, and removes that cluster.
pub(super) fn with_restored<T>(
    context: &Context<'_>,
    request: &ExportSnapshot,
    work: impl FnOnce(&Context<'_>) -> Result<T>,
) -> Result<T> {
    require!(has_endpoints(context.home)?, Unsupported, "this host serves no endpoints"; "run the command on a host with the endpoint or compute role");
    let name = request
        .temporary_cluster
        .clone()
        .unwrap_or(format!("export-{:08x}", random()? as u32));
    context.note(format!(
        "restoring the snapshot as the cluster {name}, which is removed afterwards"
    ));
    let inner = Context {
        // The key belongs to the caller's request, and not to the jobs that it needs.
        idempotency_key: None,
        observer: &WithoutSteps(context.observer),
        ..*context
    };
    let restored = restore(&name, request).apply(&inner);
    restored.with_context(|| format!("restore the snapshot as the cluster {name}"))?;
    let result = work(&Context {
        cluster: Some(&name),
        ..inner
    });
    let stopped = StopCluster { name: name.clone() }.apply(&inner);
    if let Err(error) = stopped.and_then(|_| RemoveCluster { name: name.clone() }.apply(&inner)) {
        context.warn(format!("the cluster {name} could not be removed: {error:#}"));
    }
    result
}

fn restore(name: &str, request: &ExportSnapshot) -> RestoreCluster {
    RestoreCluster {
        options: ClusterOptions {
            name: name.to_owned(),
            port: None,
            encryption: None,
        },
        source: RestoreSource {
            url: request.from.clone(),
            link: None,
            at: None,
            snapshot: Some(request.name.clone()),
            fetch_first: false,
            backup_key: None,
            store: StoreOptions::stored(),
        },
        with_jobs: false,
        with_configuration: false,
        without_backup: true,
    }
}
