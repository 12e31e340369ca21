//! An idle cluster pauses, and the next client resumes it without noticing anything but the delay.

mod history;
mod observation;

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::exposition::scrape;
use harness::wire::{TLS_1_2, Wire, encrypted, query};
use harness::{Cluster, SOON, Session, hosts, random_below, signal};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use test_support::scaled;

use super::PAUSE_SOON;
use crate::hosts::sessions::health;
use crate::sessions::kept_clients::{ONE, SETUP, all_answers, furnished};
use observation::{entries_count, is_paused, kept_awake_by, mariadb, mariadb_sql, paused, status, writer, writer_when};

const INSERTED: &str = "C INSERT 0 1, Z I";
const UNKEPT: &str = "sessions that the endpoint cannot keep";
const TABLES: &str =
    "CREATE TABLE ledger (id serial); CREATE UNLOGGED TABLE scratch AS SELECT generate_series(1, 1000) n";
const INSERT: &str = "INSERT INTO ledger DEFAULT VALUES";

fn metric(cluster: &Cluster, name: &str) -> Result<f64> {
    scrape(cluster.writer()?["metrics"].as_str().context("the writer's metrics")?)?.value(name)
}

/// Returns while the writer's server is stopping for a pause, with the ID of the frozen checkpointer for which it waits.
fn stall_pause(cluster: &Cluster) -> Result<String> {
    let session = Session::open(cluster.url())?;
    let checkpointer = session.sql("BEGIN; SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'")?;
    signal("-STOP", &checkpointer)?;
    drop(session);
    writer_when(cluster.directory(), "a pause to begin", |status| {
        status["state"] == "stopped"
    })?;
    Ok(checkpointer)
}

#[test]
fn sessions_and_unlogged_tables_survive_a_pause() -> Result<()> {
    let cluster = Cluster::up("pause", &["ssl=on", "autovacuum=off"])?;
    let (directory, reader) = (cluster.directory(), &cluster.readers()?[0]);
    cluster.set_failure_timeout(None)?;
    cluster.sql(&format!("{SETUP}; {TABLES}"))?;
    cluster.caught_up(reader)?;
    let (epoch, on_reader) = (cluster.epoch()?, session_on_reader(&cluster)?);
    let mut wires = [
        furnished(cluster.url())?,
        furnished(&encrypted(cluster.url(), directory))?,
    ];
    let answers = all_answers(&mut wires[0])?;
    let mut client = Wire::open(cluster.url())?;
    assert_eq!(client.sql(INSERT)?, INSERTED);
    sessions_keep_it_awake(&cluster, &on_reader, reader)?;

    paused(directory)?;
    cluster.wait_for("the reader to pause", SOON, |_| {
        Ok(is_paused(&status(directory, reader)?))
    })?;
    let resumes = metric(&cluster, "instance_resumes_total")?;
    drop(TcpStream::connect(("127.0.0.1", cluster.port()))?);
    assert_eq!(metric(&cluster, "instance_paused")?, 1.0);
    assert_eq!(metric(&cluster, "instance_resumes_total")?, resumes);
    assert_eq!(on_reader.sql("SELECT count(*) FROM ledger")?, "1");
    // On a busy machine, the endpoint may give up on the reader and fall back to the writer.
    if test_support::is_long() {
        assert_eq!(on_reader.sql("SELECT pg_is_in_recovery()")?, "t");
    }
    for wire in &mut wires {
        assert_eq!(all_answers(wire)?, answers);
    }
    assert_eq!(client.sql("SELECT lastval()")?, ONE);

    let checkpointer = stall_pause(&cluster)?;
    client.send(&query(INSERT))?;
    signal("-CONT", &checkpointer)?;
    assert_eq!(client.answer()?, INSERTED, "a request while the server stops");

    first_messages_with_a_zone_down(&cluster)?;
    let kept =
        "SELECT count(*), pg_stat_get_tuples_inserted('scratch'::regclass), (SELECT max(id) FROM ledger) FROM scratch";
    assert_eq!(cluster.sql(kept)?, "1000|1000|2");
    assert_eq!(paused(directory)?["epoch"], epoch);

    cluster.borealis(&["capacity", "0.5-1", "--pause-after", "never"])?;
    writer_when(directory, "a resume", |status| status["state"] == "available").map(drop)
}

