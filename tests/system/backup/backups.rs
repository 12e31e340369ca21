//! Continuous backup into a folder, and restores from it: beside the cluster, and from nothing else.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use harness::exposition::scrape;
use harness::{Cluster, SOON, Session, new_directory};
use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use serde_json::Value;
use units::Lsn;

const GROUPS: [&str; 4] = ["--group-size", "8MiB", "--stripe-size", "1MiB"];
const CHECKSUM: &str = "SELECT count(*), sum(hashtextextended(t::text, 0)::numeric) FROM t";
/// A table with every type that an export tells apart, and values that Parquet's types lack.
const KINDS: &str = r"CREATE DOMAIN amount AS numeric(38, 2); CREATE TYPE pair AS (one int, other int);
    CREATE TABLE kinds (gone int, yes bool, small int2, middle int4, large int8, single float4, double float8, day date,
        local timestamp(3), instant timestamptz, bytes bytea, id uuid, price amount, free numeric, list int[], padded char(3),
        nulls pair, endless date, beginless timestamptz, latest timestamp, unknown numeric(5, 1));
    ALTER TABLE kinds DROP gone;
    INSERT INTO kinds VALUES (true, -2, -3, -4, 1.5, '-infinity', '1969-12-31', '1970-01-01 00:00:01', '1970-01-01 01:00+01',
        '\x00ff', '30313233-3435-3637-3839-616263646566', -0.05, 1.10, '{1,NULL}', 'ä', '(,)', 'infinity', '-infinity',
        '294276-12-31', 'NaN');
    INSERT INTO kinds DEFAULT VALUES";

/// A folder that every user may write to, as long as this is there.
pub struct Shelf(PathBuf);

impl Shelf {
    pub fn new(name: &str) -> Result<Shelf> {
        let folder = new_directory(name);
        std::fs::set_permissions(&folder, std::os::unix::fs::PermissionsExt::from_mode(0o777))?;
        Ok(Shelf(folder))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub fn url(&self, name: &str) -> String {
        format!("file://{}", self.path(name).display())
    }
}

impl Drop for Shelf {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.0) {
            eprintln!("remove {}: {error}", self.0.display());
        }
    }
}

/// What the table was at a time at which nobody changed it.
pub struct Noted {
    pub at: String,
    pub checksum: String,
}

/// A cluster of several groups with the table `t`.
pub fn with_table(name: &str, retention: &str) -> Result<Cluster> {
    with_rows(name, retention, 60_000)
}

/// The same for a test that does not depend on the table's size.
pub fn with_small_table(name: &str) -> Result<Cluster> {
    with_rows(name, "0", test_support::scaled(2_000, 60_000))
}

fn with_rows(name: &str, retention: &str, rows: u32) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(name, &[])?;
    cluster.start_with(&[&GROUPS[..], &["--retention", retention]].concat())?;
    cluster.sql("CREATE TABLE t (id serial PRIMARY KEY, filler text)")?;
    cluster.sql("CREATE EXTENSION amcheck")?;
    change(&cluster, rows)?;
    Ok(cluster)
}

/// Adds, changes and deletes rows.
pub fn change(cluster: &Cluster, rows: u32) -> Result<Noted> {
    cluster.sql(&format!(
        "INSERT INTO t (filler) SELECT repeat(md5(random()::text), 4) FROM generate_series(1, {rows});
         UPDATE t SET filler = md5(filler) WHERE random() < 0.01; DELETE FROM t WHERE random() < 0.001"
    ))?;
    note(cluster)
}

fn note(cluster: &Cluster) -> Result<Noted> {
    Ok(Noted {
        at: cluster.sql("SELECT clock_timestamp()")?,
        checksum: cluster.sql(CHECKSUM)?,
    })
}

