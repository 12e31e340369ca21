//! Settings, backups, clones and jobs, each from a host other than the writer's.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, Host, Network};
use serde_json::Value;

const SUM: &str = "SELECT sum(n) FROM shop.orders";

fn read(host: &Host, name: &str) -> Result<String> {
    Ok(fs::read_to_string(host.directory().join(name))?)
}

fn append(host: &Host, name: &str, line: &str) -> Result<()> {
    Ok(fs::write(host.directory().join(name), read(host, name)? + line + "\n")?)
}

/// Runs a command whose arguments contain no blanks.
fn run(host: &Host, command: &str) -> Result<String> {
    host.borealis(&Vec::from_iter(command.split(' ')))
}

/// Runs a query with the engine's client and the password that this host has, and returns the last word of its output.
fn query(host: &Host, cluster: &str, text: &str) -> Result<String> {
    let option = if host.directory().join("mariadb.cnf").exists() {
        "-Ne"
    } else {
        "-Atc"
    };
    let output = host.borealis(&["sql", "--cluster", cluster, "--", option, text])?;
    Ok(output.split_whitespace().last().unwrap_or_default().to_owned())
}

fn wait_for_answer(network: &Network, host: &Host, cluster: &str, text: &str, expected: &str) -> Result<()> {
    network.wait_for(&format!("{cluster} to answer {expected} to {text}"), || {
        Ok(query(host, cluster, text).is_ok_and(|answer| answer == expected))
    })
}

fn instance_on(host: &Host) -> Result<Value> {
    let (status, name) = (host.status()?, host.name()?);
    let mut instances = status["instances"].as_array().into_iter().flatten();
    instances
        .find(|one| one["host"] == *name)
        .cloned()
        .context("the host has no instance")
}

fn settings_reach_all_hosts(network: &Network, engine: &str, file: &str, show: &str) -> Result<[Host; 3]> {
    let [a, b, c] = network.three_hosts(&["--engine", engine])?;
    append(&b, file, "max_connections = 77")?;
    run(&c, "reload")?;
    ensure!(read(&a, file)? == read(&b, file)? && read(&c, file)? == read(&b, file)?);
    run(&c, "restart")?;
    ensure!(query(&b, "main", show)? == "77");

    run(&b, "config set replace-after 20m")?;
    ensure!(read(&c, "config/control.json")?.contains("1200"));
    let old = read(&a, "secrets/password")?;
    network.wait_until_redundant()?;
    run(&c, "password reset")?;
    for host in [&a, &b, &c] {
        ensure!(read(host, "secrets/password")? != old && query(host, "main", "SELECT 1")? == "1");
    }
    Ok([a, b, c])
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_settings_reach_all_hosts_and_survive_the_writers() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = settings_reach_all_hosts(network, "postgresql", "postgresql.conf", "SHOW max_connections")?;
        ensure!(network.writer_host()? == a);
        run(&a, "stop control")?;
        ensure!(query(&a, "main", "ALTER SYSTEM SET work_mem = '9MB'").is_err());
        ensure!(!read(&a, "postgresql.auto.conf")?.contains("9MB"));
        run(&a, "start control")?;
        network.wait_until_redundant()?;
        query(&b, "main", "ALTER SYSTEM SET work_mem = '7MB'")?;
        a.kill()?;
        wait_for_answer(network, &c, "main", "SELECT pg_is_in_recovery()", "f")?;

        append(&a, "postgresql.conf", "temp_buffers = 1MB")?;
        append(&b, "postgresql.conf", "temp_buffers = 2MB")?;
        run(&c, "reload")?;
        wait_for_answer(network, &c, "main", "SHOW work_mem", "7MB")?;
        a.reboot()?;
        network.wait_for("the conflict to be reported", || {
            Ok(c.status()?.to_string().contains("conflicts/postgresql.conf"))
        })?;
        ensure!(read(&a, "postgresql.conf")?.ends_with("temp_buffers = 2MB\n"));
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_settings_reach_all_hosts_and_survive_the_writers() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, _] = settings_reach_all_hosts(network, "mariadb", "mariadb.cnf", "SELECT @@max_connections")?;
        a.destroy()?;
        wait_for_answer(network, &b, "main", "SELECT @@max_connections", "77")
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_next_writers_host_continues_the_reencryption_of_a_mariadb_backup() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&["--engine", "mariadb"])?;
        let (shared, marker) = (network.shared_folder(), harness::marker::random());
        let (folder, find) = (shared.display(), || {
            harness::marker::find(marker.as_bytes(), &[shared.join("backup")])
        });
        a.sql(&format!(
            "CREATE SCHEMA shop; CREATE TABLE shop.orders AS SELECT 1 AS n, '{marker}' AS note"
        ))?;
        run(&b, &format!("backup to file://{folder}/backup"))?;
        run(&c, "snapshot create first")?;
        ensure!(!find()?.is_empty());
        run(&b, &format!("encryption generate-key {folder}/shop.key"))?;
        run(&b, &format!("encryption on --key file:{folder}/shop.key --no-wait"))?;
        a.cut()?;
        wait_for_answer(network, &b, "main", SUM, "1")?;
        network.wait_for("the backup's re-encryption", || {
            let backup: Value = serde_json::from_str(&run(&b, "backup --json")?)?;
            Ok(backup["archive"]["encryption"]["pending_bytes"] == 0)
        })?;
        ensure!(find()?.is_empty());
        run(&c, "restore copy --snapshot first")?;
        wait_for_answer(network, &b, "copy", SUM, "1")
    })
}