fn session_on_reader(cluster: &Cluster) -> Result<Session> {
    let (url, mut found) = (cluster.endpoint("reader")?, None);
    cluster.wait_for("a session on the reader", SOON, |_| {
        Ok(found.insert(Session::open(&url)?).sql("SELECT pg_is_in_recovery()")? == "t")
    })?;
    found.context("a session")
}

/// Turns the pause on.
fn sessions_keep_it_awake(cluster: &Cluster, on_reader: &Session, reader: &str) -> Result<()> {
    let (directory, pinned) = (cluster.directory(), Session::open(cluster.url())?);
    let direct = Session::open(&cluster.endpoint(&format!("instances/{reader}"))?)?;
    let mut old_tls = Wire::open(&(encrypted(cluster.url(), directory) + TLS_1_2))?;
    pinned.sql("LISTEN news")?;
    on_reader.sql("BEGIN")?;
    cluster.borealis(PAUSE_SOON)?;
    let of_reader = ["open transactions", UNKEPT].map(|reason| format!("{reason} on {reader}"));
    kept_awake_by(
        directory,
        &["pinned sessions (listen)", UNKEPT, &of_reader[0], &of_reader[1]],
    )?;
    assert_eq!(old_tls.sql("SELECT 1")?, ONE);
    direct.sql("SELECT 1")?;
    pinned.sql("UNLISTEN news")?;
    on_reader.sql("COMMIT").map(drop)
}

fn first_messages_with_a_zone_down(cluster: &Cluster) -> Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(
        Resource::Nofile,
        Rlimit {
            current: maximum,
            maximum,
        },
    )?;
    let mut wires = (0..scaled(20, 1000))
        .map(|_| Wire::open(cluster.url()))
        .collect::<Result<Vec<_>>>()?;
    paused(cluster.directory())?;
    let nodes = cluster.status()?["storage"]
        .as_array()
        .context("storage nodes")?
        .clone();
    let zone = Vec::from_iter(
        nodes
            .iter()
            .filter(|node| node["zone"] == "a")
            .filter_map(|node| node["name"].as_str()),
    );
    assert_eq!(zone.len(), 2);
    for node in zone {
        cluster.borealis(&["stop", node])?;
    }
    paused(cluster.directory())?;
    wires.iter_mut().try_for_each(|wire| wire.send(&query("SELECT 1")))?;
    for wire in &mut wires {
        assert_eq!(wire.answer()?, ONE);
    }
    Ok(())
}

