//! The rules of a global database hold in every state, and every injected bug is found.

use specification::global::{Bug, GlobalModel, Orders, Property};

const DOCUMENT: &str = include_str!("../../../docs/internals/specification.md");

fn model([regions_count, commits, switchovers, failovers, removals]: [u8; 5], bug: Option<Bug>) -> GlobalModel {
    let orders = Orders {
        commits,
        switchovers,
        failovers,
        removals,
    };
    GlobalModel {
        regions_count,
        orders,
        bug,
    }
}

fn check(configurations: &[[u8; 5]]) {
    let rows = configurations.iter().map(|bounds| {
        let found = model(*bounds, None).explore(&Property::ALL);
        assert_eq!(found.violation, None, "{bounds:?}");
        assert!(
            found.exhaustive && found.unseen.is_empty(),
            "{bounds:?}: {:?}",
            found.unseen
        );
        let row = format!(
            "| {} | {} |",
            bounds.map(|bound| bound.to_string()).join(" | "),
            found.states
        );
        println!("{row} {:.1?}", found.time);
        row
    });
    let missing: Vec<String> = rows.filter(|row| !DOCUMENT.contains(row)).collect();
    assert!(missing.is_empty(), "docs/internals/specification.md lacks {missing:?}");
}

#[test]
fn the_global_rules_hold_in_the_everyday_configurations() {
    check(&[
        [2, 3, 3, 0, 0],
        [2, 2, 1, 2, 0],
        [2, 2, 1, 1, 1],
        [3, 2, 2, 0, 0],
        [3, 1, 1, 0, 1],
        [3, 1, 0, 1, 1],
        [3, 2, 1, 1, 0],
        [3, 2, 0, 2, 0],
    ]);
}

#[test]
#[ignore = "takes minutes"]
fn the_global_rules_hold_in_the_large_configurations() {
    check(&[[2, 3, 2, 2, 0], [3, 1, 2, 0, 2], [3, 1, 1, 2, 0], [3, 1, 1, 1, 1]]);
}

#[test]
fn every_injected_global_bug_is_found() {
    let (switchovers, failovers) = ([2, 1, 2, 0, 0], [2, 2, 0, 2, 0]);
    for (bug, bounds, property) in [
        (Bug::EpochInTwoRegions, [3, 1, 0, 2, 0], Property::UniqueEpochs),
        (Bug::EpochInTwoRegions, [3, 1, 0, 2, 0], Property::Convergence),
        (Bug::FeedBeyondDurable, switchovers, Property::OnlyDurable),
        (Bug::UnfencedOldPrimary, switchovers, Property::OneWriter),
        (Bug::UnfencedOldPrimary, switchovers, Property::NoLoss),
        (Bug::DeposedPrimaryContinues, failovers, Property::Convergence),
        (Bug::EarlyHandOver, switchovers, Property::NoLoss),
        (Bug::ReportBeyondDurable, switchovers, Property::NoLoss),
        (Bug::StaleEpochDecides, switchovers, Property::NoLoss),
        (Bug::UnchangedDecisionNotStored, [2, 1, 0, 2, 0], Property::Prefix),
        (Bug::StreamOutlivesTerm, [3, 1, 0, 1, 0], Property::Prefix),
        (Bug::NoRewind, failovers, Property::Prefix),
        (Bug::NoSurplusClone, failovers, Property::SurplusKept),
        (Bug::SeedKeepsOldHistory, failovers, Property::Prefix),
        (Bug::RankByEpochAlone, [3, 1, 1, 1, 0], Property::Convergence),
        (Bug::NoSuccessor, [2, 1, 1, 0, 1], Property::Convergence),
        (Bug::NoSuccessor, [2, 1, 0, 1, 1], Property::Convergence),
    ] {
        let found = model(bounds, Some(bug)).explore(&[property]);
        let (name, steps) = found.violation.unwrap_or_else(|| panic!("{bug:?} is not found"));
        println!("{bug:?} violates \"{name}\": {steps:?}");
    }
}
