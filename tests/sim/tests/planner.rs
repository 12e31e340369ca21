//! The planner's promises under seeded histories, with the real volume recovery.
//!
//! `histories.rs` shows that the injected planner bugs are found, as it does for all others.

use sim::{OF_AGENTS, OF_PLANNER, PlannerReport, Report};

fn run(seed: u64) -> Report {
    sim::run(OF_PLANNER | seed, None).unwrap_or_else(|failure| panic!("{failure}"))
}

#[test]
fn failovers_and_restarts_keep_their_promises() {
    let reports: Vec<Report> = (0..test_support::scaled(300, 5000)).map(run).collect();
    let flushes: usize = reports.iter().map(|report| report.flushes).sum();
    assert!(20 * reports.len() < flushes, "only {flushes} flushes were acknowledged");
    // A promise that is never put to the test cannot fail.
    let require = |what: &str, count: fn(&PlannerReport) -> u64| {
        let total: u64 = reports.iter().map(|report| count(&report.planner)).sum();
        println!("{total:>7} {what}");
        assert!(10 <= total, "only {total} {what}");
    };
    require("promotions", |report| report.promotions);
    require("new instances", |report| report.new_instances);
    require("failovers withheld", |report| report.failovers_withheld);
    require("failovers completed later", |report| report.failovers_completed_later);
    require("unknown outcomes", |report| report.unknown_outcomes);
    require("failures detected", |report| report.failures_detected);
    require("restarts", |report| report.restarts);
    require("restarts refused", |report| report.restarts_refused);
    require("stale plans", |report| report.stale_plans);
    require("deaths of the agent", |report| report.agent_deaths);
}

#[test]
fn the_agents_of_several_hosts_replace_exactly_the_lost_writers() {
    let reports = Vec::from_iter((0..test_support::scaled(200, 5000)).map(|seed| run(OF_AGENTS | seed).planner));
    let total = |count: fn(&PlannerReport) -> u64| reports.iter().map(count).sum::<u64>();
    assert!(50 <= total(|report| report.promotions));
    assert!(50 <= total(|report| report.new_instances));
    assert!(10 <= total(|report| report.failovers_withheld));
    assert!(10 <= total(|report| report.unknown_outcomes));
    assert!(1 <= total(|report| report.stale_plans));
}

#[test]
fn one_seed_is_one_history() {
    for seed in [1, 2, 77, OF_AGENTS] {
        assert_eq!(run(seed), run(seed));
    }
    assert_ne!(run(1).history, run(2).history);
}
