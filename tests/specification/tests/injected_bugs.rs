//! The rules broken one by one: each injected bug does harm, and the explorer finds it.

use std::io::Write;

use specification::properties::{
    ACKNOWLEDGED_STAYS, EVERY_FENCE_CAN_GIVE, FORK_IS_AS_OF_ITS_CUT, HISTORY_IS_WHOLE, LATE_FENCE_SEES_THE_LAST_BATCH,
    ONE_WRITER_AN_LSN, PROMISES_STAY, PROPERTIES, SEAL_COVERS_ACKNOWLEDGED,
};
use specification::{Configuration, InjectedBug, Limits, Model, explore};

#[test]
fn every_bug_is_found() {
    for bug in InjectedBug::ALL {
        let expected = bug.violates();
        let properties = [expected];
        let limits = Limits {
            properties: &properties,
            ..Limits::default()
        };
        let found = explore(&Model::with(bug), limits);
        let (property, steps) = found
            .violation
            .unwrap_or_else(|| panic!("{} was not found among {} states", bug.name(), found.states));
        assert_eq!(property, expected.name);
        let line = format!(
            "{}: {} states, {} steps, {property}",
            bug.name(),
            found.states,
            steps.len()
        );
        writeln!(std::io::stderr(), "{line}").expect("the error stream is open");
    }
}

/// It is the injected bug that does the harm: where it shows, the rules as they are hold in every state.
#[test]
fn without_the_bug_nothing_is_found() {
    let mut configurations: Vec<Configuration> = Vec::new();
    for bug in InjectedBug::ALL {
        let configuration = bug.shows_in();
        if configurations.contains(&configuration) {
            continue;
        }
        configurations.push(configuration);
        let found = explore(&Model::correct(configuration), Limits::default());
        assert!(found.exhaustive, "{}: {:?}", bug.name(), found.violation);
    }
}

/// No property is true whatever happens.
#[test]
fn every_property_is_violated_by_some_bug() {
    let violated = [
        (ACKNOWLEDGED_STAYS, InjectedBug::OrFence),
        (HISTORY_IS_WHOLE, InjectedBug::SkippedCopying),
        (SEAL_COVERS_ACKNOWLEDGED, InjectedBug::OnePromiseFewer),
        (ONE_WRITER_AN_LSN, InjectedBug::OnePromiseFewer),
        (PROMISES_STAY, InjectedBug::ForgottenPromise),
        (LATE_FENCE_SEES_THE_LAST_BATCH, InjectedBug::NoLateFence),
        (EVERY_FENCE_CAN_GIVE, InjectedBug::DiscardTooEarly),
        (FORK_IS_AS_OF_ITS_CUT, InjectedBug::OneReachFewer),
    ];
    assert_eq!(
        violated.map(|(property, _)| property.name),
        PROPERTIES.map(|property| property.name)
    );
    for (property, bug) in violated {
        let limits = Limits {
            properties: &[property],
            ..Limits::default()
        };
        let found = explore(&Model::with(bug), limits);
        let (name, _) = found
            .violation
            .unwrap_or_else(|| panic!("{} does not violate: {}", bug.name(), property.name));
        assert_eq!(name, property.name);
    }
}
