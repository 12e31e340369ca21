//! The read lease: a writer that is cut off answers no read once its successor has acknowledged a commit.

use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::hosts::{self, Host, Network};
use serde_json::Value;

const READ: &str = "SELECT n FROM lease.t";

/// The status of the instance that has this role on this host, in its own words.
fn instance_on(host: &Host, role: &str) -> Result<Value> {
    let (status, host_name) = (host.status()?, host.name()?);
    let mut instances = status["instances"].as_array().context("a list of instances")?.iter();
    let instance = instances.find(|one| one["role"] == role && one["host"] == *host_name);
    let name = instance
        .and_then(|one| one["name"].as_str())
        .with_context(|| format!("{host:?} has no {role}"))?;
    let socket = UnixStream::connect(host.directory().join(format!("run/{name}.status")))?;
    Ok(serde_json::from_reader(socket)?)
}

fn commit(network: &Network, value: u32) -> Result<()> {
    network
        .wait_for("a commit", || {
            network.sql(&format!("UPDATE lease.t SET n = {value}")).map(|_| true)
        })
        .map(drop)
}

/// Isolates two writers in turn from the other hosts, while a client still reaches them.
pub(super) fn cut_off_writers(network: &Network, engine: &str) -> Result<()> {
    network.sql("CREATE SCHEMA lease; CREATE TABLE lease.t AS SELECT 0 n")?;
    // While the instance process is frozen, only the server's own library can notice that the lease has ended.
    for (value, is_frozen) in [(1, false), (2, true)] {
        network.wait_until_redundant()?;
        let old = network.writer_host()?;
        let writer = instance_on(&old, "writer")?;
        assert!(writer["holds_lease"].is_boolean(), "{writer}");
        let mut session = old.connect(Duration::from_secs(8))?;
        if engine == "postgresql" {
            // The temporary table pins the session to its backend, so that the proxy cannot hold the read.
            session.sql("CREATE TEMPORARY TABLE pin (); SET statement_timeout = '3s'")?;
        }
        assert_eq!(session.sql(READ)?, (value - 1).to_string());

        old.isolate()?;
        if is_frozen {
            old.shell(&format!("kill -STOP {}", writer["process_pid"]))?;
        }
        commit(network, value)?;
        let error = session.sql(READ).expect_err("the replaced writer answers");
        println!("frozen: {is_frozen}: {error:#}");
        if engine == "postgresql" && !is_frozen {
            assert!(format!("{error:#}").contains("statement timeout"), "{error:#}");
        }
        // The watchdog may have killed it.
        old.shell(&format!("kill -CONT {} || true", writer["process_pid"]))?;
        network.heal()?;
        if let Ok(answer) = session.sql(READ) {
            assert_eq!(answer, value.to_string());
        }
    }
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn a_replaced_mariadb_writer_answers_no_read() -> Result<()> {
    hosts::isolated(|network| {
        network.three_hosts(&["--engine", "mariadb"])?;
        cut_off_writers(network, "mariadb")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_writer_whose_clock_is_hours_ahead_keeps_the_retention_window() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.add_three_hosts()?;
        let ahead = &hosts[1];
        ahead.set_clock_offset(2 * 3600)?;
        network.form_cluster(&hosts, &["--retention", "1h"])?;
        network.sql("CREATE SCHEMA lease; CREATE TABLE lease.t AS SELECT 0 n")?;
        network.wait_for("a reader on the host that is ahead", || {
            Ok(instance_on(ahead, "reader")?["hears_writer"] == true)
        })?;
        let floor = instance_on(&network.writer_host()?, "writer")?["floor_lsn"].clone();
        assert!(floor.is_string());

        let reader = instance_on(ahead, "reader")?;
        ahead.borealis(&["failover", "--to", reader["name"].as_str().context("a name")?])?;
        // Until the readers follow, their holds alone keep the GC horizon down.
        network.wait_until_redundant()?;
        commit(network, 1)?;
        assert_eq!(instance_on(ahead, "writer")?["floor_lsn"], floor);
        Ok(())
    })
}