fn history_is_usable_from_any_host(network: &Network, engine: &str) -> Result<()> {
    let [a, b, c] = network.three_hosts(&["--engine", engine])?;
    a.sql("CREATE SCHEMA shop; CREATE TABLE shop.orders (n int); INSERT INTO shop.orders VALUES (1)")?;
    let numbers = if engine == "mariadb" {
        "shop.seq_1_to_100000"
    } else {
        "generate_series(1, 100000) seq"
    };
    a.sql(&format!(
        "CREATE TABLE shop.filler AS SELECT md5(concat(seq)) AS hash FROM {numbers}"
    ))?;
    a.shell(&format!("mkdir -m 777 {}/private", hosts::DISK))?;
    let refusal = b.refusal(&["backup", "to", &format!("file://{}/private", hosts::DISK)])?;
    ensure!(refusal.contains("is not shared with host-2, host-3"), "{refusal}");
    run(
        &b,
        &format!("backup to file://{}/backup", network.shared_folder().display()),
    )?;
    run(&c, "snapshot create first")?;

    run(&b, "clone copy")?;
    wait_for_answer(network, &c, "copy", SUM, "1")?;
    run(&c, "cluster stop copy")?;
    run(&c, "cluster remove copy --yes")?;
    let restored: Value = serde_json::from_str(&run(&c, "restore copy --snapshot first --json")?)?;
    ensure!(restored["unfetched_bytes"].is_u64(), "the restore did not load lazily");
    wait_for_answer(network, &a, "copy", SUM, "1")?;
    network.wait_for("the credentials of the restore to be deleted", || {
        Ok(!b
            .shell(&format!("ls {}/secrets", hosts::DIRECTORY))?
            .contains("restore-"))
    })?;

    let status = a.status()?;
    let lsn = status["volume"]["durable_lsn"]
        .as_str()
        .context("the durable position")?;
    a.sql("INSERT INTO shop.orders VALUES (100)")?;
    run(&c, &format!("backtrack --to {lsn} --yes"))?;
    wait_for_answer(network, &b, "main", SUM, "1")?;

    // The host is lost in the middle of a job, while its backup process still reaches the repository.
    let mut clone = a.borealis_command(&["clone", "orphan"]);
    run(&a, "backup now")?;
    ensure!(
        !clone
            .env("BOREALIS_TEST_CRASH_AT", "job-creating-volume-begin")
            .output()?
            .status
            .success()
    );
    a.cut()?;
    wait_for_answer(network, &b, "main", SUM, "1")?;
    b.sql("INSERT INTO shop.orders VALUES (2)")?;
    wait_for_answer(network, &c, "orphan", SUM, "1")?;
    run(&b, "backup now")?;
    run(&c, "restore latest")?;
    wait_for_answer(network, &b, "latest", SUM, "3")?;
    a.heal()?;
    wait_for_answer(network, &a, "latest", SUM, "3")?;
    run(&a, "backup verify")?;
    run(&a, "backup off --yes")?;
    ensure!(
        [a, b, c]
            .iter()
            .all(|host| !host.directory().join("secrets/backup.json").exists())
    );
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn postgresql_history_is_usable_from_any_host() -> Result<()> {
    hosts::isolated(|network| history_is_usable_from_any_host(network, "postgresql"))
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_history_is_usable_from_any_host() -> Result<()> {
    hosts::isolated(|network| history_is_usable_from_any_host(network, "mariadb"))
}

#[test]
#[ignore = "takes minutes"]
fn a_promoted_reader_keeps_its_cache_and_no_host_uses_a_stale_one() -> Result<()> {
    hosts::isolated(|network| {
        network.set_variable("BOREALIS_PG_SHARED_BUFFERS", "1MB");
        let [a, b, c] = network.three_hosts(&[])?;
        a.sql("CREATE SCHEMA shop; CREATE TABLE shop.orders WITH (fillfactor = 10) AS SELECT 1 n FROM generate_series(1, 20000)")?;
        a.sql("CREATE UNLOGGED TABLE scratch AS SELECT 1")?;
        network.wait_for("a reader on the second host", || Ok(instance_on(&b).is_ok()))?;
        let cached_bytes = || anyhow::Ok(instance_on(&b)?["cache"]["used_bytes"].as_u64().unwrap_or(0));
        network.wait_for("that reader to cache the table", || {
            Ok(b.sql_at(hosts::PORT + 1, SUM).is_ok() && 7_000_000 < cached_bytes()?)
        })?;
        let fail_over_to = |host| {
            run(
                &c,
                &format!(
                    "failover --to {}",
                    instance_on(host)?["name"].as_str().context("a name")?
                ),
            )
        };
        fail_over_to(&b)?;
        ensure!(b.sql("SELECT used_bytes FROM borealis_cache")?.parse::<u64>()? > 7_000_000);
        b.sql("UPDATE shop.orders SET n = 2")?;
        network.wait_until_redundant()?;
        fail_over_to(&a)?;
        ensure!(a.sql(SUM)? == "40000");
        run(&b, "restart writer")?;
        ensure!(a.sql(SUM)? == "40000" && a.sql("SELECT count(*) FROM scratch")? == "0");
        run(
            &c,
            &format!("wal export --into {}/wal", network.shared_folder().display()),
        )
        .map(drop)
    })
}
