//! The results of a test run.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use test_support::{CRASH_MARKER, SKIP_MARKER, TIMING_MARKER};

/// How the last line of a test program begins.
const RESULT: &str = "test result: ";

/// How one job ended.
#[derive(Default)]
pub struct Outcome {
    pub name: String,
    /// The variables with which `make` runs it again.
    pub selection: String,
    pub output: String,
    /// The exit status or another reason, unless the job succeeded.
    pub failure: Option<String>,
    pub elapsed: Duration,
    pub logs: PathBuf,
}

/// The result of a whole job.
#[derive(Clone, Copy, PartialEq)]
pub enum Verdict {
    Passed,
    Failed,
    Skipped,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Passed => "ok",
            Verdict::Failed => "FAILED",
            Verdict::Skipped => "skipped",
        }
    }

    pub fn named(name: &str) -> Result<Verdict> {
        let mut all = [Verdict::Passed, Verdict::Failed, Verdict::Skipped].into_iter();
        all.find(|verdict| verdict.name() == name)
            .with_context(|| format!("{name:?} is not a result"))
    }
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
    pub fn verdict(&self) -> Verdict {
        match self.counts() {
            Counts { failed: 1.., .. } => Verdict::Failed,
            Counts { passed: 0, .. } => Verdict::Skipped,
            _ => Verdict::Passed,
        }
    }

    pub fn counts(&self) -> Counts {
        let results = || self.output.lines().filter(|line| line.starts_with(RESULT));
        let count = |word| results().map(|line| counted(line, word)).sum::<usize>();
        // A check, or a program that has died, counts as one test.
        let all_count = (count("passed") + count("failed")).max(1);
        // The test framework counts a test as passed if it skips itself, or if only its logs show the failure.
        let skipped = self.skip_reasons().count();
        let failed = self.failure.as_ref().map_or(0, |_| count("failed").max(1));
        Counts {
            passed: all_count.saturating_sub(failed + skipped),
            failed,
            skipped,
        }
    }

    /// Whether the job has failed only in a way that other jobs may have caused.
    pub fn needs_idle_machine(&self) -> bool {
        let timed_count = self.output.matches(TIMING_MARKER).count();
        (1..=timed_count).contains(&self.counts().failed) && !self.output.contains(CRASH_MARKER)
    }

    fn skip_reasons(&self) -> impl Iterator<Item = &str> {
        self.output
            .lines()
            .filter_map(|line| Some(line.split_once(SKIP_MARKER)?.1))
    }
}

/// Prints the failures, each with `command` completed to repeat it, and the totals. Fails if any test did.
pub fn conclude(outcomes: &[Outcome], long_only_count: usize, command: &str, allows_skips: bool) -> Result<()> {
    let (mut total, mut skips) = (Counts::default(), Vec::new());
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
            skips.push(format!("{}: {reason:.400}", outcome.name));
        }
        let counts = outcome.counts();
        total.passed += counts.passed;
        total.failed += counts.failed;
        total.skipped += counts.skipped;
    }
    if 0 < long_only_count {
        println!("skipped: {long_only_count} tests that only `make test-long` runs");
        total.skipped += long_only_count;
    }
    println!("{total}");
    // A log that is cut to its last error still has the names and the reasons.
    let failed = outcomes.iter().filter(|outcome| outcome.failure.is_some());
    let reasons = Vec::from_iter(failed.map(|one| format!("{}: {:.400}", one.name, first_error(&one.output))));
    ensure!(reasons.is_empty(), "these jobs failed:\n{}", reasons.join("\n"));
    ensure!(
        allows_skips || skips.is_empty(),
        "CI is set, and these tests could not run on this machine:\n{}",
        skips.join("\n")
    );
    Ok(())
}

/// The first error or panic in a test's output, with the line after it.
fn first_error(output: &str) -> String {
    let is_error = |line: &str| {
        ["Error: ", "error", "E   ", CRASH_MARKER]
            .iter()
            .any(|start| line.starts_with(start))
            || line.contains(" panicked at ")
    };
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
