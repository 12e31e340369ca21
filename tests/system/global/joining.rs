//! Inviting, joining and forgetting regions, and attaching clusters.

use anyhow::{Result, ensure};
use harness::hosts::{self, DIRECTORY, DISK, Invitation, PORT};
use harness::regions::{Region, Regions};
use serde_json::Value;

use crate::hosts::encryption::install_key;

const NO_READER: &[&str] = &["--readers", "0"];
const HEADLESS: &[&str] = &["--headless"];
/// The position of the token in `global join ADDRESS --token TOKEN`.
const TOKEN: usize = 4;

#[track_caller]
pub(super) fn refused(outcome: Result<String>, reason: &str) {
    let error = format!("{:#}", outcome.expect_err(reason));
    assert!(error.contains(reason), "expected {reason:?}: {error}");
}

fn with_token(invitation: &[String], token: &str) -> Vec<String> {
    [&invitation[..TOKEN], &[token.to_owned()]].concat()
}

fn rendered(region: &Region) -> Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(
        region.host().directory().join("regions.json"),
    )?)?)
}

fn check_refusals(us: &Region, eu: &Region, valid: &[String]) -> Result<()> {
    let expiring = us.json(&["global", "invite", "eu", "--expires", "1s"])?;
    let (token, of_host) = (&valid[TOKEN], us.host().invite(&[])?);
    for (token, reason) in [
        (token[..40].to_owned(), "malformed"),
        (
            format!("{}{}", &token[..token.len() - 32], "0".repeat(32)),
            "the token is wrong",
        ),
        (of_host.token.clone(), "admits a host"),
        (format!("eu.{}", of_host.token), "the token is wrong"),
    ] {
        refused(eu.join_with(&with_token(valid, &token), &[]), reason);
    }
    let join = format!("borealis {} --listen {}", valid.join(" "), eu.host().address());
    let other_version = format!(
        "cd {DISK}; printf '#!/bin/sh\\necho \"postgres (PostgreSQL) {}.99\"' >postgres; chmod 755 postgres
        BOREALIS_POSTGRESQL_BIN={DISK} {join}",
        harness::postgresql_major()
    );
    refused(eu.host().shell(&other_version), ".99 instead of");
    refused(eu.host().shell(&format!("{join} --dir {DISK}")), "is not empty");
    refused(us.join_with(valid, &[]), "is not empty");
    refused(eu.join_with(valid, &["--listen", "none"]), "could not reach");
    std::thread::sleep(std::time::Duration::from_secs(1));
    refused(
        eu.join_with(&with_token(valid, expiring["token"].as_str().unwrap_or_default()), &[]),
        "has expired",
    );
    for (token, reason) in [
        (&token[..], "admits a region"),
        (&token["eu.".len()..], "the token is wrong"),
    ] {
        let (address, token) = (of_host.address.clone(), token.to_owned());
        refused(
            eu.host().join_with(&Invitation { address, token }, &["--dry-run"]),
            reason,
        );
    }
    ensure!(!eu.host().directory().exists() && rendered(us)?["peers"]["eu"].is_null());
    Ok(())
}

