//! Compares statements with and without batching: their results, and the inputs that they send.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use chaos::random::Random;
use harness::wire::{Wire, query};
use harness::{Cluster, SOON};
use test_support::{scaled, seed};

use super::fixture::Fixture;
use crate::query::server::parallel_mode;

/// Each turns the query `$` with the columns `a` and `b` into another such query. Each `#` becomes a small number, and each `@` a
/// number that tells this call's inputs from those of the others.
const LAYERS: &[&str] = &[
    "SELECT a, m(a + @) % 7 b FROM ($) s",
    "SELECT a, m(b + @, # + 1) % 7 b FROM ($) s OFFSET 0",
    "SELECT a, b FROM ($) s WHERE m(a + @) % 3 > 0 AND b <> #",
    "SELECT a, r % 7 b FROM ($) s, m(a + @) r WHERE r % 9 <> #",
    "SELECT a, CASE WHEN m(a + @) % 2 = 0 THEN m(a + @) % 7 END b FROM ($) s",
    "SELECT b a, (sum(m(a + @)) % 7)::int b FROM ($) s GROUP BY s.b",
    "SELECT a, max(b) b FROM ($) s GROUP BY ROLLUP (a) HAVING m(a + count(*) + @) % 4 > 0",
    "SELECT a, b FROM ($) s LIMIT # + # OFFSET #",
    "SELECT a, b FROM ($) s ORDER BY a, b",
    "SELECT a, b FROM ($) s ORDER BY a FETCH FIRST (# + 1) ROWS WITH TIES",
    "SELECT DISTINCT ON (a) a, b FROM ($) s",
    "SELECT a, b FROM ($) s JOIN u ON u.id = a % 5 AND u.n > # * 50 AND m(a + u.n + @) % 5 > 0",
    "SELECT a, b FROM ($) s JOIN t ON t.n = a",
    "SELECT a, b FROM u LEFT JOIN ($) s ON u.id = b",
    "SELECT a, b FROM u FULL JOIN ($) s ON u.id = a",
    "SELECT id a, n b FROM u WHERE id IN (SELECT b FROM ($) s)",
    "SELECT id a, n b FROM u WHERE NOT EXISTS (SELECT FROM ($) s WHERE a = u.id * #)",
    "SELECT a, b FROM u, LATERAL (SELECT a, b FROM ($) s WHERE a > u.id * # LIMIT u.id) x",
    "SELECT a, b FROM ($) s UNION ALL SELECT id, m(id + @) % 7 FROM u",
    "SELECT a, b FROM ($) s EXCEPT SELECT id, g FROM t",
    "SELECT a, generate_series(0, b % 3) b FROM ($) s",
    "SELECT a, b FROM (SELECT a, b, row_number() OVER () r FROM ($) s) x WHERE r < # + 3",
    "WITH c AS MATERIALIZED ($) (TABLE c LIMIT #) UNION ALL (TABLE c LIMIT # + #)",
];
const SOURCES: &[&str] = &[
    "SELECT id a, n b FROM t",
    "SELECT id a, m(id + @) % 7 b FROM t ORDER BY id",
    "SELECT g a, n b FROM t WHERE m(id + @) % 4 > 0",
    "SELECT id a, m(id + @) % 7 b FROM parts",
];
const PLAN_METHODS: [&str; 7] = [
    "hashjoin",
    "mergejoin",
    "nestloop",
    "hashagg",
    "seqscan",
    "sort",
    "material",
];

/// Returns the number of requests with batching and without it.
fn compare(fixture: &Fixture, statements: &str) -> Result<(usize, usize)> {
    let run = |switch| -> Result<_> {
        let begin = "BEGIN; SET jit = off; SELECT setval('results_position_seq', 1)";
        let text = format!("{begin}; SET apg_enable_function_migration = {switch}; {statements}; ROLLBACK");
        let rows = fixture.session.rows(&text, "NULL").context(text)?;
        Ok((rows, fixture.take_inputs()))
    };
    let ((single_rows, single), (batched_rows, batched)) = (run("off")?, run("on")?);
    assert_eq!(batched_rows, single_rows, "{statements}");
    assert_eq!(
        BTreeSet::from_iter(batched.concat()),
        BTreeSet::from_iter(single.concat()),
        "{statements}"
    );
    assert!(single.iter().all(|inputs| inputs.len() == 1), "{statements}");
    Ok((batched.len(), single.len()))
}

fn assert_explained_without_call(fixture: &Fixture, statement: &str) -> Result<()> {
    let sizes = fixture.sizes_of(&format!("EXPLAIN VERBOSE {statement}"));
    assert!(sizes.with_context(|| statement.to_owned())?.is_empty(), "{statement}");
    Ok(())
}

pub fn listed_queries(fixture: &Fixture) -> Result<()> {
    let queries = include_str!("queries.txt").replace("force_parallel_mode = on", parallel_mode());
    let lines = queries.lines().filter(|line| !line.starts_with('#'));
    let mut unexpected = Vec::new();
    for (requests_max, statements) in lines.filter_map(|line| line.split_once(' ')) {
        let (batched, single) = compare(fixture, statements)?;
        let expected = requests_max.parse().map_or(single..=single, |max| 1..=max);
        unexpected
            .extend((!expected.contains(&batched)).then(|| format!("{batched} of {single} requests: {statements}")));
        if !statements.contains(';') {
            assert_explained_without_call(fixture, statements)?;
        }
    }
    assert!(unexpected.is_empty(), "{unexpected:#?}");
    Ok(())
}

