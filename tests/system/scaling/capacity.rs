//! The capacity policy, the host's memory budget, CPU limits, and the move of a writer to a larger host.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, Session, hosts};
use serde_json::{Value, json};

const SHOW: [&str; 2] = ["capacity", "--json"];

/// One field of each instance in the output of [`SHOW`].
fn column(output: &str, field: &str) -> Result<Value> {
    let capacity: Value = serde_json::from_str(output)?;
    let instances = capacity["instances"].as_array().context("the instances")?;
    Ok(instances.iter().map(|one| one[field].clone()).collect())
}

fn await_column(cluster: &Cluster, field: &str, expected: &Value) -> Result<()> {
    let is_reached = |cluster: &Cluster| Ok(column(&cluster.borealis(&SHOW)?, field)? == *expected);
    let waited = cluster.wait_for(&format!("{field} to be {expected}"), SOON, is_reached);
    waited
        .map(drop)
        .with_context(|| format!("{:?}", cluster.borealis(&["capacity"])))
}

/// Keeps a backend busy for this long, and returns the CPUs that it has used.
fn spin(session: &Session, duration: Duration) -> Result<f64> {
    let file = format!("/proc/{}/schedstat", session.sql("SELECT pg_backend_pid()")?);
    let cpu_time = || -> Result<Duration> {
        let nanoseconds = fs::read_to_string(&file)?
            .split(' ')
            .next()
            .context("the CPU time")?
            .parse()?;
        Ok(Duration::from_nanos(nanoseconds))
    };
    let (before, began, milliseconds) = (cpu_time()?, Instant::now(), duration.as_millis());
    session.sql(&format!(
        "DO $$ BEGIN WHILE clock_timestamp() < now() + '{milliseconds} ms' LOOP END LOOP; END $$"
    ))?;
    Ok((cpu_time()? - before).div_duration_f64(began.elapsed()))
}

#[test]
fn instances_follow_their_connections_and_their_writer_within_the_hosts_budget() -> Result<()> {
    let mut cluster = Cluster::up("capacity", &[])?;
    cluster.borealis(&["config", "set", "instance-memory", "4GiB"])?;
    for (command, reason) in [
        ("capacity 8-2", "above the maximum"),
        ("capacity 0.3", "steps of 0.5"),
        ("capacity 1-129", "outside the range"),
        ("capacity 2.5-8", "no host has the minimum"),
        ("capacity 0-2 --pause-after never", "only a paused cluster"),
        ("capacity 1 --pause-after 25h", "24 hours"),
        ("capacity --pause-after 5m", "only a serverless cluster"),
        ("instance-class set writer db.serverless", "needs a capacity range"),
    ] {
        let refusal = cluster.refusal(&Vec::from_iter(command.split(' ')))?;
        ensure!(refusal.contains(reason), "{command}: {refusal}");
    }
    assert_eq!(column(&cluster.borealis(&SHOW)?, "acu")?, json!([null, null]));

    cluster.borealis(&["capacity", "0.5"])?;
    await_column(&cluster, "acu", &json!([0.5, 0.5]))?;
    cluster.borealis(&["capacity", "0.5-1"])?;
    let sessions: Result<Vec<_>> = (0..34).map(|_| Session::open(cluster.url())).collect();
    let sessions = sessions?;
    await_column(&cluster, "acu", &json!([1.0, 1.0]))?;
    assert_eq!(
        serde_json::from_str::<Value>(&cluster.borealis(&SHOW)?)?["clients"],
        sessions.len()
    );
    ensure!(
        cluster
            .borealis(&["status"])?
            .contains("capacity of instance-1: 1.0 ACU (2 GiB)")
    );

    cluster.borealis(&["config", "set", "instance-memory", "3GiB"])?;
    await_column(&cluster, "acu", &json!([1.0, 0.5]))?;
    cluster.borealis(&["instance-class", "set", "reader-1", "db.t3.small"])?;
    await_column(
        &cluster,
        "reason",
        &json!(["the host lacks the memory for 1 ACU", null]),
    )?;

    cluster.borealis(&["config", "reset", "instance-memory"])?;
    let agent = fs::read_to_string(cluster.directory().join("run/agent.pid"))?;
    harness::signal("-KILL", agent.split(' ').next().context("the agent's pid")?)?;
    cluster.wait_for("the agent to exit", SOON, |cluster| {
        Ok(cluster.borealis(&SHOW).is_err())
    })?;
    cluster.start()?;
    await_column(&cluster, "acu", &json!([1.0, null]))?;

    cluster.borealis(&["instance-class", "set", "reader-1", "db.serverless"])?;
    ensure!(
        cluster
            .refusal(&["capacity", "off"])?
            .contains("reader-1 has the class")
    );
    cluster.borealis(&["instance-class", "reset", "reader-1"])?;
    cluster.borealis(&["capacity", "off"])?;
    let file = cluster.directory().join("run/instance-1.capacity");
    cluster.wait_for("the full size", SOON, |_| Ok(!file.exists()))?;
    sessions
        .iter()
        .try_for_each(|session| session.sql("SELECT 1").map(drop))
}

