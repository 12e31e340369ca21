//! `--import` and `borealis export`.

mod fixture;
mod refusals;
mod settings;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::hosts::{self, DISK};
use harness::{Cluster, SOON, Session};
use stock_postgresql::{Scratch, Server, command, run};

use crate::backup::backups::Shelf;
use fixture::{CONTENTS, UNLOGGED, amcheck, import, inventory, json, kill_at, refused, require_warnings, start_export};

/// Imports a directory, exports the cluster under load, and imports the stock server on that export by its URL.
#[test]
fn rows_survive_an_import_and_an_export() -> Result<()> {
    let (scratch, mut cluster) = (Scratch::new("round-trip"), Cluster::prepare("transfer", &[])?);
    import_directory(&scratch, &mut cluster)?;
    let (expected, data) = (cluster.sql(CONTENTS)?, scratch.path("export"));
    let export = ["export", "--to", &data.to_string_lossy()];
    kill_at(&cluster, "export-written", &export)?;
    ensure!(!data.join("PG_VERSION").exists());
    let running = Session::open(cluster.url())?;
    running.sql("BEGIN; DELETE FROM items WHERE id < 100")?;
    let report = under_load(&cluster, || json(&cluster, &export))?;
    require_warnings(
        &report,
        &[
            "public.cached",
            "'pending'",
            "encrypted",
            "borealis_role()",
            "aws_commons",
        ],
    )?;
    refused(&cluster, &export, "is not empty")?;
    let stock = start_export(&data)?;
    assert_eq!(stock.query(CONTENTS), expected);
    assert_eq!(
        stock.query("SELECT proname FROM pg_proc WHERE proname ~ '^(borealis|aurora)_' OR probin = 'borealis'"),
        "borealis_role"
    );
    assert_eq!(stock.query("SHOW work_mem"), "7MB");

    fixture::add_tablespace(&stock, "outside", &scratch.path("a=b"));
    stock.query("ALTER TABLE accounts SET TABLESPACE outside");
    let (url, report) = import(
        &cluster,
        "again",
        &format!("postgres://copier:top%2Fsecret@/postgres?host={}", data.display()),
    )?;
    require_warnings(&report, &["public.cached"])?;
    let session = Session::open(&url)?;
    assert_eq!(session.sql(CONTENTS)?, expected);
    session.sql("COMMIT PREPARED 'pending'")?;
    assert_eq!(session.sql("SELECT id FROM documents WHERE body = 'prepared'")?, "10");
    amcheck(&url);
    ["top/secret", "top%2Fsecret"]
        .iter()
        .try_for_each(|password| cluster.require_absent(password.as_bytes(), &["bin", "lib", "storage", "instances"]))
}

fn import_directory(scratch: &Scratch, cluster: &mut Cluster) -> Result<()> {
    let source = fixture::source(scratch)?;
    let expected = source.query(CONTENTS);
    source.query("UPDATE pg_authid SET rolname = 'founder' WHERE rolname = 'postgres'");
    source.stop();
    let (before, port, (_, key)) = (
        inventory(source.data()),
        cluster.port().to_string(),
        cluster.generate_key("key")?,
    );
    let data = source.data().to_string_lossy();
    let up = [
        "up",
        "--port",
        &port,
        "--import",
        &data,
        "--group-size=8MiB",
        "--stripe-size=64KiB",
        "--key",
        &key,
    ];
    for point in ["import-sending", "import-loaded"] {
        kill_at(cluster, point, &up)?;
        refused(cluster, &["up"], "is not finished")?;
    }
    let report = &json(cluster, &up)?["import"];
    ensure!(report["checksums_verified"] == true && inventory(source.data()) == before);
    require_warnings(
        report,
        &[
            "standby",
            "postgres.feed",
            "'pending'",
            "restore_command",
            "postgres is added",
        ],
    )?;
    cluster.connect()?;
    assert_eq!(cluster.sql(CONTENTS)?, expected);
    assert_eq!(cluster.sql(UNLOGGED)?, "1000");
    assert_eq!(
        cluster.sql("SELECT subenabled, borealis_role() FROM pg_subscription")?,
        "f|writer"
    );
    ensure!(
        cluster
            .sql("SELECT max(pg_tablespace_location(oid)) FROM pg_tablespace")?
            .ends_with("table space")
    );
    ensure!(Some(3) < cluster.status()?["volume"]["groups"].as_u64());
    amcheck(cluster.url());
    check_copies(cluster, &expected)?;
    cluster.sql("UPDATE items SET id = -id WHERE id % 10 = 0; CREATE EXTENSION aws_s3 CASCADE; CREATE VIEW role AS SELECT borealis_role()")?;
    assert_eq!(cluster.caught_up("reader-1")?.sql(CONTENTS)?, cluster.sql(CONTENTS)?);
    // The new epoch has not used most groups.
    cluster.kill_writer()
}

