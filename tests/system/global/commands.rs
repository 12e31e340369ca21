//! The errors and refusals of the commands, the health of each role, and the removal of regions.

use anyhow::{Context, Result, ensure};
use harness::hosts;
use harness::regions::{Region, Regions};
use serde_json::Value;

fn run(region: &Region, command: &str) -> Result<Value> {
    region.json(&Vec::from_iter(command.split(' ')))
}

/// `text` is part of the message or of the hint.
fn refuses(region: &Region, command: &str, code: &str, text: &str) -> Result<()> {
    let output = region.refusal(&Vec::from_iter(command.split(' ').chain(["--json"])))?;
    let line = output.lines().last().context("the error")?;
    ensure!(
        serde_json::from_str::<Value>(line)?["error"]["code"] == code && line.contains(text),
        "{command}: {line}"
    );
    Ok(())
}

fn wait_for_health(region: &Region, state: &str, reason: &str) -> Result<()> {
    region.wait_for(&format!("{} to be {state}", region.name()), || {
        let health = &run(region, "status")?["health"];
        ensure!(
            health["state"] == state && health["reasons"].to_string().contains(reason),
            "{health}"
        );
        Ok(true)
    })
}

fn check_refusals(region: &Region) -> Result<()> {
    refuses(region, "global failover eu", "invalid-argument", "--allow-data-loss")?;
    refuses(region, "global switchover mars", "not-found", "no region mars")?;
    refuses(region, "global remove us", "invalid-state", "secondary regions first")?;
    refuses(region, "global rename a/b", "invalid-argument", "not a valid name")?;
    for command in [
        "cluster stop main",
        "cluster remove main",
        "backtrack --undo",
        "capacity 0-1",
    ] {
        refuses(region, command, "invalid-state", "part of the global database")?;
    }
    Ok(())
}

#[test]
fn members_refuse_with_reasons_and_leave_as_standalone_clusters() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &["--headless"])?;
        us.sql("CREATE TABLE notes AS SELECT 1 AS n")?;
        us.sql(
            "CREATE SUBSCRIPTION feed CONNECTION 'host=/nowhere' PUBLICATION orders WITH (connect = false);
             ALTER SUBSCRIPTION feed ENABLE",
        )?;
        eu.wait_until_caught_up(&us)?;
        for region in [&us, &eu] {
            wait_for_health(region, "healthy", "")?;
            check_refusals(region)?;
        }
        let status = run(&eu, "status")?;
        assert_eq!(status["instances"][0]["is_receiver"], true);
        assert_eq!(status["clusters"][0]["global"]["role"], "secondary");
        run(&eu, "global switchover eu --dry-run")?;
        assert_eq!(run(&eu, "global switchover us")?["previous"], Value::Null);
        run(&eu, "global protect")?;

        regions.cut(&us, &eu)?;
        wait_for_health(&us, "degraded", "eu is unreachable")?;
        wait_for_health(&eu, "degraded", "us is unreachable")?;
        refuses(&us, "global switchover eu", "unavailable", "us remains the primary")?;
        assert!(
            run(&us, "global remove eu --dry-run")?
                .to_string()
                .contains("eu is unreachable")
        );
        for region in [&us, &eu] {
            run(region, "global remove eu")?;
        }
        refuses(&us, "global remove us", "invalid-state", "deletion protection")?;
        run(&us, "global unprotect")?;
        assert_eq!(run(&us, "global remove us")?["was_last"], true);
        for region in [&us, &eu] {
            assert_eq!(region.global()?, Value::Null);
            refuses(
                region,
                "global rpo 5s",
                "invalid-state",
                "not part of a global database",
            )?;
            region.sql("UPDATE notes SET n = n + 1")?;
            assert_eq!(region.sql("SELECT n FROM notes")?, "2");
        }
        let is_subscribed = |region: &Region| region.sql("SELECT subenabled FROM pg_subscription");
        assert_eq!([is_subscribed(&us)?, is_subscribed(&eu)?], ["t", "f"]);
        assert!(run(&us, "events")?.to_string().contains("remove region eu"));
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_usual_operations_work_without_a_local_writer() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &[])?;
        for command in [
            "parameter set work_mem=9MB",
            "reload",
            "settings",
            "restart",
            "retention 2h",
            "capacity 0.5-1",
            "capacity off",
            "insights",
            "cost",
            "clients",
            "reader list",
            "endpoint list",
            "upgrade",
            "failover",
            "kill writer",
            "global switchover --cancel",
        ] {
            run(&eu, command)?;
        }
        wait_for_health(&eu, "healthy", "")?;
        assert_eq!(eu.read("SHOW work_mem")?, "9MB");

        run(&eu, "global rpo 1s")?;
        run(&eu, "down")?;
        let stored = eu.global()?;
        ensure!(
            stored["probe_error"].is_string() && stored["primary"] == "us",
            "{stored}"
        );
        refuses(
            &eu,
            "global failover eu --allow-data-loss",
            "not-running",
            "borealis up",
        )?;
        std::thread::scope(|scope| {
            let commit = scope.spawn(|| us.sql("CREATE TABLE unreplicated ()"));
            let waited = wait_for_health(&us, "unavailable", "RPO");
            run(&us, "global rpo off")?;
            waited.and(commit.join().expect("it does not panic"))
        })?;
        wait_for_health(&us, "degraded", "eu is unreachable")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_secondary_that_was_never_seeded_can_be_removed() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &["--headless"])?;
        run(&us, "clone shop")?;
        run(&us, "global create --cluster shop")?;
        regions.limit(&us, &eu, 30_000)?;
        std::thread::scope(|scope| {
            let attachment = scope.spawn(|| eu.refusal(&["global", "attach", "shop", "--headless"]));
            eu.wait_for("the seeding", || {
                Ok(run(&eu, "global --cluster shop")?["regions"][1]["state"] == "seeding")
            })?;
            refuses(
                &eu,
                "global failover eu --allow-data-loss --cluster shop",
                "invalid-state",
                "seeded",
            )?;
            run(&eu, "cluster stop shop")?;
            run(&eu, "cluster remove shop")?;
            attachment.join().expect("it does not panic")
        })?;
        assert_eq!(run(&eu, "cluster list")?.as_array().map(Vec::len), Some(1));
        Ok(())
    })
}
