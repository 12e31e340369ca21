//! Reads the state of a cluster's backup repository.
//!
//! The settings and the report are read directly, because a typed operation would read every cluster's file for each cluster.

use anyhow::Result;
use api_service::errors::code_of;
use api_service::{Host, refuse};
use backup_service::config;
use backup_service::protocol::probe;
use backup_service::repository::inspect;
use cluster_records::layout::Layout;
use control_api::ErrorCode;
use control_api::backups::{DescribeStores, ListSnapshots, Report, Snapshot, Span, StoreOptions};

use crate::model::backup_tasks::StoredUrl;
use crate::model::db_cluster::DbCluster;

pub(super) const DAY_SECONDS: u64 = 86_400;

/// The repository to which a cluster is backed up now. In a copy of a directory, that is never the original's.
pub(crate) struct Repository<'a> {
    layout: &'a Layout,
    pub(crate) url: StoredUrl,
    pub(super) retention_days: u64,
}

impl Repository<'_> {
    pub(crate) fn of(cluster: &DbCluster) -> Result<Option<Repository<'_>>> {
        let Some(layout) = cluster.ready_layout() else {
            return Ok(None);
        };
        Ok(config::load(layout)?
            .filter(|config| !config.is_of_original)
            .map(|config| Repository {
                layout,
                url: StoredUrl::of(layout, &config.settings.location.to_string()),
                retention_days: config.settings.keep_seconds.div_ceil(DAY_SECONDS),
            }))
    }

    /// A backup process that does not answer knows of no restorable times. `borealis status` reports its failure.
    pub(crate) fn report(&self) -> Report {
        probe(self.layout).unwrap_or_default()
    }

    /// Whether a mounted snapshot of this directory, or its original, has continued the repository instead.
    pub(super) fn is_taken_over(&self) -> Result<bool> {
        match inspect(self.layout, &config::require(self.layout)?.settings) {
            Err(error) if code_of(&error) == Some(ErrorCode::AlreadyExists) => Ok(true),
            inspected => inspected.map(|_| false),
        }
    }

    pub(super) fn snapshots(&self, host: &Host) -> Result<Vec<Snapshot>> {
        host.run(
            Some(self.layout.name()),
            ListSnapshots {
                url: None,
                store: StoreOptions::default(),
            },
        )
    }

    /// The same, unless the store seems unavailable, in which case the listing would be retried for minutes.
    pub(super) fn snapshots_if_reachable(&self, host: &Host) -> Option<Vec<Snapshot>> {
        match self.report() {
            report if !report.is_read || !report.troubles.is_empty() => None,
            Report { snapshots: 0, .. } => Some(Vec::new()),
            _ => self.snapshots_or_warn(host),
        }
    }

    /// The same without regard to the report. A failure is logged.
    pub(super) fn snapshots_or_warn(&self, host: &Host) -> Option<Vec<Snapshot>> {
        match self.snapshots(host) {
            Ok(snapshots) => Some(snapshots),
            Err(error) => {
                tracing::warn!(url = self.url.0, "snapshots.unlisted: {error:#}");
                None
            }
        }
    }
}

/// From the earliest to the latest restorable time. RDS has no member for the gaps between them.
pub(crate) fn window(report: &Report) -> Option<Span> {
    Some(Span {
        from: report.spans.first()?.from,
        until: report.spans.last()?.until,
    })
}

/// The URL of the default store.
pub(super) fn default_store(host: &Host) -> Result<String> {
    match host.run(None, DescribeStores)?.default {
        Some(url) => Ok(url),
        None => refuse!(
            "InvalidParameterCombination",
            "There is no default backup store. Set one that all hosts reach with `borealis backup store set URL`."
        ),
    }
}

/// Refuses a cluster that has no backup and cannot get one.
pub(super) fn require_store(host: &Host, cluster: &DbCluster) -> Result<()> {
    match Repository::of(cluster)? {
        Some(_) => Ok(()),
        None => default_store(host).map(drop),
    }
}
