//! A scan of rows behaves like PostgreSQL's sequential scan in every kind of plan, and evaluates each page in the right place.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session};
use tokio_postgres::error::SqlState;

use super::answers::{Answer, Order, force, same_answer, same_rows, server_error};
use super::pages::Pages;
use super::server::has_library;

/// A table of more than 32 pages is read through the ring.
const SETTINGS: [&str; 5] = [
    "shared_buffers=1MB",
    "borealis.cache_size=64MB",
    "autovacuum=off",
    "synchronize_seqscans=off",
    "jit=off",
];

/// `item` has all-visible and changed pages, a dropped and an added column, and a page that a condition on `price` hands back.
const SCHEMA: [&str; 3] = [
    "CREATE TABLE item AS SELECT n AS id, 0 AS gone, (n % 7)::int2 AS kind, nullif(md5(n::text), md5('5')) AS name,
         CASE n WHEN 3000 THEN 'NaN' ELSE n * 0.25 END AS price, n * interval '1s' AS age FROM generate_series(1, 6000) n;
     CREATE TABLE part (id int, kind int) PARTITION BY RANGE (id);
     CREATE TABLE part_1 PARTITION OF part FOR VALUES FROM (0) TO (5000);
     CREATE TABLE part_2 (kind int, id int) WITH (parallel_workers = 0);
     ALTER TABLE part ATTACH PARTITION part_2 DEFAULT;
     INSERT INTO part SELECT id, kind FROM item;
     CREATE MATERIALIZED VIEW summary AS SELECT id, name FROM item WHERE kind = 1;
     CREATE UNLOGGED TABLE unlogged AS TABLE summary;
     CREATE TEMP TABLE temporary AS TABLE summary;
     CREATE DOMAIN small AS int CONSTRAINT below_ten CHECK (VALUE < 10)",
    "VACUUM ANALYZE item, part, summary",
    "ALTER TABLE item DROP gone, ADD note text DEFAULT 'old';
     UPDATE item SET note = 'new' WHERE id % 1000 = 1;
     DELETE FROM item WHERE id BETWEEN 4000 AND 4200",
];

const FILTERED: &str = "SELECT id, note FROM item WHERE kind = 3 AND price > 10";

const QUERIES: [&str; 15] = [
    FILTERED,
    "TABLE item",
    "SELECT FROM item WHERE id < 9",
    "SELECT name, id, name FROM item LIMIT 7",
    "SELECT item, ctid, tableoid FROM item WHERE price > 740 AND id < 3100",
    "SELECT upper(name), id + 1 FROM item WHERE price < 800 AND name ~ '^a'",
    "SELECT id FROM item WHERE age <> '7s' AND 100 / (id - 7) > 3",
    "SELECT id FROM item WHERE id < 50 AND id NOT IN (SELECT id FROM summary)",
    "SELECT id FROM item WHERE id > (SELECT max(id) - 9 FROM summary)",
    "SELECT part, tableoid FROM part WHERE kind = 2",
    "SELECT name FROM summary WHERE id < 99",
    "SELECT (SELECT name FROM item WHERE id >= n AND price > 0 LIMIT 1) FROM unnest('{1, 2999, NULL, 5, 9999, 3000}'::int[]) n",
    "SELECT ARRAY(SELECT id + n FROM (SELECT id FROM item WHERE price < 2 OFFSET 0) few) FROM generate_series(1, 3) n",
    "SELECT ARRAY(SELECT id FROM item WHERE id < 20 AND id NOT IN (SELECT id + n FROM summary)) FROM generate_series(1, 3) n",
    "WITH RECURSIVE chain(n) AS (SELECT 1 UNION SELECT id FROM chain, item WHERE id = 9 * n AND kind < 6) TABLE chain",
];

const PARALLEL: &str = "SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0";

#[test]
fn scans_of_rows_behave_like_sequential_scans() -> Result<()> {
    let cluster = Cluster::up("query-scans", &SETTINGS)?;
    let writer = Session::open(cluster.url())?;
    for statements in SCHEMA {
        writer.sql(statements)?;
    }
    let reader = cluster.caught_up("reader-1")?;
    for (session, location) in [(&writer, "local"), (&writer, "storage"), (&reader, "auto")] {
        force(session, location)?;
        for query in QUERIES {
            let pages = compare(session, query, Order::Exact)?;
            ensure!(location != "storage" || 0 < pages.in_storage, "{query}: {pages:?}");
        }
        check_statistics(session)?;
        check_prepared_statements(session)?;
        check_errors(session)?;
        check_parallel_plans(session)?;
    }
    force(&writer, "storage")?;
    check_statements_that_store_rows(&writer)?;
    check_local_only(&writer)?;
    check_left_alone(&writer)?;
    check_serializable(&cluster)?;
    check_placement(&cluster)
}

