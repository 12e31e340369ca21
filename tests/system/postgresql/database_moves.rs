//! `ALTER DATABASE … SET TABLESPACE` keeps all data, on the writer and on readers, and an interrupted move changes nothing.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session};

use crate::postgresql::index_kinds::{INDEXES, ROWS, SMALL, no_difference_in};

const PLACES: &str = "SET allow_in_place_tablespaces = on;
    CREATE TABLESPACE other LOCATION ''; CREATE TABLESPACE third LOCATION ''; CREATE DATABASE home;
    \\connect home\n";
const TABLES: &str = "CREATE TABLE moves (id serial PRIMARY KEY, body text);
    INSERT INTO moves (body) SELECT repeat(md5(n::text), n % 7) FROM generate_series(1, 5000) n;
    CREATE TABLE stays TABLESPACE third AS SELECT 0 AS n;
    CREATE UNLOGGED TABLE scratch (id serial PRIMARY KEY);
    VACUUM FULL pg_class; VACUUM moves;";
const CONTENTS: &str = "SELECT count(*), sum(hashtext(moves::text)), (SELECT n FROM stays) FROM moves";
/// Its default tablespace, and all in which it has files.
const LOCATIONS: &str = "SELECT (SELECT spcname FROM pg_tablespace WHERE oid = dattablespace),
    ARRAY(SELECT spcname FROM pg_tablespace t WHERE spcname <> 'pg_global'
        AND d.oid IN (SELECT pg_tablespace_databases(t.oid)) ORDER BY 1)
    FROM pg_database d WHERE datname = 'home'";

fn up(name: &str, settings: &[&str], tables: &str) -> Result<Cluster> {
    let cluster = Cluster::up(name, settings)?;
    cluster.script(&format!("{PLACES}{tables}"))?;
    Ok(cluster)
}

fn move_to(tablespace: &str) -> String {
    format!("ALTER DATABASE home SET TABLESPACE {tablespace}")
}

fn connect(url: &str, database: &str) -> Result<Session> {
    let separator = if url.contains('?') { '&' } else { '?' };
    Session::open(&format!("{url}{separator}dbname={database}"))
}

fn on_writer(cluster: &Cluster, statements: &str) -> Result<String> {
    connect(cluster.url(), "home")?.sql(statements)
}

fn on_reader(cluster: &Cluster, statements: &str) -> Result<String> {
    let reader = &cluster.readers()?[0];
    cluster.caught_up(reader)?;
    connect(&cluster.endpoint(&format!("instances/{reader}"))?, "home")?.sql(statements)
}

#[test]
fn a_database_moves_there_and_back_with_all_its_data() -> Result<()> {
    let cluster = up("database-moves", &[], TABLES)?;
    for (tablespace, unlogged_rows) in [("other", "1"), ("pg_default", "2"), ("other", "3")] {
        // The reader has these pages in its buffers when they change.
        on_reader(&cluster, CONTENTS)?;
        on_writer(
            &cluster,
            "UPDATE stays SET n = n + 1; INSERT INTO moves DEFAULT VALUES; INSERT INTO scratch DEFAULT VALUES",
        )?;
        let before = on_writer(&cluster, CONTENTS)?;
        cluster.sql(&move_to(tablespace))?;
        assert_eq!(cluster.sql(LOCATIONS)?, format!("{tablespace}|{{{tablespace},third}}"));
        assert_eq!(on_writer(&cluster, CONTENTS)?, before);
        assert_eq!(on_reader(&cluster, CONTENTS)?, before);
        assert_eq!(on_writer(&cluster, "SELECT count(*) FROM scratch")?, unlogged_rows);
    }

    // The primary key would refuse a value that the sequence repeats after the crash.
    let insert = |database| connect(cluster.url(), database)?.sql("INSERT INTO moves DEFAULT VALUES");
    insert("home")?;
    cluster.sql("CREATE DATABASE copy TEMPLATE home")?;
    insert("copy")?;
    let before = on_writer(&cluster, CONTENTS)?;
    cluster.kill_writer()?;
    assert_eq!(on_writer(&cluster, CONTENTS)?, before);
    assert_eq!(on_writer(&cluster, "SELECT count(*) FROM scratch")?, "0");
    insert("home")?;
    insert("copy")?;
    cluster.client("pg_amcheck", &["--install-missing", "--heapallindexed", "home"])?;

    // A rebuilt data directory shows what such a database has in the cluster's default tablespace.
    on_writer(
        &cluster,
        "ALTER TABLE stays SET TABLESPACE pg_default; ALTER TABLE scratch SET TABLESPACE pg_default",
    )?;
    cluster.kill_writer()?;
    cluster.kill_writer()?;
    assert_eq!(cluster.sql(LOCATIONS)?, "other|{other,pg_default}");
    cluster.script("DROP DATABASE home; DROP DATABASE copy; DROP TABLESPACE other")?;
    Ok(())
}