/// The imported pages were never in the WAL, and most groups have had no WAL since.
fn check_copies(cluster: &Cluster, expected: &str) -> Result<()> {
    let shelf = Shelf::new("imported")?;
    cluster.borealis(&["backup", "to", &shelf.url("main")])?;
    cluster.borealis(&["snapshot", "create", "imported"])?;
    for command in [
        &["clone", "cloned"][..],
        &["restore", "restored", "--snapshot", "imported"],
    ] {
        let created = cluster.borealis(command)?;
        assert_eq!(
            cluster.sql_at(&cluster.printed_endpoint(&created)?, CONTENTS)?,
            expected,
            "{command:?}"
        );
        cluster.borealis(&["cluster", "stop", command[1]])?;
        cluster.borealis(&["cluster", "remove", command[1], "--yes"])?;
    }
    cluster.borealis(&["backup", "off", "--yes"]).map(drop)
}

/// Runs `work` while transactions move money between accounts.
fn under_load<T>(cluster: &Cluster, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            let session = Session::open(cluster.url())?;
            for id in (1..500).cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
                session.sql(&format!("UPDATE accounts SET balance = balance + id - 500 WHERE id IN ({id}, 1000 - {id}); SELECT pg_sleep(0.02)"))?;
            }
            anyhow::Ok(())
        });
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        load.join().expect("the load does not panic").and(result)
    })
}

#[test]
#[ignore = "takes a minute"]
fn backups_and_standbys_are_recovered_in_a_copy() -> Result<()> {
    let (scratch, cluster) = (Scratch::new("recovered"), Cluster::up_without_reader("recovered", &[])?);
    let source = fixture::source(&scratch)?;
    let (expected, data) = (source.query(CONTENTS), scratch.path("backup"));
    let mapping = format!(
        "{}={}",
        scratch.path("table space").display(),
        scratch.path("mapped").display()
    );
    let path = data.to_string_lossy();
    source.program(
        "pg_basebackup",
        &["-D", &path, "-T", &mapping, "-R", "-c", "fast", "--no-sync"],
    );
    std::fs::remove_file(data.join(".s.PGSQL.5432.lock"))?;
    let before = inventory(&data);
    kill_at(
        &cluster,
        "import-staged",
        &["cluster", "create", "backup", "--import", &path],
    )?;
    cluster.wait_for("the rollback", SOON, |_| {
        Ok(json(&cluster, &["jobs"])?.to_string().contains("failed"))
    })?;
    let (url, _) = import(&cluster, "backup", &path)?;
    ensure!(Session::open(&url)?.sql(CONTENTS)? == expected && inventory(&data) == before);

    let standby = Server::on(
        data.clone(),
        "max_prepared_transactions = 2\ntrack_commit_timestamp = on",
    );
    let follow = || {
        let question = format!(
            "SELECT '{}' <= pg_last_wal_replay_lsn()",
            source.query("SELECT pg_current_wal_lsn()")
        );
        standby.start();
        cluster.wait_for("the standby", SOON, |_| Ok(standby.query(&question) == "t"))?;
        standby.stop();
        anyhow::Ok(())
    };
    source.query("DELETE FROM items WHERE id % 2 = 0");
    follow()?;
    let (url, _) = import(&cluster, "standby", &path)?;
    Session::open(&url)?.sql("INSERT INTO cached VALUES (1)")?;
    cluster.borealis(&["cluster", "stop", "standby"])?;
    cluster.borealis(&[
        "export",
        "--cluster",
        "standby",
        "--to",
        &scratch.path("export").to_string_lossy(),
    ])?;
    let stock = start_export(&scratch.path("export"))?;
    assert_eq!(
        (stock.query(CONTENTS), stock.query(UNLOGGED)),
        (source.query(CONTENTS), "1".to_owned())
    );

    fixture::add_tablespace(&source, "late", &scratch.path("late"));
    follow()?;
    refused(
        &cluster,
        &["cluster", "create", "late", "--import", &path],
        "creates a tablespace",
    )
}

