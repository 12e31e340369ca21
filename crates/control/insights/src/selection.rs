//! Filters records, and adds them up by one dimension.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use control_api::insights::{Dimension, LoadOrder};
use load_sample::QueryCounts;
use serde::{Deserialize, Serialize};

use crate::config::GROUPS_MAX;
use crate::meter::{Usage, WRITE_BYTES};
use crate::record::{OTHER, Record};
use crate::window::Window;

/// The groups in memory during a scan. At this limit, the smaller half is discarded.
const CANDIDATES_MAX: usize = 10_000;

/// What is read from the histories of one cluster.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Selection {
    pub cluster_id: String,
    /// Only the instances of this lineage count.
    pub lineage: Option<String>,
    pub window: Window,
    pub filter: BTreeMap<Dimension, String>,
    pub by: Dimension,
    pub partition_by: Option<Dimension>,
    pub ranking: Ranking,
    pub limit: usize,
    /// The groups whose details are wanted. Without them, all groups are ranked by their totals.
    pub keys: Option<BTreeSet<String>>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Ranking {
    Load(LoadOrder),
    /// By billable reads and writes.
    Io,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub total: Group,
    pub groups: BTreeMap<String, Group>,
    pub usage: Usage,
}

/// Load is in seconds of activity.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Group {
    pub seconds: u64,
    /// By period, up to the last one with any activity.
    pub points: Vec<u64>,
    pub partitions: BTreeMap<String, u64>,
    pub counts: QueryCounts,
    pub text: Option<String>,
}

impl Selection {
    /// The top queries of all instances.
    pub fn queries(cluster_id: &str, window: Window, ranking: Ranking, limit: usize) -> Selection {
        Selection {
            cluster_id: cluster_id.to_owned(),
            lineage: None,
            window,
            filter: BTreeMap::new(),
            by: Dimension::Query,
            partition_by: None,
            ranking,
            limit,
            keys: None,
        }
    }

    pub fn admits(&self, dimension: Dimension, value: &str) -> bool {
        self.filter.get(&dimension).is_none_or(|wanted| wanted == value)
    }

    /// Adds one of an instance's records, which lies within the window.
    pub fn add(&self, summary: &mut Summary, instance: &str, record: Record) {
        let has_points = self.keys.is_some() && matches!(self.ranking, Ranking::Load(_));
        let point = has_points.then_some(((record.start - self.window.start) / self.window.period) as usize);
        for (kind, seconds) in &record.sessions {
            if self
                .filter
                .iter()
                .any(|(dimension, wanted)| kind.value(*dimension, instance) != wanted)
            {
                continue;
            }
            summary.total.add_load(point, *seconds);
            if let Some(group) = self.group(summary, kind.value(self.by, instance)) {
                group.add_load(point, *seconds);
                if let Some(dimension) = self.partition_by.filter(|_| has_points) {
                    group.add_partition(kind.value(dimension, instance), *seconds);
                }
            }
        }
        for (id, counts) in record
            .queries
            .iter()
            .filter(|(id, _)| self.by == Dimension::Query && self.admits(Dimension::Query, id))
        {
            summary.total.counts += *counts;
            if let Some(group) = self.group(summary, id) {
                group.counts += *counts;
            }
        }
        summary.usage.add(record.usage.unwrap_or_default());
        if CANDIDATES_MAX <= summary.groups.len() {
            self.keep_largest(summary, CANDIDATES_MAX / 2);
        }
    }

    pub fn keep_largest(&self, summary: &mut Summary, count: usize) {
        summary.groups = self.ranked(std::mem::take(&mut summary.groups)).take(count).collect();
    }