/// The cluster behind `url` has the table as it was noted, with a sound index, and takes writes.
pub fn check(url: &str, noted: &Noted) -> Result<()> {
    let session = Session::open(url)?;
    assert_eq!(session.sql(CHECKSUM)?, noted.checksum, "as of {}", noted.at);
    session.sql("SELECT bt_index_parent_check('t_pkey', true, true); INSERT INTO t (filler) VALUES ('new')")?;
    Ok(())
}

/// Restores beside the cluster, compares, and removes what was restored.
pub fn check_restore(cluster: &Cluster, arguments: &[&str], noted: &Noted) -> Result<()> {
    check_fork(cluster, "restore", arguments, |url| check(url, noted))
}

/// Makes a further cluster by `clone` or `restore`, has `check` look at its URL, and removes it.
pub fn check_fork(
    cluster: &Cluster,
    command: &str,
    arguments: &[&str],
    check: impl FnOnce(&str) -> Result<()>,
) -> Result<()> {
    let said = cluster.borealis(&[&[command, "trial"], arguments].concat())?;
    check(&cluster.printed_endpoint(&said)?)?;
    cluster.borealis(&["cluster", "stop", "trial"])?;
    cluster.borealis(&["cluster", "remove", "trial"]).map(drop)
}

/// What a command says that has to fail with these words and a hint.
pub fn refused(command: &mut Command, words: &str) -> Result<String> {
    let output = command.output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let is_told = said.contains(words) && said.contains("hint:");
    ensure!(!output.status.success() && is_told, "{words:?} is missing in: {said}");
    Ok(said)
}

/// What `backup --json` prints.
pub fn report(cluster: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&cluster.borealis(&["backup", "--json"])?)?)
}

fn lsn(cluster: &Cluster, name: &str) -> Result<Lsn> {
    cluster.status_with(name, |status| status["volume"][name].as_str()?.parse().ok())
}

/// What a folder has, in the order of the names.
pub fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    let files = std::fs::read_dir(folder)?.map(|entry| Ok(entry?.path()));
    let mut files = files.collect::<Result<Vec<_>>>()?;
    files.sort();
    Ok(files)
}

#[test]
fn any_second_is_restored_over_the_deaths_of_everybody_and_from_nothing_but_the_store() -> Result<()> {
    let (shelf, cluster) = (Shelf::new("shelf")?, with_table("backups", "0")?);
    let url = shelf.url("shop");
    ensure!(cluster.borealis(&["status"])?.contains("backup: none"));
    let too_early = note(&cluster)?;
    cluster.borealis(&["backup", "to", &url, "--every", "1s"])?;
    change(&cluster, 10)?;
    cluster.borealis(&["backup", "now"])?;
    let mut noted = vec![change(&cluster, 20_000)?];
    for name in ["backup", "storage-1", "control"] {
        cluster.borealis(&["kill", name])?;
        change(&cluster, 5_000)?;
    }
    cluster.sql("ALTER SYSTEM SET work_mem = '7MB'")?;
    cluster.kill_writer()?;
    noted.push(change(&cluster, 10)?);
    // A truncation, and a record that no flush can hold.
    cluster.script(
        "DELETE FROM t WHERE 30000 < id; VACUUM t; SELECT pg_logical_emit_message(true, 'x', repeat('x', 9000000))",
    )?;
    cluster.borealis(&["az", "fail", "a"])?;
    noted.push(change(&cluster, 1_000)?);
    cluster.borealis(&["backup", "now"])?;
    check_restore(&cluster, &["--at", &noted[2].at], &noted[2])?;
    cluster.borealis(&["az", "restore", "a"])?;
    for noted in &noted[..2] {
        check_restore(&cluster, &["--at", &noted.at], noted)?;
    }
    assert_eq!(report(&cluster)?["archive"]["spans"].as_array().map(Vec::len), Some(1));
    refused(
        &mut cluster.borealis_command(&["restore", "early", "--at", "1h"]),
        "its oldest second is",
    )?;
    refused(
        &mut cluster.borealis_command(&["restore", "main", "--at", &too_early.at]),
        "already",
    )?;
    refused(&mut cluster.borealis_command(&["up", "--restore", &url]), "already")?;

    // Nobody asks for this round.
    let last = change(&cluster, 10)?;
    cluster.wait_for("the last commit in the store", SOON, |cluster| {
        let until = report(cluster)?["archive"]["spans"][0]["until"]
            .as_str()
            .unwrap_or("epoch")
            .to_owned();
        Ok(cluster.sql(&format!("SELECT '{}'::timestamptz < '{until}'", last.at))? == "t")
    })?;
    let password = cluster.password().to_owned();
    cluster.kill_everything()?;
    drop(cluster);
    let lists = files(&shelf.path("shop/lists"))?;
    restore_from_nothing(&url, &last, &password)?;
    assert_eq!(files(&shelf.path("shop/lists"))?, lists);
    Ok(())
}

