//! Unlogged relations are whole wherever they go, of any size, however little memory there is for pages without a log. The
//! volume has none of their pages, and must not be taken to have them.

use anyhow::{Context, Result, ensure};
use harness::Cluster;

use crate::postgresql::index_kinds::{INDEXES, ROWS, SMALL, no_difference_in};

/// Nothing that is built or moved here fits into the overlay and its spill file.
const NO_ROOM: &[&str] = &["borealis.spill_size_max=1MB", "allow_in_place_tablespaces=on"];

fn up(name: &str) -> Result<Cluster> {
    Cluster::up(name, &[SMALL, NO_ROOM].concat())
}

/// Moves the table and each of its indexes.
fn move_all(cluster: &Cluster, database: &str, tablespace: &str) -> Result<()> {
    let mut script = format!("\\connect {database}\nALTER TABLE rows SET TABLESPACE {tablespace};\n");
    for (name, ..) in INDEXES {
        script += &format!("ALTER INDEX {name} SET TABLESPACE {tablespace};\n");
    }
    cluster.script(&script).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn every_kind_of_unlogged_index_is_whole_after_moves_and_in_copies() -> Result<()> {
    let cluster = up("unlogged-moves")?;
    cluster
        .script("CREATE TABLESPACE other LOCATION ''; CREATE TABLESPACE third LOCATION ''; CREATE DATABASE home;")?;
    let rows = ROWS.replace("CREATE TABLE", "CREATE UNLOGGED TABLE");
    cluster.script(&format!("\\connect home\n{rows}"))?;
    for (name, definition, _) in INDEXES {
        cluster
            .script(&format!("\\connect home\nCREATE INDEX {name} ON rows {definition};"))
            .with_context(|| format!("build {name}"))?;
    }
    no_difference_in(&cluster, "home", "after the builds")?;
    move_all(&cluster, "home", "other")?;
    no_difference_in(&cluster, "home", "after a move")?;
    cluster.script("CREATE DATABASE copy TEMPLATE home; CREATE DATABASE elsewhere TEMPLATE home TABLESPACE third")?;
    for database in ["home", "copy", "elsewhere"] {
        no_difference_in(&cluster, database, &format!("{database}, after copies"))?;
    }

    // Indexes begin anew as pages that were logged, and the LSNs of these stay on them.
    cluster.kill_writer()?;
    for database in ["home", "elsewhere"] {
        let connect = format!("\\connect {database}\n");
        let left = cluster.script(&format!("{connect}SELECT count(*) FROM rows;"))?;
        ensure!(left == "0", "{database} has {left} rows after a crash");
        cluster.script(&format!(
            "{connect}SELECT more(1, 29000); VACUUM rows; SELECT more(29001, 30000);"
        ))?;
        no_difference_in(&cluster, database, &format!("{database}, anew"))?;
        move_all(&cluster, database, "pg_default")?;
        no_difference_in(&cluster, database, &format!("{database}, anew and moved"))?;
    }
    cluster.script("CREATE DATABASE again TEMPLATE elsewhere")?;
    no_difference_in(&cluster, "again", "a copy of a copy")?;
    Ok(())
}

/// The first version of an index is written before anybody gives its fork a size.
#[test]
fn the_first_version_of_an_index_is_copied_by_the_writer_that_made_it() -> Result<()> {
    let cluster = up("unlogged-init")?;
    cluster.script(
        "CREATE TABLESPACE other LOCATION ''; CREATE DATABASE home;
         \\connect home
         CREATE EXTENSION bloom;
         CREATE UNLOGGED TABLE t (id int PRIMARY KEY, place point, words int[]);
         CREATE INDEX by_spgist ON t USING spgist (place);
         CREATE INDEX by_bloom ON t USING bloom (id);
         CREATE INDEX by_gin ON t USING gin (words);
         CREATE UNLOGGED SEQUENCE numbers;",
    )?;
    const SIZES: &str =
        "SELECT string_agg(pg_relation_size(oid, 'init') / 8192 || '', ' ' ORDER BY relname) FROM pg_class
          WHERE relname IN ('t_pkey', 'by_spgist', 'by_bloom', 'by_gin', 'numbers', 't')";
    // As stock PostgreSQL answers: by_bloom, by_gin, by_spgist, numbers, t, t_pkey.
    let sizes = cluster.script(&format!("\\connect home\n{SIZES}"))?;
    ensure!(sizes == "1 2 3 1 0 1", "INIT forks have {sizes} pages");
    cluster.script(
        "\\connect home
         ALTER INDEX t_pkey SET TABLESPACE other; ALTER INDEX by_spgist SET TABLESPACE other;
         ALTER INDEX by_bloom SET TABLESPACE other; ALTER INDEX by_gin SET TABLESPACE other;
         \\connect postgres
         CREATE DATABASE copy TEMPLATE home;",
    )?;
    cluster.kill_writer()?;
    for database in ["home", "copy"] {
        let found = cluster
            .script(&format!(
                "\\connect {database}
                 INSERT INTO t SELECT i, point(i, i), ARRAY[i] FROM generate_series(1, 1000) i;
                 SET enable_seqscan = off;
                 SELECT (SELECT count(*) FROM t WHERE id = 7), (SELECT count(*) FROM t WHERE place <@ box '((1,1),(5,5))'),
                        (SELECT count(*) FROM t WHERE words @> '{{8}}'), nextval('numbers');"
            ))
            .with_context(|| format!("use the indexes of {database}"))?;
        ensure!(found == "1|5|1|1", "{database}: {found}");
    }
    Ok(())
}

/// PostgreSQL counts made-up LSNs on the pages of an unlogged GiST index, from 1000 on. They reach what a log begins with.
#[test]
fn an_unlogged_gist_index_with_high_numbers_on_its_pages_moves_whole() -> Result<()> {
    let cluster = up("unlogged-gist")?;
    let found = cluster.script(
        "CREATE TABLESPACE other LOCATION '';
         CREATE UNLOGGED TABLE u (p point);
         CREATE INDEX by_place ON u USING gist (p);
         CREATE EXTENSION pageinspect;
         INSERT INTO u SELECT point(i % 1000, i / 1000) FROM generate_series(1, 620000) i;
         SELECT max(lsn) > '0/100000' FROM generate_series(0, pg_relation_size('by_place') / 8192 - 1) block,
                page_header(get_raw_page('by_place', block::int));
         ALTER INDEX by_place SET TABLESPACE other;
         SET enable_seqscan = off; SET enable_bitmapscan = off;
         SELECT count(*) FROM u WHERE p <@ box '((0,0),(1000,2000))';",
    )?;
    ensure!(
        found == "t\n620000",
        "high numbers, and rows found by the index: {found}"
    );
    Ok(())
}
