//! Seeding and catching up from the primary's page versions.

use anyhow::{Context, Result, ensure};
use harness::hosts::{self, DISK, Ledger};
use harness::marker;
use harness::regions::{Region, Regions, State};

use super::absence::{exceed_journals, logged, start_with_small_journals};

const SMALL_GROUPS: [&str; 4] = ["--group-size", "16MiB", "--stripe-size", "256KiB"];
const CHECK_INDEXES: &str = "SELECT count(bt_index_check(oid, true)) FROM pg_class WHERE relkind = 'i'";

fn create_table(region: &Region, name: &str) -> Result<String> {
    region.sql(&format!(
        "CREATE TABLE {name} AS SELECT id, md5(id::text) AS body FROM generate_series(1, 20000) id; CREATE INDEX ON {name} (body)"
    ))
}

fn set_rate(region: &Region, rate: &str) -> Result<String> {
    region.borealis(&["config", "set", "global-transfer-rate", rate])
}

/// Waits until the running transfer has copied so many more bytes.
fn wait_for_progress(region: &Region, bytes: u64) -> Result<()> {
    let mut first = None;
    region.wait_for("the progress of the transfer", || {
        let report = region.report()?;
        let now = report.transfer.with_context(|| format!("{report:?}"))?.bytes;
        Ok(*first.get_or_insert(now) + bytes <= now)
    })
}

#[test]
#[ignore = "writes more than the journals hold"]
fn a_region_catches_up_after_the_journals_have_moved_on() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = start_with_small_journals(network, &SMALL_GROUPS, &[])?;
        us.borealis(&["retention", "0", "--yes"])?;
        us.sql("CREATE EXTENSION amcheck")?;
        for table in ["dropped", "truncated", "shrunk"] {
            create_table(&us, table)?;
        }
        eu.wait_until_equal(&us, "shrunk")?;
        let (stale, groups) = (eu.checksum("shrunk")?, us.status()?["volume"]["groups"].clone());

        regions.cut(&us, &eu)?;
        us.sql("DROP TABLE dropped; TRUNCATE truncated; INSERT INTO truncated VALUES (1, 'new'); DELETE FROM shrunk WHERE 100 < id")?;
        us.sql("VACUUM shrunk")?;
        us.sql("INSERT INTO shrunk SELECT id, 'again' FROM generate_series(1, 3000) id")?;
        us.borealis(&["failover"])?;
        create_table(&us, "created")?;
        exceed_journals(&us)?;
        assert_ne!(us.status()?["volume"]["groups"], groups);

        let mut ledger = Ledger::start(&us, 1)?;
        set_rate(&eu, "64KiB")?;
        regions.heal()?;
        wait_for_progress(&eu, 100_000)?;
        assert_eq!((eu.checksum("shrunk")?, eu.report()?.state), (stale, State::CatchingUp));
        set_rate(&eu, "64MiB")?;
        eu.wait_until_caught_up(&us)?;
        ledger.stop()?;
        for table in ["truncated", "shrunk", "created", "bulk.filler", "ledger.entry"] {
            eu.wait_until_equal(&us, table)?;
        }
        eu.wait_for("the removal of the old volume", || {
            Ok(!logged(&eu, "volume.collect")?.is_empty())
        })?;
        assert_eq!(eu.read(CHECK_INDEXES)?, us.sql(CHECK_INDEXES)?);
        us.borealis(&["global", "switchover", "eu"])?;
        ledger.settle(&eu)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_mariadb_region_takes_over_after_a_catch_up_and_during_one() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = start_with_small_journals(network, &["--engine", "mariadb"], &[])?;
        let fall_behind = || {
            regions
                .cut(&us, &eu)
                .and_then(|()| exceed_journals(&us))
                .and_then(|()| regions.heal())
        };
        fall_behind()?;
        eu.wait_until_caught_up(&us)?;
        assert_eq!(logged(&eu, "transfer.end")?.len(), 2);
        let check = "CHECKSUM TABLE bulk.filler; CHECK TABLE bulk.filler";
        let expected = us.sql(check)?;

        set_rate(&eu, "64KiB")?;
        fall_behind()?;
        wait_for_progress(&eu, 1)?;
        us.destroy()?;
        eu.borealis(&["global", "failover", "eu", "--allow-data-loss"])?;
        assert_eq!(eu.sql(check)?, expected);
        // Each of the six nodes removes the first volume and the unfinished fork.
        eu.wait_for("the removal of two volumes", || {
            let removals = logged(&eu, "volume.collect")?.concat();
            Ok(removals.matches("removed=1").count() + 2 * removals.matches("removed=2").count() == 12)
        })
    })
}