/// Compares a query with PostgreSQL's own scan, and checks that it has rows and evaluates pages.
fn compare(session: &Session, query: &str, order: Order) -> Result<Pages> {
    ensure!(!same_rows(session, query, order)?.is_empty(), "{query}");
    let pages = Pages::of(session, query)?;
    ensure!(
        0 < pages.row_scans && 0 < pages.local + pages.in_storage,
        "{query}: {pages:?}"
    );
    Ok(pages)
}

fn pages_count(session: &Session, table: &str) -> Result<u64> {
    Ok(session
        .sql(&format!("SELECT pg_relation_size('{table}') / 8192"))?
        .parse()?)
}

fn scanned(pages: &Pages) -> u64 {
    pages.local + pages.in_storage + pages.handed_back
}

fn check_statistics(session: &Session) -> Result<()> {
    for query in [FILTERED, "SELECT sum(price) FROM item WHERE kind <> 3"] {
        session.sql("SELECT pg_stat_force_next_flush()")?;
        session.sql("BEGIN")?;
        let pages = Pages::of(session, query)?;
        assert_eq!(
            (scanned(&pages), pages.handed_back <= 1),
            (pages_count(session, "item")?, true)
        );
        let counts =
            session.sql("SELECT seq_scan, seq_tup_read FROM pg_stat_xact_user_tables WHERE relname = 'item'")?;
        assert_eq!(counts, "1|5799", "{query}");
        session.sql("COMMIT")?;
    }
    let plan = session.sql("EXPLAIN ANALYZE SELECT id FROM item WHERE price <= 25 AND id::text ~ '0$'")?;
    ensure!(
        plan.contains("Rows Removed by Filter: 5789") && plan.contains("Handed Back: numeric=1"),
        "{plan}"
    );
    Ok(())
}

fn check_prepared_statements(session: &Session) -> Result<()> {
    session.sql(
        "SET plan_cache_mode = force_generic_plan; PREPARE priced(numeric) AS SELECT id FROM item WHERE price = $1",
    )?;
    for (price, id) in [("1", "4"), ("'NaN'", "3000"), ("NULL", ""), ("2.5", "10")] {
        assert_eq!(session.sql(&format!("EXECUTE priced({price})"))?, id);
    }
    assert_eq!(Pages::of(session, "EXECUTE priced(1)")?.handed_back, 1);
    assert_eq!(
        Pages::of(session, "EXECUTE priced('NaN')")?.reasons["skipped"],
        pages_count(session, "item")?
    );
    session.sql("DEALLOCATE priced").map(drop)
}

fn check_errors(session: &Session) -> Result<()> {
    let failing = "SELECT id FROM item WHERE 1 / (id - 2000) = 0";
    let answer = same_answer(session, failing, Order::Exact)?;
    ensure!(
        matches!(answer, Answer::Error(SqlState::DIVISION_BY_ZERO, _)),
        "{answer:?}"
    );
    compare(session, &format!("{failing} LIMIT 1990"), Order::Exact)?;

    let error = session
        .sql("SELECT id::small FROM item WHERE kind = 3")
        .expect_err("the domain refuses 10");
    assert_eq!(
        server_error(&error).and_then(|error| error.constraint()),
        Some("below_ten")
    );

    let endless =
        "SELECT (SELECT id FROM item WHERE id = -n) FROM (SELECT generate_series(1, 1000000000) n) numbers OFFSET 1e9";
    let refusal = session.refusal(&format!("SET LOCAL statement_timeout = 50; {endless}"))?;
    ensure!(refusal.contains("statement timeout"), "{refusal}");
    Ok(())
}

fn check_parallel_plans(session: &Session) -> Result<()> {
    let item_pages = pages_count(session, "item")?;
    for setting in [
        "parallel_leader_participation = off",
        "max_parallel_workers = 0",
        "enable_parallel_append = on",
    ] {
        session.sql(&format!("BEGIN; {PARALLEL}; SET {setting}"))?;
        let pages = compare(session, FILTERED, Order::Any)?;
        assert_eq!((pages.parallel_scans, scanned(&pages)), (1, item_pages), "{setting}");
        // One process scans all of `part_2`.
        let pages = compare(session, "SELECT id FROM part WHERE kind = 2", Order::Any)?;
        assert_eq!((pages.row_scans, pages.parallel_scans), (2, 1), "{setting}");
        assert_eq!(
            scanned(&pages),
            pages_count(session, "part_1")? + pages_count(session, "part_2")?
        );
        session.sql("ROLLBACK")?;
    }
    session.sql(&format!("BEGIN; {PARALLEL}; SET enable_material = off"))?;
    let rescanned = format!("SELECT * FROM (VALUES (1), (2)) twice LEFT JOIN ({FILTERED}) items ON true");
    let pages = compare(session, &rescanned, Order::Any)?;
    assert_eq!((pages.parallel_scans, scanned(&pages)), (1, 2 * item_pages));
    session.sql("ROLLBACK").map(drop)
}

