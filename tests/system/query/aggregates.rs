//! Aggregates and translated expressions give the answers and errors of PostgreSQL's executor.

use anyhow::Result;
use harness::{Cluster, Major, Session, postgresql_major};
use serde_json::Value;

use super::answers::{Answer, Order, force, same_answer, same_rows};
use super::pages::Pages;
use super::server::{parallel_mode, skip_without_icu};

/// Every type, with NULLs. The floats add up exactly in any order. `odd` makes some pages go back to the executor.
const TABLES: &str = "
    CREATE DOMAIN amount AS numeric(12, 2);
    CREATE COLLATION folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    CREATE TABLE t AS SELECT id, (n % 7)::int2 AS i2, n - 900 AS i4, n * 3000000000000000 AS i8,
        (n / 4.0)::float4 AS f4, (n / -8.0)::float8 AS f8, (n * 1.37 - 500)::amount AS price,
        round(n / 7.0, n % 9) AS free, CASE WHEN id % 400 = 1 THEN 1e50 ELSE n END AS odd,
        date '2024-03-01' + n / 20 AS d, timestamp '2024-03-01' + n * interval '30 min' AS ts,
        timestamptz '2024-03-01 00:00+00' + n * interval '30 min' AS tz, n % 3 = 0 AS b, md5((n % 5)::text)::uuid AS u,
        word AS s, word::varchar(8) AS v, word::char(5) AS c, to_jsonb(n) AS j
      FROM generate_series(1, 3000) id, LATERAL (SELECT CASE WHEN id % 11 <> 0 THEN id END) a (n),
        LATERAL (SELECT (ARRAY['ab', 'ab ', E'ab\\t', 'AB', 'é_x', 'z%'])[n % 6 + 1]) b (word);
    ALTER TABLE t ADD added numeric DEFAULT 1.50;
    CREATE TABLE empty (LIKE t);
    CREATE TABLE p (id int, k int, x numeric) PARTITION BY RANGE (id);
    CREATE TABLE p1 PARTITION OF p FOR VALUES FROM (0) TO (1000);
    CREATE TABLE p2 (x numeric, gone text, k int, id int) PARTITION BY LIST (k);
    ALTER TABLE p2 DROP gone;
    CREATE TABLE p2a PARTITION OF p2 FOR VALUES IN (0, 1);
    CREATE TABLE p2b PARTITION OF p2 DEFAULT;
    ALTER TABLE p ATTACH PARTITION p2 FOR VALUES FROM (1000) TO (9000);
    INSERT INTO p SELECT id, i2, odd FROM t;
    CREATE INDEX ON p2b (x);
    CREATE TABLE parent AS SELECT id, odd FROM t WHERE id < 500;
    CREATE TABLE child AS SELECT s, odd, id FROM t;
    ALTER TABLE child INHERIT parent;
    CREATE TABLE many AS SELECT id, CASE WHEN id % 1000 = 0 THEN 1e50 ELSE id END AS x FROM generate_series(1, 40000) id;
    ANALYZE t, p, parent, child, many;
    SET TimeZone = 'America/New_York';
    SET app.limit_id = 700";

const CHEAP_WORKERS: &str =
    "SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0";

const EVALUATED_CONDITIONS: &[&str] = &[
    "i2 < i4 AND i4 <> i8 AND i8 >= i2 AND i2 < 100000",
    "f4 > 100.1 AND f4 + f8 < 300 AND f4 < 'NaN' AND f8 < i4",
    "price * (1 - free) < -i4 AND added = 1.5",
    "i4 / (i2 + 1) % 3 = 1 OR i4::int2 - b::int = 2",
    "d + 3 < ts OR ts::date - d = -7",
    "d <= date '2024-04-01' - interval '90 min'",
    "tz < now() - interval '1 day' AND d < current_date AND id < current_setting('app.limit_id')::int",
    "ts < timestamptz '2024-04-01 12:00+00' AND timestamptz '2024-03-20 03:00+00' < d",
    "tz >= date '2024-03-02' AND timestamp '2024-04-10' > tz",
    "c = 'ab ' AND v <> 'ab' OR c = s AND c > 'ab'",
    "s < 'b' AND v >= 'a' COLLATE \"C\"",
    "s LIKE '_\\_%' OR v LIKE '%!%' ESCAPE '!' OR c NOT LIKE '%   '",
    "c IN ('ab  ', 'z%') AND v NOT IN ('ab', 'x')",
    "i2 = ANY ('{{1,5000000000},{3,NULL}}'::int8[]) OR f4 = ANY ('{0.5,0.1}'::float8[])",
    "(i2 NOT IN (1, NULL)) IS UNKNOWN AND i4 <> ALL ('{}')",
    "u > md5('2')::uuid AND j IS NOT NULL",
    "b IS NOT TRUE AND (i2 > 2) IS NOT FALSE OR (i4 > 0) IS FALSE AND b IS TRUE",
    "CASE i2 WHEN 1 THEN b WHEN CASE c WHEN 'ab' THEN 2 END THEN true ELSE id < 50 END",
    "CASE WHEN i2 <> 0 THEN 10 / i2 END > 2 OR coalesce(10 / nullif(i2, 0), i4, -1) < 0",
    "price > (SELECT 100.5) AND (SELECT true)",
];

