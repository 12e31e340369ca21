//! Kills, lost storage nodes and a writer that sleeps.

use std::time::Duration;

use anyhow::Result;
use mariadb_tests::{Address, Ledger, SMALLEST_POOL, Session, kills, sql, up};
use system_tests::SOON;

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
        cluster.lose_quorum()?;
        waiting.send("COMMIT")?;
        match ends_by_statement {
            true => owner.send("SHUTDOWN")?,
            false => drop(cluster.borealis(&["down"])?),
        }
        assert!(error_of(waiting.answer()).contains("ERROR"));
        if ends_by_statement {
            for node in ["storage-1", "storage-2", "storage-3"] {
                cluster.borealis(&["start", node])?;
            }
            cluster.wait_for("writes", SOON, |cluster| {
                sql(cluster, "INSERT INTO shop.t VALUES (1)").map(|_| true)
            })?;
        }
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
