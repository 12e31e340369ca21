//! The 22 queries derived from TPC-H.

use anyhow::{Result, ensure};
use harness::tpch::Dataset;
use harness::{Cluster, Session};

use super::answers::{Order, force, same_rows};
use super::pages::Pages;

/// `lineitem` and `orders` are large enough for parallel query and for parallel workers, and every query returns a row.
const SCALE: f64 = 0.05;

#[test]
#[ignore = "takes minutes"]
fn all_answers_are_those_of_postgresql_cached_and_uncached() -> Result<()> {
    let cluster = Cluster::up_without_reader("query-tpch", &["autovacuum=off"])?;
    let dataset = Dataset::generate(SCALE)?;
    dataset.load(|command| cluster.client("psql", &["-X", "-c", command]))?;
    // Eviction leaves the overlay alone, which still has pages of the load.
    cluster.kill_writer()?;
    let (by_cost, forced) = (Session::open(cluster.url())?, Session::open(cluster.url())?);
    force(&forced, "auto")?;
    for session in [by_cost, forced] {
        let mut pages = Pages::default();
        let in_storage = || session.sql("SELECT borealis_counters()::json->>'parallel_query_storage_pages'");
        let before = in_storage()?;
        for query in dataset.queries() {
            session.sql("SELECT borealis_evict_all()")?;
            let uncached = same_rows(&session, &query.sql, Order::Any)?;
            ensure!(!uncached.is_empty(), "Q{} returns nothing", query.number);
            // The run without parallel query has cached the pages.
            same_rows(&session, &query.sql, Order::Any)?;
            pages.add(&session, &query.sql)?;
        }
        ensure!(in_storage()? != before, "no page was evaluated in storage");
        let counts = [
            pages.aggregate_scans,
            pages.parallel_scans,
            pages.local,
            pages.rows_removed_by_bloom_filter,
        ];
        ensure!(!counts.contains(&0), "{pages:?}");
    }
    Ok(())
}
