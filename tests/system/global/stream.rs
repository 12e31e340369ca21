//! The stream of batches continues through faults of the link and of storage nodes, without a catch-up from page versions.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::exposition::Exposition;
use harness::hosts::{self, Ledger};
use harness::incompressible_wal;
use harness::regions::{Region, Regions, State};
use serde_json::Value;

const COMMITS_COUNT: usize = 20;
const SMALL_GROUPS: [&str; 4] = ["--group-size", "16MiB", "--stripe-size", "256KiB"];

/// A load on the primary region that must see no error, and that the secondary must get by streaming alone.
struct Load<'a> {
    primary: &'a Region,
    secondary: &'a Region,
    ledger: Ledger,
    /// A catch-up or a restart of the receiver would change it.
    receiver_epoch: u64,
}

impl<'a> Load<'a> {
    fn start(primary: &'a Region, secondary: &'a Region) -> Result<Load<'a>> {
        let receiver_epoch = secondary.report()?.epoch.raw();
        Ok(Load {
            primary,
            secondary,
            ledger: Ledger::start(primary, 1)?,
            receiver_epoch,
        })
    }

    fn expect_flow(&self) -> Result<()> {
        self.ledger.wait_for_more(COMMITS_COUNT)?;
        self.secondary.wait_until_caught_up(self.primary)
    }

    fn expect_lag(&self) -> Result<()> {
        for observer in [self.primary, self.secondary] {
            let lag_ms = || anyhow::Ok(observer.view()?.regions[self.secondary.name()].lag_ms);
            observer.wait_for("a lag of two seconds", || Ok(Some(2000) <= lag_ms()?))?;
        }
        self.ledger.wait_for_more(COMMITS_COUNT).map(drop)
    }

    /// The primary's node that sends the most batches now.
    fn sending_node(&self) -> Result<String> {
        let sent = || storage_metric(self.primary, "storage_stream_batch_bytes_total");
        let before = sent()?;
        self.expect_flow()?;
        let busiest = sent()?.into_iter().max_by_key(|(node, bytes)| bytes - before[node]);
        Ok(busiest.context("a storage node")?.0)
    }

    fn finish(self) -> Result<()> {
        assert_eq!(self.ledger.last_error(), None);
        self.ledger.settle(self.primary)?;
        self.secondary.wait_until_equal(self.primary, "ledger.entry")?;
        assert_eq!(self.secondary.report()?.epoch.raw(), self.receiver_epoch);
        Ok(())
    }
}

/// A counter of each storage node. The nodes serve it on their host's loopback address.
fn storage_metric(region: &Region, name: &str) -> Result<BTreeMap<String, u64>> {
    let host = region.host();
    let cluster: Value = serde_json::from_slice(&std::fs::read(host.directory().join("cluster.json"))?)?;
    let addresses: BTreeMap<String, String> = serde_json::from_value(cluster["metrics"].clone())?;
    let mut values = BTreeMap::new();
    for (node, address) in addresses
        .into_iter()
        .filter(|(daemon, _)| daemon.starts_with("storage-"))
    {
        let path = address.replace(':', "/");
        let script = format!(r"exec 3<>/dev/tcp/{path}; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3");
        let answer = String::from_utf8(host.command("bash").args(["-c", &script]).output()?.stdout)?;
        let (_, body) = answer
            .split_once("\r\n\r\n")
            .with_context(|| format!("the metrics of {node}"))?;
        values.insert(node, Exposition::parse(body)?.value(name)? as u64);
    }
    Ok(values)
}

/// Rows of about 1 kB each, which compress to half of that.
fn create_filler(rows_count: u32) -> String {
    format!(
        "CREATE TABLE filler AS SELECT id, (SELECT string_agg(md5(id || '/' || part), '') FROM generate_series(1, 30) part) AS body
         FROM generate_series(1, {rows_count}) id"
    )
}

/// Otherwise a secondary could show a lag of zero while it lacks an acknowledged commit.
fn assert_that_commits_are_reported_at_once(primary: &Region) -> Result<()> {
    let mut client = primary.host().connect(Duration::from_secs(60))?;
    client.sql("CREATE TABLE marks (id int)")?;
    for _ in 0..COMMITS_COUNT {
        let inserted = client.sql("INSERT INTO marks VALUES (1) RETURNING pg_current_wal_insert_lsn() - '0/0'")?;
        let reported = primary.report()?.durable.raw();
        assert!(
            inserted.parse::<u64>()? < reported,
            "{reported} lacks the commit after {inserted}"
        );
    }
    Ok(())
}

