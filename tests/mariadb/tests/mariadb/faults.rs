//! Kills, lost storage nodes, a full disk and a writer that sleeps.

use std::time::Duration;

use anyhow::Result;
use harness::{SOON, SmallDisk, signal};
use mariadb_tests::{Address, Ledger, SMALLEST_POOL, Session, Stock, checked, kills, replace_writer, sql, up};

use crate::error_of;

#[test]
fn kills_amid_transactions_and_ddl_lose_nothing_and_need_no_recovery() -> Result<()> {
    let mut cluster = up("m-kills", &[SMALLEST_POOL], &["--retention", "0"])?;
    let outcome = kills::run(&mut cluster, 10)?;
    assert!(10 < outcome.commits && 0 < outcome.statements, "{outcome:?}");
    assert!(!cluster.log("instance-1")?.contains("InnoDB: Starting crash recovery"));
    Ok(())
}

#[test]
fn a_lost_zone_fails_no_transaction_and_a_third_node_has_commits_wait() -> Result<()> {
    let cluster = up("m-zone", &[SMALLEST_POOL], &[])?;
    let address = Address::of(cluster.url())?;
    let (ledger, mut killer, mut killed) = (
        Ledger::start(&address)?,
        Session::open(&address)?,
        Session::open(&address)?,
    );
    let victim = killed.sql("CREATE TABLE ledger.aside (n INT); SELECT CONNECTION_ID()")?;
    let mut impatient = Session::open(&address)?;
    impatient.sql("SELECT 1")?;
    killer.sql("SELECT 1")?;
    ledger.next_commit()?;
    cluster.borealis(&["az", "fail", "b"])?;
    ledger.next_commit()?;

    cluster.borealis(&["stop", "storage-1"])?;
    // What was durable before reaches its client.
    std::thread::sleep(Duration::from_secs(1));
    let highest = ledger.highest();
    killed.send("INSERT INTO ledger.aside VALUES (1)")?;
    let waiting = std::thread::spawn(move || killed.answer());
    impatient.send("INSERT INTO ledger.aside VALUES (2)")?;
    std::thread::sleep(Duration::from_secs(1));
    killer.sql(&format!("KILL QUERY {victim}"))?;
    // The client asks for the end of its statement, and then for that of its connection.
    for _ in 0..2 {
        impatient.interrupt()?;
        std::thread::sleep(Duration::from_secs(1));
    }
    assert!(error_of(impatient.answer()).contains("ERROR 2013"));
    assert!(
        ledger.highest() == highest && !waiting.is_finished(),
        "nothing is reported without a quorum"
    );

    cluster.borealis(&["start", "storage-1"])?;
    ledger.next_commit()?;
    assert_eq!(ledger.errors(), 0);
    ledger.check().map(drop)
}

#[test]
fn shutdown_and_down_end_without_a_quorum_and_report_no_commit() -> Result<()> {
    let mut cluster = up("m-down", &[SMALLEST_POOL], &[])?;
    let address = Address::of(cluster.url())?;
    cluster.configure("instance-1", |config| config["limits"]["stop_ms_max"] = 1000.into())?;
    cluster.wait_for("the writer", SOON, |cluster| {
        sql(cluster, "CREATE DATABASE IF NOT EXISTS shop").map(|_| true)
    })?;
    address.sql("CREATE TABLE shop.t (n INT); INSERT INTO shop.t VALUES (1)")?;
    for ends_by_statement in [true, false] {
        let (mut waiting, mut owner) = (Session::open(&address)?, Session::open(&address)?);
        waiting.sql("BEGIN; INSERT INTO shop.t VALUES (2)")?;
        owner.sql("SELECT 1")?;
        let server = format!("/proc/{}", cluster.available("instance-1", "writer")?["pid"]);
        cluster.lose_quorum()?;
        waiting.send("COMMIT")?;
        match ends_by_statement {
            true => owner.send("SHUTDOWN")?,
            false => drop(cluster.borealis(&["down"])?),
        }
        if ends_by_statement {
            cluster.wait_for("the server's end", SOON, |_| Ok(!std::fs::exists(&server)?))?;
            for node in ["storage-1", "storage-2", "storage-3"] {
                cluster.borealis(&["start", node])?;
            }
            cluster.wait_for("writes", SOON, |cluster| {
                sql(cluster, "INSERT INTO shop.t VALUES (1)").map(|_| true)
            })?;
        }
        assert!(error_of(waiting.answer()).contains("ERROR"));
    }
    let file = cluster.directory().join("cluster.json");
    let text = std::fs::read_to_string(&file)?;
    let (before, rest) = text.split_once("\"stopped\": [").expect("it names what is stopped");
    std::fs::write(
        file,
        format!(
            "{before}\"stopped\": []{}",
            rest.split_once(']').expect("a list ends").1
        ),
    )?;
    cluster.start()?;
    assert_eq!(address.sql("SELECT COUNT(*) FROM shop.t WHERE n = 1")?, "2");
    Ok(())
}