fn check_statements_that_store_rows(session: &Session) -> Result<()> {
    let expected = same_rows(session, FILTERED, Order::Any)?;
    let scans_count = || -> Result<u64> {
        Ok(session
            .sql("SELECT borealis_counters()::json -> 'parallel_query_scans'")?
            .parse()?)
    };
    for statements in [
        format!("CREATE TABLE copied AS {FILTERED}"),
        format!("TRUNCATE copied; INSERT INTO copied {FILTERED}"),
        format!("TRUNCATE copied; COPY ({FILTERED}) TO PROGRAM 'cat > copied.txt'; COPY copied FROM 'copied.txt'"),
        format!(
            "TRUNCATE copied;
             DO $$ DECLARE r record; BEGIN FOR r IN {FILTERED} LOOP INSERT INTO copied VALUES (r.id, r.note); END LOOP; END $$"
        ),
    ] {
        let before = scans_count()?;
        session.sql(&statements)?;
        assert_eq!(scans_count()?, before + 1, "{statements}");
        assert_eq!(same_rows(session, "TABLE copied", Order::Any)?, expected);
    }
    // The scan does not see the rows that its own statement inserts.
    assert_eq!(Pages::of(session, "INSERT INTO copied TABLE copied")?.row_scans, 1);
    assert_eq!(
        same_rows(session, "TABLE copied", Order::Any)?.len(),
        2 * expected.len()
    );
    Ok(())
}

fn check_local_only(session: &Session) -> Result<()> {
    for (isolation, table) in [
        ("READ COMMITTED", "unlogged"),
        ("READ COMMITTED", "temporary"),
        ("SERIALIZABLE", "item"),
    ] {
        session.sql(&format!("BEGIN ISOLATION LEVEL {isolation}"))?;
        let pages = compare(
            session,
            &format!("SELECT name FROM {table} WHERE id > 99"),
            Order::Exact,
        )?;
        assert_eq!(pages.local, pages_count(session, table)?, "{table}");
        session.sql("COMMIT")?;
    }
    Ok(())
}

fn check_left_alone(session: &Session) -> Result<()> {
    let is_stock =
        |statement| -> Result<bool> { Ok(!session.sql(&format!("EXPLAIN {statement}"))?.contains("Custom Scan")) };
    for statement in [
        "SELECT relname FROM pg_class",
        "SELECT xmin FROM item",
        "SELECT id FROM item WHERE xmax = '0'",
        "SELECT id FROM item TABLESAMPLE SYSTEM (50)",
        "SELECT id FROM item JOIN part USING (id) FOR UPDATE OF part",
        "UPDATE item SET kind = (SELECT max(kind) FROM part)",
        "WITH gone AS (DELETE FROM item USING part WHERE item.id = part.id RETURNING 1) TABLE gone",
        "MERGE INTO item USING part ON item.id = part.id WHEN MATCHED THEN DELETE",
        "DECLARE items NO SCROLL CURSOR FOR TABLE item",
    ] {
        ensure!(is_stock(statement)?, "{statement}");
    }
    session.sql("BEGIN; DECLARE items CURSOR FOR SELECT id FROM item WHERE kind = 3; MOVE 3 IN items")?;
    assert_eq!(session.sql("FETCH PRIOR FROM items")?, "10");
    assert_eq!(
        session.sql("DELETE FROM item WHERE CURRENT OF items RETURNING id")?,
        "10"
    );
    session.sql("CLOSE items; CREATE INDEX ON item (id); SET borealis.parallel_query_min_table_size = 8")?;
    ensure!(!is_stock(FILTERED)?);
    for without_gain in [
        "SELECT name FROM item WHERE id = 7",
        "SELECT name FROM item LIMIT 1",
        "SELECT item FROM item",
        "SELECT note FROM item WHERE name ~ '^a'",
        "TABLE part_2",
    ] {
        ensure!(is_stock(without_gain)?, "{without_gain}");
    }
    session.sql("SET enable_seqscan = off")?;
    ensure!(is_stock(FILTERED)?);
    session.sql("ROLLBACK").map(drop)
}

