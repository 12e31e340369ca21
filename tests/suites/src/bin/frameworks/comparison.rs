//! Compares a cluster's stored results with those of the stock server, and prints the table for the manual.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use crate::expected;
use crate::results::{Chunk, Outcome, Test};
use crate::suite::Suite;
use crate::target::Side;

/// If more of the tests fail on the stock server, the environment is broken, and equal outcomes prove little.
const FAILED_PERCENT_MAX: usize = 2;
/// A session moves between transactions, and Django runs all tests of a class in one transaction.
const TESTS_PER_MOVE_MAX: u64 = 10;

/// The results of one suite on one cluster. Each test is in one of the first three counts, or in one of the two lists after them.
#[derive(Default)]
pub struct Comparison {
    passed_count: usize,
    /// It includes the failures that the framework itself expects.
    skipped_count: usize,
    /// The tests that fail on both servers.
    failed: Vec<String>,
    /// The differences that a documented limitation explains, by that limitation.
    expected: BTreeMap<&'static str, Vec<String>>,
    differences: Vec<String>,
    /// The other reasons for which the run fails.
    errors: Vec<String>,
    moves_count: u64,
    /// The chunks that have run on another build of `borealis`.
    stale_count: usize,
    title: String,
    side: &'static str,
}

impl Comparison {
    /// One comparison for each of the suite's clusters.
    pub fn of(suite: &Suite) -> Result<Vec<Comparison>> {
        let sides = suite.engine.clusters().iter();
        sides.map(|&side| Comparison::of_side(suite, side)).collect()
    }

    /// The run fails unless this is zero.
    pub fn problems_count(&self) -> usize {
        self.differences.len() + self.errors.len()
    }

    fn of_side(suite: &Suite, side: Side) -> Result<Comparison> {
        let mut comparison = Comparison {
            title: suite.title.clone(),
            side: side.name(),
            ..Comparison::default()
        };
        let mut missing_count = 0;
        for chunk in &suite.chunks {
            match (
                suite.results.load(Side::Stock, chunk)?,
                suite.results.load(side, chunk)?,
            ) {
                (_, Some(cluster)) if !cluster.errors.is_empty() => {
                    let errors = cluster.errors.iter().map(|error| format!("{chunk}: {error}"));
                    comparison.errors.extend(errors);
                }
                (Some(stock), Some(cluster)) => {
                    comparison.stale_count += usize::from(cluster.build != suite.build);
                    comparison.add(&stock, &cluster, |name, test| {
                        expected::reason(suite.packages.framework, suite.engine, side, name, test)
                    });
                }
                (Some(stock), None) if stock.tests.is_empty() => {}
                _ => missing_count += 1,
            }
        }
        if 0 < missing_count {
            comparison.errors.push(format!(
                "{missing_count} of {} chunks have not run; repeat the command without --restart to continue",
                suite.chunks.len()
            ));
        } else if suite.is_whole {
            comparison.check_counts(side, suite.packages.framework.passed_count_min(suite.engine));
        } else {
            comparison.check_counts(side, 1);
        }
        Ok(comparison)
    }

    fn add(&mut self, stock: &Chunk, cluster: &Chunk, reason: impl Fn(&str, &Test) -> Option<&'static str>) {
        self.moves_count += cluster.moves_count;
        for name in BTreeSet::from_iter(stock.tests.keys().chain(cluster.tests.keys())) {
            let tests = [stock, cluster].map(|chunk| chunk.tests.get(name));
            match tests.map(|test| test.map(|test| test.outcome)) {
                [Some(Outcome::Passed), Some(Outcome::Passed)] => self.passed_count += 1,
                [Some(Outcome::Failed), Some(Outcome::Failed)] => self.failed.push(name.clone()),
                [on_stock, on_cluster] if on_stock == on_cluster => self.skipped_count += 1,
                _ => match tests[1].and_then(|test| reason(name, test)) {
                    Some(reason) => self.expected.entry(reason).or_default().push(name.clone()),
                    None => {
                        let [on_stock, on_cluster] = tests.map(describe);
                        let difference = format!("{name}\n      stock: {on_stock}\n      cluster: {on_cluster}");
                        self.differences.push(difference);
                    }
                },
            }
        }
    }