#[test]
#[ignore = "takes minutes"]
fn seeding_continues_after_faults_on_both_sides() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::boot(network)?;
        us.host().up(&[])?;
        us.borealis(&["retention", "0", "--yes"])?;
        us.sql("CREATE EXTENSION amcheck; CREATE TABLE large AS SELECT id, md5(id::text) FROM generate_series(1, 200000) id")?;
        let mut ledger = Ledger::start(&us, 1)?;
        regions.limit(&us, &eu, 100_000)?;
        eu.join(&us, &["--no-wait"])?;
        // At this rate, that takes longer than a pass.
        wait_for_progress(&eu, 1_500_000)?;
        let beginnings = logged(&eu, "transfer.begin")?;

        eu.borealis(&["kill", &eu.report()?.instance])?;
        wait_for_progress(&eu, 200_000)?;
        let resumptions = logged(&eu, "transfer.resume")?;
        ensure!(
            !resumptions.last().context("it resumes")?.contains("bytes=0"),
            "{resumptions:?}"
        );
        regions.cut(&us, &eu)?;
        eu.wait_for("a reported problem", || Ok(eu.report()?.problem.is_some()))?;
        set_rate(&eu, "100KiB")?;
        regions.heal()?;
        wait_for_progress(&eu, 200_000)?;
        us.borealis(&["failover"])?;
        us.borealis(&["stop", "storage-1"])?;
        eu.borealis(&["kill", "storage-3"])?;
        wait_for_progress(&eu, 500_000)?;

        set_rate(&eu, "64MiB")?;
        eu.wait_until_caught_up(&us)?;
        ledger.stop()?;
        // Without a retention period, a catch-up may follow the seeding.
        let mut seedings = logged(&eu, "transfer.begin")?;
        seedings.retain(|line| line.contains("after=0/0 "));
        assert_eq!(seedings, beginnings);
        // The pages now come from the segment that has missed a part.
        eu.wait_for("the repair", || Ok(eu.status()?["health"]["state"] == "healthy"))?;
        eu.borealis(&["stop", "storage-1"])?;
        eu.borealis(&["stop", "storage-5"])?;
        eu.wait_until_equal(&us, "large")?;
        eu.wait_until_equal(&us, "ledger.entry")?;
        eu.read(CHECK_INDEXES).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn each_region_stores_its_data_under_its_own_key() -> Result<()> {
    hosts::isolated(|network| {
        let ((_regions, [us, eu]), key) = (Regions::boot(network)?, format!("file:{DISK}/key"));
        for region in [&us, &eu] {
            let secret = marker::random() + &marker::random();
            region.host().shell(&format!(
                "cd {DISK}; echo {secret} > key; chmod 400 key; chown postgres key"
            ))?;
        }
        let marker = marker::random();
        let search = |region: &Region| marker::find(marker.as_bytes(), &[region.host().directory().join("storage")]);
        us.host().up(&["--readers", "0"])?;
        us.sql(&format!("CREATE TABLE marked AS SELECT '{marker}' AS body"))?;
        ensure!(!search(&us)?.is_empty());
        us.borealis(&["encryption", "on", "--key", &key])?;
        eu.join(&us, &["--key", &key])?;
        us.sql("INSERT INTO marked TABLE marked")?;
        eu.wait_until_equal(&us, "marked")?;
        ensure!(search(&us)?.is_empty() && search(&eu)?.is_empty());

        let data_key = |region: &Region| anyhow::Ok(region.status()?["encryption"]["data_key"].clone());
        let (of_primary, before) = (data_key(&us)?, data_key(&eu)?);
        eu.borealis(&["encryption", "rotate"])?;
        ensure!(of_primary != before && before != data_key(&eu)? && of_primary == data_key(&us)?);
        us.borealis(&["global", "switchover", "eu"])?;
        assert_eq!(eu.sql("SELECT count(*), min(body) FROM marked")?, format!("2|{marker}"));
        Ok(())
    })
}
