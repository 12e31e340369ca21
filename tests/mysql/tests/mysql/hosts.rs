//! A cluster on three hosts.

use anyhow::Result;
use harness::hosts::{self, Host};

use crate::{ENGINE, SERVER_VARIABLE, server};

fn sql(host: &Host, statements: &str) -> Result<String> {
    Ok(host.borealis(&["sql", "--", "-Ne", statements])?.trim().to_owned())
}

#[test]
fn another_host_continues_with_all_commits_and_counters() -> Result<()> {
    let Some(server) = server() else { return Ok(()) };
    hosts::isolated(|network| {
        network.set_variable(SERVER_VARIABLE, &server);
        let [a, b, _] = network.three_hosts(&[&ENGINE[..], &["--readers", "0"]].concat())?;
        sql(
            &b,
            "CREATE DATABASE d; USE d; CREATE TABLE t (n INT PRIMARY KEY AUTO_INCREMENT);
             INSERT t VALUES (7), (90); DELETE FROM t WHERE n = 90",
        )?;
        a.destroy()?;
        network.wait_for("a writer on another host", || Ok(sql(&b, "SELECT 1")? == "1"))?;
        assert_eq!(sql(&b, "INSERT d.t VALUES (); TABLE d.t")?, "7\n91");
        Ok(())
    })
}
