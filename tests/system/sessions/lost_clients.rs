//! A client that is killed leaves no transaction, no backend and no place taken; a writer that wakes up late reaches no client.

use anyhow::Result;
use harness::wire::{Wire, encrypted, message, query};
use harness::{Cluster, SOON};
use serde_json::json;

use crate::sessions::kept_clients::{ONE, proxy_says};

/// More than the sockets take.
const COPY_OUT: &str = "COPY (SELECT repeat('x', 999) FROM generate_series(1, 30000)) TO STDOUT";

/// A cluster with an empty table, and its URL without TLS and with it.
fn with_table(name: &str) -> Result<(Cluster, [String; 2])> {
    let cluster = Cluster::up(name, &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql("CREATE TABLE t (n int)")?;
    let urls = [cluster.url().to_owned(), encrypted(cluster.url(), cluster.directory())];
    Ok((cluster, urls))
}

#[test]
fn a_client_keeps_its_backend_through_a_copy_and_gives_it_up_when_it_is_killed() -> Result<()> {
    let (cluster, urls) = with_table("killed-lent")?;
    cluster.configure_proxy(json!({ "role_backends_max": 1 }))?;
    let row = message(b'd', b"1\n");
    let copy_in = [query("COPY t FROM STDIN"), row.clone(), row[..6].to_vec()].concat();
    for url in urls {
        let mut waiting = Wire::open(&url)?;
        for (request, first, rest, last) in [
            (
                &copy_in,
                "G",
                [&row[6..], &message(b'c', b"")].concat(),
                "C COPY 2, Z I",
            ),
            (&query(COPY_OUT), "H", Vec::new(), "C COPY 30000, Z I"),
            (
                &query("BEGIN; INSERT INTO t VALUES (1)"),
                "C BEGIN",
                query("COMMIT"),
                "C INSERT 0 1, Z T",
            ),
        ] {
            for is_killed in [false, true] {
                let mut busy = Wire::open(&url)?;
                busy.send(request)?;
                assert_eq!(busy.hear()?, first);
                waiting.send(&query("SELECT 1"))?;
                proxy_says(&cluster, "proxy_connections_waiting", 1.0)?;
                if is_killed {
                    drop(busy);
                } else {
                    busy.send(&rest)?;
                    assert_eq!(busy.answer()?.replace("d, ", "").replace("c, ", ""), last);
                }
                assert_eq!(waiting.answer()?, ONE);
            }
        }
    }
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "6");
    proxy_says(&cluster, "proxy_connections_open", 0.0)
}

#[test]
fn a_client_that_is_killed_while_it_is_held_commits_nothing_and_gives_its_place_back() -> Result<()> {
    let (cluster, urls) = with_table("killed-held")?;
    let begun = |url: &str, text: &str, first: &str| {
        let mut wire = Wire::open(url)?;
        wire.send(&query(text))?;
        assert_eq!(wire.hear()?, first);
        anyhow::Ok(wire)
    };
    let sleep = "INSERT INTO t VALUES (1); DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END $$";
    let (mut cut_off, mut speaking) = (Vec::new(), Vec::new());
    for url in &urls {
        cut_off.push(begun(url, sleep, "C INSERT 0 1")?);
        speaking.push(begun(url, "BEGIN; INSERT INTO t VALUES (2)", "C BEGIN")?);
    }
    cluster.borealis(&["stop", "writer"])?;
    proxy_says(&cluster, "proxy_connections_kept", 4.0)?;
    let newcomer = Wire::knock(cluster.url(), b"")?;
    speaking.iter_mut().try_for_each(|wire| wire.send(&query("COMMIT")))?;
    proxy_says(&cluster, "proxy_connections_held", 5.0)?;
    drop((cut_off, speaking, newcomer));
    // The endpoint cannot tell the last request of a killed client from one whose sender does not wait for the answer.
    proxy_says(&cluster, "proxy_connections_open", 2.0)?;
    cluster.borealis(&["start", "writer"])?;
    proxy_says(&cluster, "proxy_connections_open", 0.0)?;
    assert_eq!(cluster.sql("SELECT count(*) FROM t")?, "0");
    Ok(())
}

#[test]
fn not_one_byte_of_a_writer_that_slept_through_a_failover_reaches_a_client() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let (cluster, urls) = with_table("asleep")?;
    let mut wires = urls.iter().map(|url| Wire::open(url)).collect::<Result<Vec<_>>>()?;
    // Its backends would wake up amid their answers.
    wires.iter_mut().try_for_each(|wire| wire.send(&query(COPY_OUT)))?;
    let writing = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'ClientWrite'";
    cluster.wait_for("full sockets", SOON, |cluster| Ok(cluster.sql(writing)? == "2"))?;
    cluster.borealis(&["pause", "writer"])?;
    cluster.borealis(&["failover"])?;
    for mut wire in wires {
        assert_eq!(wire.answer()?.replace("d, ", ""), "H, E 40001, Z I");
        let old = format!("/proc/{}/stat", wire.first_pid());
        let is_gone = !std::fs::read_to_string(old).is_ok_and(|state| !state.contains(") Z "));
        assert!(is_gone, "the old backend could still wake up");
        assert_eq!(wire.sql("SELECT 1")?, ONE);
    }
    Ok(())
}