fn a_container_would_restore_again(cluster: &Cluster, url: &str) -> Result<()> {
    let path = format!("{}:/usr/bin:/bin", harness::program().with_file_name("").display());
    let mut entrypoint = Command::new("sh");
    entrypoint.args([
        "-c",
        include_str!("../../../deploy/entrypoint.sh"),
        "sh",
        "--dry-run",
        "--restore",
        url,
    ]);
    entrypoint.envs([("PATH", &*path), ("BOREALIS_ADVERTISE", "localhost")]);
    let output = entrypoint.env("BOREALIS_DIR", cluster.directory()).output()?;
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains("restore a "),
        "{output:?}"
    );
    Ok(())
}

/// The first attempt is killed with everything that it has started.
fn restore_from_nothing(url: &str, last: &Noted, old_password: &str) -> Result<()> {
    let mut cluster = Cluster::prepare("restored", &[])?;
    let port = cluster.port().to_string();
    let mut command = cluster.borealis_command(&["up", "--port", &port, "--restore", url]);
    let mut first = command.stdout(Stdio::null()).spawn()?;
    cluster.wait_for("the agent", SOON, |cluster| {
        Ok(cluster.directory().join("run/control.pid").exists())
    })?;
    first.kill()?;
    first.wait()?;
    cluster.kill_everything()?;
    // Unless it was fast enough.
    if std::fs::read_to_string(cluster.directory().join("cluster.json"))?.contains("unfinished") {
        refused(&mut cluster.borealis_command(&["up"]), "is not finished")?;
        a_container_would_restore_again(&cluster, url)?;
        cluster.start_with(&["--restore", url])?;
    } else {
        cluster.start()?;
    }
    cluster.kill_writer()?;
    check(cluster.url(), last)?;
    assert_eq!(cluster.sql("SHOW work_mem")?, "7MB");
    assert_eq!(cluster.sql("SHOW max_logical_replication_workers")?, "0");
    assert!(Session::open(&cluster.url().replace(cluster.password(), old_password)).is_err());
    refused(
        &mut cluster.borealis_command(&["backup", "to", url]),
        "another cluster's backup",
    )
    .map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn a_long_round_has_what_was_dropped_and_cut_off_although_storage_nodes_have_folded_it() -> Result<()> {
    const DATABASES: &str = "SELECT string_agg(datname, ' ' ORDER BY datname) FROM pg_database";
    let (shelf, mut cluster) = (Shelf::new("shelf")?, with_table("levels", "0")?);
    cluster.script("CREATE DATABASE dropped; CREATE TABLE gone AS SELECT * FROM t LIMIT 5000")?;
    cluster.borealis(&["backup", "to", &shelf.url("shop"), "--every", "1h"])?;
    cluster.borealis(&["backup", "now"])?;
    let base = files(&shelf.path("shop/data"))?;
    cluster.script("DROP DATABASE dropped; DROP TABLE gone; DELETE FROM t WHERE 30000 < id; VACUUM t")?;
    let mut ordinary = Vec::new();
    for count in 0..20 {
        change(&cluster, 200)?;
        cluster.borealis(&["backup", "now"])?;
        if count == 10 {
            let end = lsn(&cluster, "durable_lsn")?;
            change(&cluster, 2_000)?;
            cluster.borealis(&["backup", "now"])?;
            cluster.wait_for("the floor", SOON, |cluster| Ok(end < lsn(cluster, "floor_lsn")?))?;
            ordinary = files(&shelf.path("shop/data"))?;
            // Storage nodes that end write their tables out, and fold what they may.
            cluster.borealis(&["down"])?;
            cluster.start()?;
        }
    }
    let last = change(&cluster, 10)?;
    cluster.borealis(&["backup", "now"])?;
    cluster.borealis(&["backup", "off"])?;
    // Only a restore through the long round does without these.
    for object in ordinary.iter().filter(|object| !base.contains(object)) {
        std::fs::remove_file(object)?;
    }
    let said = cluster.borealis(&["restore", "trial", "--from", &shelf.url("shop")])?;
    let restored = Session::open(&cluster.printed_endpoint(&said)?)?;
    for query in [
        DATABASES,
        "SELECT pg_relation_size('t')",
        "SELECT to_regclass('gone') IS NULL",
    ] {
        assert_eq!(restored.sql(query)?, cluster.sql(query)?, "{query}");
    }
    check(&cluster.printed_endpoint(&said)?, &last)
}

#[test]
#[ignore = "takes minutes"]
fn the_floor_waits_for_a_store_that_is_away_and_beyond_the_backlog_a_gap_is_told() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, with_table("backlog", "0")?);
    cluster.borealis(&["backup", "to", &shelf.url("shop"), "--every", "1s", "--backlog", "8MiB"])?;
    cluster.borealis(&["backup", "now"])?;
    let away = |from: &str, to: &str| std::fs::rename(shelf.path(from), shelf.path(to));
    away("shop", "unmounted")?;
    let within = change(&cluster, 2_000)?;
    change(&cluster, 2_000)?;
    cluster.wait_for("the trouble", SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains("upload fails since"))
    })?;
    // Storage nodes that end write their tables out, and fold what they may. Afterwards most groups sleep.
    cluster.borealis(&["down"])?;
    cluster.start()?;
    away("unmounted", "shop")?;
    cluster.borealis(&["backup", "now"])?;
    check_restore(&cluster, &["--at", &within.at], &within)?;

    away("shop", "unmounted")?;
    let lost = change(&cluster, 10)?;
    let end = lsn(&cluster, "durable_lsn")?.advanced_by(1 << 20);
    cluster.sql("UPDATE t SET filler = md5(filler); UPDATE t SET filler = repeat(filler, 3)")?;
    cluster.wait_for(
        "the floor to pass",
        SOON,
        |cluster| Ok(end < lsn(cluster, "floor_lsn")?),
    )?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let after = change(&cluster, 10)?;
    change(&cluster, 10)?;
    away("unmounted", "shop")?;
    ensure!(cluster.borealis(&["backup", "now"])?.contains("gap: nothing between"));
    let address = report(&cluster)?["metrics"].as_str().context("an address")?.to_owned();
    assert_eq!(scrape(&address)?.value("backup_gaps")?, 1.0);
    refused(
        &mut cluster.borealis_command(&["restore", "lost", "--at", &lost.at]),
        "the nearest seconds are",
    )?;
    check_restore(&cluster, &["--at", &after.at], &after)?;

    cluster.borealis(&["backup", "off"])?;
    let end = lsn(&cluster, "durable_lsn")?;
    change(&cluster, 2_000)?;
    cluster.wait_for("the floor to follow", SOON, |cluster| {
        Ok(end < lsn(cluster, "floor_lsn")?)
    })?;
    assert_eq!(report(&cluster)?, Value::Null);
    Ok(())
}

