//! A planned step never costs a quorum, and a failover that was interrupted is completed.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, signal};
use serde_json::json;

#[test]
fn a_storage_node_is_not_restarted_while_the_write_quorum_needs_it() -> Result<()> {
    let cluster = Cluster::up("needed-node", &[])?;
    cluster.sql("CREATE TABLE t ()")?;
    cluster.borealis(&["az", "fail", "b"])?;
    let pid = cluster.storage_node("storage-1")?["pid"].clone();
    let refusal = cluster.refusal(&["restart", "storage-1"])?;
    ensure!(
        refusal.contains("no write quorum (unavailable: storage-3, storage-4)"),
        "{refusal}"
    );
    assert_eq!(cluster.storage_node("storage-1")?["pid"], pid);

    cluster.borealis(&["start", "storage-3"])?;
    cluster.wait_for("the restart to be admitted", SOON, |cluster| {
        Ok(cluster.borealis_output(&["restart", "storage-1"])?.status.success())
    })?;
    assert_ne!(cluster.storage_node("storage-1")?["pid"], pid);
    cluster.sql("INSERT INTO t DEFAULT VALUES").map(drop)
}

#[test]
fn the_next_agent_starts_the_new_instance_that_its_predecessor_had_named() -> Result<()> {
    let mut cluster = Cluster::prepare("named-instance", &[])?;
    cluster.start_with(&["--readers", "0"])?;
    cluster.sql("CREATE TABLE t AS SELECT 1 n")?;
    let agent = std::fs::read_to_string(cluster.directory().join("run/agent.pid"))?;
    let agent = agent.split(' ').next().context("the agent's pid")?;
    signal("-KILL", agent)?;
    cluster.wait_for("the agent to exit", SOON, |cluster| {
        Ok(!cluster.processes().contains(&agent.parse()?))
    })?;

    // This is the agent's last request if it dies before it has recorded the new instance.
    let request = json!({"set_writer": {"name": "instance-2", "address": "127.0.0.1:1", "replaces": "instance-1"}});
    let mut control = UnixStream::connect(cluster.directory().join("run/control.sock"))?;
    writeln!(control, "{request}")?;
    BufReader::new(control).read_line(&mut String::new())?;

    cluster.borealis(&["up"])?;
    cluster.available("instance-2", "writer")?;
    cluster.sql("INSERT INTO t VALUES (2)")?;
    assert_eq!(cluster.sql("SELECT sum(n) FROM t")?, "3");
    Ok(())
}
