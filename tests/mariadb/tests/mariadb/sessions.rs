//! Clients that outlive their server.

use std::process::Command;

use anyhow::{Context, Result};
use harness::{Cluster, SOON, hosts};
use mariadb_tests::drivers::{CLIENTS, Driver, PYTHON, Shell, Told, keep_ledger};
use mariadb_tests::{Address, Session, failover, readers, replace_writer, sql, statement_kinds, up};

use crate::error_of;

const WITHOUT_JAVA: [Driver; 2] = [Driver::Python, Driver::CommandLine];
const ALL_DRIVERS: [Driver; 3] = [Driver::Python, Driver::CommandLine, Driver::Java];
const CRASH: &[&str] = &["kill", "writer"];
const FAILOVER: &[&str] = &["failover"];

fn up_with_tls(name: &str) -> Result<Cluster> {
    up(name, &["ssl=on", "max_allowed_packet=32M"], &[])
}

fn opener(address: Address) -> impl Fn(Driver, bool) -> Result<Shell> {
    move |driver, has_tls| {
        Shell::open(
            driver,
            ([127, 0, 0, 1], address.port).into(),
            &address.password,
            has_tls,
        )
    }
}

fn replace_writers(cluster: &Cluster, drivers: &[Driver], orders: &[&[&str]]) -> Result<()> {
    let replace = |round: usize| replace_writer(cluster, orders[round]);
    let counts = keep_ledger(drivers, &opener(Address::of(cluster.url())?), orders.len(), &replace)?;
    println!("{counts:?}");
    // The sessions would survive a crash during a shutdown, too.
    assert!(!cluster.log("instance-1")?.contains("got signal"));
    assert!(orders.len() < counts[&Told::Committed]);
    Ok(())
}

#[test]
fn no_retry_is_invited_after_a_crashing_request_or_a_lasting_effect() -> Result<()> {
    let cluster = up("m-crashing", &[], &[])?;
    sql(
        &cluster,
        "CREATE DATABASE d; CREATE TABLE d.t (n INT); CREATE TABLE d.myisam (n INT) ENGINE = MyISAM",
    )?;
    let open = || Session::open(&Address::of(cluster.url())?);
    let (mut culprit, mut bystander, mut with_effect) = (open()?, open()?, open()?);
    bystander.sql("INSERT d.myisam VALUES (1); BEGIN; INSERT d.t VALUES (1)")?;
    with_effect.sql("BEGIN; INSERT d.myisam VALUES (2); INSERT d.t VALUES (2)")?;
    culprit.send("SELECT SLEEP(600)")?;
    let thread = || {
        sql(
            &cluster,
            "SELECT tid FROM information_schema.processlist WHERE state = 'User sleep'",
        )
    };
    cluster.wait_for("the request", SOON, |_| Ok(!thread()?.is_empty()))?;
    harness::expect_restart(harness::INSTANCES);
    ["got signal 11", "SIGSEGV"].into_iter().for_each(harness::expect_crash);
    // The kernel prefers the thread that is named.
    harness::signal("-SEGV", &thread()?)?;
    assert!(error_of(culprit.answer()).contains("its request has crashed the server"));
    assert!(error_of(bystander.sql("COMMIT")).contains("ERROR 1213"));
    assert!(!error_of(with_effect.sql("COMMIT")).contains("ERROR 1213"));
    cluster.log_with("proxy", "lasting_effect").map(drop)
}