#[test]
fn a_time_that_was_undone_is_restored_old_generations_go_and_damage_is_named() -> Result<()> {
    let (shelf, cluster) = (Shelf::new("shelf")?, with_table("undone", "1h")?);
    let url = shelf.url("shop");
    cluster.sql(KINDS)?;
    cluster.borealis(&["backup", "to", &url])?;
    cluster.borealis(&["backup", "now"])?;
    let (before, undone) = (change(&cluster, 100)?, change(&cluster, 10_000)?);
    cluster.borealis(&["snapshot", "create", "undone"])?;
    // The backup hears of these two only after both are undone.
    cluster.borealis(&["stop", "backup"])?;
    let unsent = change(&cluster, 100)?;
    cluster.borealis(&["backtrack", "--to", &undone.at])?;
    let between = change(&cluster, 100)?;
    cluster.borealis(&["backtrack", "--to", &before.at])?;
    let after = change(&cluster, 100)?;
    cluster.borealis(&["start", "backup"])?;
    cluster.borealis(&["backup", "now"])?;
    assert_eq!(report(&cluster)?["archive"]["spans"].as_array().map(Vec::len), Some(1));
    for noted in [&undone, &unsent, &between] {
        check_restore(&cluster, &["--at", &noted.at], noted)?;
    }
    check_restore(&cluster, &[], &after)?;
    refused(
        &mut cluster.borealis_command(&["snapshot", "share", "undone"]),
        "snapshot copy",
    )?;

    cluster.borealis(&["backup", "to", &url, "--keep", "1s", "--every", "1s"])?;
    let first = shelf.path("shop/lists/000000000002");
    cluster.wait_for("the first generation to go", SOON, |cluster| {
        change(cluster, 10).map(|_| !first.exists())
    })?;
    cluster.borealis(&["backup", "to", &url, "--keep", "1d", "--every", "1h"])?;
    check_restore(&cluster, &[], &change(&cluster, 10)?)?;
    check_restore(&cluster, &["--snapshot", "undone"], &undone)?;
    ensure!(cluster.borealis(&["backup", "verify"])?.contains("1 of 1 are intact"));

    let lake = shelf.path("lake");
    std::fs::create_dir(&lake)?;
    cluster.borealis(&[
        "snapshot",
        "export",
        "undone",
        "--to",
        &shelf.url("lake"),
        "--table",
        "t",
    ])?;
    cluster.sql("CREATE SCHEMA again; CREATE TABLE again.t (LIKE t)")?;
    cluster.sql(&format!(
        "\\copy again.t FROM '{}/postgres/public-t-00001.csv' CSV HEADER",
        lake.display()
    ))?;
    assert_eq!(
        cluster.sql(&CHECKSUM.replace("FROM t", "FROM again.t"))?,
        undone.checksum
    );
    check_parquet(&cluster, &shelf)?;
    ensure!(!cluster.borealis(&["cluster", "list"])?.contains("export"));

    // The largest of the oldest objects is the snapshot's alone.
    let is_large = |path: &&PathBuf| path.metadata().is_ok_and(|file| 1 << 20 < file.len());
    let objects = files(&shelf.path("shop/data"))?;
    let object = objects.iter().find(is_large).context("a large object")?;
    let mut bytes = std::fs::read(object)?;
    bytes[500_000] ^= 1;
    std::fs::write(object, bytes)?;
    let name = format!("{} is damaged", object.file_name().context("a name")?.display());
    ensure!(refused(&mut cluster.borealis_command(&["backup", "verify"]), &name)?.contains("undone is not"));
    refused(
        &mut cluster.borealis_command(&["restore", "broken", "--snapshot", "undone", "--fetch-first"]),
        &name,
    )?;
    ensure!(!cluster.borealis(&["cluster", "list"])?.contains("broken"));
    cluster.borealis(&["snapshot", "remove", "undone"])?;
    cluster.wait_for("its objects to go", SOON, |_| Ok(!object.exists()))?;
    cluster.borealis(&["backup", "verify"]).map(drop)
}