/// Interrupts a move that has copied everything, and waits for the database's row.
fn interrupt_move(cluster: &Cluster, interrupt: impl FnOnce(&str) -> Result<()>) -> Result<()> {
    const WAITING: &str = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'transactionid' AND query ^@ 'ALTER'";
    let holder = Session::open(cluster.url())?;
    holder.sql("BEGIN; SELECT FROM pg_database WHERE datname = 'home' FOR UPDATE")?;
    let mut psql = cluster.client_command("psql");
    let mut psql = psql.args(["-X", "-c", &move_to("other")]).spawn()?;
    cluster.wait_for("the copy", SOON, |cluster| Ok(!cluster.sql(WAITING)?.is_empty()))?;
    // This commit makes the copy durable.
    cluster.sql("SELECT pg_logical_emit_message(true, '', '')")?;
    interrupt(&cluster.sql(WAITING)?)?;
    ensure!(!psql.wait()?.success(), "the move was not interrupted");
    Ok(())
}

#[test]
fn a_refused_or_interrupted_move_changes_nothing() -> Result<()> {
    let cluster = up("database-stays", &[], TABLES)?;
    let before = on_writer(&cluster, CONTENTS)?;
    cluster.sql("CREATE ROLE owner; CREATE ROLE stranger; ALTER DATABASE home OWNER TO owner")?;
    for (first, statement, error) in [
        ("", move_to("third"), "are already in tablespace \"third\""),
        (
            "",
            move_to("pg_global"),
            "pg_global cannot be used as default tablespace",
        ),
        ("", move_to("missing"), "tablespace \"missing\" does not exist"),
        (
            "",
            move_to("other").replace("home", "postgres"),
            "currently open database",
        ),
        (
            "",
            move_to("other IS_TEMPLATE true").replace("SET", "WITH"),
            "with other options",
        ),
        ("BEGIN", move_to("other"), "cannot run inside a transaction block"),
        (
            "SET default_transaction_read_only = on",
            move_to("other"),
            "read-only transaction",
        ),
        ("SET ROLE stranger", move_to("other"), "must be owner of database home"),
        (
            "SET ROLE owner",
            move_to("other"),
            "permission denied for tablespace other",
        ),
    ] {
        let session = Session::open(cluster.url())?;
        session.sql(first)?;
        let refusal = session.refusal(&statement)?;
        ensure!(refusal.contains(error), "{statement}: {refusal}");
    }
    let user = connect(cluster.url(), "home")?;
    let refusal = Session::open(cluster.url())?.refusal(&move_to("other"))?;
    ensure!(refusal.contains("is being accessed by other users"), "{refusal}");
    drop(user);

    interrupt_move(&cluster, |pid| {
        cluster.sql(&format!("SELECT pg_cancel_backend({pid})")).map(drop)
    })?;
    assert_eq!(cluster.sql(LOCATIONS)?, "pg_default|{pg_default,third}");
    interrupt_move(&cluster, |pid| {
        // A backend that noticed the death of the postmaster would still remove its copy.
        harness::signal("-STOP", pid)?;
        cluster.kill_writer()
    })?;
    assert_eq!(cluster.sql(LOCATIONS)?, "pg_default|{other,pg_default,third}");

    // The unused copy is removed, but not while a table is beside it.
    for (tablespace, locations) in [("other", "{other,pg_default}"), ("third", "{pg_default,third}")] {
        on_writer(&cluster, &format!("ALTER TABLE stays SET TABLESPACE {tablespace}"))?;
        cluster.sql(&move_to("pg_default"))?;
        assert_eq!(cluster.sql(LOCATIONS)?, format!("pg_default|{locations}"));
    }
    cluster.sql(&move_to("other"))?;
    assert_eq!(on_writer(&cluster, CONTENTS)?, before);
    assert_eq!(on_reader(&cluster, CONTENTS)?, before);
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn every_kind_of_index_moves_with_little_memory() -> Result<()> {
    for kind in ["TABLE", "UNLOGGED TABLE"] {
        let mut tables = ROWS.replace("CREATE TABLE", &format!("CREATE {kind}"));
        for (name, definition, _) in INDEXES {
            tables += &format!("CREATE INDEX {name} ON rows {definition};\n");
        }
        let cluster = up("database-indexes", SMALL, &tables)?;
        cluster.sql(&move_to("other"))?;
        no_difference_in(&cluster, "home", "after the move")?;
        cluster.kill_writer()?;
        cluster.script("\\connect home\nSELECT more(1, 30000)")?;
        cluster.sql(&move_to("pg_default"))?;
        no_difference_in(&cluster, "home", "after a crash and the move back")?;
    }
    Ok(())
}
