//! Marked rows and secrets appear in no file that must not have them. With an injected bug, the same search finds them.

use std::io::Write;
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use harness::bucket::{SECRET, Server, command};
use harness::{Cluster, Lines, SOON, marker};

use crate::backup::backups::Shelf;
use crate::backup::buckets::succeeds;
use crate::control::client;

#[derive(Clone, Copy)]
struct Engine {
    name: &'static str,
    /// Fills the table `s.t` with about 4 MB of rows that have the marker `MARKER`.
    rows: &'static str,
    /// Leaves temporary tables and spilled sorts with those rows, as long as its session lasts.
    temporary: &'static str,
}

const POSTGRESQL: Engine = Engine {
    name: "postgresql",
    rows: "CREATE SCHEMA s; CREATE TABLE s.t AS SELECT n, repeat(MARKER || n, 5) v FROM generate_series(1, 20000) n;
        CREATE UNLOGGED TABLE s.unlogged AS TABLE s.t; CREATE INDEX ON s.t (v); CHECKPOINT",
    temporary: "SET work_mem = '64kB'; SET temp_buffers = '800kB'; CREATE TEMPORARY TABLE own AS TABLE s.t;
        BEGIN; DECLARE sorted CURSOR FOR SELECT * FROM s.t ORDER BY reverse(v); MOVE 1 IN sorted;",
};
const MARIADB: Engine = Engine {
    name: "mariadb",
    rows: "CREATE SCHEMA s; CREATE TABLE s.t (n int PRIMARY KEY, v varchar(255));
        INSERT s.t WITH RECURSIVE d (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM d WHERE n < 140)
            SELECT a.n * 141 + b.n, repeat(concat(MARKER, a.n), 5) FROM d a, d b;
        CREATE INDEX by_value ON s.t (v)",
    temporary: "SET sort_buffer_size = 32768; CREATE TEMPORARY TABLE s.plain ENGINE = MyISAM AS SELECT * FROM s.t ORDER BY reverse(v);
        CREATE TEMPORARY TABLE s.own AS SELECT * FROM s.t; BEGIN; UPDATE s.t SET v = concat(v, 'x');",
};
const MYSQL: Engine = Engine {
    name: "mysql",
    ..MARIADB
};

impl Engine {
    fn prepare(self, bug: Option<&str>) -> Result<Option<Cluster>> {
        let mut cluster = Cluster::prepare("canary", &[])?;
        if self.name == "mysql" {
            let Some(server) = test_support::mysql_server() else {
                return Ok(None);
            };
            cluster.set_variable("BOREALIS_MYSQLD", &server);
        }
        bug.inspect(|bug| cluster.set_variable("BOREALIS_TEST_INJECTED_BUGS", bug));
        Ok(Some(cluster))
    }

    fn sql(self, cluster: &Cluster, statements: &str) -> Result<String> {
        client(cluster, "main", self.name != "postgresql", statements)
    }

    /// No statement has the marker in one piece, so only rows do.
    fn insert(self, cluster: &Cluster, marker: &str) -> Result<()> {
        let (head, tail) = marker.split_at(16);
        let statements = self.rows.replace("MARKER", &format!("concat('{head}', '{tail}')"));
        self.sql(cluster, &statements).map(drop)
    }
}

/// The files of an encrypted cluster that have a row while it runs or after a kill, and the outputs that have its password.
fn leaks_of_host(engine: Engine, bug: Option<&str>) -> Result<Option<Vec<PathBuf>>> {
    let Some(mut cluster) = engine.prepare(bug)? else {
        return Ok(None);
    };
    let ((_, key), marker, port) = (
        cluster.generate_key("key")?,
        marker::random(),
        cluster.port().to_string(),
    );
    let mut options = vec!["--readers", "1", "--key", &key];
    if engine.name == "postgresql" {
        options.extend(["--cache-disk", "64MB"]);
    }
    let mut said = cluster.borealis(&[&["up", "--port", &port, "--engine", engine.name], &options[..]].concat())?;
    cluster.connect()?;
    engine.insert(&cluster, &marker)?;
    said += &cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the next writer", SOON, |cluster| {
        Ok(engine
            .sql(cluster, "CREATE TABLE IF NOT EXISTS s.other (n int)")
            .is_ok())
    })?;
    cluster.wait_until_available()?;

    let quiet: &[&str] = if engine.name == "postgresql" {
        &["-qAt", "-vON_ERROR_STOP=1"]
    } else {
        &["-Nn"]
    };
    let mut session = cluster.borealis_command(&["sql"]);
    let mut session = session
        .arg("--")
        .args(quiet)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    writeln!(
        session.stdin.as_ref().context("its input")?,
        "{} SELECT 'open';",
        engine.temporary
    )?;
    Lines::of(session.stdout.take().context("its output")?)
        .wait_for("the temporary files", SOON, |line| line == "open")?;
    for command in [
        &["backup", "now"][..],
        &["status"],
        &["endpoint", "list"],
        &["cluster", "list"],
    ] {
        said += &cluster.borealis(command)?;
    }

    let directory = cluster.directory();
    let mut leaks = marker::find(marker.as_bytes(), &[directory.join("instances")])?;
    cluster.kill_everything()?;
    session.kill()?;
    session.wait()?;
    let mut written: Vec<_> = std::fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_>>()?;
    // The installed programs are large, and older than the marker.
    written.retain(|path| !path.ends_with("bin") && !path.ends_with("lib"));
    leaks.extend(marker::find(marker.as_bytes(), &written)?);
    std::fs::write(directory.join("log/output"), said)?;
    let public = ["log", "backups"].map(|name| directory.join(name));
    leaks.extend(marker::find(cluster.password().as_bytes(), &public)?);
    Ok(Some(leaks))
}