/// The snapshot `undone` as Parquet has the rows of `again.t`, and those of `kinds` in their types.
fn check_parquet(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    let lake = shelf.url("lake");
    cluster.borealis(&["snapshot", "export", "undone", "--to", &lake, "--format", "parquet"])?;
    let rows = |table: &str| -> Result<Vec<Vec<Field>>> {
        let file = std::fs::File::open(shelf.path(&format!("lake/postgres/public-{table}-00001.parquet")))?;
        let rows = SerializedFileReader::new(file)?.into_iter();
        rows.map(|row| Ok(row?.into_columns().into_iter().map(|(_, field)| field).collect()))
            .collect()
    };
    let lines: Vec<String> = rows("t")?.iter().map(|row| format!("{}|{}", row[0], row[1])).collect();
    let expected = cluster.sql("SELECT id, to_json(filler) FROM again.t")?;
    let sorted = |mut lines: Vec<String>| {
        lines.sort();
        lines
    };
    ensure!(sorted(lines) == sorted(expected.lines().map(str::to_owned).collect()));

    let price = parquet::data_type::Decimal::from_bytes((-5i128).to_be_bytes().to_vec().into(), 38, 2);
    let mut values = vec![Field::Bool(true), Field::Short(-2), Field::Int(-3), Field::Long(-4)];
    values.extend([Field::Float(1.5), Field::Double(f64::NEG_INFINITY), Field::Date(-1)]);
    values.extend([1_000_000, 0].map(Field::TimestampMicros));
    values.extend([&b"\x00\xff"[..], b"0123456789abcdef"].map(|bytes| Field::Bytes(bytes.to_vec().into())));
    values.push(Field::Decimal(price));
    let texts = "1.10|{1,NULL}|ä  |(,)|infinity|-infinity|294276-12-31 00:00:00|NaN";
    values.extend(texts.split('|').map(|text| Field::Str(text.to_owned())));
    let nulls = vec![Field::Null; values.len()];
    assert_eq!(rows("kinds")?, [values, nulls]);
    Ok(())
}

