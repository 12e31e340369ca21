//! The tests that may fail on a cluster although they pass on the stock server, because of a limitation that the manual states.

use crate::framework::Framework;
use crate::results::{Outcome, Test};
use crate::target::{Engine, Side};

/// A failure that follows from a documented limitation.
struct Expected {
    framework: Framework,
    engine: Engine,
    side: Side,
    /// Each of the tests has one of these in its name.
    tests: &'static [&'static str],
    /// The traceback contains this, so that another failure of the same test is still reported.
    symptom: &'static str,
    /// The limitation, and the page that states it.
    reason: &'static str,
}

const EXPECTED: &[Expected] = &[];

/// The limitation that explains this test's result on a cluster, if there is one.
pub fn reason(framework: Framework, engine: Engine, side: Side, name: &str, test: &Test) -> Option<&'static str> {
    let explains = |expected: &&Expected| {
        (expected.framework, expected.engine, expected.side) == (framework, engine, side)
            && expected.tests.iter().any(|part| name.contains(part))
            && test.outcome == Outcome::Failed
            && test.detail.contains(expected.symptom)
    };
    EXPECTED.iter().find(explains).map(|expected| expected.reason)
}