/// The objects behind a share link that have a row of a dropped table, or a private key. The cluster is not encrypted.
fn leaks_of_share(engine: Engine, bug: Option<&str>) -> Result<Option<Vec<PathBuf>>> {
    let Some(mut cluster) = engine.prepare(bug)?.map(Cluster::without_reader) else {
        return Ok(None);
    };
    cluster.start_with(&["--engine", engine.name])?;
    let (shelf, [dropped, kept]) = (Shelf::new("canary-share")?, [marker::random(), marker::random()]);
    let server = Server::start(&shelf.path("server"))?;
    server.wait_until_ready(&cluster)?;
    succeeds(&mut command(
        &cluster,
        &["backup", "to", "s3://backups/shop"],
        (&server.url(), SECRET),
    ))?;
    engine.insert(&cluster, &dropped)?;
    cluster.borealis(&["backup", "now"])?;
    engine.sql(&cluster, "DROP TABLE IF EXISTS s.t, s.unlogged; DROP SCHEMA s")?;
    engine.insert(&cluster, &kept)?;
    cluster.borealis(&["snapshot", "create", "cleaned"])?;

    let link = cluster.borealis(&["snapshot", "share", "cleaned"])?;
    let (mut texts, received) = (vec![link.into_bytes()], shelf.path("received"));
    std::fs::create_dir(&received)?;
    // The link names a list, which has the links of the objects.
    for _ in 0..2 {
        let text = String::from_utf8_lossy(&texts.concat()).into_owned();
        texts.clear();
        for (name, _) in text.split("/backups/").skip(1).filter_map(|rest| rest.split_once('?')) {
            let object = server.get(name)?.with_context(|| format!("{name} is missing"))?;
            std::fs::write(received.join(name.replace('/', "-")), &object)?;
            texts.push(object);
        }
    }
    ensure!(
        !marker::find(kept.as_bytes(), &[&received])?.is_empty(),
        "the share lacks the live table"
    );

    let mut secrets = vec![dropped, cluster.password().to_owned()];
    for name in ["tls/server.key", "tls/ca.key", "secrets/mysql-rsa.pem"] {
        let path = cluster.directory().join(name);
        if engine.name == "mysql" || name.starts_with("tls") {
            let text = std::fs::read_to_string(&path).with_context(|| name.to_owned())?;
            let lines = Vec::from_iter(text.lines());
            secrets.push(lines[lines.len() / 2].to_owned());
        }
    }
    let found = secrets
        .iter()
        .map(|secret| marker::find(secret.as_bytes(), &[&received]));
    Ok(Some(found.collect::<Result<Vec<_>>>()?.concat()))
}

fn nothing_leaks(engine: Engine) -> Result<()> {
    for search in [leaks_of_host, leaks_of_share] {
        assert_eq!(search(engine, None)?.unwrap_or_default(), [] as [PathBuf; 0]);
    }
    Ok(())
}

/// `folders` are parts of the paths of the files that have rows without their encryption.
fn injected_bugs_are_found(engine: Engine, folders: &[&str]) -> Result<()> {
    let require = |leaks: Option<Vec<PathBuf>>, parts: &[&str]| {
        let text = leaks.map(|leaks| format!("{leaks:?}"));
        ensure!(
            text.iter().all(|text| parts.iter().all(|part| text.contains(part))),
            "{parts:?}: {text:?}"
        );
        Ok(())
    };
    require(leaks_of_host(engine, Some("unencrypted-local-files"))?, folders)?;
    require(leaks_of_host(engine, Some("unmasked-passwords"))?, &["log/output"])?;
    require(leaks_of_share(engine, Some("shared-history"))?, &["received"])
}

#[test]
fn postgresql_leaks_no_row_and_no_secret() -> Result<()> {
    nothing_leaks(POSTGRESQL)
}

#[test]
fn mariadb_leaks_no_row_and_no_secret() -> Result<()> {
    nothing_leaks(MARIADB)
}

#[test]
fn mysql_leaks_no_row_and_no_secret() -> Result<()> {
    nothing_leaks(MYSQL)
}

#[test]
#[ignore = "repeats the scenario for each injected bug"]
fn the_search_finds_the_injected_bugs_of_postgresql() -> Result<()> {
    injected_bugs_are_found(POSTGRESQL, &["pg_wal", "pgsql_tmp", "base/"])
}

#[test]
#[ignore = "repeats the scenario for each injected bug"]
fn the_search_finds_the_injected_bugs_of_mariadb() -> Result<()> {
    injected_bugs_are_found(MARIADB, &["relay", ".MYD"])
}

#[test]
#[ignore = "repeats the scenario for each injected bug"]
fn the_search_finds_the_injected_bugs_of_mysql() -> Result<()> {
    injected_bugs_are_found(MYSQL, &["relay", ".MYD"])
}
