//! The results of a test run.

use std::fmt;
use std::path::PathBuf;

use anyhow::{Result, ensure};

/// How the last line of a test program begins.
const RESULT: &str = "test result: ";

/// How one job ended.
pub struct Outcome {
    pub name: String,
    /// The variables with which `make` runs it again.
    pub selection: String,
    pub output: String,
    /// The exit status or the timeout, unless the job succeeded.
    pub failure: Option<String>,
    pub logs: PathBuf,
}

/// Numbers of tests. `skipped` includes those that only `make test-long` runs.
#[derive(Default)]
pub struct Counts {
    passed: usize,
    failed: usize,
    skipped: usize,
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} passed, {} failed, {} skipped",
            self.passed, self.failed, self.skipped
        )
    }
}

impl Outcome {
    pub fn verdict(&self) -> &'static str {
        match self.counts() {
            Counts { failed: 1.., .. } => "FAILED",
            Counts { passed: 0, .. } => "skipped",
            _ => "ok",
        }
    }

    pub fn counts(&self) -> Counts {
        let result = self.output.lines().rfind(|line| line.starts_with(RESULT));
        let count = |word| counted(result.unwrap_or_default(), word);
        // The test framework counts a test that skips itself as passed, and counts nothing if its process dies.
        let skips_count = self.skip_reasons().count();
        Counts {
            passed: count("passed").saturating_sub(skips_count),
            failed: count("failed").max(usize::from(self.failure.is_some())),
            skipped: count("ignored") + skips_count,
        }
    }

    fn skip_reasons(&self) -> impl Iterator<Item = &str> {
        self.output
            .lines()
            .filter_map(|line| Some(line.split_once(test_support::SKIP_MARKER)?.1))
    }
}

/// Prints the failures, each with `command` completed to repeat it, and the totals. Fails if any test did.
pub fn conclude(outcomes: &[Outcome], command: &str, allows_skips: bool) -> Result<()> {
    let (mut total, mut has_skips) = (Counts::default(), false);
    for outcome in outcomes {
        if let Some(failure) = &outcome.failure {
            println!("\n==> {} failed ({failure})", outcome.name);
            let lines = outcome.output.lines().filter(|line| !line.ends_with("... ok"));
            lines.for_each(|line| println!("    {line}"));
            println!(
                "logs:   {}\nrepeat: {command} {}",
                outcome.logs.display(),
                outcome.selection
            );
        }
        for reason in outcome.skip_reasons() {
            println!("skipped in {}: {reason}", outcome.name);
            has_skips = true;
        }
        let counts = outcome.counts();
        total.passed += counts.passed;
        total.failed += counts.failed;
        total.skipped += counts.skipped;
    }
    // A log that is cut to its end still has the reasons.
    for outcome in outcomes.iter().filter(|outcome| outcome.failure.is_some()) {
        println!("failed: {}: {:.300}", outcome.name, first_error(&outcome.output));
    }
    println!("{total}");
    ensure!(total.failed == 0, "the tests failed");
    ensure!(
        allows_skips || !has_skips,
        "some tests could not run on this machine, and CI is set"
    );
    Ok(())
}

/// The first error or panic in a test's output, with the line after it.
fn first_error(output: &str) -> String {
    let is_error =
        |line: &str| line.starts_with("Error: ") || line.starts_with("E   ") || line.contains(" panicked at ");
    Vec::from_iter(output.lines().skip_while(|line| !is_error(line)).take(2)).join(" ")
}

/// The number before `word` in a line such as `test result: ok. 4 passed; 0 failed; …`; zero in any other line.
fn counted(line: &str, word: &str) -> usize {
    let Some(result) = line.strip_prefix(RESULT) else {
        return 0;
    };
    let number = result.split([';', '.']).find_map(|part| part.trim().strip_suffix(word));
    number.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_a_result_line_are_read() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 1 filtered out; finished in 0.02s";
        assert_eq!((counted(line, "passed"), counted(line, "failed")), (12, 3));
        assert_eq!(counted("test it_passed ... ok", "passed"), 0);
    }
}