#[test]
#[ignore = "writes several gigabytes"]
fn a_relation_of_several_files_moves_in_and_out_through_a_failover() -> Result<()> {
    const SUM: &str = "SELECT count(*), sum(hashtext(ctid || big::text)) FROM big";
    let (scratch, mut cluster) = (Scratch::new("several-files"), Cluster::prepare("files", &[])?);
    let source = Server::initdb(
        scratch.path("data"),
        &["--wal-segsize=64"],
        "min_wal_size = 128MB\nwal_level = minimal\nmax_wal_senders = 0",
    );
    source.start();
    source.query("CREATE EXTENSION amcheck; CREATE TABLE big WITH (fillfactor = 10) AS SELECT repeat(md5(n::text), 16) FROM generate_series(1, 132000) AS n");
    let expected = source.query(SUM);
    source.stop();
    let (journal, is_over) = (
        cluster.directory().join("storage/storage-1/journal"),
        AtomicBool::new(false),
    );
    let journal_files_max = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| {
            let mut most = 0;
            while !is_over.load(Ordering::Relaxed) {
                most = most.max(std::fs::read_dir(&journal).map_or(0, Iterator::count));
                std::thread::sleep(Duration::from_millis(100));
            }
            most
        });
        let started = cluster.start_with(&["--import", &source.data().to_string_lossy(), "--group-size", "256MiB"]);
        is_over.store(true, Ordering::Relaxed);
        started.map(|()| watcher.join().expect("it only counts"))
    })?;
    // The whole table would fill 65 files.
    ensure!(
        (1..32).contains(&journal_files_max),
        "the journal had {journal_files_max} files"
    );
    let data = scratch.path("export");
    let mut export = cluster
        .borealis_command(&["export", "--to", &data.to_string_lossy()])
        .spawn()?;
    cluster.wait_for("the first files", SOON, |_| {
        Ok(data.join("borealis-export.unfinished/base").exists())
    })?;
    cluster.kill_writer()?;
    cluster.sql("TRUNCATE big")?;
    ensure!(export.wait()?.success());
    run(command("pg_checksums").args(["--enable", "--no-sync"]).arg(&data));
    assert_eq!(start_export(&data)?.query(SUM), expected);
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn any_of_several_hosts_exports_and_imports() -> Result<()> {
    hosts::isolated(|network| {
        let ([a, b, c], data) = (network.add_three_hosts()?, format!("{DISK}/export"));
        a.up(&["--readers", "0"])?;
        b.join(&a, &[])?;
        c.join(&a, &[])?;
        network.wait_until_redundant()?;
        a.sql("CREATE TABLE moved AS SELECT generate_series(1, 1000) AS id")?;
        b.borealis(&["export", "--to", &data])?;
        b.borealis(&["cluster", "create", "copy", "--readers", "0", "--import", &data])?;
        let sum = ["psql", "--cluster", "copy", "--", "-Atc", "SELECT sum(id) FROM moved"];
        network
            .wait_for("the rows", || Ok(c.borealis(&sum)?.trim() == "500500"))
            .map(drop)
    })
}