#[test]
fn neither_a_clone_nor_a_copy_of_the_directory_writes_to_the_archive() -> Result<()> {
    let (shelf, mut cluster) = (Shelf::new("shelf")?, with_small_table("copies")?);
    let (url, own) = (shelf.url("shop"), shelf.url("own"));
    cluster.borealis(&["backup", "to", &url, "--every", "1h"])?;
    cluster.borealis(&["backup", "now"])?;
    cluster.borealis(&["clone", "staging"])?;
    ensure!(
        cluster
            .borealis(&["backup", "--cluster", "staging"])?
            .starts_with("none")
    );
    refused(
        &mut cluster.borealis_command(&["backup", "to", &url, "--cluster", "staging"]),
        "another cluster's",
    )?;
    let cloned = note(&cluster)?;
    cluster.borealis(&["backup", "to", &own, "--cluster", "staging"])?;
    cluster.borealis(&["cluster", "stop", "staging"])?;
    cluster.borealis(&["backup", "now", "--cluster", "staging"])?;
    cluster.borealis(&["cluster", "remove", "staging"])?;
    check_restore(&cluster, &["--from", &own], &cloned)?;

    let last = change(&cluster, 10)?;
    cluster.borealis(&["backup", "now"])?;
    cluster.borealis(&["down"])?;
    cluster.replace_by_copy()?;
    let lists = files(&shelf.path("shop/lists"))?;
    cluster.start()?;
    change(&cluster, 10)?;
    cluster.wait_for("the word", SOON, |cluster| {
        Ok(cluster.borealis(&["status"])?.contains("is a copy"))
    })?;
    refused(&mut cluster.borealis_command(&["backup", "now"]), "is a copy")?;
    refused(
        &mut cluster.borealis_command(&["backup", "to", &url]),
        "another cluster's",
    )?;
    check_restore(&cluster, &[], &last)?;
    assert_eq!(files(&shelf.path("shop/lists"))?, lists);
    Ok(())
}
