//! Failovers among three regions. All of them end with one history, and what that leaves out stays readable.

use anyhow::{Context, Result, ensure};
use harness::hosts;
use harness::regions::{Region, Regions};

const NOTES: &str = "SELECT string_agg(note, ',' ORDER BY note) FROM notes";

fn write(region: &Region, note: &str) -> Result<()> {
    let statements = format!("CREATE TABLE IF NOT EXISTS notes (note text); INSERT INTO notes VALUES ('{note}')");
    region.sql(&statements).map(drop)
}

fn fail_over(region: &Region) -> Result<String> {
    region.borealis(&["global", "failover", region.name(), "--allow-data-loss"])
}

fn fail_over_at_once(rivals: [&Region; 2]) -> [Result<String>; 2] {
    std::thread::scope(|scope| {
        let commands = rivals.map(|region| scope.spawn(|| fail_over(region)));
        commands.map(|command| command.join().expect("it does not panic"))
    })
}

/// Waits until both agree on a primary, and returns that one first.
fn winner_first(mut rivals: [&Region; 2]) -> Result<[&Region; 2]> {
    rivals[0].wait_for("one history", || {
        let [one, other] = [rivals[0].view()?.record, rivals[1].view()?.record];
        Ok(one.shared.history == other.shared.history && one.intent.or(other.intent).is_none())
    })?;
    if !rivals[0].view()?.record.is_primary() {
        rivals.reverse();
    }
    Ok(rivals)
}

fn wait_for_surplus(region: &Region, expected: &str) -> Result<()> {
    region.wait_for(&format!("the surplus of {}", region.name()), || {
        let database = region.global()?;
        let clone = database["surplus"]["cluster"].as_str().context("no clone is named")?;
        let notes = region.borealis(&["psql", "--cluster", clone, "--", "-Atc", NOTES])?;
        ensure!(notes.trim() == expected, "{clone} has {notes}");
        Ok(true)
    })
}

#[test]
#[ignore = "takes minutes"]
fn a_region_that_was_ahead_follows_a_failover() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::start(network, &["--readers", "0"], &[])?;
        write(&us, "common")?;
        eu.wait_until_caught_up(&us)?;
        regions.cut(&us, &eu)?;
        write(&us, "lost")?;
        ap.wait_until_equal(&us, "notes")?;
        us.kill()?;

        fail_over(&eu)?;
        write(&eu, "new")?;
        ap.wait_until_equal(&eu, "notes")?;
        assert_eq!(ap.read(NOTES)?, "common,new");
        wait_for_surplus(&ap, "common,lost")?;

        // The old primary returns after a second term that it has missed.
        eu.borealis(&["global", "switchover", "ap"])?;
        write(&eu, "second")?;
        regions.heal()?;
        us.reboot()?;
        us.wait_until_caught_up(&ap)?;
        wait_for_surplus(&us, "common,lost")?;
        eu.borealis(&["global", "switchover", "us"])?;
        assert_eq!(us.sql(NOTES)?, "common,new,second");
        write(&us, "third")?;
        [eu, ap]
            .iter()
            .try_for_each(|region| region.wait_until_equal(&us, "notes"))
    })
}

#[test]
#[ignore = "takes minutes"]
fn two_failovers_at_once_leave_one_primary() -> Result<()> {
    hosts::isolated(|network| {
        let (_regions, [us, eu, ap]) = Regions::start(network, &["--readers", "0"], &[])?;
        write(&us, "common")?;
        eu.wait_until_caught_up(&us)?;
        ap.wait_until_caught_up(&us)?;
        us.destroy()?;

        let outcomes = fail_over_at_once([&eu, &ap]);
        eprintln!("the commands answered {outcomes:?}");
        let [winner, loser] = winner_first([&eu, &ap])?;
        assert!(outcomes[usize::from(winner.name() == "ap")].is_ok());
        loser.wait_until_caught_up(winner)?;
        write(loser, "forwarded")?;
        assert_eq!(winner.sql(NOTES)?, "common,forwarded");
        loser.wait_until_equal(winner, "notes")
    })
}

#[test]
fn partitioned_failovers_take_distinct_epochs_and_the_loser_keeps_its_surplus() -> Result<()> {
    hosts::isolated(|network| {
        let (regions, [us, eu, ap]) = Regions::start(network, &["--readers", "0"], &[])?;
        write(&us, "all")?;
        eu.wait_until_caught_up(&us)?;
        ap.wait_until_caught_up(&us)?;
        let pairs = [(&us, &eu), (&us, &ap), (&eu, &ap)];
        pairs.iter().try_for_each(|(one, other)| regions.cut(one, other))?;

        for outcome in fail_over_at_once([&eu, &ap]) {
            outcome?;
        }
        for region in [&us, &eu, &ap] {
            write(region, region.name())?;
        }
        for (one, other) in pairs {
            let (one, other) = (one.report()?, other.report()?);
            assert!(one.epoch != other.epoch && one.term != other.term, "{one:?} {other:?}");
        }

        regions.heal()?;
        let [winner, loser] = winner_first([&eu, &ap])?;
        for region in [loser, &us] {
            region.wait_until_caught_up(winner)?;
            assert_eq!(region.sql(NOTES)?, format!("all,{}", winner.name()));
            wait_for_surplus(region, &format!("all,{}", region.name()))?;
        }
        write(&us, "healed")?;
        loser.wait_until_equal(winner, "notes")
    })
}