#[test]
fn a_writer_that_sleeps_through_a_failover_acknowledges_nothing_and_its_clients_are_cut() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let cluster = up("m-zombie", &[SMALLEST_POOL], &[])?;
    let address = Address::of(cluster.url())?;
    let mut old = Session::open(&address)?;
    let old_port =
        old.sql("CREATE DATABASE shop; CREATE TABLE shop.t (n INT); INSERT INTO shop.t VALUES (1); SELECT @@port")?;
    // Past the endpoint: only the epoch stands in its way.
    let mut direct = Session::open(&Address {
        port: old_port.parse()?,
        ..address.clone()
    })?;
    direct.sql("SELECT 1")?;
    cluster.borealis(&["pause", "writer"])?;
    old.send("INSERT INTO shop.t VALUES (2)")?;
    direct.send("INSERT INTO shop.t VALUES (3)")?;
    let mut held = Session::open(&address)?;
    held.send("INSERT INTO shop.t VALUES (4)")?;

    cluster.borealis(&["failover"])?;
    assert!(error_of(old.answer()).contains("ERROR 2013"));
    held.answer()?;
    cluster.borealis(&["start", "instance-1"])?;
    assert!(error_of(direct.answer()).contains("ERROR 2013"));
    assert_eq!(address.sql("SELECT n FROM shop.t ORDER BY n")?, "1\n4");
    Ok(())
}

#[test]
fn a_frozen_server_or_instance_process_is_restarted_and_no_commit_is_lost() -> Result<()> {
    let cluster = up("m-frozen", &[SMALLEST_POOL], &[])?;
    let ledger = Ledger::start(&Address::of(cluster.url())?)?;
    ledger.next_commit()?;
    for victim in ["pid", "process_pid"] {
        let (epoch, writer) = (cluster.epoch()?, cluster.available("instance-1", "writer")?);
        signal("-STOP", &writer[victim].to_string())?;
        let detected = cluster.wait_for("the next writer", SOON, |cluster| Ok(epoch < cluster.epoch()?))?;
        test_support::assert_within(
            "the next commit",
            detected + ledger.next_commit()?,
            Duration::from_secs(5),
        );
    }
    ledger.check().map(drop)
}

#[test]
fn a_full_local_disk_fails_temporary_tables_and_commits_go_on() -> Result<()> {
    let mut cluster = up("m-full", &[SMALLEST_POOL], &[])?;
    let address = Address::of(cluster.url())?;
    address.sql(
        "CREATE DATABASE shop; USE shop; CREATE TABLE t (n INT);
         CREATE TABLE beyond_the_reserve (body LONGBLOB) ENGINE = MyISAM AS SELECT REPEAT('b', 1 << 20) AS body FROM seq_1_to_20",
    )?;
    cluster.borealis(&["down"])?;
    let folder = cluster.directory().join("instances/instance-1");
    let Some(disk) = SmallDisk::mount_if_permitted(&folder, 96 << 20)? else {
        return Ok(());
    };
    cluster.start()?;
    let (epoch, ledger) = (cluster.epoch()?, Ledger::start(&address)?);
    cluster.wait_for("the reserve", SOON, |_| {
        Ok(0 < folder.join("temporary/reserve").metadata()?.len())
    })?;
    disk.fill()?;
    let error = error_of(
        address.sql("USE shop; CREATE TEMPORARY TABLE passing AS SELECT REPEAT('p', 2000) AS body FROM seq_1_to_20000"),
    );
    assert!(error.contains("is full"), "{error}");

    // Neither table was used since the start.
    let mut waiting = Session::open(&address)?;
    waiting
        .send("INSERT INTO shop.t VALUES (1); SELECT SUM(body = REPEAT('b', 1 << 20)) FROM shop.beyond_the_reserve")?;
    let is_told = || {
        anyhow::Ok(
            cluster
                .borealis(&["status"])?
                .contains("waits for room in the instance's folder"),
        )
    };
    cluster.wait_for("the reason", SOON, |_| is_told())?;
    assert!(
        cluster
            .log_with("instance-1", "waits for room")?
            .contains("path=shop/beyond_the_reserve")
    );
    ledger.next_commit()?;
    std::fs::remove_file(disk.ballast())?;
    assert_eq!(waiting.answer()?, "20");
    cluster.wait_for("the reason to go", SOON, |_| Ok(!is_told()?))?;
    assert_eq!((ledger.errors(), cluster.epoch()?), (0, epoch));
    ledger.check()?;

    // The next server gets the room of this one.
    cluster.kill_everything()?;
    disk.fill()?;
    disk.limit_names()?;
    cluster.start()?;
    disk.free_names()?;
    assert_eq!(address.sql("SELECT n FROM shop.t")?, "1");
    cluster.borealis(&["down"]).map(drop)
}

#[test]
fn a_cluster_follows_a_stock_server_through_kills_and_applies_each_transaction_once() -> Result<()> {
    let cluster = up("m-replica", &[SMALLEST_POOL], &[])?;
    let stock = Stock::up("m-source", &["log_bin=binlog", "server_id=7"])?;
    let (replica, source) = (Address::of(cluster.url())?, stock.address());
    replica.sql(&format!(
        "CHANGE MASTER TO master_host = '127.0.0.1', master_port = {}, master_user = 'root', master_use_gtid = slave_pos; START SLAVE",
        source.port
    ))?;
    let catch_up = || {
        let (position, seconds) = (source.sql("SELECT @@gtid_binlog_pos")?, SOON.as_secs());
        replica.sql(&format!("SELECT MASTER_GTID_WAIT('{position}', {seconds})"))
    };
    let ledger = Ledger::start(&source)?;
    ledger.next_commit()?;
    assert_eq!(catch_up()?, "0");
    for victim in ["writer", "instance-1"] {
        replace_writer(&cluster, &["kill", victim])?;
    }
    ledger.check()?;
    assert_eq!(catch_up()?, "0");
    assert_eq!(checked(&replica, "ledger")?, checked(&source, "ledger")?);
    Ok(())
}
