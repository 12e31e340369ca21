//! Every region's cluster endpoint leads to the one writer, and its reader endpoint stays local.

use anyhow::{Result, ensure};
use harness::SOON;
use harness::hosts::{self, PORT};
use harness::regions::{Region, Regions};
use harness::wire::{Wire, encrypted, query};

use crate::hosts::sessions::{Sessions, health, row, urls, wait_for_sleepers};
use crate::sessions::kept_clients::ONE;

use super::joining::refused;

const REGIONS: &str =
    "SELECT aws_region, durability_lag_in_msec = -1, 0 <= rpo_lag_in_msec, last_lag_calculation_time = 'epoch'
    FROM aurora_global_db_status() WHERE 0 < highest_lsn_written ORDER BY 2";
const INSTANCES: &str = "SELECT aws_region, session_id = 'MASTER_SESSION_ID', visibility_lag_in_msec IS NULL
    FROM aurora_global_db_instance_status() WHERE 0 < durable_lsn ORDER BY 1, 2";
const IS_STANDALONE: &str = "SELECT aws_region IS NULL FROM aurora_global_db_status()";
const DIVERGED: &str = "E 57P01 borealis: the global database has failed over";

fn wait_for_rows(region: &Region, port: u16, statement: &str, expected: &str) -> Result<()> {
    region.wait_for(statement, || {
        let found = region.host().sql_at(port, statement)?;
        ensure!(found == expected, "{} answers {found:?}", region.name());
        Ok(true)
    })
}

fn open_with_tls(region: &Region) -> Result<Wire> {
    Wire::open(&urls(&region.host())?[1])
}

#[track_caller]
fn assert_closed(answer: &str, error: &str) {
    assert!(answer.starts_with(error) && answer.ends_with("closed"), "{answer}");
}

#[track_caller]
fn check_read_your_writes(secondary: &Region) -> Result<()> {
    let mut reader = Wire::open(&secondary.host().url_at(PORT + 1)?)?;
    let lsn = secondary.sql("CREATE TABLE written AS SELECT 1; COMMIT; SELECT pg_current_wal_insert_lsn()")?;
    let wait = format!("SELECT borealis_wait_for_lsn('{lsn}', {})", SOON.as_millis());
    assert_eq!(reader.sql(&wait)?, row("t"));
    assert_eq!(reader.sql("TABLE written")?, ONE);
    assert_eq!(reader.sql("SELECT borealis_role()")?, row("reader"));
    Ok(())
}

fn check_cancel_and_termination(primary: &Region, secondary: &Region) -> Result<()> {
    for url in urls(&secondary.host())? {
        let mut wire = Wire::open(&url)?;
        wire.send(&query("SELECT pg_sleep(600)"))?;
        wait_for_sleepers(primary, 1)?;
        wire.cancel()?;
        assert_eq!(wire.answer()?, "T, E 57014, Z I");
        assert!(secondary.borealis(&["clients"])?.contains("us/instance-1"));
        secondary.borealis(&["clients", "terminate", "--database", "postgres"])?;
        assert_closed(&wire.answer()?, "E 57P01");
    }
    Ok(())
}

