//! Hosts join, stop, are drained and are removed, and requests that would do harm are refused with their reason.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, DIRECTORY, DISK, Host, Invitation, Ledger};

fn refused(outcome: Result<String>, reason: &str) -> Result<()> {
    let error = outcome.err().with_context(|| format!("no refusal with {reason:?}"))?;
    ensure!(format!("{error:#}").contains(reason), "{reason:?} is not in: {error:#}");
    Ok(())
}

/// The invitation with another digit at this position of its token.
fn altered(invitation: &Invitation, at: usize) -> Invitation {
    let mut altered = invitation.clone();
    let digit = if &altered.token[at..=at] == "0" { "1" } else { "0" };
    altered.token.replace_range(at..=at, digit);
    altered
}

fn nodes_count(host: &Host) -> Result<usize> {
    Ok(host.status()?["storage"].as_array().context("the storage nodes")?.len())
}

#[test]
#[ignore = "takes minutes"]
fn a_join_needs_a_valid_token_and_the_same_engine_and_can_be_repeated() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.add_three_hosts()?;
        a.up(&["--readers", "0", "--require-tls", "on"])?;
        let (expired, valid) = (a.invite(&["--expires", "1s"])?, a.invite(&[])?);
        std::thread::sleep(Duration::from_secs(1));
        refused(b.join_with(&expired, &[]), "has expired")?;
        refused(b.join_with(&altered(&valid, 20), &[]), "the token is wrong for")?;
        refused(b.join_with(&altered(&valid, 90), &[]), "the token is wrong,")?;
        let Invitation { address, token } = &valid;
        b.shell(&format!(
            "cd {DISK}; printf '#!/bin/sh\\necho \"postgres (PostgreSQL) {}.99\"' >postgres; chmod 755 postgres
            umask 077; echo {token} >token",
            harness::postgresql_major()
        ))?;
        let join = format!(
            "borealis join {address} --token-file {DISK}/token --listen {} --zone b",
            b.address()
        );
        refused(
            b.shell(&format!("BOREALIS_POSTGRESQL_BIN={DISK} {join}")),
            ".99 instead of",
        )?;
        ensure!(b.shell(&format!("{join} --dry-run"))?.contains("would join"));

        // A folder in the place of a file interrupts the join after the token is used up.
        b.shell(&format!(
            "cd {DIRECTORY}; mkdir hosts.json; touch unfinished; chown postgres unfinished"
        ))?;
        refused(b.shell(&join), "hosts.json")?;
        refused(c.join_with(&valid, &[]), "already used by host-2")?;
        b.shell(&format!("rmdir {DIRECTORY}/hosts.json"))?;
        refused(b.borealis(&["up"]), "a join was interrupted")?;
        for _ in 0..2 {
            ensure!(b.join_with(&valid, &[])?.contains("host-2 is running"));
        }
        refused(b.join_with(&valid, &["--zone", "c"]), "--zone cannot be changed")?;

        // The writer on the first host has a certificate for the second one.
        let url = b.borealis(&["connection-string"])?;
        let second_only = url.trim().replace(&format!("{}:{},", a.address(), hosts::PORT), "");
        ensure!(second_only != url.trim() && url.contains("verify-full"));
        let query = format!("PGSSLROOTCERT={DIRECTORY}/tls/ca.crt psql '{second_only}' -c 'SELECT 1'");
        network.wait_for("the new certificate", || b.shell(&query).map(|_| true))?;

        let reusable = b.invite(&["--reusable"])?;
        a.borealis(&["host", "revoke-tokens"])?;
        refused(c.join_with(&reusable, &[]), "revoked")?;
        c.join(&b, &["--roles", "storage", "--disk", &format!("{DISK}/one")])?;
        network.wait_until_redundant()?;
        c.shell(&format!(
            "ls {DISK}/one/storage-*/node.json; borealis status; borealis psql -c 'SELECT 1'"
        ))?;
        refused(c.borealis(&["logs", "writer"]), "is on host-1")?;
        refused(
            a.borealis(&["reader", "add", "--host", "host-3"]),
            "lacks the role compute",
        )?;

        c.shell(&format!("borealis down; cp -a {DIRECTORY} {DISK}/copy"))?;
        refused(
            c.borealis(&["up", "--dir", &format!("{DISK}/copy")]),
            "must not run twice",
        )
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_stopping_host_hands_its_writer_over_and_hosts_start_in_any_order() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&[])?;
        a.sql("CREATE TABLE kept AS SELECT 7 AS number")?;
        network.wait_for("a reader on another host", || {
            let status = a.status()?;
            let mut instances = status["instances"].as_array().into_iter().flatten();
            Ok(instances.any(|one| one["host"] != "host-1" && one["state"] == "available"))
        })?;
        let stopped = a.shell("borealis down 2>&1")?;
        ensure!(stopped.contains("is the writer of main now"), "{stopped}");
        ensure!(a.borealis(&["status"])?.starts_with("stopped"));
        ensure!(b.borealis(&["status"])?.contains("host-1 is unreachable"));
        // The last writer's host starts last, so the others replace that writer.
        harness::expect_restart(harness::INSTANCES);
        for (host, command) in [(&b, "down"), (&c, "down"), (&b, "up"), (&a, "up"), (&c, "up")] {
            host.borealis(&[command])?;
        }
        network.wait_until_redundant()?;
        ensure!(c.sql("SELECT number FROM kept")?.trim() == "7");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_host_is_drained_and_another_one_is_lost_and_both_are_replaced_under_load() -> Result<()> {
    hosts::isolated(|network| {
        let [a, b, c] = network.three_hosts(&["--readers", "1"])?;
        network.wait_for("the removal of the stand-in nodes", || Ok(nodes_count(&b)? == 6))?;
        let ledger = Ledger::start(network, 2)?;
        refused(b.borealis(&["host", "drain", "host-1"]), "no other host in zone a")?;
        refused(b.borealis(&["host", "remove", "host-1"]), "host drain host-1")?;
        refused(b.borealis(&["host", "remove", "host-9"]), "there is no host")?;

        let d = network.add_host("a")?;
        d.join(&c, &[])?;
        b.borealis(&["host", "drain", "host-1", "--no-wait"])?;
        // This withdraws the learner that host-4 may just be starting, and etcd exits if it is not a member.
        harness::expect_restart("etcd");
        b.borealis(&["host", "keep", "host-1"])?;
        ensure!(b.status()?["hosts"][0]["draining"] == false);
        ensure!(b.borealis(&["host", "drain", "host-1"])?.contains("host-1 is empty"));
        b.borealis(&["host", "remove", "host-1"])?;
        a.destroy()?;
        network.wait_until_redundant()?;
        ledger.wait_for_more(20)?;

        c.destroy()?;
        network.wait_for("the refusal", || {
            refused(b.borealis(&["host", "remove", "host-4"]), "a write quorum needs host-4").map(|()| true)
        })?;
        b.borealis(&["host", "remove", "host-3"])?;
        ensure!(network.add_host("c")?.join(&d, &[])?.contains("host-5 is running"));
        network.wait_until_redundant()?;
        ensure!(nodes_count(&b)? == 6);
        ledger.wait_for_more(20)?;
        ledger.settle(network)
    })
}