/// The evaluator must leave these to the executor, or at least the pages on which they matter.
const DELICATE_CONDITIONS: &[&str] = &[
    "s = 'ab' COLLATE folded",
    "s LIKE 'a%' COLLATE folded",
    "s < 'aC' COLLATE \"und-x-icu\"",
    "ts <= timestamptz '2024-03-10 07:00+00'",
    "ts < tz OR tz < date 'infinity'",
    "price < 'NaN'",
    "s LIKE 'none\\'",
    "i4::oid > 5",
    "t IS NOT NULL AND ctid < '(3,1)'",
    "CASE WHEN id < 0 THEN id = (SELECT id FROM t) ELSE true END",
    "CASE WHEN id < 0 THEN id = current_setting('app.absent')::int ELSE true END",
    "(SELECT false)",
];

const EVALUATED_QUERIES: &[&str] = &[
    "SELECT i2, count(*), count(j), count(i4 + 1), sum(odd), avg(odd) FROM t GROUP BY i2 ORDER BY i2 DESC",
    "SELECT count(*), sum(price), avg(i4), min(s) FROM t WHERE id < 0",
    "SELECT b, c, u, added FROM t GROUP BY 1, 2, 3, 4",
    "SELECT f4, f8, price, i8, d, tz, v FROM t GROUP BY 1, 2, 3, 4, 5, 6, 7",
    "SELECT id % 10 + 1, grouping(id % 10), 7 FROM t GROUP BY id % 10, 3 HAVING sum(price) > id % 10 * 90000",
    "SELECT i2, i2, sum(odd) FROM t WHERE i2 = 3 AND now() > '2000-01-01' GROUP BY 1, 2",
    "SELECT i2, sum(odd) FROM t WHERE i2 = 99 GROUP BY i2",
    "SELECT id % 7, b, sum(odd) FROM t WHERE i2 = id % 7 GROUP BY i2, 1, b ORDER BY b DESC, 1",
    "SELECT b, rank() OVER (ORDER BY sum(odd)) FROM t WHERE i2 = 2 GROUP BY i2, b ORDER BY b",
    "SELECT k, sum(x) FROM p WHERE k = 1 GROUP BY k",
    "SELECT id % 3, sum(odd) FROM t WHERE now() > '2000-01-01' GROUP BY 1",
    "SELECT sum(10 / i2) FILTER (WHERE i2 <> 0), count(*) FILTER (WHERE b), avg(f4) FILTER (WHERE id < 0) FROM t",
    "SELECT bool_and(b), bool_or(b), every(i2 < 9) FROM t GROUP BY id % 6",
    "SELECT count(*) FROM t GROUP BY s COLLATE folded",
    "SELECT min(c) FROM t WHERE c <> 'AB'",
    "SELECT rank() OVER (ORDER BY sum(i4)), generate_series(1, i2), (SELECT max(t.id) + i2) FROM t GROUP BY i2",
    "SELECT * FROM (VALUES (1), (NULL), (3)) o (k), LATERAL (SELECT b, sum(odd * k) FROM t WHERE i2 > k GROUP BY b) i",
    "SELECT * FROM generate_series(1, 3) k, LATERAL (SELECT b, sum(odd * k) FROM t GROUP BY b) i",
    "SELECT (SELECT sum(odd) FROM t WHERE i2 = (SELECT k + 1)) FROM generate_series(1, 3) k",
    "SELECT k, sum(x), count(*) FROM p GROUP BY k",
    "SELECT id, sum(x) FROM p WHERE id < 1100 GROUP BY id ORDER BY id",
    "SELECT k + 1, sum(x) FROM p WHERE x IN (5, 2000, 2001, 2002) GROUP BY 1",
    "SELECT k, sum(x) FROM p WHERE id < 500 AND (SELECT true) GROUP BY k",
    "SELECT (SELECT sum(x) FROM p WHERE id < n) FROM unnest(ARRAY[10, -1, 2000]) n",
    "SELECT id % 4, avg(odd) FROM parent GROUP BY 1",
    "SELECT count(DISTINCT i2), count(DISTINCT s) FILTER (WHERE b), sum(odd), count(DISTINCT price) + count(i2) FROM t",
    "SELECT count(DISTINCT i2), sum(odd) FROM t WHERE id < 0",
    "SELECT c, count(DISTINCT u), avg(odd), min(s) FROM t GROUP BY c HAVING count(DISTINCT i4) > 300 ORDER BY 2, 1",
    "SELECT i2, count(DISTINCT i2), count(DISTINCT d) FROM t WHERE odd > 5 GROUP BY i2",
    "SELECT k, count(DISTINCT id % 900), sum(x) FROM p GROUP BY k",
    "SELECT * FROM generate_series(1, 3) k, LATERAL (SELECT b, count(DISTINCT i4 / k), sum(odd) FROM t GROUP BY b) i",
    "SELECT id / 2, sum(x) FROM many GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 50",
    "SELECT e.s, date_trunc('day', t.tz), sum(t.odd), count(*) FROM t JOIN child e ON e.id = t.i2 WHERE e.id < 6 GROUP BY 1, 2",
    "SELECT k, n, avg(x) FROM p LEFT JOIN (VALUES (1, 1), (1, 2), (2, 2)) v (k, n) USING (k) GROUP BY 1, 2",
    "SELECT b, sum(odd) FROM t WHERE i2 IN (SELECT id FROM ONLY parent WHERE id < 4) GROUP BY b",
    "SELECT count(*), sum(x * key) FROM (SELECT id % 30000 AS key, sum(x) AS x FROM many GROUP BY 1) groups",
];

