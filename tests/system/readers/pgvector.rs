//! An HNSW index of pgvector, whose pages change only through page images and generic WAL records.

use anyhow::{Result, ensure};
use harness::Cluster;

/// The search is approximate, so equal answers need equal graphs.
const NEIGHBORS: &str = "SELECT string_agg(near.id::text, ' ') FROM generate_series(1, 30) AS probe,
    LATERAL (SELECT id FROM items ORDER BY embedding <-> embed(-probe) LIMIT 10) AS near";

fn insert(first: u32, last: u32) -> String {
    format!("INSERT INTO items SELECT id, embed(id) FROM generate_series({first}, {last}) AS id;")
}

/// The writer's answer, after checking that the reader gives the same.
fn neighbors(cluster: &Cluster) -> Result<String> {
    let answer = cluster.sql(NEIGHBORS)?;
    ensure!(answer.split(' ').count() == 300, "neighbors are missing: {answer}");
    let reader = cluster.status_with("an available reader", |status| {
        let mut instances = status["instances"].as_array()?.iter();
        let reader = instances.find(|one| one["role"] == "reader" && one["state"] == "available")?;
        reader["name"].as_str().map(str::to_owned)
    })?;
    assert_eq!(cluster.caught_up(&reader)?.sql(NEIGHBORS)?, answer);
    Ok(answer)
}

#[test]
#[ignore = "needs pgvector, which Debian 12 does not have"]
fn an_hnsw_index_answers_the_same_on_writer_and_reader_after_a_kill() -> Result<()> {
    if !stock_postgresql::folder("--pkglibdir").join("vector.so").exists() {
        test_support::skip("pgvector is not installed for this major version");
        return Ok(());
    }
    // Autovacuum would change the graph between two answers.
    let cluster = Cluster::up(
        "pgvector",
        &["shared_buffers=1MB", "autovacuum=off", "enable_seqscan=off"],
    )?;
    cluster.script(&format!(
        "CREATE EXTENSION vector;
         CREATE FUNCTION embed(id int) RETURNS vector IMMUTABLE
             RETURN ARRAY(SELECT hashint4(id * 16 + axis) / 2e9 FROM generate_series(0, 15) AS axis)::vector;
         CREATE TABLE items (id int PRIMARY KEY, embedding vector(16));
         {}
         CREATE INDEX graph ON items USING hnsw (embedding vector_l2_ops) WITH (m = 8, ef_construction = 16);",
        insert(1, 4000)
    ))?;
    ensure!(cluster.sql(&format!("EXPLAIN {NEIGHBORS}"))?.contains("using graph"));
    for round in 0..2 {
        let first = 5000 + round * 1000;
        cluster.script(&format!(
            "{} DELETE FROM items WHERE id % 400 = {round}; VACUUM (INDEX_CLEANUP ON) items; {}",
            insert(first, first + 49),
            insert(first + 50, first + 99)
        ))?;
        let before = neighbors(&cluster)?;
        cluster.kill_writer()?;
        assert_eq!(neighbors(&cluster)?, before);
    }
    Ok(())
}