#[test]
fn mariadb_pauses_without_connections_events_and_memory_rows() -> Result<()> {
    let mut cluster = Cluster::prepare("pause-maria", &[])?.without_reader();
    cluster.start_with(&["--engine", "mariadb"])?;
    let (directory, epoch) = (cluster.directory(), cluster.epoch()?);
    let sql = |statements: &str| mariadb_sql(cluster.url(), statements);
    sql("CREATE DATABASE shop; USE shop; CREATE TABLE orders (n int); CREATE TABLE notes (n int) ENGINE = Aria;
         CREATE TABLE carts ENGINE = MEMORY SELECT 1 n; CREATE EVENT daily ON SCHEDULE EVERY 1 DAY DO DO 1; SET GLOBAL event_scheduler = ON")?;
    let mut idle = mariadb(cluster.url())?.stdin(Stdio::piped()).spawn()?;
    cluster.borealis(PAUSE_SOON)?;
    kept_awake_by(directory, &["open connections", "scheduled jobs (events)"])?;
    writeln!(idle.stdin.take().context("its input")?, "DROP EVENT shop.daily;")?;
    assert!(idle.wait()?.success());
    kept_awake_by(directory, &["MEMORY tables with rows"])?;
    for count in 1..=scaled(1, 4) {
        sql("USE shop; DELETE FROM carts; INSERT INTO orders VALUES (1); INSERT INTO notes VALUES (1)")?;
        // Every second client arrives while the server is stopping.
        writer_when(directory, "a pause", |status| {
            is_paused(status) || count % 2 == 0 && status["state"] == "stopped"
        })?;
        assert_eq!(
            sql("SELECT count(*) FROM shop.orders, shop.notes")?,
            (count * count).to_string()
        );
    }
    assert_eq!(cluster.epoch()?, epoch);
    Ok(())
}

#[test]
#[ignore = "takes half a minute"]
fn a_kill_while_pausing_loses_no_commit_and_no_session() -> Result<()> {
    let cluster = Cluster::up("pause-kill", &[])?;
    let directory = cluster.directory();
    cluster.set_failure_timeout(None)?;
    cluster.sql(TABLES)?;
    cluster.borealis(PAUSE_SOON)?;
    let (mut client, mut acknowledged) = (Wire::open(cluster.url())?, 0);
    for (victim, is_stopping) in [("process_pid", false), ("postmaster_pid", true), ("process_pid", true)] {
        for _ in 0..50 {
            assert_eq!(client.sql(INSERT)?, INSERTED);
            acknowledged += 1;
        }
        let before = match is_stopping {
            true => stall_pause(&cluster).and_then(|_| status(directory, &writer(directory)?))?,
            false => paused(directory)?,
        };
        signal("-KILL", &before[victim].to_string())?;
        let count = client.sql("SELECT count(*) FROM ledger")?;
        assert_eq!(count, format!("T, D {acknowledged}, C SELECT 1, Z I"), "{victim}");
        assert!(before["epoch"].as_u64() < Some(cluster.epoch()?));
    }
    paused(directory)?;
    assert_eq!(
        cluster.sql_at(&cluster.endpoint("reader")?, "SELECT count(*) FROM ledger")?,
        "150"
    );
    Ok(())
}

#[test]
#[ignore = "takes half a minute"]
fn background_work_a_lost_quorum_and_a_fixed_class_keep_it_awake() -> Result<()> {
    let cluster = Cluster::up_without_reader("pause-work", &["autovacuum_naptime=1"])?;
    let directory = cluster.directory();
    cluster.script(
        "CREATE TABLE slow WITH (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1) AS SELECT generate_series(1, 200000);
         CREATE SUBSCRIPTION news CONNECTION 'host=/nonexistent' PUBLICATION news WITH (connect = false);
         ALTER SUBSCRIPTION news ENABLE;",
    )?;
    cluster.borealis(PAUSE_SOON)?;
    kept_awake_by(
        directory,
        &["a running autovacuum", "replication (enabled subscriptions)"],
    )?;
    cluster.lose_quorum()?;
    kept_awake_by(directory, &["no write quorum"])?;
    cluster.regain_quorum()?;
    let login = Wire::knock(cluster.url(), b"")?;
    cluster.sql("DROP TABLE slow; ALTER SUBSCRIPTION news DISABLE")?;
    kept_awake_by(directory, &["open transactions"])?;
    drop(login);
    paused(directory)?;
    let name = writer(directory)?;
    cluster.borealis(&["instance-class", "set", &name, "db.t4g.medium"])?;
    cluster.sql("SELECT 1")?;
    kept_awake_by(directory, &[&format!("the fixed instance class of {name}")])
}

#[test]
#[ignore = "takes a minute"]
fn clients_that_race_with_pauses_see_no_error() -> Result<()> {
    const ROUNDS_COUNT: usize = 32;
    let cluster = Cluster::up("pause-race", &["ssl=on"])?;
    cluster.sql(TABLES)?;
    let (mut client, on_reader) = (Wire::open(cluster.url())?, session_on_reader(&cluster)?);
    cluster.borealis(PAUSE_SOON)?;
    let (directory, mut delay) = (cluster.directory(), Duration::from_secs(1));
    let mut last = paused(directory)?;
    for round in 0..ROUNDS_COUNT {
        match round % 4 {
            0 => assert_eq!(client.sql("BEGIN")?, "C BEGIN, Z T"),
            1 => assert_eq!(on_reader.sql("BEGIN; SELECT pg_is_in_recovery()")?, "t"),
            2 => assert_eq!(Wire::open(cluster.url())?.sql("SELECT 1")?, ONE),
            _ => assert_eq!(Wire::open(&encrypted(cluster.url(), directory))?.sql("SELECT 1")?, ONE),
        }
        on_reader.sql("COMMIT")?;
        assert!(client.sql(&format!("{INSERT}; COMMIT"))?.ends_with("C COMMIT, Z I"));
        // The delay converges on the time at which the pause is decided.
        let (now, step) = (
            status(directory, &writer(directory)?)?,
            random_below(Duration::from_millis(30)),
        );
        assert_eq!(now["epoch"], last["epoch"]);
        delay = if now["postmaster_pid"] == last["postmaster_pid"] {
            delay + step
        } else {
            delay - step
        };
        last = now;
        std::thread::sleep(delay);
    }
    eprintln!(
        "{} pauses, decided after {delay:?}",
        metric(&cluster, "instance_pauses_total")?
    );
    assert_eq!(cluster.sql("SELECT count(*) FROM ledger")?, ROUNDS_COUNT.to_string());
    Ok(())
}

#[test]
#[ignore = "opens hundreds of connections"]
fn more_tls_logins_than_the_server_has_room_for_wait_for_a_slow_resume() -> Result<()> {
    let cluster = Cluster::up_without_reader("pause-logins", &["ssl=on", "max_connections=20"])?;
    cluster.set_failure_timeout(None)?;
    cluster.borealis(PAUSE_SOON)?;
    let (checkpointer, url) = (stall_pause(&cluster)?, encrypted(cluster.url(), cluster.directory()));
    std::thread::scope(|scope| {
        let clients = Vec::from_iter((0..200).map(|_| scope.spawn(|| Wire::open(&url)?.sql("SELECT 1"))));
        std::thread::sleep(Duration::from_secs(3));
        signal("-CONT", &checkpointer)?;
        for client in clients {
            assert_eq!(client.join().expect("a client does not panic")?, ONE);
        }
        Ok(())
    })
}

/// What pauses could make grow, each with the growth that is noise.
fn footprint(cluster: &Cluster) -> Result<BTreeMap<String, (u64, u64)>> {
    let directory = cluster.directory();
    let writer = paused(directory)?;
    // Discarded files are removed in the background.
    std::thread::sleep(Duration::from_secs(3));
    let mut sizes = BTreeMap::from([
        ("epoch".to_owned(), (cluster.epoch()?, 0)),
        (
            "events".to_owned(),
            (cluster.borealis(&["events"])?.lines().count() as u64, 5),
        ),
        ("files".to_owned(), (entries_count(&directory.join("instances")), 10)),
        (
            "metadata bytes".to_owned(),
            (directory.join("control/metadata.redb").metadata()?.len(), 0),
        ),
    ]);
    let (reader, all) = (status(directory, &cluster.readers()?[0])?, cluster.status()?);
    for (name, pid) in [
        ("writer", &writer["process_pid"]),
        ("reader", &reader["process_pid"]),
        ("proxy", &all["proxy"]["pid"]),
    ] {
        let process = Path::new("/proc").join(pid.to_string());
        for part in ["fd", "task"] {
            sizes.insert(
                format!("{name} {part}"),
                (process.join(part).read_dir()?.count() as u64, 6),
            );
        }
        let memory = std::fs::read_to_string(process.join("statm"))?;
        sizes.insert(
            format!("{name} pages"),
            (memory.split(' ').nth(1).context("resident pages")?.parse()?, 8192),
        );
    }
    Ok(sizes)
}

#[test]
#[ignore = "takes a minute, or half an hour with BOREALIS_TEST_PAUSES=1000"]
fn many_pauses_grow_neither_the_metadata_nor_the_resume_time() -> Result<()> {
    let count: usize =
        std::env::var("BOREALIS_TEST_PAUSES").map_or(Ok(test_support::scaled(15, 30)), |text| text.parse())?;
    let cluster = Cluster::up("pause-many", &[])?;
    cluster.sql(TABLES)?;
    cluster.borealis(PAUSE_SOON)?;
    let mut client = Wire::open(cluster.url())?;
    let mut median_of = |count: usize| {
        let mut times = Vec::new();
        for _ in 0..count {
            paused(cluster.directory())?;
            let began = Instant::now();
            assert_eq!(client.sql(INSERT)?, INSERTED);
            times.push(began.elapsed());
        }
        times.sort();
        anyhow::Ok(times[count / 2])
    };
    let (first, before) = (median_of(count / 5)?, footprint(&cluster)?);
    median_of(count - 2 * (count / 5))?;
    let (last, after) = (median_of(count / 5)?, footprint(&cluster)?);
    eprintln!("median resume: first {first:?}, last {last:?}\n{before:?}\n{after:?}");
    for (name, (size, noise)) in before {
        assert!(after[&name].0 <= size + noise, "{name} has grown");
    }
    test_support::assert_within("the last resumes", last, 2 * first);
    assert_eq!(
        cluster.sql("SELECT max(id), (SELECT count(*) FROM scratch) FROM ledger")?,
        format!("{count}|1000")
    );
    Ok(())
}

#[test]
#[ignore = "takes a minute"]
fn any_of_three_hosts_resumes_the_cluster() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&[])?;
        let (first, name) = (network.writer_host()?, network.writer_host()?.name()?);
        first.sql(&format!("{SETUP}; {TABLES}"))?;
        let mut wires = hosts
            .iter()
            .map(|host| furnished(&host.url()?))
            .collect::<Result<Vec<_>>>()?;
        let answers = all_answers(&mut wires[0])?;
        let cluster: serde_json::Value =
            serde_json::from_slice(&std::fs::read(first.directory().join("cluster.json"))?)?;
        let reader_port = cluster["reader_port"].as_u64().context("a reader endpoint")? as u16;
        first.borealis(PAUSE_SOON)?;
        let epoch = paused(&first.directory())?["epoch"].clone();
        for (host, wire) in hosts.iter().zip(&mut wires) {
            assert_eq!(health(host, "/ready")?, 200);
            assert_eq!(health(&first, "/writer")?, 200);
            assert_eq!(all_answers(wire)?, answers);
            paused(&first.directory())?;
            assert_eq!(
                Session::open(&host.url_at(reader_port)?)?.sql("SELECT pg_is_in_recovery()")?,
                "t"
            );
            assert_eq!(paused(&first.directory())?["epoch"], epoch);
        }
        assert_eq!(
            Session::open(&first.url()?)?.sql("SELECT count(*) FROM scratch")?,
            "1000"
        );
        paused(&first.directory())?;
        first.kill()?;
        // A request that is forwarded to a lost host has an unknown outcome, with or without a pause.
        network.wait_for("a failover", || Ok(network.sql("SELECT 1")? == "1"))?;
        for (host, wire) in hosts.iter().zip(&mut wires) {
            if host.name()? != name {
                assert_eq!(
                    all_answers(wire)?,
                    answers,
                    "after the loss of the paused writer's host"
                );
            }
        }
        Ok(())
    })
}