    /// The groups in descending order. Under a filter on sessions, a query that no such session ran is left out.
    pub fn ranked(&self, groups: BTreeMap<String, Group>) -> impl Iterator<Item = (String, Group)> {
        let mut groups = Vec::from_iter(
            groups
                .into_iter()
                .filter(|(_, group)| 0 < group.seconds || !self.filters_sessions()),
        );
        groups.sort_by_key(|(_, Group { seconds, counts, .. })| {
            let rank = match self.ranking {
                Ranking::Load(LoadOrder::Load) => *seconds,
                Ranking::Load(LoadOrder::Calls) => counts.calls,
                Ranking::Load(LoadOrder::Reads) => counts.reads,
                Ranking::Load(LoadOrder::Wal) => counts.wal_bytes,
                Ranking::Io => counts.reads + counts.wal_bytes.div_ceil(WRITE_BYTES),
            };
            Reverse((rank, *seconds, counts.calls))
        });
        groups.into_iter()
    }

    /// Whether there is a filter that applies to the load but not to the queries' counts.
    fn filters_sessions(&self) -> bool {
        self.filter
            .keys()
            .any(|dimension| !matches!(dimension, Dimension::Query | Dimension::Instance))
    }

    fn group<'a>(&self, summary: &'a mut Summary, key: &str) -> Option<&'a mut Group> {
        let is_wanted = self.keys.as_ref().is_none_or(|keys| keys.contains(key));
        is_wanted.then(|| summary.groups.entry(key.to_owned()).or_default())
    }
}

impl Summary {
    /// Adds another host's summary.
    pub fn add(&mut self, other: Summary) {
        self.total.add(other.total);
        self.usage.add(other.usage);
        for (key, group) in other.groups {
            self.groups.entry(key).or_default().add(group);
        }
    }
}

impl Group {
    /// The query's text, or what stands in for it.
    pub fn shown_text(&self, id: &str) -> String {
        let placeholder = if id == OTHER { OTHER } else { "(text not kept)" };
        self.text.clone().unwrap_or(placeholder.to_owned())
    }

    fn add_load(&mut self, point: Option<usize>, seconds: u64) {
        self.seconds += seconds;
        if let Some(point) = point {
            self.points.resize(self.points.len().max(point + 1), 0);
            self.points[point] += seconds;
        }
    }

    fn add_partition(&mut self, key: &str, seconds: u64) {
        let has_room = self.partitions.len() < GROUPS_MAX || self.partitions.contains_key(key);
        *self
            .partitions
            .entry(if has_room { key } else { OTHER }.to_owned())
            .or_default() += seconds;
    }

    fn add(&mut self, other: Group) {
        self.seconds += other.seconds;
        self.points.resize(self.points.len().max(other.points.len()), 0);
        self.points
            .iter_mut()
            .zip(other.points)
            .for_each(|(own, other)| *own += other);
        other
            .partitions
            .iter()
            .for_each(|(key, seconds)| self.add_partition(key, *seconds));
        self.counts += other.counts;
        self.text = self.text.take().or(other.text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::running;

    #[test]
    fn the_summaries_of_two_hosts_add_up() -> anyhow::Result<()> {
        let statements = ["a".to_owned(), "b".to_owned()];
        let selection = Selection {
            keys: Some(running(0, &statements[..1]).0.query_ids()),
            partition_by: Some(Dimension::Instance),
            ..Selection::queries(
                "",
                Window::new(100..130, Some(10), 130)?,
                Ranking::Load(LoadOrder::Load),
                1,
            )
        };
        let (mut own, mut other) = (Summary::default(), Summary::default());
        selection.add(&mut own, "writer", running(100, &statements).0);
        selection.add(&mut other, "reader", running(129, &statements).0);
        own.add(serde_json::from_str(&serde_json::to_string(&other)?)?);
        assert_eq!(own.total.points, [2, 0, 2]);
        let groups = own
            .groups
            .into_values()
            .map(|group| (group.points, group.partitions["reader"], group.counts.calls));
        assert_eq!(Vec::from_iter(groups), [(vec![1, 0, 1], 1, 2)]);
        Ok(())
    }
}