/// All rows that fail in a query give the same message, because parallel workers may reach any of them first.
const FAILING_QUERIES: &[&str] = &[
    "SELECT sum(10 / i2) FROM t",
    "SELECT count(i8 * 2) FROM t",
    "SELECT count(DISTINCT 10 / i2) FROM t",
    "SELECT i4, 1 / (count(*) - 1) FROM t GROUP BY i4 ORDER BY count(*) DESC LIMIT 1",
    "SELECT 1 / (id - 2000) FROM t ORDER BY id LIMIT 1",
    "SELECT sum((j ->> 'absent')::int), sum(s::int) FILTER (WHERE s = 'AB') FROM t",
    "SELECT avg(f8 * 1e160) FROM t",
    "SELECT count(*) FROM t GROUP BY (i4 * 20)::int2",
    "SELECT count(*) FROM t WHERE id = (SELECT id FROM t)",
    "SELECT count(*) FROM t WHERE s LIKE 'a\\'",
    "SELECT sum(CASE WHEN id = 2999 THEN current_setting('app.absent')::int END) FROM t",
];

#[test]
fn aggregates_give_the_answers_of_the_executor() -> Result<()> {
    if skip_without_icu() {
        return Ok(());
    }
    let (_cluster, session) = start("query-aggregates")?;
    check_choice_by_cost(&session)?;
    force(&session, "local")?;
    check_conditions(&session)?;
    check_queries(&session)?;
    check_parameters(&session)?;
    check_reasons(&session)?;
    check_newer_features(&session)?;
    check_row_security(&session)
}

#[test]
#[ignore = "takes minutes"]
fn aggregates_give_the_same_answers_with_every_plan() -> Result<()> {
    if skip_without_icu() {
        return Ok(());
    }
    let (_cluster, session) = start("query-aggregate-plans")?;
    let variants = [
        "work_mem = '64kB'",
        "enable_hashagg = off",
        "enable_partitionwise_aggregate = on",
        "enable_parallel_append = off",
        "parallel_leader_participation = off",
        "max_parallel_workers = 0",
        parallel_mode(),
    ];
    for (location, workers) in [("local", "SELECT"), ("storage", "SELECT"), ("local", CHEAP_WORKERS)] {
        force(&session, location)?;
        session.sql(workers)?;
        check_conditions(&session)?;
        for variant in variants {
            session.sql(&format!("BEGIN; SET LOCAL {variant}"))?;
            check_queries(&session)?;
            session.sql("ROLLBACK")?;
        }
    }
    Ok(())
}

fn start(name: &str) -> Result<(Cluster, Session)> {
    let cluster = Cluster::up_without_reader(name, &[])?;
    let session = Session::open(cluster.url())?;
    session.sql(TABLES)?;
    Ok((cluster, session))
}

