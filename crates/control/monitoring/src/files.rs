//! This host's history: a folder in `DIR/metrics` for each cluster, with two ring files for each instance.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_records::files::{remove_file, remove_folder};
use cluster_records::layout::Layout;
use control_api::monitoring::{MetricQuery, Scope, Subject};
use control_api::time::Time;
use serde::{Deserialize, Serialize};

use crate::ring::{self, Resolution, Row, Sample};
use crate::summary::Summary;

/// The name of the folder and of the files with the metrics of the host itself.
pub(crate) const HOST: &str = "host";

/// A query in terms of the files. An instance is named by its lineage.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Selection {
    pub(crate) cluster_id: String,
    pub(crate) query: MetricQuery,
    /// Unix seconds. The start is that of a row.
    pub(crate) times: Range<i64>,
}

/// Summaries by the beginning of their periods.
pub(crate) type Periods = BTreeMap<i64, Summary>;

pub(crate) fn path_of(home: &Layout, cluster_id: &str, lineage: &str, resolution: Resolution) -> PathBuf {
    root(home)
        .join(cluster_id)
        .join(lineage)
        .with_extension(resolution.extension())
}

/// Adds a sample to both files of an instance.
pub(crate) fn record(home: &Layout, cluster_id: &str, lineage: &str, time: i64, sample: &Sample) -> Result<()> {
    // The directory itself is not created again if it was deleted or moved.
    for folder in [root(home), root(home).join(cluster_id)]
        .iter()
        .filter(|folder| !folder.exists())
    {
        std::fs::create_dir(folder).with_context(|| format!("create {}", folder.display()))?;
    }
    Resolution::ALL.into_iter().try_for_each(|resolution| {
        let path = path_of(home, cluster_id, lineage, resolution);
        ring::add(&path, resolution, time, sample).with_context(|| format!("write {}", path.display()))
    })
}

/// Summarizes the samples that this host has.
pub(crate) fn select(home: &Layout, selection: &Selection) -> Result<Periods> {
    let Selection {
        cluster_id,
        query,
        times,
    } = selection;
    let (resolution, period) = (
        Resolution::for_period(query.period_seconds),
        i64::from(query.period_seconds.max(1)),
    );
    let retained = resolution.retained(Time::now().0.as_second());
    let rows = times.start.max(retained.start)..times.end.min(retained.end);
    let folder = root(home).join(if query.metric.scope() == Scope::Hosts {
        HOST
    } else {
        cluster_id
    });
    let mut combined = Periods::new();
    for path in list(&folder)?
        .iter()
        .filter(|path| resolution_of(path) == Some(resolution) && includes_file(query, path))
    {
        let mut own = Periods::new();
        let visit = |time: i64, row: Row<'_>| {
            if let Some(summary) = row.get(query.metric).filter(|_| includes_row(query, &row)) {
                let entry = own.entry(time - (time - times.start) % period);
                entry
                    .and_modify(|known| *known = known.merge(summary))
                    .or_insert(summary);
            }
        };
        ring::read(path, resolution, rows.clone(), visit).with_context(|| format!("read {}", path.display()))?;
        combine(&mut combined, own, query);
    }
    Ok(combined)
}

/// Adds the periods of another instance or host.
pub(crate) fn combine(periods: &mut Periods, other: Periods, query: &MetricQuery) {
    for (time, summary) in other {
        periods
            .entry(time)
            .and_modify(|known| *known = known.combine(summary, query.metric))
            .or_insert(summary);
    }
}

/// Deletes the history of removed clusters, and the files whose last row has expired.
pub fn expire(home: &Layout) -> Result<()> {
    // The folders are listed first, so that a cluster that is created meanwhile is not taken for a removed one.
    let (folders, clusters) = (list(&root(home))?, home.clusters()?);
    let ids = clusters
        .iter()
        .filter(|(_, cluster)| cluster.exists())
        .map(|(_, cluster)| cluster.identity.id.as_str());
    let kept: Vec<&str> = ids.chain([HOST]).collect();
    for folder in folders.iter().filter(|folder| folder.is_dir()) {
        let is_kept = kept.iter().any(|id| folder.ends_with(id));
        for path in list(folder)? {
            let age = path.metadata()?.modified()?.elapsed().unwrap_or_default();
            if resolution_of(&path).is_some_and(|resolution| !is_kept || resolution.retention() < age) {
                remove_file(&path)?;
            }
        }
        if !is_kept && list(folder)?.is_empty() {
            remove_folder(folder)?;
        }
    }
    Ok(())
}

/// A metric of the cluster or of the hosts is the same for every subject.
fn includes_file(query: &MetricQuery, path: &Path) -> bool {
    match (query.metric.scope(), &query.subject) {
        (Scope::Instance, Subject::Instance(lineage)) => path.file_stem() == Some(lineage.as_ref()),
        _ => true,
    }
}

fn includes_row(query: &MetricQuery, row: &Row<'_>) -> bool {
    match (query.metric.scope(), &query.subject) {
        (Scope::Instance, Subject::Writer) => !row.is_reader(),
        (Scope::Instance, Subject::Readers) => row.is_reader(),
        _ => true,
    }
}

fn resolution_of(path: &Path) -> Option<Resolution> {
    Resolution::ALL
        .into_iter()
        .find(|resolution| path.extension() == Some(resolution.extension().as_ref()))
}

fn root(home: &Layout) -> PathBuf {
    home.directory().join("metrics")
}

fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    match std::fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries
            .with_context(|| format!("list {}", folder.display()))?
            .map(|entry| Ok(entry?.path()))
            .collect(),
    }
}
