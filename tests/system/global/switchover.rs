//! Switchovers lose no commit, whatever fails during them.

use std::thread::JoinHandle;

use anyhow::{Result, ensure};
use harness::SOON;
use harness::hosts::{self, Ledger, Network};
use harness::regions::{Region, Regions, State};

const WITHOUT_READERS: &[&str] = &["--readers", "0"];
const HEADLESS: &[&str] = &["--headless"];

/// The crash points of a switchover in their order, and whether each is in the old primary.
const STEPS: [(&str, bool); 9] = [
    ("switchover-requested", true),
    ("switchover-drained", true),
    ("switchover-stopped", true),
    ("duty-recovered", true),
    ("duty-stored", true),
    ("switchover-caught-up", true),
    ("switchover-stored", true),
    ("duty-recovered", false),
    ("duty-stored", false),
];

fn request(at: &Region, to: &Region) -> JoinHandle<Result<String>> {
    let (at, to) = (at.clone(), to.name());
    std::thread::spawn(move || at.borealis(&["global", "switchover", to]))
}

fn outcome(command: JoinHandle<Result<String>>) -> Result<String> {
    command.join().expect("it does not panic")
}

/// Repeats the command until it succeeds, and waits until both regions have their new roles.
fn complete(from: &Region, to: &Region) -> Result<()> {
    from.wait_for("the switchover", || outcome(request(from, to)).map(|_| true))?;
    from.wait_until_caught_up(to)
}

fn switch_under_load(network: &Network, rounds_count: usize, clients_count: usize) -> Result<()> {
    let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
    // The page cache and the data directory of the first writer outlive it.
    us.sql("CREATE TABLE rounds AS SELECT 0 AS count; CREATE UNLOGGED TABLE scratch AS SELECT 1; CHECKPOINT")?;
    eu.wait_until_equal(&us, "rounds")?;
    let reader_starts = || {
        [&us, &eu]
            .into_iter()
            .map(|region| region.read("SELECT pg_postmaster_start_time()"))
            .collect::<Result<Vec<_>>>()
    };
    let (started, mut idle) = (reader_starts()?, [us.host().connect(SOON)?, eu.host().connect(SOON)?]);
    for client in &mut idle {
        client.sql("SET application_name = 'idle'")?;
    }
    let (ledger, mut from, mut to) = (Ledger::start(network, clients_count)?, &us, &eu);
    for round in 1..=rounds_count {
        ledger.wait_for_more(3 * clients_count)?;
        to.wait_until_caught_up(from)?;
        eprintln!("{}", outcome(request(&us, to))?.trim());
        assert!(to.view()?.record.is_primary() && !from.view()?.record.is_primary());
        let counted = "UPDATE rounds SET count = count + 1 RETURNING count, (SELECT count(*) FROM scratch)";
        assert_eq!(to.sql(counted)?, format!("{round}|0"));
        (from, to) = (to, from);
    }
    ledger.wait_for_more(clients_count)?;
    for client in &mut idle {
        assert_eq!(client.sql("SHOW application_name")?, "idle");
    }
    ledger.settle(from)?;
    to.wait_until_equal(from, "ledger.entry")?;
    assert_eq!(reader_starts()?, started);
    Ok(())
}

#[test]
fn a_switchover_and_its_reverse_keep_commits_sessions_and_readers() -> Result<()> {
    hosts::isolated(|network| switch_under_load(network, 2, 4))
}

#[test]
#[ignore = "takes minutes"]
fn twenty_switchovers_under_32_clients_lose_nothing() -> Result<()> {
    hosts::isolated(|network| switch_under_load(network, test_support::scaled(4, 20), 32))
}

