//! A cluster on three hosts, and in two regions.

use anyhow::Result;
use harness::hosts::{self, Host, PORT};
use harness::regions::Regions;

use crate::{ENGINE, SERVER_VARIABLE, server};

fn sql(host: &Host, statements: &str) -> Result<String> {
    Ok(host.borealis(&["sql", "--", "-Ne", statements])?.trim().to_owned())
}

#[test]
#[ignore = "repeats the loss of a host on another engine"]
fn another_host_continues_with_all_commits_and_counters() -> Result<()> {
    let Some(server) = server() else { return Ok(()) };
    hosts::isolated(|network| {
        network.set_variable(SERVER_VARIABLE, &server);
        let [a, b, _] = network.three_hosts(&[&ENGINE[..], &["--readers", "1"]].concat())?;
        sql(
            &b,
            "CREATE DATABASE d; USE d; CREATE TABLE t (n INT PRIMARY KEY AUTO_INCREMENT);
             INSERT t VALUES (7), (90); DELETE FROM t WHERE n = 90",
        )?;
        a.destroy()?;
        network.wait_for("a writer on another host", || Ok(sql(&b, "SELECT 1")? == "1"))?;
        assert_eq!(sql(&b, "INSERT d.t VALUES (); TABLE d.t")?, "7\n91");
        network.wait_for("the reader", || {
            Ok(b.sql_at(PORT + 1, "SELECT @@read_only, MAX(n) FROM d.t")? == "1|91")
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_reader_in_a_secondary_region_follows_through_a_switchover() -> Result<()> {
    let Some(server) = server() else { return Ok(()) };
    hosts::isolated(|network| {
        network.set_variable(SERVER_VARIABLE, &server);
        let (_links, [us, eu]) = Regions::start(network, &ENGINE, &[])?;
        us.sql("CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 1 AS n")?;
        eu.borealis(&["reader", "add"])?;
        let shows = |row: &str| {
            network.wait_for(
                "the reader",
                || Ok(eu.read("SELECT @@read_only, n FROM shop.t")? == row),
            )
        };
        shows("1|1")?;
        us.borealis(&["restart"])?;
        us.sql("UPDATE shop.t SET n = 2")?;
        shows("1|2")?;
        us.borealis(&["global", "switchover", "eu"])?;
        eu.sql("UPDATE shop.t SET n = 3")?;
        shows("1|3")
    })
}
