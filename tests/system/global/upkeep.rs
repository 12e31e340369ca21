//! Routine operations in the regions of a global database.

use anyhow::{Result, ensure};
use harness::hosts::{self, DIRECTORY};
use harness::regions::{Region, Regions, State};

use super::joining::refused;
use crate::hosts::upgrades::{assert_runs, build, upgrade};

const INSERT: &str = "CREATE TABLE IF NOT EXISTS counted (value float); INSERT INTO counted VALUES (random())";

/// Logs in from a region's own host, with its connection string and its certificate authority.
fn log_in(region: &Region) -> Result<bool> {
    let url = region.borealis(&["connection-string"])?;
    ensure!(url.contains("sslmode=verify-full"));
    let script = format!(
        "PGSSLROOTCERT={DIRECTORY}/tls/ca.crt psql -w '{}' -Atc 'SELECT pg_is_in_recovery()'",
        url.trim()
    );
    Ok(region.host().shell(&script)?.trim() == "f")
}

fn password(region: &Region) -> Result<String> {
    Ok(std::fs::read_to_string(
        region.host().directory().join("secrets/password"),
    )?)
}

#[test]
#[ignore = "takes minutes"]
fn each_region_s_connection_string_reaches_the_primary_after_password_changes() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::boot(network)?;
        let [of_us, of_eu] = [&us, &eu].map(|region| region.host().address().to_string());
        us.host()
            .up(&["--readers", "0", "--require-tls", "on", "--allow", &of_us])?;
        eu.join(&us, &["--headless", "--require-tls", "on", "--allow", &of_eu])?;
        for (primary, secondary, change) in [(&us, &eu, "reset"), (&eu, &us, "rotate")] {
            secondary.wait_for("a forwarded login", || log_in(secondary))?;
            refused(secondary.borealis(&["password", change]), "in the primary region");
            let before = password(secondary)?;
            primary.borealis(&["password", change])?;
            ensure!(password(secondary)? != before && log_in(secondary)? && log_in(primary)?);
            primary.borealis(&["global", "switchover", secondary.name()])?;
        }
        regions.cut(&us, &eu)?;
        us.borealis(&["password", "reset"])?;
        ensure!(password(&us)? != password(&eu)?);
        regions.heal()?;
        eu.wait_for("the missed password", || log_in(&eu))
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_rotation_of_the_authority_waits_for_a_region_that_is_down() -> Result<()> {
    hosts::isolated(|network| {
        let (_, [us, eu]) = Regions::start(network, &["--readers", "0"], &[])?;
        let trusted = || eu.host().shell(&format!("grep trusted {DIRECTORY}/regions.json"));
        let before = trusted()?;
        eu.borealis(&["ca", "rotate"])?;
        eu.borealis(&["down"])?;
        refused(us.borealis(&["ca", "rotate"]), "waiting for the region eu");
        us.sql(INSERT)?;
        us.borealis(&["down"])?;

        eu.borealis(&["up"])?;
        eu.wait_for_state(State::Disconnected)?;
        assert_eq!(eu.read("SELECT pg_is_in_recovery()")?, "t");
        us.borealis(&["up"])?;
        eu.wait_for("the new authority alone", || {
            Ok(trusted()? != before && trusted()?.matches("BEGIN").count() == 1)
        })?;
        eu.borealis(&["restart", "writer"])?;
        us.sql(INSERT)?;
        eu.wait_until_equal(&us, "counted")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_secondary_is_restarted_failed_over_and_upgraded_with_and_without_its_primary() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &[])?;
        for (is_cut, name) in [(false, "second"), (true, "third")] {
            if is_cut {
                regions.cut(&us, &eu)?;
            }
            us.sql(INSERT)?;
            let receiver = eu.report()?.instance;
            for command in ["reload", "restart", "failover"] {
                eu.borealis(&[command])?;
            }
            eu.wait_for("another receiver", || Ok(eu.report()?.instance != receiver))?;
            let program = build(network, name, None)?;
            upgrade(&eu.host(), &program)?;
            assert_runs(&eu.host(), &program)?;
            regions.heal()?;
            eu.wait_until_equal(&us, "counted")?;
        }
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_secondary_without_a_volume_is_operated_while_its_primary_is_unreachable() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::boot(network)?;
        us.host().up(&["--readers", "0"])?;
        us.sql(INSERT)?;
        let invitation = us.invite(&eu)?;
        eu.crash_at("region-join-created")?;
        ensure!(eu.join_with(&invitation, &[]).is_err());
        regions.cut(&us, &eu)?;
        eu.join_with(&invitation, &["--no-wait"])?;
        for command in ["status", "restart writer", "failover", "down", "up", "capacity 0.5-2"] {
            eu.wait_for("the receiver", || Ok(command == "up" || eu.report().is_ok()))?;
            eu.borealis(&Vec::from_iter(command.split(' ')))?;
        }
        regions.heal()?;
        eu.wait_until_equal(&us, "counted")
    })
}