#[test]
fn the_stream_survives_a_cut_link_and_a_paused_sender() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &[])?;
        assert_that_commits_are_reported_at_once(&us)?;
        let load = Load::start(&us, &eu)?;
        regions.cut(&us, &eu)?;
        // Without a hold, the journals would keep less than this.
        us.sql(&create_filler(1000))?;
        load.expect_lag()?;
        eu.wait_for_state(State::Disconnected)?;
        regions.heal()?;
        load.expect_flow()?;
        let sender = load.sending_node()?;
        us.borealis(&["pause", &sender])?;
        load.expect_flow()?;
        us.borealis(&["start", &sender])?;
        eu.wait_until_equal(&us, "filler")?;
        load.finish()
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_stream_survives_a_one_way_a_flapping_and_a_slow_link() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &[])?;
        let load = Load::start(&us, &eu)?;
        for (from, to) in [(&us, &eu), (&eu, &us)] {
            regions.block(from, to)?;
            load.expect_lag()?;
            regions.heal()?;
            load.expect_flow()?;
        }
        for cut_ms in [100, 900, 300, 6000, 1500, 500] {
            regions.cut(&us, &eu)?;
            sleep(Duration::from_millis(cut_ms));
            regions.heal()?;
            sleep(Duration::from_millis(700));
        }
        load.expect_flow()?;

        // One flush takes longer than any timeout, and must arrive nevertheless.
        regions.limit(&us, &eu, 50_000)?;
        us.sql(&create_filler(1500))?;
        load.expect_lag()?;
        eu.wait_until_equal(&us, "filler")?;
        regions.heal()?;
        load.finish()
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_stream_follows_growth_long_records_and_replaced_nodes_in_both_regions() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &SMALL_GROUPS, &[])?;
        let load = Load::start(&us, &eu)?;
        let groups_count =
            |region: &Region| anyhow::Ok(storage_metric(region, r#"storage_segments{state="complete"}"#)?["storage-1"]);
        let before = groups_count(&us)?;
        us.sql(&create_filler(30_000))?;
        // The new row versions are in other groups than the old ones.
        us.sql("UPDATE filler SET id = -id WHERE id % 20 = 0")?;
        us.borealis(&["kill", &load.sending_node()?])?;
        load.expect_flow()?;
        // The record is longer than the windows of the stream and of the secondary's shipper.
        us.sql("SELECT pg_logical_emit_message(true, 'long', repeat('0123456789', 6900000))")?;
        load.expect_flow()?;
        eu.wait_for("more protection groups", || Ok(before < groups_count(&eu)?))?;
        for region in [&eu, &us] {
            region.borealis(&["storage", "add", "--zone", "a"])?;
            region.borealis(&["storage", "drain", "storage-1", "--yes"])?;
            us.sql("DELETE FROM filler WHERE random() < 0.05")?;
            eu.wait_until_equal(&us, "filler")?;
        }
        load.finish()
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_journals_stay_held_while_the_primary_restarts() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, &SMALL_GROUPS, &[])?;
        let epoch = eu.report()?.epoch;
        regions.cut(&us, &eu)?;
        us.sql(&create_filler(5000))?;
        us.borealis(&["down"])?;
        us.reboot()?;
        us.sql("DELETE FROM filler WHERE id = 1")?;
        us.reboot()?;
        regions.heal()?;
        eu.wait_until_equal(&us, "filler")?;
        assert_eq!(eu.report()?.epoch, epoch, "a catch-up would have begun another epoch");
        Ok(())
    })
}

#[test]
#[ignore = "takes minutes"]
fn an_unreachable_region_neither_fills_the_journals_nor_interrupts_another_one() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::start(network, &SMALL_GROUPS, &[])?;
        ap.kill()?;
        us.sql(&create_filler(2000))?;
        let load = Load::start(&us, &eu)?;
        let limit = storage_metric(&us, "storage_journal_limit_bytes")?["storage-1"];
        // Each round then waits in the journals for a second or more.
        regions.limit(&us, &eu, 8_000_000)?;
        for _ in 0..2 * limit / 10_000_000 {
            us.sql(&format!(
                "{}; UPDATE filler SET id = -id",
                incompressible_wal(8_000_000)
            ))?;
            load.expect_flow()?;
        }
        us.wait_for("journals within their limit", || {
            Ok(storage_metric(&us, "storage_journal_bytes")?
                .values()
                .all(|bytes| *bytes <= limit))
        })?;
        eu.wait_until_equal(&us, "filler")?;
        load.finish()
    })
}

#[test]
#[ignore = "takes minutes"]
fn the_wal_of_pgbench_is_sent_once_and_compressed() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &["--readers", "0"], &["--headless"])?;
        let totals_after = |options: &str| {
            us.host().shell(&format!("pgbench {options} '{}'", us.host().url()?))?;
            eu.wait_until_caught_up(&us)?;
            let sent: u64 = storage_metric(&us, "storage_stream_sent_bytes_total")?.values().sum();
            anyhow::Ok((us.report()?.durable.raw(), sent))
        };
        let (before, after) = (totals_after("-i -s 2")?, totals_after("-n -c 8 -t 500")?);
        let share = (after.1 - before.1) as f64 / (after.0 - before.0) as f64;
        eprintln!("the stream has {share:.2} of the WAL's bytes");
        assert!(share < 0.6);
        Ok(())
    })
}
