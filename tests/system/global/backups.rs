//! The backup and the clones of a region, through all its changes of role and volume.

use anyhow::{Result, ensure};
use harness::hosts;
use harness::regions::{Region, Regions};

use super::absence::{exceed_journals, logged, start_with_small_journals};

const NOTES: &str = "SELECT string_agg(note::text, '' ORDER BY note) FROM notes";

/// Commits a note, and returns a time between it and the next one.
fn write(region: &Region, note: u8) -> Result<String> {
    region.sql(&format!(
        "CREATE TABLE IF NOT EXISTS notes (note int); INSERT INTO notes VALUES ({note})"
    ))?;
    region.sql(r#"SELECT to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')"#)
}

/// Runs `clone` or `restore`, whose result must be a standalone cluster with these notes.
fn check_copy(region: &Region, command: &str, options: &[&str], expected: &str) -> Result<()> {
    region.borealis(&[&[command, "copy"], options].concat())?;
    let statements = format!("CREATE TABLE writable (); {NOTES}");
    let notes = region.borealis(&["sql", "--cluster", "copy", "--", "-Atqc", &statements])?;
    ensure!(
        notes.trim() == expected,
        "{command} {options:?} has {notes} instead of {expected}"
    );
    ensure!(region.json(&["global", "--cluster", "copy"])?.is_null());
    region.borealis(&["cluster", "stop", "copy"])?;
    region.borealis(&["cluster", "remove", "copy", "--yes"]).map(drop)
}

#[test]
#[ignore = "takes minutes"]
fn a_backup_continues_across_a_catch_up_a_switchover_and_a_rewind() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = start_with_small_journals(network, &["--readers", "0"], &["--headless"])?;
        let url = |name: &str| format!("file://{}/{name}", network.shared_folder().display());
        eu.borealis(&["backup", "to", &url("backup")])?;
        eu.borealis(&["snapshot", "create", "seeded"])?;
        let streamed = write(&us, 1)?;
        write(&us, 2)?;
        eu.wait_until_caught_up(&us)?;
        check_copy(&eu, "clone", &[], "12")?;
        check_copy(&eu, "restore", &["--at", &streamed], "1")?;

        regions.cut(&us, &eu)?;
        let absent = write(&us, 3)?;
        write(&us, 4)?;
        exceed_journals(&us)?;
        regions.heal()?;
        eu.wait_until_caught_up(&us)?;
        assert_eq!(logged(&eu, "transfer.end")?.len(), 2);
        eu.borealis(&["snapshot", "create", "caught-up"])?;
        check_copy(&eu, "clone", &["--at", &absent], "123")?;
        let export = eu.json(&["snapshot", "export", "caught-up", "--to", &url(""), "--table", "notes"])?;
        assert_eq!(export["tables"][0]["name"], "notes", "{export}");

        us.borealis(&["global", "switchover", "eu"])?;
        let primary = write(&eu, 5)?;
        us.wait_until_caught_up(&eu)?;
        regions.cut(&us, &eu)?;
        let surplus = write(&eu, 6)?;
        us.borealis(&["global", "failover", "us", "--allow-data-loss"])?;
        write(&us, 7)?;
        regions.heal()?;
        eu.wait_until_caught_up(&us)?;
        check_copy(&eu, "restore", &[], "123457")?;
        for (time, expected) in [(absent, "123"), (primary, "12345"), (surplus, "123456")] {
            check_copy(&eu, "restore", &["--at", &time], expected)?;
        }
        check_copy(&eu, "clone", &["--at", &streamed], "1")?;
        eu.borealis(&["backup", "verify"]).map(drop)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_region_is_seeded_from_the_backup_of_the_primary_and_from_no_other() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::boot(network)?;
        let url = |name: &str| format!("file://{}/{name}", network.shared_folder().display());
        us.host().up(&["--readers", "0"])?;
        us.sql("CREATE TABLE large AS SELECT md5(id::text) FROM generate_series(1, 200000) id")?;
        us.borealis(&["clone", "other"])?;
        for cluster in ["main", "other"] {
            us.borealis(&["backup", "to", &url(cluster), "--cluster", cluster])?;
            us.borealis(&["backup", "now", "--cluster", cluster])?;
            us.borealis(&["stop", "backup", "--cluster", cluster])?;
        }
        write(&us, 1)?;
        let invitation = us.invite(&eu)?;
        let join = |name| eu.join_with(&invitation, &["--from-backup", &url(name)]);
        ensure!(join("missing").is_err() && !us.view()?.record.shared.has_region("eu"));
        let refusal = format!("{:?}", join("other"));
        ensure!(refusal.contains("does not belong"), "{refusal}");
        join("main")?;
        eu.wait_until_equal(&us, "large")?;
        eu.wait_until_equal(&us, "notes")?;
        let carried = regions.carried_bytes(&us, &eu)?;
        ensure!(carried < 5_000_000, "the link has carried {carried} bytes");
        us.borealis(&["global", "switchover", "eu"])?;
        write(&eu, 2)?;
        assert_eq!(eu.sql(NOTES)?, "12");
        Ok(())
    })
}