/// Write skew, in which one conflict is found by a predicate lock and the other by reading an invisible row.
fn check_serializable(cluster: &Cluster) -> Result<()> {
    let sessions = [Session::open(cluster.url())?, Session::open(cluster.url())?];
    for session in &sessions {
        force(session, "storage")?;
        session.sql("BEGIN ISOLATION LEVEL SERIALIZABLE")?;
        assert_eq!(
            Pages::of(session, "SELECT id FROM item WHERE kind = 9")?.local,
            pages_count(session, "item")?
        );
        session.sql("INSERT INTO item (id, kind) VALUES (0, 9)")?;
    }
    sessions[0].sql("COMMIT")?;
    let refusal = sessions[1].refusal("COMMIT")?;
    ensure!(refusal.contains("could not serialize"), "{refusal}");
    Ok(())
}

/// The writer has cached the tables that it has written, and the reader has not.
fn check_placement(cluster: &Cluster) -> Result<()> {
    let writer = Session::open(cluster.url())?;
    for table in ["twice", "wide", "undecided"] {
        writer.sql(&format!(
            "CREATE TABLE {table} AS SELECT generate_series(1, 1024) id, 'NaN'::numeric price, repeat('x', 1900) filler; ANALYZE {table}"
        ))?;
    }
    let reader = cluster.caught_up("reader-1")?;
    for session in [&writer, &reader] {
        session.sql("SET borealis.parallel_query_min_table_size = 1")?;
    }
    let selective = "SELECT id FROM twice WHERE id < 9";
    assert_eq!(Pages::of(&writer, selective)?.local, 256);
    let first = Pages::of(&reader, selective)?;
    ensure!(128 < first.in_storage, "{first:?}");
    assert_eq!(Pages::of(&reader, selective)?.local, 256);

    let wide = Pages::of(&reader, "SELECT filler FROM wide")?;
    ensure!(wide.in_storage < 64 && 192 < wide.local, "{wide:?}");
    let undecided = Pages::of(&reader, "SELECT id FROM undecided WHERE price < 1")?;
    ensure!(
        undecided.handed_back == 256 && 128 < undecided.reasons["skipped"],
        "{undecided:?}"
    );
    Ok(())
}

#[test]
fn a_recovery_conflict_cancels_a_scan_on_a_reader() -> Result<()> {
    let settings = [
        &SETTINGS[..],
        &["hot_standby_feedback=off", "max_standby_streaming_delay=0"],
    ]
    .concat();
    let cluster = Cluster::up("query-conflict", &settings)?;
    for location in ["local", "storage"] {
        cluster.sql(&format!(
            "CREATE TABLE {location} WITH (vacuum_truncate = off) AS SELECT generate_series(1, 20000) id"
        ))?;
        let (reader, observer) = (cluster.caught_up("reader-1")?, cluster.caught_up("reader-1")?);
        force(&reader, location)?;
        compare(&reader, &format!("TABLE {location}"), Order::Exact)?;
        // This ends without an error only if a scan misses a row of its snapshot.
        let query = format!(
            "SELECT 'endless' FROM (SELECT generate_series(1, 1000000000) n) numbers
             WHERE (SELECT id FROM {location} WHERE id = n % 20000 + 1) IS NULL LIMIT 1"
        );
        let scan = std::thread::spawn(move || reader.refusal(&query));
        cluster.wait_for("the scan to start", SOON, |_| {
            Ok(observer.sql("SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT ''endless%' AND now() - query_start > '1s' AND state = 'active'")? == "1")
        })?;
        cluster.sql(&format!("DELETE FROM {location}"))?;
        cluster.sql(&format!("VACUUM {location}"))?;
        let refusal = scan.join().expect("the thread does not panic")?;
        ensure!(refusal.contains("conflict with recovery"), "{refusal}");
    }
    Ok(())
}

#[test]
fn scans_of_rows_work_with_compiled_expressions() -> Result<()> {
    if !has_library("llvmjit") {
        test_support::skip("this build of PostgreSQL has no JIT compiler");
        return Ok(());
    }
    let cluster = Cluster::up_without_reader("query-jit", &SETTINGS)?;
    let session = Session::open(cluster.url())?;
    for statements in SCHEMA {
        session.sql(statements)?;
    }
    force(&session, "local")?;
    session.sql("SET jit = on; SET jit_above_cost = 0")?;
    assert_eq!(session.sql("SELECT pg_jit_available()")?, "t");
    QUERIES
        .into_iter()
        .try_for_each(|query| compare(&session, query, Order::Exact).map(drop))
}
