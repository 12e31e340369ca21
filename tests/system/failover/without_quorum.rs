//! Without a write quorum the reader keeps serving reads, and writes resume when the quorum returns.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use anyhow::Result;
use harness::{Cluster, SOON};
use serde_json::json;

use super::frozen::agent_metric;

#[test]
fn the_reader_outlives_a_writer_that_fails_without_a_write_quorum() -> Result<()> {
    let cluster = Cluster::up("no-promotion", &[])?;
    cluster.configure("reader-1", |config| config["limits"]["opening_ms_max"] = json!(2000))?;
    cluster.sql("CREATE TABLE t AS SELECT generate_series(1, 5000) n")?;
    let (session, endpoint) = (cluster.caught_up("reader-1")?, cluster.endpoint("reader")?);
    let reader = cluster.available("reader-1", "reader")?;
    let check_reads = |rows: &str| {
        assert_eq!(session.sql("SELECT count(*) FROM t")?, rows);
        assert_eq!(cluster.sql_at(&endpoint, "SELECT count(*) FROM t")?, rows);
        anyhow::Ok(())
    };
    cluster.lose_quorum()?;
    assert!(cluster.refusal(&["failover"])?.contains("no write quorum"));
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the writer to wait and the reader to lag", SOON, |cluster| {
        let instances = &cluster.status()?["instances"];
        Ok(instances[0]["state"] == "waiting-for-quorum"
            && instances[1]["hears_writer"] == false
            && Some(2000) < instances[1]["lag_ms"].as_u64())
    })?;
    check_reads("5000")?;
    assert_eq!(
        session.sql("SELECT 2000 < max(replica_lag_in_msec) FROM aurora_replica_status()")?,
        "t"
    );
    assert_eq!(agent_metric(&cluster, "agent_promotions_withheld_total")?, 1.0);
    cluster.regain_quorum()?;
    cluster.sql("INSERT INTO t VALUES (0)")?;
    cluster.caught_up("reader-1")?;
    check_reads("5001")?;

    // This is the agent's request if the quorum is lost just after its check.
    cluster.lose_quorum()?;
    let request = json!({"set_writer": {"name": "reader-1", "address": reader["address"], "replaces": "instance-1"}});
    let mut control = UnixStream::connect(cluster.directory().join("run/control.sock"))?;
    writeln!(control, "{request}")?;
    BufReader::new(control).read_line(&mut String::new())?;
    cluster.log_with("reader-1", "it serves reads until the volume can be opened")?;
    check_reads("5001")?;
    cluster.regain_quorum()?;
    session.sql("INSERT INTO t VALUES (0)")?;
    assert_eq!(cluster.available("reader-1", "writer")?["pid"], reader["pid"]);
    Ok(())
}
