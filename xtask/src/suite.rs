//! `cargo xtask test`: everything that decides whether a change may land.
//!
//! Cargo runs one test program after the other, and most of the long ones wait for servers or keep one core busy. So the tests of
//! whole clusters run beside the other integration tests. Unit tests, and tests that hold a cluster to a time, have the machine alone.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::{fuzz, instructions, steps};

/// How long the simulator runs on fresh seeds; the regression tests have those of before.
const FRESH_SEEDS_SECONDS: &str = "30";
/// Every run names the whole workspace: with fewer packages cargo would choose other features, and build again.
const CARGO_TEST: [&str; 5] = ["test", "--release", "--workspace", "--locked", "--no-fail-fast"];
/// The test program of whole clusters.
const SYSTEM: &str = "system";
/// How the name of a test ends that needs the machine alone; `Cluster::up_alone` insists on it.
const ALONE: &str = "_in_time";
/// How the last line of a test program begins.
const RESULT: &str = "test result: ";

/// What one run of `cargo test` came to.
struct Outcome {
    passed: u64,
    failed: u64,
    /// False also if a test program died without counting.
    succeeded: bool,
    /// What the tests said that failed.
    failures: Vec<String>,
}

/// Runs all of it. The last line counts the tests of all crates.
pub fn run() -> Result<()> {
    steps::check()?;
    steps::build()?;
    instructions::run(false)?;
    steps::run(&[], "cargo", &[&CARGO_TEST[..], &["--no-run", "--quiet"]].concat())?;
    steps::built("sim", &["--seconds", FRESH_SEEDS_SECONDS])?;

    let show = |line: String| println!("{line}");
    let mut outcomes = vec![cargo_test(&["--lib", "--bins"], show)?, cargo_test(&["--doc"], show)?];
    let programs = integration_tests()?;
    let others = programs.iter().filter(|name| *name != SYSTEM);
    let others: Vec<&str> = others.flat_map(|name| ["--test", name]).collect();
    let mut held_back = Vec::new();
    let (system, others) = side_by_side(
        || cargo_test(&["--test", SYSTEM, "--", "--skip", ALONE], show),
        || cargo_test(&others, |line| held_back.push(line)),
    )?;
    held_back.into_iter().for_each(show);
    outcomes.extend([system, others, cargo_test(&["--test", SYSTEM, ALONE], show)?]);

    // Once more: of a long log people read the end.
    let failures = outcomes.iter().flat_map(|outcome| &outcome.failures);
    failures.for_each(|line| println!("{line}"));
    let passed: u64 = outcomes.iter().map(|outcome| outcome.passed).sum();
    let failed: u64 = outcomes.iter().map(|outcome| outcome.failed).sum();
    println!("{passed} passed, {failed} failed");
    ensure!(outcomes.iter().all(|outcome| outcome.succeeded), "the tests failed");
    Ok(())
}

/// What takes too long for that: the fuzzer, which needs a build of its own, and the tests that are marked as ignored.
pub fn run_long() -> Result<()> {
    steps::build()?;
    fuzz::run(&["--seconds", "1"])?;
    steps::run(
        &[],
        "cargo",
        &[&CARGO_TEST[..], &["--tests", "--", "--ignored"]].concat(),
    )
}

/// Waits for both, also if one fails.
fn side_by_side<A, B: Send>(
    one: impl FnOnce() -> Result<A>,
    other: impl FnOnce() -> Result<B> + Send,
) -> Result<(A, B)> {
    std::thread::scope(|scope| {
        let other = scope.spawn(other);
        let one = one();
        let other = other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok((one?, other?))
    })
}

/// The names of all test programs that are no crate's unit tests.
fn integration_tests() -> Result<BTreeSet<String>> {
    let arguments = ["metadata", "--no-deps", "--locked", "--format-version", "1"];
    let output = steps::command("cargo")
        .args(arguments)
        .output()
        .context("start cargo")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: Value = serde_json::from_slice(&output.stdout).context("read cargo's metadata")?;
    let packages = metadata["packages"].as_array().context("cargo names no packages")?;
    let targets = packages
        .iter()
        .filter_map(|package| package["targets"].as_array())
        .flatten();
    let tests = targets.filter(|target| target["kind"][0] == "test");
    tests
        .map(|test| Ok(test["name"].as_str().context("a test without a name")?.to_owned()))
        .collect()
}

/// Runs `cargo test` on these targets; `show` gets every line that it prints.
fn cargo_test(targets: &[&str], mut show: impl FnMut(String)) -> Result<Outcome> {
    let arguments = [&CARGO_TEST, targets].concat();
    show(format!("==> cargo {}", arguments.join(" ")));
    let started = Instant::now();
    let (output, input) = std::io::pipe().context("make a pipe")?;
    let cargo = steps::command("cargo")
        .args(arguments)
        .stderr(input.try_clone()?)
        .stdout(input)
        .spawn();
    let mut cargo = cargo.context("start cargo")?;
    let (mut passed, mut failed) = (0, 0);
    let (mut failures, mut tells_of_failures) = (Vec::new(), false);
    for line in BufReader::new(output).split(b'\n') {
        let line = String::from_utf8_lossy(&line.context("read what the tests say")?).into_owned();
        passed += counted(&line, "passed");
        failed += counted(&line, "failed");
        tells_of_failures = (tells_of_failures || line == "failures:") && !line.starts_with(RESULT);
        failures.extend(tells_of_failures.then(|| line.clone()));
        show(line);
    }
    let succeeded = cargo.wait()?.success();
    show(format!("    {:.0} s", started.elapsed().as_secs_f64()));
    Ok(Outcome {
        passed,
        failed,
        succeeded,
        failures,
    })
}

/// The number before `word` in a line such as `test result: ok. 4 passed; 0 failed; …`; zero in any other line.
fn counted(line: &str, word: &str) -> u64 {
    let Some(result) = line.strip_prefix(RESULT) else {
        return 0;
    };
    let number = result.split([';', '.']).find_map(|part| part.trim().strip_suffix(word));
    number.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::counted;

    #[test]
    fn the_counts_of_a_result_line_are_read() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 1 filtered out; finished in 0.02s";
        assert_eq!((counted(line, "passed"), counted(line, "failed")), (12, 3));
        assert_eq!(counted("test it_passed ... ok", "passed"), 0);
    }
}
