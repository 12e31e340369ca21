//! The promises of `docs/internals/protocol.md` under seeded histories; and proof that a broken rule is found.

use std::time::Instant;

use sim::{Broken, Fault};
use test_support::scaled;

/// Seeds in which something was once wrong, each with what it was.
const REGRESSIONS: &str = include_str!("../seeds/regressions.txt");
/// The seed that finds each injected bug, as `make injected-bugs ARGUMENTS=--renew` writes it.
const INJECTED_BUGS: &str = include_str!("../seeds/injected-bugs.txt");
/// An injected bug whose seed no longer finds it, since histories have changed, has to be found among so many.
const SEEDS_UNTIL_FOUND: u64 = 2000;

#[test]
fn nothing_acknowledged_is_ever_missing() {
    let began = Instant::now();
    let (mut timelines, mut flushes, mut pages, mut tally) = (0, 0, 0, sim::Tally::default());
    let seeds_count = scaled(200, 400);
    for seed in 0..seeds_count {
        let report = sim::run(seed, None).unwrap_or_else(|failure| panic!("{failure}"));
        timelines += report.timelines;
        flushes += report.flushes;
        pages += report.pages;
        tally.add(&report.tally);
    }
    println!(
        "{seeds_count} seeds: {timelines} timelines opened, {flushes} flushes acknowledged, {pages} pages read, in {:?}",
        began.elapsed()
    );
    // A simulator in which nothing happens finds nothing.
    assert!(timelines > seeds_count as usize);
    assert!(seeds_count as usize * 100 < flushes);
    assert!(seeds_count as usize * 100 < pages);
    let never: Vec<_> = Fault::ALL.iter().filter(|fault| tally.times(**fault) == 0).collect();
    assert!(never.is_empty(), "these never happened: {never:?}");
}

#[test]
fn a_fork_shows_its_cut_whatever_becomes_of_its_source() {
    let run = |seed| sim::run(sim::WITH_FORKS | seed, None).unwrap_or_else(|failure| panic!("{failure}"));
    let heirs: u64 = (0..scaled(25, 150)).map(|seed| run(seed).heirs).sum();
    assert!(scaled(50, 300) < heirs, "only {heirs} copies of forks were looked at");
}

#[test]
fn a_window_keeps_every_moment_from_reign_to_reign() {
    let run = |seed| sim::run(sim::WITH_WINDOW | seed, None).unwrap_or_else(|failure| panic!("{failure}"));
    let pages: u64 = (0..scaled(20, 100)).map(|seed| run(seed).past_pages).sum();
    assert!(
        scaled(200, 1000) < pages,
        "only {pages} pages of earlier reigns were read"
    );
}

#[test]
fn an_archive_gives_what_users_saw_whatever_its_store_does() {
    let run = |seed| sim::run(sim::OF_ARCHIVE | seed, None).unwrap_or_else(|failure| panic!("{failure}"));
    let reports: Vec<sim::Report> = (0..scaled(20, 100)).map(run).collect();
    let restores: u64 = reports.iter().map(|report| report.restores).sum();
    assert!(scaled(20, 100) < restores, "only {restores} restores got everything");
    assert!(scaled(2, 10) < reports.iter().filter(|report| 0 < report.gaps).count());
}

#[test]
fn segments_spread_over_hosts_and_become_full_despite_faults() {
    let run = |seed| sim::run(sim::ON_HOSTS | seed, None).unwrap_or_else(|failure| panic!("{failure}"));
    let replaced: u64 = (0..scaled(15, 30)).map(|seed| run(seed).replaced).sum();
    assert!(scaled(30, 60) < replaced, "only {replaced} segments were replaced");
}

#[test]
fn encrypted_stores_lose_nothing_while_keys_change_or_arrive_late() {
    let kinds = [0, sim::WITH_FORKS, sim::WITH_WINDOW, sim::ON_HOSTS]
        .into_iter()
        .cycle();
    let run = |(seed, kind): (u64, u64)| {
        sim::run(sim::ENCRYPTED | kind | seed, None).unwrap_or_else(|failure| panic!("{failure}"))
    };
    let reports = Vec::from_iter((0..scaled(20, 400)).zip(kinds).map(run));
    assert!(reports.iter().all(|report| 0 < report.reencryption_steps));
    assert!(scaled(2, 5) < reports.iter().filter(|report| 0 < report.key_refusals).count());
}

#[test]
fn one_seed_is_one_history() {
    for seed in [1, 2, 77, sim::OF_ARCHIVE | 3, sim::OF_ARCHIVE | 5, sim::ENCRYPTED | 4] {
        assert_eq!(sim::run(seed, None), sim::run(seed, None));
    }
    let histories = [1, 2].map(|seed| sim::run(seed, None).map(|report| report.history));
    assert_ne!(histories[0], histories[1]);
}

#[test]
fn what_was_once_wrong_is_right() {
    for line in REGRESSIONS.lines().filter(|line| !line.starts_with('#')) {
        let (seed, what) = line.split_once(' ').expect("a seed and what was wrong");
        let seed = seed.parse().expect("a seed");
        if let Err(failure) = sim::run(seed, None) {
            panic!("{what}: {failure}");
        }
    }
}

fn finds(seed: u64, broken: Broken) -> bool {
    sim::run(seed, Some(broken)).is_err_and(|failure| broken.breaks().contains(&failure.promise))
}

#[test]
fn every_injected_bug_is_found() {
    for broken in Broken::ALL {
        let name = format!("{broken:?} ");
        let pinned = INJECTED_BUGS.lines().find_map(|line| line.strip_prefix(&name));
        let pinned = pinned.and_then(|seed| seed.parse().ok());
        if pinned.is_some_and(|seed| finds(seed, *broken)) {
            continue;
        }
        println!("{broken:?}: its seed finds nothing any more; `make injected-bugs ARGUMENTS=--renew`");
        let found = (0..SEEDS_UNTIL_FOUND).find(|seed| finds(*seed, *broken));
        found.inspect(|seed| println!("{name}{seed}"));
        assert!(
            found.is_some(),
            "{SEEDS_UNTIL_FOUND} histories went well although this rule is broken: {}",
            broken.words()
        );
    }
}
