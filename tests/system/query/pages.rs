//! What `EXPLAIN ANALYZE` reports about parallel query.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use harness::Session;
use serde_json::Value;

/// The sums over the parallel query nodes of one or more plans.
#[derive(Clone, Default, PartialEq, Debug)]
pub struct Pages {
    /// The number of `Parallel Query` nodes.
    pub row_scans: u64,
    /// The number of `Parallel Query Aggregate` nodes.
    pub aggregate_scans: u64,
    pub aggregate_scans_below_joins: u64,
    /// The number of `Parallel Query Merge` nodes.
    pub merges: u64,
    /// How many scans are parallel aware.
    pub parallel_scans: u64,
    pub local: u64,
    pub in_storage: u64,
    pub handed_back: u64,
    /// The handed-back pages for each reason that occurred, such as `toast`.
    pub reasons: BTreeMap<String, u64>,
    pub storage_bytes: u64,
    pub rows_removed_by_bloom_filter: u64,
    pub rows_removed_by_limit: u64,
    pub groups_removed: u64,
}

impl Pages {
    /// Runs the query with the session's settings.
    pub fn of(session: &Session, query: &str) -> Result<Pages> {
        let mut pages = Pages::default();
        pages.add(session, query)?;
        Ok(pages)
    }

    /// Runs another query, and adds its counts.
    pub fn add(&mut self, session: &Session, query: &str) -> Result<()> {
        let text = session.sql(&format!("EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) {query}"))?;
        let plans: Value = serde_json::from_str(&text)?;
        self.add_node(&plans[0]["Plan"]).context(text)
    }

    fn add_node(&mut self, node: &Value) -> Result<()> {
        let earlier_scans = self.aggregate_scans;
        for child in node["Plans"].as_array().into_iter().flatten() {
            self.add_node(child)?;
        }
        if node["Join Type"].is_string() {
            self.aggregate_scans_below_joins += self.aggregate_scans - earlier_scans;
        }
        self.merges += u64::from(node["Custom Plan Provider"] == "Parallel Query Merge");
        self.rows_removed_by_limit += node["Rows Removed by Limit"].as_f64().unwrap_or(0.0) as u64;
        self.groups_removed += node["Groups Removed by Filter or Limit"].as_f64().unwrap_or(0.0) as u64;
        match node["Custom Plan Provider"].as_str() {
            Some("Parallel Query") => self.row_scans += 1,
            Some("Parallel Query Aggregate") => self.aggregate_scans += 1,
            _ => return Ok(()),
        }
        let count = |name: &'static str| node[name].as_u64().with_context(|| format!("the plan lacks {name}"));
        self.parallel_scans += u64::from(node["Parallel Aware"] == true);
        self.local += count("Pages Evaluated Locally")?;
        self.in_storage += count("Pages Evaluated in Storage")?;
        self.handed_back += count("Pages Handed Back")?;
        self.storage_bytes += count("Storage Bytes")?;
        self.rows_removed_by_bloom_filter += node["Rows Removed by Bloom Filter"].as_u64().unwrap_or(0);
        for (reason, pages) in node["Handed Back"].as_object().into_iter().flatten() {
            if let pages @ 1.. = pages.as_u64().context("a number of pages")? {
                *self.reasons.entry(reason.clone()).or_default() += pages;
            }
        }
        Ok(())
    }
}
