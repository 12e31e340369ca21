//! The promises of a global database under seeded histories of three regions.
//!
//! `histories.rs` shows that its injected bugs are found, as it does for all others.

use sim::{GlobalReport, OF_REGIONS, Report};

fn run(seed: u64) -> Report {
    sim::run(OF_REGIONS | seed, None).unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn three_regions_keep_every_commit_and_converge() {
    let reports: Vec<Report> = (0..test_support::scaled(20, 120)).map(run).collect();
    assert!(100 * reports.len() < reports.iter().map(|report| report.pages).sum::<usize>());
    let require = |what: &str, count: fn(&GlobalReport) -> u64| {
        let total: u64 = reports.iter().map(|report| count(&report.global)).sum();
        println!("{total:>7} {what}");
        assert!(0 < total, "there were no {what}");
    };
    require("streamed flushes", |report| report.streamed_flushes);
    require("switches of the sending segment", |report| report.segment_switches);
    require("switchovers", |report| report.switchovers);
    require("cancels", |report| report.cancels);
    require("failovers", |report| report.failovers);
    require("rewinds", |report| report.rewinds);
    require("reseeds", |report| report.reseeds);
    require("catch-ups", |report| report.catch_ups);
    require("resumed transfers", |report| report.resumed_transfers);
    require("steps of superseded epochs", |report| report.zombie_steps);
    require("waits for the RPO", |report| report.rpo_waits);
}

#[test]
fn one_seed_is_one_history_of_three_regions() {
    let reports = [1, 2].map(run);
    assert_eq!(reports, [1, 2].map(run));
    assert_ne!(reports[0].history, reports[1].history);
}