#[test]
#[ignore = "loads 600 MB"]
fn the_capacity_grows_with_the_working_set() -> Result<()> {
    let cluster = Cluster::up_without_reader("working-set", &[])?;
    cluster.pgbench(&["-i", "-s", "40"])?;
    cluster.borealis(&["capacity", "0.5"])?;
    cluster.log_with("instance-1", "memory.resize")?;
    cluster.borealis(&["capacity", "0.5-8"])?;
    // This rate needs little CPU.
    cluster.pgbench(&["-n", "-S", "-M", "prepared", "-R", "400", "-T", "10"])?;
    let capacity = cluster.borealis(&SHOW)?;
    assert_eq!(
        [column(&capacity, "acu")?, column(&capacity, "reason")?],
        [json!([1.0]), json!(["working set"])]
    );
    Ok(())
}

/// A new child of the tests' own cgroup of version 1.
struct Delegated(PathBuf);

impl Delegated {
    fn create() -> Result<Delegated> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = groups
            .lines()
            .find_map(|line| line.split_once(":cpu:/").or(line.split_once(":cpu,cpuacct:/")));
        let own = Path::new("/sys/fs/cgroup/cpu").join(own.context("the cpu controller is not of version 1")?.1);
        let path = own.join(format!("borealis-test-{}", std::process::id()));
        fs::create_dir(&path)?;
        let delegated = Delegated(path);
        harness::run_tool(
            std::process::Command::new("chown")
                .args(["-R", "postgres"])
                .arg(&delegated.0),
        )?;
        Ok(delegated)
    }
}

impl Drop for Delegated {
    fn drop(&mut self) {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        let children = entries.map(|entry| entry.path()).filter(|path| path.is_dir());
        if let Err(error) = children.chain([self.0.clone()]).try_for_each(fs::remove_dir) {
            eprintln!("remove {}: {error}", self.0.display());
        }
    }
}

#[test]
#[ignore = "needs an idle machine"]
fn the_cpu_limit_rises_with_the_load_and_falls_after_it() -> Result<()> {
    test_support::require_idle_machine();
    let Ok(cgroup) = Delegated::create().map_err(test_support::skip) else {
        return Ok(());
    };
    let mut cluster = Cluster::up_without_reader("cpu-limit", &[])?;
    ensure!(cluster.borealis(&["capacity", "0.5"])?.contains("only memory scales"));
    cluster.borealis(&["config", "set", "cgroup", &cgroup.0.to_string_lossy()])?;
    cluster.borealis(&["config", "set", "isolation", "off"])?;
    cluster.borealis(&["down"])?;
    cluster.start()?;
    let session = Session::open(cluster.url())?;
    await_column(&cluster, "cpu_limit", &json!([0.25]))?;
    let cpus = spin(&session, Duration::from_secs(3))?;
    ensure!(cpus < 0.3, "{cpus} CPUs at 0.5 ACU");

    cluster.borealis(&["capacity", "0.5-2"])?;
    let cpus = spin(&session, Duration::from_secs(5))?;
    ensure!(0.5 < cpus, "{cpus} CPUs with up to 2 ACU");
    assert_eq!(column(&cluster.borealis(&SHOW)?, "reason")?, json!(["CPU"]));
    await_column(&cluster, "cpu_limit", &json!([0.25]))?;

    cluster.borealis(&["capacity", "off"])?;
    cluster.wait_for("the limit to be lifted", SOON, |_| {
        Ok(0.5 < spin(&session, Duration::from_secs(1))?)
    })?;
    cluster.borealis(&["down"]).map(drop)
}

#[test]
#[ignore = "takes a minute"]
fn a_writer_moves_to_a_host_that_has_its_minimum() -> Result<()> {
    hosts::isolated(|network| {
        let all = network.three_hosts(&[])?;
        let readers =
            || Ok::<Value, anyhow::Error>(serde_json::from_str(&all[0].borealis(&["reader", "list", "--json"])?)?);
        network.wait_for("the reader on another host", || {
            let reader = &readers()?[0];
            Ok(reader["host"] == "host-2" && reader["state"] == "available")
        })?;
        all[0].borealis(&["reader", "remove", "reader-2"])?;
        for (host, memory) in all.iter().zip(["2GiB", "4GiB", "8GiB"]) {
            host.borealis(&["config", "set", "instance-memory", memory])?;
        }
        network.wait_for("the refusal", || {
            Ok(all[0]
                .refusal(&["capacity", "5", "--dry-run"])?
                .contains("the largest has 4 ACU"))
        })?;
        let ledger = hosts::Ledger::start(network, 2)?;
        // The reader is promoted first. Then a new instance takes over, because the largest host has no reader.
        for (host, acu) in [(&all[1], 2.0), (&all[2], 4.0)] {
            all[0].borealis(&["capacity", &acu.to_string()])?;
            network.wait_for("the writer's minimum", || {
                Ok(column(&all[0].borealis(&SHOW)?, "acu")? == json!([acu, 1.0]))
            })?;
            ledger.wait_for_more(20)?;
            assert_eq!(network.writer_host()?.name()?, host.name()?);
        }
        network.wait_for("the events", || {
            Ok(all[0].borealis(&["events"])?.matches("too little memory").count() == 2)
        })?;
        ledger.settle(network)
    })
}
