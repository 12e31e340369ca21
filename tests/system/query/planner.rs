//! No query crashes the planner's hooks, whatever the planner's settings and however a table is partitioned.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use chaos::random::Random;
use harness::{Cluster, Session};
use test_support::{is_long, scaled, seed};

const SWITCHES: &str = "constraint_exclusion enable_partition_pruning enable_partitionwise_aggregate enable_partitionwise_join \
    enable_parallel_append enable_parallel_hash enable_gathermerge enable_hashagg enable_sort enable_hashjoin enable_mergejoin \
    enable_nestloop enable_indexscan enable_material enable_memoize parallel_leader_participation";
const TABLES: [&str; 6] = ["orders", "orders_1", "orders_9", "parent", "ONLY orders", "both_kinds"];
const CONDITIONS: [&str; 7] = [
    "amount BETWEEN 10 AND 5",
    "false",
    "region = 9",
    "region = 1 AND region = 2",
    "200 < amount",
    "id < 0",
    "now() IS NULL",
];

#[test]
fn empty_relations_and_random_queries_crash_nothing() -> Result<()> {
    let cluster = Cluster::up_without_reader("planner", &["shared_buffers=16MB"])?;
    cluster.script(include_str!("planner.sql"))?;
    let random = &mut Random::new(seed());
    for exclusion in ["on", "off", "on", "partition"] {
        compare_empty_relations(
            &cluster,
            &[settings(random), vec![format!("constraint_exclusion={exclusion}")]].concat(),
        )?;
    }
    let (began, seconds) = (Instant::now(), if is_long() { scaled(30, 1800) } else { 0 });
    let (mut batches_count, queries_count) = (0, scaled(150, 500));
    while batches_count == 0 || began.elapsed() < Duration::from_secs(seconds) {
        run_sqlsmith(&cluster, random, queries_count)?;
        batches_count += 1;
    }
    println!("{batches_count} batches of {queries_count} queries");
    Ok(())
}

fn settings(random: &mut Random) -> Vec<String> {
    let mut settings = Vec::from_iter(SWITCHES.split(' ').map(|name| format!("{name}={}", random.percent(60))));
    settings.extend(["role=smith", "jit=off", "borealis.parallel_query_min_table_size=0"].map(str::to_owned));
    settings.push(format!(
        "borealis.parallel_query_location={}",
        if random.percent(50) { "storage" } else { "auto" }
    ));
    if random.percent(30) {
        settings.extend(
            [
                "parallel_setup_cost=0",
                "parallel_tuple_cost=0",
                "min_parallel_table_scan_size=0",
            ]
            .map(str::to_owned),
        );
    }
    settings
}

fn compare_empty_relations(cluster: &Cluster, settings: &[String]) -> Result<()> {
    let session = Session::open(cluster.url())?;
    session.sql(&format!("SET {}", settings.join("; SET ")))?;
    for (table, condition) in TABLES
        .into_iter()
        .flat_map(|table| CONDITIONS.map(|condition| (table, condition)))
    {
        for grouping in ["", "GROUP BY region"] {
            let query = format!("SELECT count(*) FROM {table} WHERE {condition} {grouping}");
            let [on, off] =
                ["on", "off"].map(|value| session.sql(&format!("SET aurora_parallel_query = {value}; {query}")));
            assert_eq!(on?, off?, "{query} with {settings:?}");
        }
    }
    Ok(())
}

/// A failed assertion of the library is an error that names a file of Rust.
fn run_sqlsmith(cluster: &Cluster, random: &mut Random, queries_count: u64) -> Result<()> {
    let options = format!(
        "-c {} -c log_error_verbosity=verbose -c log_min_error_statement=panic",
        settings(random).join(" -c ")
    );
    let (epoch, seed) = (cluster.epoch()?, format!("--seed={}", random.below(1 << 31)));
    let mut sqlsmith = Command::new("sqlsmith");
    sqlsmith.args([
        &format!("--target={}", cluster.url()),
        &format!("--max-queries={queries_count}"),
        &seed,
        "--exclude-catalog",
    ]);
    // SQLsmith cancels a query after one second.
    harness::run_tool_within(sqlsmith.env("PGOPTIONS", &options), Duration::from_secs(queries_count))?;
    ensure!(
        cluster.epoch()? == epoch,
        "the writer has restarted during {seed} with {options}"
    );
    let log = cluster.log("instance-1")?;
    let lines = Vec::from_iter(log.lines());
    let failed = lines
        .windows(2)
        .find(|pair| pair[0].contains("XX000") && pair[1].contains(".rs:"));
    ensure!(failed.is_none(), "{failed:?} during {seed} with {options}");
    Ok(())
}