    /// Rejects a run whose equal outcomes prove nothing.
    fn check_counts(&mut self, side: Side, passed_count_min: usize) {
        let (passed_count, failed_count, moves_count) = (self.passed_count, self.failed.len(), self.moves_count);
        if passed_count < passed_count_min {
            let error = format!("only {passed_count} tests have passed, and at least {passed_count_min} must");
            self.errors.push(error);
        }
        // A single failure must not reject a small selection of tests.
        if (passed_count + failed_count).max(100) * FAILED_PERCENT_MAX < failed_count * 100 {
            let error =
                format!("{failed_count} tests fail on the stock server too, which is more than {FAILED_PERCENT_MAX}%");
            self.errors.push(error);
        }
        if side == Side::Pooled && moves_count * TESTS_PER_MOVE_MAX < passed_count as u64 {
            let error = format!("sessions have moved only {moves_count} times in {passed_count} tests");
            self.errors.push(error);
        }
    }

    fn print_details(&self) {
        println!("\n{}, {}:", self.title, self.side);
        let print_list = |heading: &str, items: &[String]| {
            if !items.is_empty() {
                println!("  {heading}\n    {}", items.join("\n    "));
            }
        };
        print_list("These fail on the stock server too:", &self.failed);
        for (reason, tests) in &self.expected {
            print_list(&format!("These differ as documented. {reason}"), tests);
        }
        print_list("These differ from the stock server:", &self.differences);
        print_list("Errors:", &self.errors);
        if 0 < self.stale_count {
            let count = self.stale_count;
            println!("  {count} chunks have run on another build of Borealis; --restart repeats them.");
        }
        if self.problems_count() == 0 {
            println!("  There is no unexplained difference.");
        }
    }

    fn print_row(&self) {
        let counts = [
            self.passed_count,
            self.skipped_count,
            self.failed.len(),
            self.expected.values().map(Vec::len).sum(),
            self.differences.len(),
        ];
        println!(
            "| {} | {}{} | {} | {} | {} |",
            self.title,
            self.side,
            if self.errors.is_empty() { "" } else { " (with errors)" },
            counts.iter().sum::<usize>(),
            counts.map(|count| count.to_string()).join(" | "),
            self.moves_count
        );
    }
}

/// Prints what differs, and then the counts as a Markdown table.
pub fn print(comparisons: &[Comparison]) {
    comparisons.iter().for_each(Comparison::print_details);
    println!(
        "\n| Suite | Server | Tests | Pass on both | Skipped or expected to fail on both | Fail on both \
         | Documented differences | Other differences | Session moves |"
    );
    println!("|---|---|--:|--:|--:|--:|--:|--:|--:|");
    comparisons.iter().for_each(Comparison::print_row);
}

/// The outcome, with the message of the last exception in the traceback.
fn describe(test: Option<&Test>) -> String {
    let Some(Test { outcome, detail }) = test else {
        return "did not run".to_owned();
    };
    let traceback = detail.rsplit("Traceback (most recent call last):\n").next();
    let message = traceback.and_then(|traceback| traceback.lines().find(|line| !line.starts_with(' ')));
    format!("{outcome:?} {:.300}", message.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(tests: &[(&str, Outcome)]) -> Chunk {
        let test = |&(name, outcome): &(&str, Outcome)| {
            (
                name.to_owned(),
                Test {
                    outcome,
                    detail: String::new(),
                },
            )
        };
        Chunk {
            tests: tests.iter().map(test).collect(),
            ..Chunk::default()
        }
    }

    #[test]
    fn a_test_differs_if_it_fails_is_skipped_or_is_missing_on_one_server() {
        use Outcome::{Failed, Passed, Skipped};
        let stock = chunk(&["same", "fails", "skipped", "missing", "listed"].map(|name| (name, Passed)));
        let cluster = chunk(&[
            ("same", Passed),
            ("fails", Failed),
            ("skipped", Skipped),
            ("listed", Failed),
            ("extra", Failed),
        ]);
        let mut comparison = Comparison::default();
        comparison.add(&stock, &cluster, |name, _| (name == "listed").then_some("reason"));
        assert_eq!((comparison.passed_count, comparison.problems_count()), (1, 4));
        assert_eq!(comparison.expected["reason"], ["listed"]);
    }

    #[test]
    fn equal_outcomes_need_enough_passed_tests_and_moves() {
        for (side, passed_count, failed_count, moves_count, problems_count) in [
            (Side::Cluster, 100, 2, 0, 0),
            (Side::Cluster, 99, 0, 0, 1),
            (Side::Cluster, 100, 3, 0, 1),
            (Side::Pooled, 100, 0, 9, 1),
            (Side::Pooled, 100, 0, 10, 0),
        ] {
            let mut comparison = Comparison {
                passed_count,
                failed: vec![String::new(); failed_count],
                moves_count,
                ..Comparison::default()
            };
            comparison.check_counts(side, 100);
            assert_eq!(comparison.problems_count(), problems_count);
        }
    }
}