/// Compares the answers, and requires that the evaluator has aggregated pages.
fn check_evaluated(session: &Session, query: &str) -> Result<Pages> {
    let order = if query.contains(" ORDER BY") {
        Order::Exact
    } else {
        Order::Any
    };
    same_rows(session, query, order)?;
    let plan = session.sql(&format!("EXPLAIN (VERBOSE, SETTINGS) {query}"))?;
    let pages = Pages::of(session, query)?;
    assert!(
        0 < pages.aggregate_scans && 0 < pages.local + pages.in_storage,
        "{query}\n{plan}\n{pages:?}"
    );
    Ok(pages)
}

fn check_conditions(session: &Session) -> Result<()> {
    let query = |condition: &str| format!("SELECT count(*), sum(id) FROM t WHERE {condition}");
    for condition in EVALUATED_CONDITIONS {
        check_evaluated(session, &query(condition))?;
    }
    let doubling = format!("{}i4{} > 0", "nullif(coalesce(".repeat(40), ", id), 5)".repeat(40));
    for condition in DELICATE_CONDITIONS.iter().chain([&doubling.as_str()]) {
        same_answer(session, &query(condition), Order::Any)?;
    }
    same_answer(session, "SELECT sum(id + (SELECT id FROM t)) FROM empty", Order::Any).map(drop)
}

fn check_queries(session: &Session) -> Result<()> {
    let sums =
        ["i2", "i4", "i8", "f4", "f8", "price", "free"].map(|x| format!("sum({x}), avg({x}), min({x}), max({x})"));
    let extremes = ["d", "ts", "tz", "s", "v", "c"].map(|x| format!("min({x}), max({x})"));
    for grouping in ["", "GROUP BY i2"] {
        let query = format!(
            "SELECT {}, {}, sum(odd) FROM t {grouping}",
            sums.join(", "),
            extremes.join(", ")
        );
        assert!(0 < check_evaluated(session, &query)?.handed_back);
    }
    for query in EVALUATED_QUERIES {
        check_evaluated(session, query)?;
    }
    for query in FAILING_QUERIES {
        assert!(
            matches!(same_answer(session, query, Order::Any)?, Answer::Error(..)),
            "{query}"
        );
    }
    for others in [
        "avg(f8), round(variance(f8))",
        "sum(DISTINCT i2)",
        "count(DISTINCT free)",
        "min(s COLLATE \"und-x-icu\")",
    ] {
        assert_eq!(
            Pages::of(session, &format!("SELECT {others} FROM t"))?.aggregate_scans,
            0,
            "{others}"
        );
    }
    Ok(())
}

fn check_parameters(session: &Session) -> Result<()> {
    session.sql(
        "SET plan_cache_mode = force_generic_plan;
         PREPARE filtered (varchar[], text, numeric) AS SELECT sum(price * $3) FROM t WHERE v = ANY ($1) OR s LIKE $2 || '%';
         PREPARE pruned (int) AS SELECT k, sum(x) FROM p WHERE id < $1 GROUP BY k;
         CREATE FUNCTION total(divisor int) RETURNS bigint LANGUAGE plpgsql AS
           'BEGIN RETURN (SELECT sum(CASE WHEN id < divisor THEN 1000 / divisor ELSE 1 END) FROM t); END'",
    )?;
    for arguments in ["'{ab,AB}', 'z', 1.5", "NULL, NULL, 1", "'{}', '', NULL"] {
        assert_eq!(
            check_evaluated(session, &format!("EXECUTE filtered ({arguments})"))?.handed_back,
            0
        );
    }
    assert_eq!(
        same_rows(session, "EXECUTE filtered ('{ab}', '', 'NaN')", Order::Any)?,
        ["NaN"]
    );
    assert_eq!(check_evaluated(session, "EXECUTE pruned (5000)")?.aggregate_scans, 3);
    assert_eq!(check_evaluated(session, "EXECUTE pruned (500)")?.aggregate_scans, 1);
    assert_eq!(Pages::of(session, "EXECUTE pruned (-1)")?.aggregate_scans, 0);
    let totals = same_rows(session, "SELECT total(n) FROM unnest(ARRAY[2, 0, 5]) n", Order::Exact)?;
    assert_eq!(totals, ["3499", "3000", "3796"]);
    Ok(())
}