#[test]
fn sessions_of_both_regions_follow_the_writer_through_switchovers() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
        check_read_your_writes(&eu)?;
        check_cancel_and_termination(&us, &eu)?;
        for (region, port) in [(&us, PORT), (&us, PORT + 1), (&eu, PORT + 1)] {
            wait_for_rows(region, port, REGIONS, "eu|f|t|f\nus|t|f|t")?;
            wait_for_rows(region, port, INSTANCES, "eu|f|f\nus|f|f\nus|t|t")?;
        }
        assert_eq!(eu.read("SELECT server_id FROM aurora_replica_status()")?, "reader-1");

        let mut sessions = Sessions::open(&[us.host(), eu.host()])?;
        let mut in_block = open_with_tls(&eu)?;
        for (from, to) in [(&us, &eu), (&eu, &us)] {
            to.wait_until_caught_up(from)?;
            assert_eq!(in_block.sql("BEGIN; DELETE FROM written")?, "C BEGIN, C DELETE 1, Z T");
            from.borealis(&["global", "switchover", to.name()])?;
            sessions.check(&format!("the switchover to {}", to.name()))?;
            assert_eq!(in_block.sql("COMMIT")?, "E 40001, Z I");
            assert_eq!(open_with_tls(from)?.sql("TABLE written")?, ONE);
            let (from, to) = (from.host(), to.host());
            assert_eq!(
                [
                    health(&to, "/writer")?,
                    health(&from, "/writer")?,
                    health(&from, "/ready")?
                ],
                [200, 503, 200]
            );
        }
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_secondary_without_its_link_serves_reads_and_keeps_idle_sessions() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &[], &[])?;
        check_read_your_writes(&eu)?;
        let mut sessions = Sessions::open(&[eu.host()])?;
        regions.cut(&us, &eu)?;
        let lsn = us.sql("INSERT INTO written VALUES (2); COMMIT; SELECT pg_current_wal_insert_lsn()")?;
        let refusal = Wire::knock(&eu.host().url()?, &[])?.answer()?;
        assert_closed(&refusal, "E 57P03 the writer in the primary region, us, is unreachable");

        // By now the lag is above the limit for a reader in the primary region.
        let is_late = "SELECT 30000 < durability_lag_in_msec FROM aurora_global_db_status() WHERE aws_region = 'eu'";
        wait_for_rows(&us, PORT, is_late, "t")?;
        wait_for_rows(&eu, PORT + 1, is_late, "t")?;
        assert_eq!(us.sql(INSTANCES)?, "us|f|f\nus|t|t");
        let wait = format!("SELECT borealis_wait_for_lsn('{lsn}', 100); SELECT count(*) FROM written");
        assert_eq!(eu.read(&wait)?, "f\n1");
        assert_eq!(
            [health(&us.host(), "/ready")?, health(&eu.host(), "/ready")?],
            [200, 200]
        );

        regions.heal()?;
        sessions.check("the link's return")?;
        wait_for_rows(&eu, PORT + 1, &wait, "t\n2")?;
        for (region, command) in [
            (&us, "failover"),
            (&eu, "restart proxy"),
            (&us, "restart proxy"),
            (&eu, "stop writer"),
        ] {
            region.borealis(&Vec::from_iter(command.split(' ')))?;
            sessions.check(&format!("{command} in {}", region.name()))?;
        }
        assert_eq!(open_with_tls(&eu)?.sql("SELECT 1")?, ONE);
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn no_session_continues_on_a_history_that_may_lack_its_commits() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &[], &[])?;
        check_read_your_writes(&eu)?;
        let reader = |region: &Region| Wire::open(&region.host().url_at(PORT + 1)?);
        let [mut idle, mut in_block, mut in_flight] = [open_with_tls(&eu)?, open_with_tls(&eu)?, open_with_tls(&eu)?];
        let [mut old_writer, mut old_reader, mut surviving_reader] = [open_with_tls(&us)?, reader(&us)?, reader(&eu)?];
        in_block.sql("BEGIN; INSERT INTO written VALUES (2)")?;
        in_flight.send(&query("INSERT INTO written SELECT 3 FROM pg_sleep(600)"))?;
        wait_for_sleepers(&us, 1)?;
        regions.cut(&us, &eu)?;
        assert_eq!(old_writer.sql("INSERT INTO written VALUES (4)")?, "C INSERT 0 1, Z I");

        eu.borealis(&["global", "failover", "eu", "--allow-data-loss"])?;
        assert_closed(&in_flight.answer()?, DIVERGED);
        assert_closed(&in_block.sql("COMMIT")?, DIVERGED);
        assert_closed(&idle.sql("SELECT 1")?, DIVERGED);
        assert_eq!(surviving_reader.sql("TABLE written")?, ONE);
        let mut later = open_with_tls(&eu)?;

        regions.heal()?;
        us.wait_until_equal(&eu, "written")?;
        assert_closed(&old_writer.sql("TABLE written")?, DIVERGED);
        assert_closed(&old_reader.sql("TABLE written")?, DIVERGED);

        // A session that began after the failover survives a switchover, but not the removal of its region.
        eu.borealis(&["global", "switchover", "us"])?;
        assert_eq!(later.sql("TABLE written")?, ONE);
        us.borealis(&["global", "remove", "eu"])?;
        wait_for_rows(&eu, PORT, IS_STANDALONE, "t")?;
        assert_closed(&later.sql("TABLE written")?, DIVERGED);
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn mariadb_clients_reach_the_writer_from_either_region() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--engine", "mariadb"], &[])?;
        assert_eq!(eu.sql("SELECT user()")?, "admin@192.0.2.254");
        eu.sql("CREATE DATABASE shop; CREATE TABLE shop.t AS SELECT 1 n")?;
        assert_eq!(us.sql("SELECT n FROM shop.t")?, "1");

        us.borealis(&["global", "switchover", "eu"])?;
        us.sql("UPDATE shop.t SET n = 2")?;
        regions.cut(&us, &eu)?;
        assert_eq!(eu.sql("SELECT n FROM shop.t")?, "2");
        refused(us.sql("SELECT 1"), "the primary region, eu, is unreachable");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_headless_secondary_with_another_port_and_directory_takes_over_the_sessions() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &["--headless"])?;
        let at_reader_alias = eu.host().url()?.replace(&eu.host().address().to_string(), "127.0.2.1");
        refused(
            eu.host().shell(&format!("psql -Xc SELECT '{at_reader_alias}'")),
            "has no readers",
        );

        us.borealis(&["global", "remove", "eu"])?;
        wait_for_rows(&eu, PORT, IS_STANDALONE, "t")?;
        eu.borealis(&[
            "global",
            "attach",
            "main",
            "--as",
            "other",
            "--port",
            "6000",
            "--headless",
        ])?;
        let custom = eu.json(&["endpoint", "add", "all", "--cluster", "other", "--except"])?;
        let custom_port: u16 = serde_json::from_value(custom["port"].clone())?;
        refused(eu.host().sql_at(custom_port, "SELECT 1"), "has no readers");

        let mut sessions = Sessions::open(&[us.host()])?;
        let mut forwarded = Wire::open(&encrypted(&eu.host().url_at(6000)?, &us.host().directory()))?;
        assert_eq!(forwarded.sql("SELECT count(*) FROM own.t")?, ONE);
        us.borealis(&["global", "switchover", "eu"])?;
        sessions.check("the switchover")?;
        assert_eq!(forwarded.sql("SELECT count(*) FROM own.t")?, ONE);
        wait_for_rows(&eu, custom_port, "SELECT borealis_role()", "writer")
    })
}

#[test]
#[ignore = "takes a minute"]
fn a_switchover_keeps_async_commits() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
        us.borealis(&[
            "parameter",
            "set",
            "borealis.async_commit_window=60s",
            "wal_writer_delay=10s",
        ])?;
        us.sql("CREATE TABLE t (n int)")?;
        us.wait_for("the loss window", || {
            Ok(us.borealis(&["status"])?.contains("durability: relaxed"))
        })?;
        eu.wait_until_caught_up(&us)?;
        let mut client = open_with_tls(&us)?;
        client.sql("SET synchronous_commit = off")?;
        client.sql("DO 'BEGIN FOR i IN 1..100 LOOP INSERT INTO t VALUES (i); COMMIT; END LOOP; END'")?;
        us.borealis(&["global", "switchover", eu.name()])?;
        assert_eq!(eu.sql("SELECT count(*) FROM t")?, "100");
        Ok(())
    })
}
