//! Reads continue with a zone and one more storage node lost, also after the remaining hosts have restarted.

use anyhow::{Context, Result};
use harness::hosts::{self, Host, PORT};

#[test]
#[ignore = "takes minutes"]
fn a_reader_starts_without_a_writer_and_without_the_metadata_store() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        let wait_for_rows = |host: &Host, count: &str| {
            network.wait_for("the reader endpoint", || {
                Ok(host.sql_at(PORT + 1, "SELECT count(*) FROM t")?.trim() == count)
            })
        };
        a.sql("CREATE TABLE t AS SELECT generate_series(1, 5000) AS n")?;
        a.destroy()?;
        network.wait_for("the next writer", || b.sql("CHECKPOINT").map(|_| true))?;

        let (status, name) = (b.status()?, b.name()?);
        let mut nodes = status["storage"].as_array().into_iter().flatten();
        let node = nodes
            .find(|node| node["host"] == *name)
            .and_then(|node| node["name"].as_str());
        let node = node.context("a storage node of the second host")?;
        c.borealis(&["stop", node])?;
        c.borealis(&["stop", "etcd"])?;
        [&b, &c].into_iter().try_for_each(Host::kill)?;
        [&b, &c].into_iter().try_for_each(Host::reboot)?;
        wait_for_rows(&b, "5000")?;
        wait_for_rows(&c, "5000")?;

        c.borealis(&["start", "etcd"])?;
        c.borealis(&["start", node])?;
        network.wait_for("writes", || c.sql("DELETE FROM t WHERE n > 10").map(|_| true))?;
        wait_for_rows(&b, "10")
    })
}