fn check_reasons(session: &Session) -> Result<()> {
    for (query, reason) in [
        (
            "SELECT stddev(i4) FROM t",
            "aggregation of t: the function stddev(integer) is not supported",
        ),
        (
            "SELECT count(*) FROM t GROUP BY j",
            "aggregation of t: the type jsonb is not supported",
        ),
        (
            "SELECT count(*) FROM p GROUP BY ROLLUP (k)",
            "aggregation of p: grouping sets are not supported",
        ),
        (
            "SELECT id FROM t WHERE b AND s ~ 'a'",
            "a condition on t: the function textregexeq(text,text) is not supported",
        ),
        (
            "SELECT id FROM t ORDER BY s COLLATE folded LIMIT 1",
            "limit on t: the collation \"folded\" does not compare bytes",
        ),
        (
            "SELECT id FROM t WHERE b FOR SHARE",
            "scan of t: the statement locks or changes rows, or is a cursor",
        ),
        (
            "SELECT sum(i4 * i4) FROM t JOIN ONLY parent USING (id)",
            "aggregation of t: the argument of an aggregate could fail for rows that the join removes",
        ),
    ] {
        let plan = session.sql(&format!("EXPLAIN {query}"))?;
        assert!(plan.contains(&format!("\nParallel Query Not Used: {reason}")), "{plan}");
        let plans: Value = serde_json::from_str(&session.sql(&format!("EXPLAIN (ANALYZE, FORMAT JSON) {query}"))?)?;
        assert_eq!(plans[0]["Parallel Query Not Used"][0], reason);
    }
    assert!(!session.sql("EXPLAIN SELECT sum(i4) FROM t")?.contains("Not Used"));
    Ok(())
}

fn check_newer_features(session: &Session) -> Result<()> {
    if Major::V17 <= postgresql_major() {
        check_evaluated(
            session,
            "SELECT max(s COLLATE pg_c_utf8) FROM t WHERE v > 'a' COLLATE ucs_basic",
        )?;
        check_evaluated(session, "SELECT count(*) FROM t WHERE tz < now() + interval 'infinity'")?;
    }
    if Major::V18 <= postgresql_major() {
        session.sql(
            "CREATE TABLE computed (id int, twice int GENERATED ALWAYS AS (2 * id) VIRTUAL NOT NULL, odd numeric);
             INSERT INTO computed (id, odd) SELECT id, odd FROM t",
        )?;
        check_evaluated(
            session,
            "SELECT twice % 3, count(twice), sum(odd) FROM computed WHERE twice > 9 GROUP BY 1",
        )?;
        same_rows(
            session,
            "SELECT computed, * FROM computed WHERE twice < 900",
            Order::Exact,
        )?;
    }
    Ok(())
}

fn check_row_security(session: &Session) -> Result<()> {
    session.sql(
        "BEGIN; CREATE ROLE tenant; GRANT SELECT ON t TO tenant; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
         CREATE POLICY own ON t USING (i2 <> 0 AND id < current_setting('app.limit_id')::int); SET LOCAL ROLE tenant",
    )?;
    assert_eq!(
        check_evaluated(session, "SELECT count(*), max(id) FROM t WHERE 10 / i2 > 1")?.handed_back,
        0
    );
    session.sql("ROLLBACK").map(drop)
}

fn check_choice_by_cost(session: &Session) -> Result<()> {
    let scans_count = |query| Pages::of(session, query).map(|pages| pages.aggregate_scans);
    let few_groups = "SELECT id % 10, sum(x), avg(x) FROM many GROUP BY 1";
    assert_eq!(scans_count(few_groups)?, 0, "the table is small");
    session.sql("BEGIN; SET LOCAL borealis.parallel_query_min_table_size = 1; SET LOCAL jit_above_cost = 100")?;
    check_evaluated(session, few_groups)?;
    let wide = session.sql("EXPLAIN SELECT count(*) FROM many GROUP BY id % 2 HAVING sum(x) > 0")?;
    assert!(!wide.contains("Not Used"), "{wide}");
    assert!(!session.sql(&format!("EXPLAIN ANALYZE {few_groups}"))?.contains("JIT"));
    session.sql("SET LOCAL jit = off")?;
    assert_eq!(
        check_evaluated(session, "SELECT id, sum(x) FROM many GROUP BY id")?.merges,
        1
    );
    assert_eq!(
        scans_count("SELECT x, sum(id) FROM many GROUP BY x")?,
        0,
        "equal keys can differ, and each row is a group"
    );
    assert_eq!(
        scans_count("SELECT count(*) FROM p2b WHERE x = 2000")?,
        0,
        "the index is better"
    );
    session.sql(CHEAP_WORKERS)?;
    assert_eq!(check_evaluated(session, few_groups)?.parallel_scans, 1);
    session.sql("SET max_parallel_workers_per_gather = 0")?;
    assert_eq!(
        scans_count("SELECT sum(f8) FROM t")?,
        0,
        "floats must be added in order"
    );
    session.sql("ROLLBACK").map(drop)
}
