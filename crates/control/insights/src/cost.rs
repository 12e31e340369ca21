//! The report on the cost of clusters and their queries.

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use control_api::insights::{ClusterCost, CostReport, GetCost, QueryCost, StorageType, Usage};

use crate::config::{DAY, HOUR};
use crate::prices::{self, Prices};
use crate::selection::{Ranking, Selection, Summary};
use crate::summary::{self, Gathered};
use crate::window::{self, Window};

const DEFAULT_RANGE_SECONDS: u64 = 30 * DAY;

/// Prices the usage of these clusters on all hosts.
pub fn cost(home: &Layout, clusters: &[(Layout, Cluster)], request: &GetCost) -> Result<CostReport> {
    let (prices, limit) = (Prices::load(home)?, summary::checked_limit(request.limit)?);
    let range = window::range(request.start, request.end, DEFAULT_RANGE_SECONDS);
    let period = (range.start + DAY < range.end).then_some(HOUR);
    let window = Window::new(range, period, window::now())?;
    let selections = Vec::from_iter(
        clusters
            .iter()
            .map(|(_, cluster)| Selection::queries(&cluster.identity.id, window, Ranking::Io, limit)),
    );
    let Gathered {
        summaries,
        missing_hosts,
    } = summary::largest(home, &selections)?;
    let costs = clusters.iter().zip(&selections).zip(summaries);
    let [start, end] = window.times();
    Ok(CostReport {
        start,
        end,
        clusters: costs
            .map(|(((layout, _), selection), summary)| cluster_cost(&prices, layout.name(), selection, summary))
            .collect(),
        currency: prices.currency,
        prices_file: prices::file(home),
        missing_hosts,
    })
}

/// What a cluster's present and former instances have used since midnight UTC, and the hosts that did not answer.
pub fn acu_seconds_today(home: &Layout, cluster: &Cluster) -> Result<(u64, Vec<String>)> {
    let now = window::now();
    let today = Window {
        start: now - now % DAY,
        end: now + 1,
        period: HOUR,
    };
    let gathered = summary::gather(home, &[Selection::queries(&cluster.identity.id, today, Ranking::Io, 0)])?;
    Ok((gathered.summaries[0].usage.acu_seconds, gathered.missing_hosts))
}

fn cluster_cost(prices: &Prices, name: &str, selection: &Selection, summary: Summary) -> ClusterCost {
    let (metered, hours) = (summary.usage, |seconds: u64| seconds as f64 / HOUR as f64);
    let usage = Usage {
        hours: hours(metered.volume_seconds),
        instance_hours: metered
            .instance_seconds
            .into_iter()
            .map(|(class, seconds)| (class, hours(seconds)))
            .collect(),
        acu_seconds: metered.acu_seconds as f64,
        storage_bytes: (metered.volume_byte_seconds / metered.volume_seconds.max(1) as f64) as u64,
        read_ios: metered.reads,
        write_ios: metered.writes,
    };
    // The queries' counts are a few seconds ahead of the meter, and must not exceed its writes.
    let writes_per_byte = metered.writes as f64 / metered.wal_bytes.max(summary.total.counts.wal_bytes).max(1) as f64;
    let queries = selection.ranked(summary.groups).map(|(id, group)| {
        let (read_ios, write_ios) = (
            group.counts.reads,
            (group.counts.wal_bytes as f64 * writes_per_byte) as u64,
        );
        QueryCost {
            text: group.shown_text(&id),
            id,
            read_ios,
            write_ios,
            standard: prices.standard.io(read_ios + write_ios),
            io_optimized: prices.io_optimized.io(read_ios + write_ios),
        }
    });
    let mut queries = Vec::from_iter(queries.filter(|query| 0 < query.read_ios + query.write_ios));
    queries.sort_by_key(|query| std::cmp::Reverse(query.read_ios + query.write_ios));
    let (standard, io_optimized) = (
        prices.cost(prices.standard, &usage),
        prices.cost(prices.io_optimized, &usage),
    );
    ClusterCost {
        cluster: name.to_owned(),
        usage,
        standard,
        io_optimized,
        cheaper: if io_optimized.total < standard.total {
            StorageType::IoOptimized
        } else {
            StorageType::Standard
        },
        queries,
    }
}
