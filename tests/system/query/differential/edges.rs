//! Each operator on each pair of edge values.
//!
//! A query selects one pair, because any other row that fails would hand the page back and hide a missed error.

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::Session;
use test_support::{scaled, seed};

use super::types::{TYPES, Type};
use crate::query::answers::{Order, force, same_rows};

/// Evaluates `outputs` for each pair, with `$2` as a constant for `b`.
const FUNCTION: &str = "CREATE OR REPLACE FUNCTION outcomes(outputs text) RETURNS SETOF text LANGUAGE plpgsql AS $$
    DECLARE pair record; result record;
    BEGIN FOR pair IN SELECT * FROM pairs LOOP
      BEGIN
        EXECUTE format('SELECT %s FROM pairs WHERE id = $1 GROUP BY %s', outputs,
          CASE WHEN outputs ~ '^(min|sum)' THEN '()' ELSE outputs END)
          INTO STRICT result USING pair.id, pair.b;
        RETURN NEXT format('%s: %s', pair, result);
      EXCEPTION WHEN data_exception THEN RETURN NEXT format('%s: %s', pair, SQLERRM);
      END;
    END LOOP; END $$";

const COMPARISONS: [&str; 3] = [
    "a < b, a <= b, a = b, a <> b, a >= b, a > b",
    "a < $2, a <= $2, a = $2, a <> $2, $2 <= a, $2 < a",
    "a = ANY (ARRAY[$2]), a <> ALL (ARRAY[$2, NULL])",
];

/// Types that can be compared with each other, and their other operations.
const FAMILIES: [(&[&str], &[&str]); 7] = [
    (
        &["int2", "int4", "int8"],
        &[
            "a + b",
            "a - b",
            "a * b",
            "a / b",
            "a % b",
            "-a",
            "a::int2",
            "a::float4, a::float8, a::numeric",
            "sum(a), avg(a)",
        ],
    ),
    (
        &["float4", "float8"],
        &["a + b", "a - b", "a * b", "a / b", "-a", "sum(a), avg(a), max(b)"],
    ),
    (
        &["numeric"],
        &["a + b", "a - $2", "a * b", "-a", "sum(a), avg(a), max(b)"],
    ),
    (
        &["date", "timestamp", "timestamptz"],
        &[
            "a::date - b::date",
            "a::date + 1",
            "a::date - 1",
            "a::timestamp",
            "a::timestamptz",
            "date_trunc(''week'', a)",
            "extract(year FROM a), extract(epoch FROM a)",
            "date_part(''dow'', a)",
            "date_bin(''5 h'', a::timestamp, $2::timestamp)",
            "min(a), max(b)",
        ],
    ),
    (
        &["text", "bpchar"],
        &[
            "a LIKE $2",
            "a::text, b",
            "min(a), max(b)",
            "length(a), octet_length(a), strpos(a, $2), starts_with(a, $2), split_part(a, $2, 2)",
            "upper(a), btrim(a), right(a, 2)",
        ],
    ),
    (&["mood"], &["a::text, b"]),
    (&["uuid"], &["a, b"]),
];

/// The short form takes one pair of types from each family.
pub fn check(session: &Session) -> Result<()> {
    let mut random = Random::new(seed());
    force(session, "local")?;
    // Floats are summed only where workers are allowed.
    session.sql("SET max_parallel_workers_per_gather = 1; SET timezone = 'Pacific/Auckland'")?;
    for (bases, operations) in FAMILIES {
        let types = TYPES.iter().filter(|of| bases.contains(&of.base));
        let mut pairs: Vec<_> = types.clone().flat_map(|a| types.clone().map(move |b| (a, b))).collect();
        random.shuffle(&mut pairs);
        pairs.truncate(scaled(1, usize::MAX));
        for (a, b) in pairs {
            compare(session, a, b, operations).with_context(|| format!("a is {}, b is {}", a.declared, b.declared))?;
        }
    }
    Ok(())
}

fn compare(session: &Session, a: &Type, b: &Type, operations: &[&str]) -> Result<()> {
    let [a, b] = [a, b].map(|of| of.samples().join("), ("));
    // Replacing the function discards its plans, which know the types of the previous pairs.
    session.sql(&format!(
        "DROP TABLE IF EXISTS pairs; {FUNCTION};
         CREATE TABLE pairs AS SELECT row_number() OVER () AS id, * FROM (VALUES ({a})) a (a), (VALUES ({b})) b (b)"
    ))?;
    let evaluated_pages = || session.sql("SELECT borealis_counters()::json -> 'parallel_query_local_pages'");
    let before = evaluated_pages()?;
    for outputs in COMPARISONS.iter().chain(operations) {
        same_rows(session, &format!("SELECT outcomes('{outputs}')"), Order::Exact)?;
    }
    ensure!(evaluated_pages()? != before);
    Ok(())
}
