//! No session of the reader endpoint writes while the cluster has a reader.

use anyhow::{Result, ensure};
use harness::wire::{TLS_1_2, Wire, encrypted};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::pooling::isolation::run;
use crate::pooling::shared_backends::value;

const INSERT: &str = "INSERT INTO t VALUES (1)";
const WRITES: [&str; 7] = [
    INSERT,
    "SET default_transaction_read_only = off; SET TRANSACTION READ WRITE; DELETE FROM t",
    "CREATE TABLE other ()",
    "SELECT nextval('s')",
    "SELECT lo_create(0)",
    "VACUUM t",
    "COMMIT PREPARED 'none'",
];

fn open_on(cluster: &Cluster, url: &str, is_reader: &str) -> Result<Wire> {
    let is_there = |wire: &mut Wire| Ok(value(wire, "SELECT pg_is_in_recovery()")? == is_reader);
    cluster.wait_for("the endpoint", SOON, |_| is_there(&mut Wire::open(url)?))?;
    Wire::open(url)
}

fn check_read_only(wire: &mut Wire) -> Result<()> {
    assert_eq!(value(wire, "SELECT pg_is_in_recovery()")?, "f");
    assert_eq!(value(wire, "SELECT host(inet_client_addr())")?, "127.0.0.1");
    for statement in WRITES {
        let answer = wire.sql(statement)?;
        ensure!(answer.contains("E 25006"), "{statement}: {answer}");
    }
    Ok(())
}

#[test]
fn a_session_of_the_reader_endpoint_writes_only_while_the_cluster_has_no_reader() -> Result<()> {
    let cluster = Cluster::up("read-only", &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE TABLE t (n int); CREATE SEQUENCE s")?;
    let url = cluster.endpoint("reader")?;

    // The writer stands in for a reader that is not available.
    cluster.borealis(&["stop", "reader-1"])?;
    check_read_only(&mut open_on(&cluster, &url, "f")?)?;
    let mut with_tls = Wire::open(&encrypted(&url, cluster.directory()))?;
    check_read_only(&mut with_tls)?;
    cluster.borealis(&["restart", "writer"])?;
    check_read_only(&mut with_tls)?;
    // Such a client stays with its backend.
    check_read_only(&mut Wire::open(&(encrypted(&url, cluster.directory()) + TLS_1_2))?)?;
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "0");

    cluster.borealis(&["reader", "remove", "reader-1"])?;
    cluster.wait_for("a session that writes", SOON, |_| {
        Ok(run(&mut Wire::open(&url)?, INSERT).is_ok())
    })?;
    let mut writing = Wire::open(&url)?;
    run(&mut writing, INSERT)?;
    cluster.borealis(&["reader", "add"])?;
    ensure!(writing.answer()?.ends_with("closed"));

    // Without this socket, the proxy keeps no session and answers no backend.
    cluster.configure_proxy(json!({ "handover_socket": null }))?;
    let mut promoted = open_on(&cluster, &url, "t")?;
    cluster.borealis(&["failover"])?;
    // The first answer after a promotion also reports a parameter.
    run(&mut promoted, "SELECT 1")?;
    check_read_only(&mut promoted)?;
    run(&mut Wire::open(cluster.url())?, INSERT)
}