#[test]
fn a_refused_join_costs_nothing_and_an_interrupted_one_can_be_repeated() -> Result<()> {
    hosts::isolated(|network| {
        let (_, [us, eu]) = Regions::boot(network)?;
        us.host().up(NO_READER)?;
        refused(us.borealis(&["global", "invite", "EU"]), "not a valid name");
        refused(
            us.borealis(&["global", "invite", "us", "--region", "us"]),
            "name of this region",
        );
        let (valid, second) = (us.invite(&eu)?, us.invite(&eu)?);
        check_refusals(&us, &eu, &valid)?;

        let copy = format!("{DISK}/copy");
        for point in ["region-join-admitted", "region-join-prepared"] {
            eu.crash_at(point)?;
            ensure!(eu.join_with(&valid, HEADLESS).is_err());
            eu.wait_for_crash()?;
            refused(eu.borealis(&["up"]), "a join was interrupted");
        }
        eu.host().shell(&format!("cp -a {DIRECTORY} {copy}"))?;
        refused(eu.join_with(&valid, &["--dir", &copy]), "already used by the region eu");
        refused(
            eu.join_with(&second, &["--dir", &copy]),
            "already has a cluster in the region eu",
        );
        eu.crash_at("region-join-created")?;
        ensure!(eu.join_with(&valid, HEADLESS).is_err());
        eu.wait_for_crash()?;
        for _ in 0..2 {
            eu.join_with(&valid, HEADLESS)?;
        }

        eu.wait_until_caught_up(&us)?;
        assert_eq!(eu.report()?.epoch.raw() % 16, 1);
        assert_eq!(
            eu.borealis(&["psql", "-c", "SELECT 1"])?,
            us.borealis(&["psql", "-c", "SELECT 1"])?
        );
        refused(us.borealis(&["global", "invite", "eu"]), "already has a region eu");
        refused(eu.borealis(&["global", "invite", "ap"]), "in the primary region, us");
        refused(
            us.borealis(&["global", "forget", "eu"]),
            "is part of the global database",
        );
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn every_peer_accepts_a_new_region_and_a_lost_one_returns_under_its_name() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::boot(network)?;
        us.host().up(NO_READER)?;
        eu.join(&us, HEADLESS)?;
        let invitation = us.invite(&ap)?;
        regions.cut(&us, &eu)?;
        refused(ap.join_with(&invitation, HEADLESS), "the region eu is unreachable");
        regions.heal()?;
        us.crash_at("region-join-introduced")?;
        refused(ap.join_with(&invitation, HEADLESS), "does not answer");
        us.borealis(&["up"])?;
        ap.join_with(&invitation, HEADLESS)?;

        eu.destroy()?;
        us.borealis(&["global", "remove", "eu"])?;
        eu.host().boot()?;
        eu.join(&us, HEADLESS)?;
        eu.wait_until_caught_up(&us)?;
        for (index, region) in [&us, &eu, &ap].into_iter().enumerate() {
            assert_eq!(rendered(region)?["own"]["index"], index);
            assert_eq!(region.borealis(&["global", "peers"])?.matches("available").count(), 2);
        }

        us.borealis(&["global", "remove", "ap"])?;
        ap.wait_for("its detachment", || {
            Ok(!ap.host().directory().join("global.json").exists())
        })?;
        refused(us.borealis(&["global", "invite", "ap"]), "already a peer");
        eu.borealis(&["global", "forget", "ap"])?;
        ap.wait_for("the end of the peering", || Ok(rendered(&ap)?["peers"]["eu"].is_null()))?;
        refused(
            ap.borealis(&["global", "attach", "main", "--as", "again"]),
            "not a peer of eu",
        );
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn an_interrupted_attachment_is_completed_and_a_failed_one_is_withdrawn() -> Result<()> {
    hosts::isolated(|network| {
        let (_, [us, eu]) = Regions::start(network, NO_READER, HEADLESS)?;
        let sql = |region: &Region, cluster, text| region.borealis(&["psql", "--cluster", cluster, "--", "-Atc", text]);
        let key = format!("file:{DISK}/key");
        [us.host(), eu.host()].iter().try_for_each(install_key)?;
        eu.borealis(&["cluster", "create", "shop", "--readers", "0", "--key", &key])?;
        sql(&eu, "shop", "CREATE TABLE orders AS SELECT 7 AS id")?;
        sql(&eu, "shop", "ALTER SYSTEM SET work_mem = '7MB'")?;
        refused(
            us.borealis(&["global", "attach", "sales"]),
            "no other region is the primary",
        );
        eu.borealis(&["global", "create", "sales", "--cluster", "shop"])?;
        refused(us.borealis(&["global", "attach", "sales"]), "needs a master key");

        let attach = ["global", "attach", "sales", "--key", &key];
        let wait_for_job = |index: usize, state: &str| {
            us.wait_for("the end of the job", || {
                let jobs = us.json(&["jobs"])?;
                ensure!(jobs[index]["state"] == state, "{jobs}");
                Ok(true)
            })
        };
        // The admission succeeds, and the step then fails because a folder has the place of its lock.
        let lock = format!("{DIRECTORY}/run/regions.lock");
        us.host()
            .shell(&format!("mkdir {DISK}/folder; ln -sfT {DISK}/folder {lock}"))?;
        refused(us.borealis(&attach), "regions.json");
        us.host().shell(&format!("rm {lock}"))?;
        wait_for_job(0, "failed")?;
        us.crash_at("job-creating-volume-end")?;
        ensure!(us.borealis(&attach).is_err());
        wait_for_job(1, "succeeded")?;
        refused(us.borealis(&attach), "already part of");

        us.borealis(&["global", "switchover", "us", "--cluster", "sales"])?;
        assert_eq!(
            sql(&us, "sales", "SELECT id, current_setting('work_mem') FROM orders")?.trim(),
            "7|7MB"
        );
        us.borealis(&["clone", "copy", "--from", "sales"])?;
        assert_eq!(us.json(&["global", "--cluster", "copy"])?, Value::Null);
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn two_encrypted_mariadb_regions_share_one_machine() -> Result<()> {
    hosts::isolated(|network| {
        let (_, [us, eu]) = Regions::boot(network)?;
        let (key, directory, port) = (
            format!("file:{DISK}/key"),
            format!("{DISK}/eu"),
            (PORT + 10).to_string(),
        );
        install_key(&us.host())?;
        us.host().up(&["--engine", "mariadb", "--key", &key])?;
        us.sql("CREATE DATABASE shop; CREATE TABLE shop.orders AS SELECT 7 AS id")?;
        let (invitation, mut options) = (us.invite(&eu)?, vec!["--dir", &directory]);
        for option in [["--key", &key], ["--port", &port], ["--gateway-port", "5490"]] {
            refused(us.join_with(&invitation, &options), &format!("with {}", option[0]));
            options.extend(option);
        }
        us.join_with(&invitation, &options)?;
        us.borealis(&["global", "switchover", "eu"])?;
        assert_eq!(us.host().sql_at(PORT + 10, "SELECT id FROM shop.orders")?, "7");

        us.borealis(&["down", "--dir", &directory])?;
        refused(
            us.host()
                .shell(&format!("cd {DISK}; cp -a eu copy; borealis up --dir {DISK}/copy")),
            "must not run twice",
        );
        Ok(())
    })
}