#[test]
#[ignore = "takes minutes"]
fn a_switchover_survives_a_kill_at_each_step() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &[], &[])?;
        let (ledger, mut from, mut to) = (Ledger::start(network, 2)?, &us, &eu);
        for (point, is_in_old_primary) in STEPS {
            let victim = if is_in_old_primary { from } else { to };
            victim.crash_at(point)?;
            eprintln!("{point} in {}: {:?}", victim.name(), outcome(request(from, to)));
            complete(from, to)?;
            victim.wait_for_crash()?;
            ledger.wait_for_more(10)?;
            assert_eq!(from.view()?.record.surplus, None);
            (from, to) = (to, from);
        }
        ledger.settle(from)?;
        to.wait_until_equal(from, "ledger.entry")
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_switchover_can_be_cancelled_or_repeated_after_a_cut_at_each_step() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, WITHOUT_READERS, HEADLESS)?;
        let (ledger, mut from, mut to) = (Ledger::start(network, 2)?, &us, &eu);
        for (point, is_in_old_primary) in STEPS {
            // The process is killed only where that is needed to keep the stored term from the target.
            let victim = if point == "switchover-stored" { "" } else { "none" };
            let watched = if is_in_old_primary { from } else { to };
            watched.crash_at(&format!("{point} {victim}"))?;
            let command = request(from, to);
            watched.wait_for_crash()?;
            regions.cut(from, to)?;
            let cancelled = from.borealis(&["global", "switchover", "--cancel"]);
            let primaries = [from.view()?, to.view()?].map(|view| view.record.is_primary());
            eprintln!("{point} in {}: the primaries are {primaries:?}", watched.name());
            assert!(
                primaries != [true; 2] && primaries[0] == cancelled.is_ok(),
                "{cancelled:?}"
            );
            for (region, is_primary) in [from, to].into_iter().zip(primaries) {
                region.wait_for_state(if is_primary {
                    State::Writing
                } else {
                    State::Disconnected
                })?;
            }
            regions.heal()?;
            assert!(outcome(command).is_err() || cancelled.is_err());
            complete(from, to)?;
            ledger.wait_for_more(10)?;
            assert_eq!(from.view()?.record.surplus, None);
            (from, to) = (to, from);
        }
        ledger.settle(from)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_switchover_to_a_region_that_is_cut_off_cancels_itself() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu]) = Regions::start(network, WITHOUT_READERS, HEADLESS)?;
        // The drain waits for this transaction.
        let mut open = us.host().connect(SOON)?;
        open.sql("BEGIN; CREATE TABLE uncommitted ()")?;
        let command = request(&us, &eu);
        us.wait_for_state(State::HandingOver)?;
        regions.cut(&us, &eu)?;
        ensure!(outcome(command).is_err(), "the switchover has succeeded");
        us.wait_for_state(State::Writing)?;
        us.sql("CREATE TABLE kept AS SELECT 1")?;

        let epoch = us.report()?.epoch;
        assert!(us.refusal(&["global", "switchover", "eu"])?.contains("unreachable"));
        regions.heal()?;
        eu.wait_until_caught_up(&us)?;
        let file = eu.host().directory().join("postgresql.conf");
        let settings = std::fs::read_to_string(&file)?;
        std::fs::write(&file, format!("{settings}work_mem = plenty\n"))?;
        assert!(us.refusal(&["global", "switchover", "eu"])?.contains("work_mem"));
        std::fs::write(&file, settings)?;
        eu.borealis(&["stop", "control"])?;
        assert!(us.refusal(&["global", "switchover", "eu"])?.contains("control process"));
        eu.borealis(&["start", "control"])?;
        assert_eq!(us.report()?.epoch, epoch);
        complete(&us, &eu)?;
        assert_eq!(eu.sql("TABLE kept")?, "1");
        Ok(())
    })
}

#[test]
#[ignore = "repeats the switchover on another engine"]
fn mariadb_switches_over_and_fails_over() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu]) = Regions::start(network, &["--engine", "mariadb"], &[])?;
        let mut ledger = Ledger::start(network, 2)?;
        us.sql("CREATE TABLE ledger.plain (id int) ENGINE = MyISAM")?;
        for (from, to) in [(&us, &eu), (&eu, &us)] {
            ledger.wait_for_more(10)?;
            from.sql("INSERT INTO ledger.plain VALUES (1)")?;
            eprintln!("{}", outcome(request(from, to))?.trim());
            from.wait_until_caught_up(to)?;
        }
        ledger.wait_for_more(10)?;
        ledger.stop()?;
        eu.wait_until_caught_up(&us)?;
        us.destroy()?;
        eu.borealis(&["global", "failover", "eu", "--allow-data-loss"])?;
        assert_eq!(
            eu.sql("INSERT INTO ledger.plain VALUES (1); SELECT count(*) FROM ledger.plain")?,
            "3"
        );
        ledger.settle(&eu)
    })
}
