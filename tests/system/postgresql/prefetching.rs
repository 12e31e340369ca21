//! Prefetching: cold scans seldom wait, read little in vain, and give stock's answers.

use anyhow::{Context, Result, ensure};
use harness::{Cluster, STOCK_SCANS, Session};
use serde_json::Value;
use stock_postgresql::{Scratch, Server};

/// `k` is a permutation, so the rows of a range are scattered. There are about 3,000 pages.
const ROWS: &str = "
CREATE TABLE items (id int PRIMARY KEY, k int, word text, n int DEFAULT 0) WITH (autovacuum_enabled = off);
INSERT INTO items SELECT i, i::bigint * 7919 % 30011, repeat(md5(i::text), 22) FROM generate_series(1, 30010) i;
CREATE INDEX ON items (k);
CREATE TABLE words (word text) WITH (autovacuum_enabled = off);
CREATE INDEX ON words (word) WITH (deduplicate_items = off);
INSERT INTO words SELECT md5(i::text) || repeat('x', 100) FROM generate_series(1, 30000) i;
CREATE TABLE documents (body text) WITH (autovacuum_enabled = off);
ALTER TABLE documents ALTER body SET STORAGE EXTERNAL;
INSERT INTO documents SELECT repeat('x', 1000000);
";
/// An evicted page stays in the overlay unless its WAL is durable. What is there already goes with the writer.
const COMMIT: &str = "COMMENT ON SCHEMA public IS ''; COMMENT ON SCHEMA public IS 'durable'";
const NO_WARM_START: &str = "borealis.warm_start=off";
const INDEX_SCANS: &str = "SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off; SET jit = off;
    SET enable_hashjoin = off; SET enable_mergejoin = off; SET max_parallel_workers_per_gather = 0";
const BITMAP_SCANS: &str = "SET enable_bitmapscan = on; SET enable_indexscan = off";

/// The pages that a statement has read from storage nodes with empty caches, and how often it has waited for them.
fn cost(cluster: &Cluster, session: &Session, statement: &str) -> Result<(u64, u64)> {
    let read = || -> Result<(u64, u64)> {
        let counters: Value = serde_json::from_str(&session.sql("SELECT borealis_counters()")?)?;
        let pages = cluster.writer()?["pages_read"].as_u64().context("the pages")?;
        Ok((pages, counters["page_requests"].as_u64().context("the requests")?))
    };
    // The catalogs are read first.
    if statement.starts_with("SELECT") {
        session.sql(&format!("EXPLAIN {statement}"))?;
    }
    session.sql(COMMIT)?;
    session.sql("SELECT borealis_evict_all()")?;
    let before = read()?;
    session.sql(statement)?;
    let after = read()?;
    Ok((after.0 - before.0, after.1 - before.1))
}

