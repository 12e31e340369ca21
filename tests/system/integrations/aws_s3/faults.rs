//! Transfers whose server, statement or gateway fails.

use std::net::TcpListener;

use anyhow::Result;
use harness::bucket::{self, SECRET};
use harness::{Ports, SOON, Session, signal};
use test_support::scaled;

use super::site::{CSV, Site, export, import};

/// Its output is larger than the buffer of a socket.
const ROWS: &str = "SELECT n, repeat(md5(n::text), 300) FROM generate_series(1, 100) n";

pub fn an_unreliable_server_is_retried(site: &Site) -> Result<()> {
    site.sql(&export(ROWS, "format csv", "medium"))?;
    site.relay.set_rough(true);
    // The relay fails every third request, in three ways, and at most twice for one name.
    for round in 0..scaled(3, 30) {
        let name = format!("rough-{round}");
        site.sql(&export(&format!("{ROWS} LIMIT 10"), "format csv", &name))?;
        for _ in 0..2 {
            site.sql(&import("t", "", CSV, &name))?;
            assert_eq!(
                site.sql(&format!("({ROWS} LIMIT 10) EXCEPT TABLE t; DELETE FROM t"))?,
                ""
            );
        }
    }
    site.relay.set_rough(false);
    assert!(3 <= site.relay.faults_count());

    let ports = Ports::take();
    let address = format!("127.0.0.1:{}", ports.endpoint());
    bucket::register(
        &site.cluster,
        &["s3://backups/sql/down"],
        (&format!("http://{address}"), SECRET),
    )?;
    site.refuses(&import("t", "", CSV, "down/a"), "Connection refused")?;
    let _silent = TcpListener::bind(address)?;
    site.refuses(
        &format!("SET LOCAL statement_timeout = 200; {}", import("t", "", CSV, "down/a")),
        "57014",
    )
}

pub fn an_interrupted_transfer_leaves_nothing(site: &Site) -> Result<()> {
    let pause = |column: &str, row: u32| format!("WHERE {column} <> {row} OR pg_advisory_xact_lock(1)::text = ''");
    let load = import("t", "", &format!("csv {}", pause("id", 9)), "medium");
    let unload = |condition: &str, name| {
        format!(
            "SET LOCAL borealis.s3_export_file_size = '64kB'; {}",
            export(&format!("{ROWS} {condition}"), "", name)
        )
    };
    let cancel = |other: &Session| {
        other
            .sql("SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted")
            .map(drop)
    };
    let kill = |_: &Session| {
        site.cluster
            .model_gateways()
            .iter()
            .try_for_each(|pid| signal("-KILL", &pid.to_string()))
    };

    site.refuses(&unload("WHERE 0 <= 1 / (90 - n)", "two"), "division by zero")?;
    site.wait_for_request("DELETE /backups/sql/two?uploadId=")?;
    interrupt(site, &unload(&pause("n", 90), "cancelled"), cancel, "57014")?;
    site.wait_for_request("DELETE /backups/sql/cancelled?uploadId=")?;
    interrupt(site, &load, cancel, "57014")?;
    interrupt(site, &load, kill, "connection to the model gateway failed")?;
    interrupt(
        site,
        &unload(&pause("n", 20), "killed"),
        kill,
        "connection to the model gateway failed",
    )?;
    for name in ["two_part2", "cancelled", "killed"] {
        assert_eq!(site.get(name)?, None);
    }
    site.sql(&import("t", "", CSV, "two"))?;
    assert_eq!(site.take_rows()?, "1|a\n2|b");
    Ok(())
}

/// Causes the fault while the statement waits for an advisory lock.
fn interrupt(site: &Site, statement: &str, fault: impl Fn(&Session) -> Result<()>, expected: &str) -> Result<()> {
    std::thread::scope(|scope| {
        let other = Session::open(site.cluster.url())?;
        other.sql("SELECT pg_advisory_lock(1)")?;
        let running = scope.spawn(|| site.refuses(statement, expected));
        let is_waiting =
            |_: &_| Ok(running.is_finished() || other.sql("SELECT count(*) FROM pg_locks WHERE NOT granted")? == "1");
        site.cluster.wait_for("the middle of the transfer", SOON, is_waiting)?;
        fault(&other)?;
        other.sql("SELECT pg_advisory_unlock(1)")?;
        running.join().expect("the statement's thread does not panic")
    })
}
