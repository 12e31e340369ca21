//! The number of readers follows the load, and sessions follow the readers without an error.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::wire::{Wire, encrypted, parse};
use harness::{Cluster, SOON, hosts, signal};
use serde_json::{Value, json};

use crate::sessions::kept_clients::{SETUP, all_answers, furnished};

const COUNTER: &str = "CREATE TABLE public.counter AS SELECT 0 n; GRANT ALL ON public.counter TO tenant";
const NO_COOLDOWNS: &str = "--scale-in-cooldown 0 --scale-out-cooldown 0";
const THINK_TIME: Duration = Duration::from_millis(20);

/// Runs commands on a cluster of one host or of several.
struct Operator<F>(F);

impl<F: Fn(&[&str]) -> Result<String>> Operator<F> {
    fn run(&self, command: &str) -> Result<Value> {
        let arguments = Vec::from_iter(command.split(' ').chain(["--json"]));
        Ok(serde_json::from_str(&self.0(&arguments)?)?)
    }

    fn wait_for(&self, command: &str, condition: impl Fn(&Value) -> bool) -> Result<Value> {
        let began = Instant::now();
        loop {
            match self.run(command) {
                Ok(result) if condition(&result) => return Ok(result),
                last => ensure!(
                    began.elapsed() < SOON,
                    "`{command}` still gives {last:?}\n{:?}",
                    self.run("reader autoscale")
                ),
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }

    /// Waits until the instances have these numbers of sessions, apart from that of the counter's writer.
    fn wait_for_sessions(&self, expected: &[(&str, usize)]) -> Result<()> {
        let has_them = |clients: &Value| {
            let mut counts = BTreeMap::new();
            for client in clients
                .as_array()
                .into_iter()
                .flatten()
                .filter(|one| one["application"] != "counter")
            {
                *counts
                    .entry(client["instance"].as_str().unwrap_or_default())
                    .or_default() += 1;
            }
            Vec::from_iter(counts) == expected
        };
        self.wait_for("clients", has_them)
            .with_context(|| format!("{expected:?}"))
            .map(drop)
    }

    /// Waits until autoscaling has added and then removed these numbers of readers, and has done nothing else.
    fn wait_for_activities(&self, added_count: usize, removed_count: usize) -> Result<Value> {
        let expected = [
            ["reader-scaled-out"].repeat(added_count),
            ["reader-scaled-in"].repeat(removed_count),
        ]
        .concat();
        self.wait_for("reader autoscale", |report| {
            let events = report["activities"].as_array().into_iter().flatten();
            Vec::from_iter(events.filter_map(|event| event["kind"].as_str())) == expected
        })
    }
}

/// Sets the flag also if an assertion fails.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Repeats `work` on a thread for each client until `meanwhile` returns.
fn repeating<T: Send>(
    clients: &mut [T],
    work: impl Fn(&mut T) -> Result<()> + Sync,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let is_over = AtomicBool::new(false);
    let repeat = |client: &mut T| {
        while !is_over.load(Relaxed) {
            work(client)?;
        }
        work(client)
    };
    std::thread::scope(|scope| {
        let guard = SetOnDrop(&is_over);
        let threads = Vec::from_iter(clients.iter_mut().map(|client| scope.spawn(move || repeat(client))));
        let outcome = meanwhile();
        drop(guard);
        (threads.into_iter())
            .try_for_each(|thread| thread.join().expect("a client does not panic"))
            .and(outcome)
    })
}

/// A session that moves between the writer and a reader gets a `ParameterStatus` message.
fn without_role_change(answer: &str) -> String {
    answer
        .replace("S in_hot_standby=on, ", "")
        .replace("S in_hot_standby=off, ", "")
}

fn value(wire: &mut Wire, query: &str) -> Result<String> {
    let answer = without_role_change(&wire.sql(query)?);
    let value = answer
        .strip_prefix("T, D ")
        .and_then(|rest| rest.strip_suffix(", C SELECT 1, Z I"));
    Ok(value.with_context(|| format!("{query}: {answer}"))?.to_owned())
}

/// A session with settings and prepared statements, which reads a counter that only grows.
struct Client {
    wire: Wire,
    answers: Vec<String>,
    counter: u64,
}

impl Client {
    fn open(url: &str) -> Result<Client> {
        let mut wire = furnished(url)?;
        let answers = all_answers(&mut wire)?;
        Ok(Client {
            wire,
            answers,
            counter: 0,
        })
    }

    fn check(&mut self) -> Result<()> {
        let answers = Vec::from_iter(all_answers(&mut self.wire)?.iter().map(|one| without_role_change(one)));
        ensure!(answers == self.answers, "{answers:?} instead of {:?}", self.answers);
        let counter = value(&mut self.wire, "TABLE public.counter")?.parse()?;
        ensure!(self.counter <= counter, "{counter} after {}", self.counter);
        self.counter = counter;
        // That query has dropped the unnamed statement, which this prepares again.
        ensure!(without_role_change(&self.wire.ask(&[parse("", "SELECT n + 1 FROM t")])?) == "1, Z I");
        Ok(())
    }
}

/// Keeps checking these clients, and increments the counter at the cluster endpoint.
fn under_load(
    url: &str,
    clients: &mut [Client],
    think_time: Duration,
    meanwhile: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let increment = |wire: &mut Wire| {
        std::thread::sleep(THINK_TIME);
        let answer = wire.sql("UPDATE counter SET n = n + 1")?;
        ensure!(answer == "C UPDATE 1, Z I", "{answer}");
        Ok(())
    };
    let check = |client: &mut Client| {
        std::thread::sleep(think_time);
        client.check()
    };
    let writer = Wire::open_with(url, b"application_name\0counter\0")?;
    repeating(&mut [writer], increment, || repeating(clients, check, meanwhile))
}

/// A cluster without readers, and the URL of its reader endpoint.
fn cluster_with_policy(name: &str) -> Result<(Cluster, String)> {
    let cluster = Cluster::up_without_reader(name, &["shared_buffers=16MB", "ssl=on"])?;
    cluster.sql(&format!("{SETUP}; {COUNTER}"))?;
    cluster.borealis(&["reader", "autoscale", "0-2"])?;
    let url = cluster.endpoint("reader")?;
    cluster.wait_for("the reader endpoint", SOON, |_| Ok(Wire::open(&url).is_ok()))?;
    Ok((cluster, url))
}

fn check_refusals(cluster: &Cluster) -> Result<()> {
    for (arguments, reason) in [
        ("3-16", "at most 15 readers"),
        ("3-1 --dry-run", "above the maximum"),
        ("many", "such as 1-3"),
        ("0-3 --cpu 0.6", "1% to 99%"),
        ("0-3 --cpu NaN", "a percentage"),
        ("0-3 --connections 0", "at least 1"),
        ("0-3 --cpu 60 --scale-in-cooldown 2d", "24 hours"),
        ("0-3 --scale-in-cooldown 1m", "--cpu"),
        ("--cpu 60", "MIN-MAX"),
        ("off --cpu 60", "no target"),
    ] {
        let error = cluster.refusal(&Vec::from_iter(
            ["reader", "autoscale"].into_iter().chain(arguments.split(' ')),
        ))?;
        ensure!(error.contains(reason), "{arguments}: {error}");
    }
    Ok(())
}

#[test]
fn readers_follow_the_connections_and_sessions_follow_the_readers() -> Result<()> {
    let (cluster, url) = cluster_with_policy("autoscaling")?;
    let operator = Operator(|arguments: &[&str]| cluster.borealis(arguments));
    check_refusals(&cluster)?;
    operator.run("reader autoscale 1-3 --cpu 60% --dry-run")?;
    assert_eq!(operator.run("reader autoscale")?["policy"]["max_readers"], 2);

    let with_tls = encrypted(&url, cluster.directory());
    let (mut busy, mut idle) = ([Client::open(&url)?, Client::open(&with_tls)?], Client::open(&url)?);
    let mut held = Wire::open(&url)?;
    held.sql("BEGIN")?;
    under_load(cluster.url(), &mut busy, THINK_TIME, || {
        operator.run(&format!("reader autoscale 0-1 --connections 3 {NO_COOLDOWNS}"))?;
        operator.wait_for_sessions(&[("instance-1", 1), ("reader-1", 3)])?;
        assert_eq!(held.sql("COMMIT")?, "C COMMIT, Z I");
        operator.wait_for_sessions(&[("reader-1", 4)])?;
        assert_eq!(
            value(&mut held, "SELECT pg_try_advisory_lock(1) AND pg_is_in_recovery()")?,
            "t"
        );

        operator.run("reader autoscale 2-2")?;
        operator.wait_for_sessions(&[("reader-1", 2), ("reader-2", 2)])?;
        idle.check()?;
        assert_eq!(operator.run("reader list")?[1]["promotion_tier"], 15);

        operator.run(&format!("reader autoscale 0-2 --connections 100 {NO_COOLDOWNS}"))?;
        operator.wait_for_sessions(&[("instance-1", 3), ("reader-1", 1)])?;
        assert_eq!(operator.wait_for_activities(2, 1)?["draining_reader"], "reader-1");
        assert_eq!(value(&mut held, "SELECT pg_advisory_unlock(1)")?, "t");
        let report = operator.wait_for_activities(2, 2)?;
        ensure!(
            report["activities"][0]["message"]
                .to_string()
                .contains("was 4, above the target of 3"),
            "{report}"
        );
        Ok(())
    })?;
    idle.check()?;
    assert_eq!(value(&mut held, "SELECT pg_is_in_recovery()")?, "f");
    let report = operator.run("reader autoscale off")?;
    assert_eq!([&report["policy"], &report["readers"]], [&Value::Null, &json!(0)]);
    Ok(())
}

#[test]
#[ignore = "keeps the CPUs busy"]
fn readers_follow_the_cpu_through_a_failover_and_the_death_of_the_agent() -> Result<()> {
    test_support::require_idle_machine();
    let (cluster, url) = cluster_with_policy("by-cpu")?;
    let operator = Operator(|arguments: &[&str]| cluster.borealis(arguments));
    let mut wires = [Wire::open(&url)?, Wire::open(&url)?];
    // A tenth of one CPU.
    let target = (10 / std::thread::available_parallelism()?).max(1);
    operator.run(&format!("reader autoscale 0-2 --cpu {target} --scale-out-cooldown 0"))?;
    let compute =
        |wire: &mut Wire| value(wire, "SELECT count(*) FROM (SELECT generate_series(1, 500000)) numbers").map(drop);
    repeating(&mut wires, compute, || {
        operator.wait_for_sessions(&[("reader-1", 1), ("reader-2", 1)])
    })?;

    operator.run("failover --to reader-1")?;
    operator.wait_for("clients", |clients| !clients.to_string().contains("reader-1"))?;
    cluster.available("instance-1", "reader")?;
    let mut direct = Wire::open(&cluster.endpoint("instances/reader-2")?)?;
    operator.run(&format!("reader autoscale 0-2 --cpu 60% {NO_COOLDOWNS}"))?;
    operator.wait_for("reader autoscale", |report| report["draining_reader"] == "reader-2")?;
    let agent = std::fs::read_to_string(cluster.directory().join("run/agent.pid"))?;
    signal("-KILL", agent.split(' ').next().context("the agent's pid")?)?;
    cluster.wait_for("the agent's exit", SOON, |_| {
        Ok(cluster.status()?["agent"]["running"] == false)
    })?;
    operator.run("up")?;
    assert_eq!(value(&mut direct, "SELECT 1 FROM pg_sleep(8)")?, "1");
    drop(direct);
    operator.wait_for_activities(2, 1)?;
    wires.iter_mut().try_for_each(compute)?;

    operator.run("clone copy")?;
    assert_eq!(operator.run("reader autoscale --cluster copy")?["policy"], Value::Null);
    assert_eq!(cluster.readers()?, ["instance-1"]);
    Ok(())
}

#[test]
#[ignore = "keeps the CPUs busy"]
fn multiplexed_sessions_of_a_custom_endpoint_move_too() -> Result<()> {
    test_support::require_idle_machine();
    let (cluster, _) = cluster_with_policy("autoscaling-pooled")?;
    let operator = Operator(|arguments: &[&str]| cluster.borealis(arguments));
    cluster.configure_proxy(json!({"backends_max": 2}))?;
    let began = Instant::now();
    operator.run("reader autoscale 1-1")?;
    cluster.available("reader-1", "reader")?;
    test_support::assert_within("the start of a reader", began.elapsed(), Duration::from_secs(5));
    operator.run("endpoint add reports --except instance-1")?;
    let url = cluster.endpoint("custom/reports")?;
    let mut clients = (0..24).map(|_| Client::open(&url)).collect::<Result<Vec<_>>>()?;
    under_load(cluster.url(), &mut clients, Duration::ZERO, || {
        operator.run(&format!("reader autoscale 0-5 --connections 10 {NO_COOLDOWNS}"))?;
        operator.wait_for_sessions(&[("reader-1", 8), ("reader-2", 8), ("reader-3", 8)])?;
        operator.run("reader autoscale 0-0")?;
        operator.wait_for_activities(3, 2)?;
        // The endpoint keeps its last instance.
        std::thread::sleep(Duration::from_secs(3));
        assert_eq!(operator.run("reader autoscale")?["draining_reader"], Value::Null);
        operator.wait_for_sessions(&[("reader-1", 24)])
    })
}

#[test]
#[ignore = "starts three hosts"]
fn sessions_follow_the_readers_from_host_to_host() -> Result<()> {
    hosts::isolated(|network| {
        let hosts = network.three_hosts(&["--readers", "0"])?;
        let operator = Operator(|arguments: &[&str]| hosts[1].borealis(arguments));
        network.sql(&format!("{SETUP}; {COUNTER}"))?;
        operator.run("reader autoscale 0-4")?;
        let port = operator.run("endpoint list")?[1]["port"]
            .as_u64()
            .context("the reader endpoint")? as u16;
        let mut clients = Vec::new();
        for host in &hosts {
            let url = host.url_at(port)?;
            network.wait_for("the reader endpoint", || Ok(Wire::open(&url).is_ok()))?;
            clients.extend([Client::open(&url)?, Client::open(&encrypted(&url, &host.directory()))?]);
        }
        under_load(&hosts[0].url()?, &mut clients[1..5], THINK_TIME, || {
            operator.run(&format!("reader autoscale 0-4 --connections 4 {NO_COOLDOWNS}"))?;
            operator.wait_for_sessions(&[("reader-1", 3), ("reader-2", 3)])
        })?;
        clients.iter_mut().try_for_each(Client::check)?;
        let readers = operator.run("reader list")?;
        assert_ne!(readers[0]["host"], readers[1]["host"]);

        // Another host's agent takes over.
        operator.run("failover --to reader-1")?;
        operator.wait_for_sessions(&[("instance-1", 3), ("reader-2", 3)])?;
        under_load(&hosts[0].url()?, &mut clients[1..5], THINK_TIME, || {
            operator.run(&format!(
                "reader autoscale 0-4 --connections 50 --cpu 90 {NO_COOLDOWNS}"
            ))?;
            operator.wait_for_activities(2, 1)?;
            operator.wait_for_sessions(&[("instance-1", 6)])
        })?;
        clients.iter_mut().try_for_each(Client::check)
    })
}
