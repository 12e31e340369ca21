//! Bloom filters from hash joins: they remove rows wherever that is safe, and never change an answer.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Major, Session, postgresql_major};

use super::answers::{Answer, Order, force, same_answer, same_rows};
use super::pages::Pages;
use super::server::{has_library, skip_without_icu};

/// `few` has 1% of the rows of `facts`, and `some_facts` has 20%. Each column of a row derives from its number, which may be NULL.
const TABLES: &str = "
    CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    CREATE TABLE facts AS
        SELECT id, n, n::int2 AS small, n::int8 AS big, id % 10 AS kind, date '2000-01-01' + n AS day,
            timestamp '2000-01-01' + n * interval '1 day' AS moment, to_timestamp(n) AS zoned, md5(n::text)::uuid AS uuid,
            'key ' || n AS name, n::varchar(9) AS code, n::char(8) AS padded, n::numeric AS amount
        FROM generate_series(1, 20000) id, LATERAL (SELECT CASE WHEN id % 700 <> 0 THEN id - 10000 END) AS number (n);
    UPDATE facts SET name = repeat(name, 2000) WHERE id IN (5000, 5001);
    CREATE TABLE few AS SELECT *, n::char(12) AS wider FROM facts WHERE id % 100 = 0;
    INSERT INTO few (id, n, big, name) VALUES (0, 70000, 4294967297, 'KEY 7');
    CREATE TABLE some_facts AS SELECT * FROM facts WHERE id % 5 = 0;
    CREATE TABLE kinds AS SELECT kind FROM generate_series(0, 8) kind;
    CREATE UNIQUE INDEX ON kinds (kind);
    CREATE TABLE parts (id int, n int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF parts FOR VALUES FROM (0) TO (10000);
    CREATE TABLE high (dropped int, n int, id int);
    ALTER TABLE high DROP dropped;
    ALTER TABLE parts ATTACH PARTITION high DEFAULT;
    INSERT INTO parts SELECT id, n FROM facts;
    CREATE VIEW guarded WITH (security_barrier) AS SELECT id, n FROM facts WHERE kind < 9;
    CREATE SEQUENCE calls;
    CREATE STATISTICS successors ON (n + 1) FROM few;
    ANALYZE facts, few, some_facts, kinds, parts";

const SERIAL: &str =
    "SET jit = off; SET enable_mergejoin = off; SET enable_nestloop = off; SET join_collapse_limit = 1;
    SET max_parallel_workers_per_gather = 0; SET hash_mem_multiplier = 1";

const PARALLEL: &str =
    "SET max_parallel_workers_per_gather = 2; SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0;
    SET min_parallel_table_scan_size = 0; SET enable_material = off";

#[test]
fn filters_remove_only_rows_that_cannot_match() -> Result<()> {
    check_all("local")
}

#[test]
#[ignore = "takes minutes"]
fn storage_nodes_apply_the_filters() -> Result<()> {
    check_all("storage")
}

fn check_all(location: &str) -> Result<()> {
    if skip_without_icu() {
        return Ok(());
    }
    let cluster = Cluster::up_without_reader("query-joins", &["autovacuum=off"])?;
    cluster.sql(TABLES)?;
    let session = Session::open(cluster.url())?;
    force(&session, location)?;
    session.sql(SERIAL)?;
    let pages = Pages::of(&session, "SELECT f.id FROM facts f JOIN few USING (n)")?;
    ensure!((0 < pages.in_storage) == (location == "storage"), "{pages:?}");
    for check in [
        keys,
        routes,
        obstacles,
        errors_and_effects,
        rescans,
        costs,
        parallel_hash,
    ] {
        check(&session)?;
    }
    Ok(())
}

fn keys(session: &Session) -> Result<()> {
    let join = |condition: &str| format!("SELECT f.id, d.id FROM facts f JOIN few d ON {condition}");
    for outer in ["small", "n", "big"] {
        for inner in ["small", "n", "big"] {
            filtered(session, "Hash Join", &join(&format!("f.{outer} = d.{inner}")))?;
        }
    }
    for column in ["day", "moment", "zoned", "uuid", "name", "code"] {
        filtered(session, "Hash Join", &join(&format!("d.{column} = f.{column}")))?;
    }
    for condition in [
        "f.padded = d.wider",
        "f.code = d.wider",
        "f.n = d.n + 1",
        "f.id = d.id AND f.code = d.code AND f.small = d.big",
        "f.amount = d.amount AND f.n = d.n",
    ] {
        filtered(session, "Hash Join", &join(condition))?;
    }
    for condition in [
        "f.amount = d.amount",
        "f.name = d.name COLLATE caseless",
        "f.n + 1 = d.n",
    ] {
        unfiltered(session, "Hash Join", &join(condition))?;
    }
    Ok(())
}

fn routes(session: &Session) -> Result<()> {
    for (node, tables) in [
        (
            "Hash Semi Join",
            "facts f WHERE EXISTS (SELECT FROM few d WHERE d.n = f.n AND d.id <> f.kind)",
        ),
        (
            "Hash Right Join",
            "facts f RIGHT JOIN few d ON f.n = d.n AND f.id = d.id",
        ),
        ("Append", "parts f JOIN few USING (n)"),
        (
            "Append",
            "(SELECT id, n FROM facts UNION ALL SELECT id, n + 100 FROM some_facts) f JOIN few USING (n)",
        ),
        (
            "Hash Join",
            "facts f JOIN kinds k USING (kind) JOIN few d ON d.n = f.n AND d.id <> k.kind",
        ),
        (
            "Hash Left Join",
            "facts f LEFT JOIN some_facts s ON s.id = f.n JOIN few d ON d.n = f.n",
        ),
        (
            "Nested Loop",
            "facts f LEFT JOIN kinds k ON k.kind > f.kind JOIN few d ON d.n = f.n",
        ),
    ] {
        filtered(session, node, &format!("SELECT f.id FROM {tables}"))?;
    }
    if Major::V18 <= postgresql_major() {
        let query = "SELECT d.id FROM few d WHERE EXISTS (SELECT FROM facts f WHERE f.n = d.n AND f.kind <> d.id)";
        filtered(session, "Hash Right Semi Join", query)?;
    }
    Ok(())
}

fn obstacles(session: &Session) -> Result<()> {
    for (node, tables) in [
        ("Hash Left Join", "facts f LEFT JOIN few USING (n)"),
        ("Hash Full Join", "facts f FULL JOIN few USING (n)"),
        (
            "Hash Anti Join",
            "facts f WHERE NOT EXISTS (SELECT FROM few d WHERE d.n = f.n)",
        ),
        ("Limit", "(SELECT id, n FROM facts LIMIT 9000) f JOIN few USING (n)"),
        (
            "WindowAgg",
            "(SELECT row_number() OVER () AS id, n FROM facts) f JOIN few USING (n)",
        ),
        (
            "Unique",
            "(SELECT DISTINCT ON (id / 4) id, n FROM facts ORDER BY id / 4, id) f JOIN few USING (n)",
        ),
        ("Hash Join", "guarded f JOIN few USING (n)"),
    ] {
        unfiltered(
            session,
            node,
            &format!("SELECT count(*), bit_xor(f.id::int8) FROM {tables}"),
        )?;
    }
    Ok(())
}

/// The row that fails has no match in `few`, so a filter that came first would hide its error.
fn errors_and_effects(session: &Session) -> Result<()> {
    for tables in [
        "facts f JOIN few USING (n) WHERE 1 / (f.id - 15001) < 2",
        "facts f JOIN few USING (n) WHERE ln(abs(f.id - 15001)) < 99",
        "facts f JOIN few d ON f.n = d.n AND 1 / (f.id - 15001) = d.kind",
        "facts f JOIN kinds k ON k.kind = f.kind AND 1 / (f.id + k.kind - 15002) < 2 JOIN few USING (n)",
        "facts f JOIN few d ON f.n = d.name::int",
    ] {
        let answer = same_answer(session, &format!("SELECT f.id FROM {tables}"), Order::Any)?;
        ensure!(matches!(answer, Answer::Error(..)), "{tables} does not fail");
    }
    for tables in [
        "facts f JOIN few USING (n) WHERE nextval('calls') > -f.id",
        "facts f JOIN kinds k ON k.kind = f.kind AND nextval('calls') > -f.id - k.kind JOIN few USING (n)",
    ] {
        let query = format!("SELECT setval('calls', 1); SELECT count(*) FROM {tables}; SELECT currval('calls')");
        same_rows(session, &query, Order::Exact)?;
    }
    Ok(())
}

fn rescans(session: &Session) -> Result<()> {
    let repeated = |inner: &str, condition: &str, limit: &str| {
        format!(
            "SELECT (SELECT sum(id) FROM (SELECT f.id FROM facts f JOIN {inner} d USING (n) WHERE {condition} LIMIT {limit}) AS joined)
             FROM unnest(ARRAY[0, 1, 9, 2, 0]) pass"
        )
    };
    for limit in ["ALL", "(SELECT 30)"] {
        // The first table is kept. The second is rebuilt with other keys for each pass, and is empty in one of them.
        filtered(
            session,
            "Hash (actual rows=173 loops=1)",
            &repeated("few", "f.id % 30 <> pass", limit),
        )?;
        filtered(session, "Hash Join", &repeated("few", "d.id % 3 = pass", limit))?;
    }
    session.sql("SET work_mem = '64kB'")?;
    filtered(
        session,
        "temp read",
        &repeated("some_facts", "f.id % 30 <> pass", "ALL"),
    )?;
    session.sql("RESET work_mem").map(drop)
}

/// Without force, the planner's estimates decide on a filter, and on JIT compilation.
fn costs(session: &Session) -> Result<()> {
    const SELECTIVE: &str = "SELECT f.id FROM facts f JOIN few USING (n) WHERE f.kind < 7";
    session.sql("BEGIN; SET LOCAL borealis.parallel_query_min_table_size = 1")?;
    filtered(session, "Hash Join", SELECTIVE)?;
    let equal_sides = "SELECT f.id FROM facts f JOIN facts d ON f.id = d.n WHERE f.kind < 7 AND d.kind < 7";
    unfiltered(session, "Hash Join", equal_sides)?;
    session.sql("SET LOCAL jit = on; SET LOCAL jit_above_cost = 400")?;
    for (condition, is_compiled) in [("true", false), ("ln(f.id) < 9", has_library("llvmjit"))] {
        let plan = session.sql(&format!("EXPLAIN {SELECTIVE} AND {condition}"))?;
        ensure!(plan.contains("JIT") == is_compiled, "{plan}");
    }
    session.sql("SET LOCAL jit_above_cost = 0")?;
    filtered(session, "Hash Join", SELECTIVE)?;
    session.sql("ROLLBACK").map(drop)
}

fn parallel_hash(session: &Session) -> Result<()> {
    const JOIN: &str = "SELECT count(*), bit_xor(f.id::int8) FROM facts f JOIN some_facts USING (n)";
    session.sql(PARALLEL)?;
    filtered(
        session,
        "Parallel Append",
        "SELECT bit_xor(f.id::int8) FROM parts f JOIN some_facts USING (n)",
    )?;
    for (setting, value, node) in [
        ("parallel_leader_participation", "on", "Parallel Hash Join"),
        ("parallel_leader_participation", "off", "Parallel Hash Join"),
        ("max_parallel_workers", "0", "Workers Launched: 0"),
        ("work_mem", "'64kB'", "temp read"),
        ("enable_parallel_hash", "off", "Gather"),
    ] {
        session.sql(&format!("SET {setting} = {value}"))?;
        let rescanned = format!("SELECT * FROM (VALUES (1), (2)) passes LEFT JOIN ({JOIN}) AS joined ON true");
        filtered(session, node, &rescanned).context(setting)?;
        session.sql(&format!("RESET {setting}"))?;
    }
    // A SQL function fetches one row, so its parallel plan runs without shared memory.
    session.sql(&format!(
        "CREATE FUNCTION joined(OUT int8, OUT int8) LANGUAGE sql AS '{JOIN}'"
    ))?;
    let removed = || session.sql("SELECT borealis_counters()::json->>'parallel_query_bloom_filtered_rows'");
    let before = removed()?;
    same_rows(session, "SELECT joined()", Order::Exact)?;
    ensure!(removed()? != before, "the function's join has no filter");
    // A slow inner side gives every worker the time to start and to insert some of the keys.
    let slow = format!("{JOIN} WHERE some_facts.id % 200 <> 0 OR pg_sleep(0.002) IS NOT NULL");
    filtered(session, "Parallel Hash Join", &slow)
}

/// Checks that the filters remove more than half as many rows as `facts` has.
fn filtered(session: &Session, node: &str, query: &str) -> Result<()> {
    check(session, node, query, |removed| 10_000 < removed)
}

fn unfiltered(session: &Session, node: &str, query: &str) -> Result<()> {
    check(session, node, query, |removed| removed == 0)
}

/// `node` is a text that shows that the plan is the intended one.
fn check(session: &Session, node: &str, query: &str, is_expected: fn(u64) -> bool) -> Result<()> {
    ensure!(
        !same_rows(session, query, Order::Any)?.is_empty(),
        "{query} returns nothing"
    );
    let plan = session.sql(&format!("EXPLAIN (ANALYZE, BUFFERS, COSTS OFF, TIMING OFF) {query}"))?;
    // From 18 on, numbers of rows have decimals.
    ensure!(
        plan.replace(".00 loops", " loops").contains(node),
        "{query} has no {node}:\n{plan}"
    );
    let pages = Pages::of(session, query)?;
    ensure!(
        0 < pages.row_scans && is_expected(pages.rows_removed_by_bloom_filter),
        "{query}\n{plan}\n{pages:?}"
    );
    Ok(())
}