#[test]
fn cold_scans_wait_once_for_several_pages_and_short_ones_read_nothing_in_vain() -> Result<()> {
    let cluster = Cluster::up_without_reader("prefetch-counts", &[STOCK_SCANS, NO_WARM_START])?;
    cluster.script(&format!("{ROWS} VACUUM (FREEZE, ANALYZE); {COMMIT}"))?;
    cluster.kill_writer()?;
    let session = Session::open(cluster.url())?;
    session.sql(INDEX_SCANS)?;
    let mut wrong = Vec::new();
    let mut check = |statement: &str, pages_max: u64| -> Result<()> {
        let (pages, waits) = cost(&cluster, &session, statement)?;
        println!("{pages} pages and {waits} waits: {statement:.100}");
        if pages_max < pages || (20 < pages_max && pages < 4 * waits) {
            wrong.push(format!("{pages} pages and {waits} waits: {statement}"));
        }
        Ok(())
    };
    // Planning reads the metapages of both indexes, and the ends of one.
    check("SELECT word FROM items WHERE id = 500", 5)?;
    check("SELECT word FROM items WHERE 15000 <= k ORDER BY k LIMIT 1", 5)?;
    check("SELECT word FROM items WHERE 16000 <= k ORDER BY k LIMIT 100", 107)?;
    check("SELECT word FROM items WHERE k <= 14000 ORDER BY k DESC LIMIT 100", 107)?;
    check("SELECT sum(n) FROM items WHERE k BETWEEN 1000 AND 1999", 1010)?;
    for order in ["", "DESC"] {
        check(
            &format!("SELECT count(word) FROM (SELECT word FROM words ORDER BY word {order} OFFSET 0) ordered"),
            900,
        )?;
    }
    let keys = Vec::from_iter((1..=120).map(|number| (number * 239).to_string())).join(", ");
    check(&format!("SELECT sum(n) FROM items WHERE id IN ({keys})"), 215)?;
    check(
        &format!("SELECT sum(n) FROM unnest(ARRAY[{keys}]) key JOIN items ON k = key"),
        215,
    )?;
    let join = "SELECT b.word FROM items a JOIN items b ON b.id = a.k WHERE 20000 <= a.id ORDER BY a.id LIMIT 200";
    check(join, 380)?;
    check("SELECT md5(body) FROM documents", 140)?;
    session.sql(BITMAP_SCANS)?;
    check("SELECT sum(n) FROM items WHERE k BETWEEN 3000 AND 3199", 260)?;
    check("SELECT sum(length(word)) FROM words WHERE word < '8'", 1100)?;
    session.sql("BEGIN; DELETE FROM items WHERE id % 400 = 0; ROLLBACK")?;
    check("VACUUM items", 140)?;
    session.sql("SET default_statistics_target = 1")?;
    check("ANALYZE items", 500)?;
    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

/// Columns of several types and orders, with duplicates, NULLs, dead entries, and keys that are stored out of line.
const VARIED: &str = "
CREATE TYPE mood AS ENUM ('a', 'b', 'c');
CREATE SEQUENCE calls;
CREATE TABLE a (id int PRIMARY KEY, k bigint, s smallint, t varchar, m mood, r numeric, pad text) WITH (autovacuum_enabled = off);
INSERT INTO a SELECT i, nullif(i * 7919 % 5003, 7), i * 31 % 997, md5((i % 3001)::text), (enum_range(NULL::mood))[1 + i % 3],
    i * 13 % 4001, repeat('x', 300) FROM generate_series(1, 12000) i;
CREATE INDEX ON a (k DESC NULLS LAST);
CREATE INDEX ON a (m, s DESC, id);
CREATE INDEX ON a (t);
CREATE INDEX ON a (r) INCLUDE (s);
CREATE TABLE b (id int, k int, t text) WITH (autovacuum_enabled = off);
ALTER TABLE b ALTER t SET STORAGE EXTERNAL;
INSERT INTO b SELECT i, nullif(i * 101 % 6000, 0), repeat(md5(i::text), CASE WHEN i % 50 = 0 THEN 100 ELSE 1 END) FROM generate_series(1, 3000) i;
CREATE INDEX ON b (id);
ALTER TABLE b ADD later int DEFAULT 77;
VACUUM ANALYZE;
UPDATE a SET k = k + 1 WHERE id % 7 = 0;
DELETE FROM a WHERE id % 11 = 0 OR k BETWEEN 2000 AND 2600;
";

/// In these, `$X` is a key, `$N` a number of rows, `$L` a list of keys, and `$D` a direction.
const STATEMENTS: &[&str] = &[
    "SELECT k, sum(id) FROM a WHERE $X <= k GROUP BY k ORDER BY k $D LIMIT $N",
    "SELECT sum(id), count(*) FROM a WHERE k BETWEEN $X AND $X + 10 * $N OR s = $N",
    "SELECT r, sum(s) FROM a WHERE r < $X GROUP BY r ORDER BY r $D OFFSET $N LIMIT $N",
    "SELECT k, sum(id) FROM a WHERE k = ANY (ARRAY[$L, NULL]::int[]) GROUP BY k ORDER BY k $D",
    "SELECT id, k FROM a WHERE m = 'b' AND s IN ($L) ORDER BY s $D, id LIMIT $N",
    "SELECT sum(id) FROM a WHERE m IN ('a', 'c') AND s IN ($L)",
    "SELECT sum(id) FROM a WHERE s IN ($L)",
    "SELECT sum(id) FROM a WHERE t = ANY (ARRAY(SELECT md5(key::text) FROM unnest(ARRAY[$L]) key))",
    "SELECT sum(a.id), sum(b.later), count(*) FROM b LEFT JOIN a ON a.k = b.k WHERE b.id < $X",
    "SELECT sum(a.id), sum(length(b.t)) FROM b JOIN a ON a.t = b.t WHERE b.id < 5 * $N",
    "SELECT b.id, b.ctid, a.r, c.s FROM b JOIN a ON a.id = b.k JOIN a c ON c.id = a.k WHERE $N < b.id ORDER BY b.id $D LIMIT $N",
    "SELECT sum(id) FROM b WHERE id < 3 * $N AND NOT EXISTS (SELECT FROM a WHERE m = 'c' AND s = b.k)",
    "SELECT sum(a.s) FROM (SELECT DISTINCT k FROM b WHERE id < 4 * $N) keys JOIN a ON a.id = keys.k",
    "SELECT key, x.* FROM unnest(ARRAY[$L]) key, LATERAL (SELECT b.id, a.s FROM b JOIN a ON a.id = b.k WHERE key < b.id \
         ORDER BY b.id LIMIT 1 + key % 9) x ORDER BY 1, 2",
    // The outer plan would fail, or count too far, if it ran beyond the limit.
    "SELECT b.id, a.s FROM b LEFT JOIN a ON a.id = b.k WHERE 0 <= 1 / (b.id - $N - 1) + 1 ORDER BY b.id LIMIT $N",
    "SELECT b.id, a.s FROM b LEFT JOIN a ON a.id = b.k WHERE 0 <= 1 / (b.id - $N) + 1 ORDER BY b.id LIMIT $N",
    "SELECT b.id, a.s FROM (SELECT * FROM b WHERE 0 < nextval('calls') ORDER BY id) b LEFT JOIN a ON a.id = b.k ORDER BY b.id LIMIT 9; \
         SELECT nextval('calls')",
    "BEGIN; DECLARE c SCROLL CURSOR FOR SELECT id FROM a WHERE $X < id ORDER BY id $D; MOVE $N IN c; FETCH BACKWARD 9 IN c; FETCH $N IN c; END",
    "BEGIN; DECLARE c CURSOR FOR SELECT b.id, a.s FROM b JOIN a ON a.id = b.k ORDER BY b.id; FETCH 9 IN c; \
         UPDATE a SET s = s + 1 WHERE id IN ($L); FETCH $N IN c; END",
    "WITH changed AS (UPDATE a SET r = r + 1 FROM b WHERE a.id = b.k AND b.id BETWEEN $N AND 2 * $N RETURNING r) SELECT sum(r) FROM changed",
];

fn fill_in(template: &str, below: &mut impl FnMut(u64) -> u64) -> String {
    let list = Vec::from_iter((0..=below(80)).map(|_| below(1500).to_string())).join(", ");
    let statement = template.replace("$X", &below(5000).to_string()).replace("$L", &list);
    let statement = statement.replace("$N", &(1 + below(150)).to_string());
    statement.replace("$D", ["ASC", "DESC"][below(2) as usize])
}

#[test]
fn cold_scans_and_joins_give_the_answers_of_stock() -> Result<()> {
    let scratch = Scratch::new("prefetch");
    let stock = Server::initdb(scratch.path("data"), &[], "fsync = off");
    stock.start();
    let cluster = Cluster::up_without_reader(
        "prefetch-answers",
        &[
            "shared_buffers=1MB",
            "borealis.cache_size=64MB",
            STOCK_SCANS,
            NO_WARM_START,
        ],
    )?;
    let theirs = Session::open(&format!("host={} user=postgres", stock.data().display()))?;
    for statement in VARIED.split_inclusive(';') {
        theirs.sql(statement)?;
    }
    cluster.script(VARIED)?;
    cluster.kill_writer()?;
    cluster.borealis(&["reader", "add"])?;
    let ours = Session::open(cluster.url())?;
    let mut state = 0x5EED_u64;
    let mut below = |limit: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % limit
    };
    let answer = |session: &Session, statement: &str| session.sql(statement).map_err(|error| format!("{error:#}"));
    for round in 0..6 {
        let plans = format!(
            "RESET enable_indexscan; {INDEX_SCANS}; {}",
            if round % 3 == 2 { BITMAP_SCANS } else { "" }
        );
        [&theirs, &ours]
            .iter()
            .try_for_each(|session| session.sql(&plans).map(drop))?;
        for template in STATEMENTS {
            let statement = fill_in(template, &mut below);
            ours.sql("SELECT borealis_evict_all()")?;
            let (found, expected) = (answer(&ours, &statement), answer(&theirs, &statement));
            ensure!(
                found == expected,
                "{statement}\nBorealis: {found:?}\nstock: {expected:?}"
            );
            ensure!(
                found
                    .as_ref()
                    .err()
                    .is_none_or(|error| error.contains("division by zero")),
                "{found:?}"
            );
        }
        // The reader has cached little, and what it has prefetched in vain is outdated by the next round.
        let reader = cluster.caught_up(&cluster.readers()?[0])?;
        reader.sql(&plans)?;
        for template in &STATEMENTS[round..][..6] {
            let statement = fill_in(template, &mut below);
            ensure!(
                reader.sql(&statement)? == theirs.sql(&statement)?,
                "on the reader: {statement}"
            );
        }
    }
    let counters: Value = serde_json::from_str(&ours.sql("SELECT borealis_counters()")?)?;
    let [pages, requests] = ["pages_read_from_volume", "page_requests"].map(|name| counters[name].as_u64());
    ensure!(
        requests.map(|count| 2 * count) < pages,
        "little was prefetched: {counters}"
    );
    stock.stop();
    Ok(())
}