#[test]
fn sessions_keep_their_state_or_are_told_what_they_have_lost() -> Result<()> {
    let cluster = up_with_tls("m-sessions")?;
    let address = Address::of(cluster.url())?;
    let output = Command::new(PYTHON)
        .args([format!("{CLIENTS}/state.py"), address.port.to_string()])
        .arg(harness::program())
        .arg(cluster.directory())
        .args(["kill writer", "restart"])
        .env("MYSQL_PWD", &address.password)
        .output()?;
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    statement_kinds::check(&cluster, || failover::check(&cluster))?;

    let mut idle = opener(address)(Driver::Python, true)?;
    let id = idle.sql("SELECT CONNECTION_ID()")?;
    cluster.borealis(&["kill", "proxy"])?;
    cluster.wait_for("the next proxy", SOON, |cluster| {
        Ok(cluster.borealis(&["clients"])?.contains(&id))
    })?;
    replace_writers(&cluster, &WITHOUT_JAVA, &[CRASH, FAILOVER])?;
    assert_eq!(idle.sql("SELECT CONNECTION_ID()")?, id);

    cluster.borealis(&["backtrack", "--to", &crate::replication::now(&cluster)?])?;
    assert!(error_of(idle.sql("DO 1")).contains("backtracked"));
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn three_drivers_pass_twenty_failovers_and_twenty_crashes() -> Result<()> {
    let orders = [FAILOVER, CRASH].repeat(test_support::scaled(3, 20));
    replace_writers(&up_with_tls("m-drivers")?, &ALL_DRIVERS, &orders)
}

#[test]
fn a_session_of_the_reader_endpoint_returns_to_its_reader_and_never_reads_older_data() -> Result<()> {
    let cluster = up("m-moves", &[], &["--readers", "1"])?;
    sql(&cluster, "CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 0 n")?;
    let mut client = opener(readers::endpoint(&cluster)?)(Driver::Python, false)?;
    let id = client.sql("SELECT CONNECTION_ID()")?;
    for round in 1..=3 {
        cluster.borealis(&["stop", "reader-1"])?;
        sql(&cluster, "UPDATE shop.t SET n = n + 1")?;
        let mut is_on_reader = || -> Result<bool> {
            assert_eq!(
                client
                    .sql("SELECT CONCAT(CONNECTION_ID(), ' ', n) FROM shop.t")
                    .unwrap(),
                format!("{id} {round}")
            );
            Ok(client.sql("SELECT @@read_only")? == "1")
        };
        assert!(!is_on_reader()?);
        cluster.borealis(&["start", "reader-1"])?;
        cluster.wait_for("the move to the reader", SOON, |_| is_on_reader())?;
    }
    cluster.borealis(&["stop", "reader-1"])?;
    readers::check_read_only_on_writer(&cluster, "shop.t")?;
    // With a thread pool, no client has a thread of its own.
    cluster.borealis(&["parameter", "set", "thread_handling=pool-of-threads"])?;
    cluster.borealis(&["restart", "writer"])?;
    assert_eq!(sql(&cluster, "SELECT @@thread_handling")?, "pool-of-threads");
    readers::check_read_only_on_writer(&cluster, "shop.t")
}

#[test]
#[ignore = "takes minutes"]
fn sessions_follow_the_writer_to_other_hosts_and_survive_the_loss_of_one() -> Result<()> {
    hosts::isolated(|network| {
        let [_, _, own] = network.three_hosts(&["--engine", "mariadb"])?;
        let url = own.url()?;
        let password = url.split([':', '@']).nth(2).context("the URL has a password")?;
        let open = |driver, has_tls| Shell::open(driver, (own.address(), hosts::PORT).into(), password, has_tls);
        let replace = |round| {
            match round {
                0 => drop(own.borealis(&["kill", "writer"])?),
                1 => network
                    .hosts()
                    .iter()
                    .try_for_each(|host| host.borealis(&["restart", "proxy"]).map(drop))?,
                2 | 3 => drop(own.borealis(&["failover"])?),
                _ => {
                    if network.writer_host()? == own {
                        own.borealis(&["failover"])?;
                    }
                    network.writer_host()?.destroy()?;
                }
            }
            network.wait_for("the writer", || Ok(own.sql("DO 1").is_ok()))
        };
        keep_ledger(&WITHOUT_JAVA, &open, 5, &replace).map(|counts| println!("{counts:?}"))
    })
}
