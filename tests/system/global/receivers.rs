//! The receiver and the readers of a secondary region, and the end of a membership.

use anyhow::Result;
use harness::SOON;
use harness::hosts;
use harness::regions::{Region, Regions, State};

const STARTED: &str = "SELECT pg_postmaster_start_time()";
const COUNT: &str = "SELECT count(*) FROM item";
const INSERT: &str = "INSERT INTO item VALUES (1)";

fn wait_until_standalone(region: &Region) -> Result<()> {
    region.wait_for("a standalone cluster", || {
        Ok(region.global()?.is_null() && region.sql("SELECT 1").is_ok())
    })
}

#[test]
#[ignore = "takes minutes"]
fn readers_of_a_secondary_outlive_the_primary_and_are_never_promoted() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::boot(network)?;
        us.host().up(&["--readers", "0"])?;
        us.sql("CREATE TABLE item (id int)")?;
        // The reader starts in the middle of this transaction.
        let mut open = us.host().connect(SOON)?;
        open.sql(&format!("BEGIN; {INSERT}"))?;
        eu.join(&us, &[])?;
        eu.wait_until_equal(&us, "item")?;
        open.sql("COMMIT")?;
        eu.wait_until_equal(&us, "item")?;
        let started = eu.read(STARTED)?;
        us.borealis(&["restart", "writer"])?;
        us.sql(INSERT)?;
        eu.wait_until_equal(&us, "item")?;
        assert_eq!(eu.read(STARTED)?, started);

        let receiver = eu.report()?.instance;
        eu.borealis(&["failover"])?;
        eu.sql(INSERT)?;
        eu.wait_until_equal(&us, "item")?;
        assert_ne!(eu.report()?.instance, receiver);

        eu.borealis(&["parameter", "set", "hot_standby_feedback=on"])?;
        let has_feedback = || anyhow::Ok(us.sql("SELECT count(xmin) FROM pg_replication_slots")? == "1");
        us.wait_for("the feedback", has_feedback)?;
        regions.cut(&us, &eu)?;
        eu.reboot()?;
        eu.wait_for("a reader without the primary", || Ok(eu.read(COUNT)? == "3"))?;
        us.wait_for("the end of the feedback", || Ok(!has_feedback()?))?;
        us.sql(INSERT)?;
        regions.heal()?;
        eu.wait_until_equal(&us, "item")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_running_primary_is_fenced_and_members_leave() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::start(network, &["--readers", "0"], &["--headless"])?;
        us.sql(&format!("CREATE TABLE item (id int); {INSERT}"))?;
        eu.wait_until_caught_up(&us)?;
        let has_server = || us.host().shell("pgrep -x postgres").is_ok();
        assert!(has_server());
        // The old primary ends its server although it cannot store the new term.
        us.borealis(&["stop", "control"])?;
        eu.crash_at("failover-requested")?;
        eu.borealis(&["global", "failover", "eu", "--allow-data-loss"])?;
        us.wait_for_state(State::Starting)?;
        us.wait_for("the end of the old server", || Ok(!has_server()))?;
        us.borealis(&["start", "control"])?;
        us.wait_until_caught_up(&eu)?;
        ap.wait_until_caught_up(&eu)?;
        let started = eu.sql(STARTED)?;

        us.borealis(&["global", "remove", "us"])?;
        wait_until_standalone(&us)?;
        eu.wait_for("the removal", || Ok(!eu.view()?.record.shared.has_region("us")))?;
        regions.cut(&eu, &ap)?;
        ap.wait_for("the cut", || Ok(!ap.view()?.regions["eu"].is_reachable))?;
        eu.borealis(&["global", "remove", "ap"])?;
        regions.heal()?;
        wait_until_standalone(&ap)?;
        eu.borealis(&["global", "remove", "eu"])?;
        wait_until_standalone(&eu)?;
        assert_eq!(eu.sql(STARTED)?, started);
        for region in [&us, &eu, &ap] {
            assert_eq!(region.sql(&format!("{INSERT}; {COUNT}"))?, "2");
        }
        Ok(())
    })
}