pub fn generated_queries(fixture: &Fixture) -> Result<()> {
    let (mut random, mut saved_count) = (Random::new(seed()), 0);
    for _ in 0..scaled(30, 1000) {
        let mut pattern = (*random.pick(SOURCES).context("no source")?).to_owned();
        for _ in 0..=random.below(3) {
            pattern = random.pick(LAYERS).context("no layer")?.replace('$', &pattern);
        }
        if random.percent(50) {
            pattern = format!("SELECT * FROM ({pattern}) s LIMIT # + 1");
        }
        let statement = String::from_iter(pattern.char_indices().map(|(position, character)| match character {
            '#' => random.below(8).to_string(),
            '@' => (position * 1000).to_string(),
            _ => character.to_string(),
        }));
        let disabled = PLAN_METHODS.iter().filter(|_| random.percent(30));
        let settings = String::from_iter(disabled.map(|method| format!("SET enable_{method} = off; ")));
        // Parallel workers return rows in any order, and run ahead of a LIMIT.
        let (batched, single) = compare(
            fixture,
            &format!("SET max_parallel_workers_per_gather = 0; {settings}{statement}"),
        )?;
        assert!(batched <= single, "{settings}{statement}");
        saved_count += single - batched;
        assert_explained_without_call(fixture, &statement)?;
    }
    assert!(0 < saved_count);
    Ok(())
}

pub fn sizes(fixture: &Fixture) -> Result<()> {
    let many = "SET jit = off; SELECT count(m(i)) FROM generate_series(1, 12000) i";
    assert_eq!(fixture.sizes_of(many)?, [100, 1000, 10_000, 900]);
    assert_eq!(fixture.sizes_of("SELECT m(id, 3), m(id + 10, 3) FROM u")?, [3, 3, 2]);
    let wide =
        "SELECT m(i), length(w) FROM (SELECT i, repeat('x', 1500000 + i) w FROM generate_series(1, 7) i OFFSET 0) s";
    assert_eq!(fixture.sizes_of(wide)?, [3, 3, 1]);

    let plan = fixture
        .session
        .sql("EXPLAIN ANALYZE SELECT m(id) FROM t ORDER BY -id LIMIT 3")?;
    assert!(
        plan.contains("Batch Processing: num batches=1 avg/min/max batch size=3.000/"),
        "{plan}"
    );
    assert!(plan.contains("top-N heapsort"), "{plan}");
    let plan = fixture.session.sql(&format!(
        "SET LOCAL {}; EXPLAIN ANALYZE SELECT m(id) FROM t",
        parallel_mode()
    ))?;
    assert!(plan.contains("Gather") && plan.contains("Model Batch"), "{plan}");
    Ok(())
}

/// The policy costs more than the model, so the planner would test it last if it could.
pub fn hidden_rows(fixture: &Fixture) -> Result<()> {
    fixture.session.sql(
        "CREATE FUNCTION is_visible(id int) RETURNS bool LANGUAGE plpgsql STABLE COST 1e6 AS 'BEGIN RETURN id % 3 = 0; END';
         CREATE POLICY own ON t USING (is_visible(id)); ALTER TABLE t ENABLE ROW LEVEL SECURITY;
         CREATE VIEW barrier WITH (security_barrier) AS SELECT * FROM t WHERE is_visible(id); GRANT ALL ON t, barrier TO tenant",
    )?;
    fixture.server.take_requests();
    let visible = Vec::from_iter((3..=30).step_by(3).map(|id| id.to_string()));
    for table in ["t", "barrier"] {
        for statement in [
            "SELECT m(id) FROM $",
            "SELECT id FROM $ WHERE m(id) > 0",
            "SELECT r FROM $, m(id) r",
            "SELECT sum(m(id)) FROM $",
            "UPDATE $ SET n = 0 WHERE m(id) > 0",
        ] {
            let statement = statement.replace('$', table);
            fixture
                .session
                .sql(&format!("BEGIN; SET ROLE tenant; {statement}; ROLLBACK"))?;
            assert_eq!(fixture.take_inputs(), std::slice::from_ref(&visible), "{statement}");
        }
    }
    Ok(())
}

/// PostgreSQL would evaluate each of these stable calls for an estimate.
pub fn planning(fixture: &Fixture) -> Result<()> {
    fixture
        .session
        .sql("PREPARE lookup (int) AS SELECT * FROM t WHERE id = m($1)")?;
    for statement in [
        "SELECT * FROM t WHERE n > m(length(current_user)) LIMIT m(3)",
        "SELECT * FROM t WHERE n = ANY (embed('x'))",
        "SELECT * FROM t WHERE n = m(CASE WHEN now() IS NULL THEN id ELSE 1 END)",
        "SELECT * FROM generate_series(1, m(3)), unnest(embed('x'))",
        "EXECUTE lookup (1)",
    ] {
        assert_explained_without_call(fixture, statement)?;
    }
    Ok(())
}

/// EvalPlanQual evaluates the condition and the new value again for the rows that another transaction has changed.
pub fn concurrent_update(fixture: &Fixture) -> Result<()> {
    let Fixture { cluster, session, .. } = fixture;
    let mut wire = Wire::open(cluster.url())?;
    session.sql("BEGIN; UPDATE u SET n = 7 WHERE id = 1; UPDATE u SET n = -1 WHERE id = 2")?;
    wire.send(&query("UPDATE u SET n = m(n + 1) WHERE m(n) >= 0"))?;
    let is_waiting = |cluster: &Cluster| Ok(cluster.sql("SELECT count(*) FROM pg_locks WHERE NOT granted")? == "1");
    cluster.wait_for("the row lock", SOON, is_waiting)?;
    session.sql("COMMIT")?;
    assert_eq!(wire.answer()?, "C UPDATE 3, Z I");
    assert_eq!(session.sql("SELECT array_agg(n ORDER BY id) FROM u")?, "{1,8,-1,301}");
    Ok(())
}
