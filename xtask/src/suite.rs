//! `cargo xtask test`: everything that decides whether a change may land.
//!
//! Cargo runs one test program after the other, and most of the long ones wait for servers or keep one core busy. So the tests of
//! whole clusters run beside the other integration tests, and take the place of those when they are over. Unit tests, and tests that
//! hold a cluster to a time, have the machine alone.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::ScopedJoinHandle;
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
/// It stands before the compiler while the tests are built; its first lines say why.
const COMPILER_WRAPPER: &str = "xtask/test-compiler.sh";
/// In the line about a test that takes long, and may never end.
const STILL_RUNNING: &str = " has been running for ";
/// How the last line of a test program begins.
const RESULT: &str = "test result: ";

/// What a run of tests came to.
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
    let programs = build_tests()?;
    steps::built("sim", &["--seconds", FRESH_SEEDS_SECONDS])?;

    let show = |line: String| println!("{line}");
    let mut outcomes = vec![cargo_test(&["--lib", "--bins"], show)?, cargo_test(&["--doc"], show)?];
    let system = programs.iter().find(|program| program.name == SYSTEM);
    let system = Queue::of(system.context("cargo has built no tests of whole clusters")?)?;
    let others = BTreeSet::from_iter(
        programs
            .iter()
            .map(|program| &program.name)
            .filter(|name| *name != SYSTEM),
    );
    let others = Vec::from_iter(others.into_iter().flat_map(|name| ["--test", name]));
    println!("==> {} tests of whole clusters", system.names.len());
    let (mut held_back, started) = (Vec::new(), Instant::now());
    std::thread::scope(|scope| {
        let first = scope.spawn(|| system.work_off());
        outcomes.push(cargo_test(&others, |line| held_back.push(line))?);
        outcomes.extend(system.work_off()?);
        joined(first).map(|first| outcomes.extend(first))
    })?;
    show(format!("    {:.0} s", started.elapsed().as_secs_f64()));
    held_back.into_iter().for_each(show);
    outcomes.push(cargo_test(&["--test", SYSTEM, ALONE], show)?);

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

fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// What a program prints that has to succeed.
fn printed(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("start {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed ({})", output.status);
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// A test program that is no crate's unit tests.
struct Program {
    name: String,
    file: PathBuf,
    /// Its package's, where cargo runs it.
    folder: PathBuf,
}

impl Program {
    /// If this message of cargo's tells of one.
    fn of(message: &Value) -> Option<Program> {
        let target = Some(&message["target"]).filter(|target| target["kind"][0] == "test")?;
        Some(Program {
            name: target["name"].as_str()?.to_owned(),
            file: message["executable"].as_str()?.into(),
            folder: Path::new(message["manifest_path"].as_str()?).parent()?.into(),
        })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = steps::command(&self.file);
        command.current_dir(&self.folder).args(arguments);
        command
    }
}

/// Builds all tests, and answers with the integration tests.
fn build_tests() -> Result<Vec<Program>> {
    let arguments = [&CARGO_TEST[..], &["--no-run", "--quiet"]].concat();
    // A person's own wrapper, such as a cache, wins.
    let wrapper = std::env::var_os("RUSTC_WRAPPER").unwrap_or(std::path::absolute(COMPILER_WRAPPER)?.into());
    steps::run(&[("RUSTC_WRAPPER", &wrapper.to_string_lossy())], "cargo", &arguments)?;
    let messages = printed(steps::command("cargo").args(arguments).arg("--message-format=json"))?;
    let messages: Result<Vec<Value>, _> = messages.lines().map(serde_json::from_str).collect();
    Ok(messages
        .context("read what cargo has built")?
        .iter()
        .filter_map(Program::of)
        .collect())
}

/// The tests of a program that may run beside others. Each gets a process of its own, so that threads can join in at any time.
struct Queue<'a> {
    program: &'a Program,
    names: Vec<String>,
    taken_count: AtomicUsize,
}

impl<'a> Queue<'a> {
    fn of(program: &'a Program) -> Result<Queue<'a>> {
        let listed = printed(&mut program.command(&["--list", "--skip", ALONE]))?;
        let names = Vec::from_iter(
            listed
                .lines()
                .filter_map(|line| line.strip_suffix(": test"))
                .map(str::to_owned),
        );
        ensure!(!names.is_empty(), "{} lists no tests", program.file.display());
        Ok(Queue {
            program,
            names,
            taken_count: AtomicUsize::new(0),
        })
    }

    /// Runs as many at a time as a test program would, until none is left to begin.
    fn work_off(&self) -> Result<Vec<Outcome>> {
        let threads_count = match std::env::var("RUST_TEST_THREADS") {
            Ok(count) => count.parse().context("RUST_TEST_THREADS is a number above zero")?,
            Err(_) => std::thread::available_parallelism()?,
        };
        let next = || self.names.get(self.taken_count.fetch_add(1, Ordering::Relaxed));
        let work = || Vec::from_iter(std::iter::from_fn(next).map(|name| self.run(name)));
        std::thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads_count.get()).map(|_| scope.spawn(work)));
            threads.into_iter().flat_map(joined).collect()
        })
    }

    /// What the test says is printed in one piece, with its time.
    fn run(&self, name: &str) -> Result<Outcome> {
        let (mut lines, started) = (Vec::new(), Instant::now());
        let mut outcome = outcome_of(self.program.command(&["--exact", name]), |line| {
            match line.contains(STILL_RUNNING) {
                true => println!("{line}"),
                false => lines.push(line),
            }
        })?;
        if !outcome.succeeded && outcome.failures.is_empty() {
            outcome.failures.push(format!("the program of {name} has died"));
        }
        lines.retain(|line| !(line.is_empty() || line == "running 1 test" || line.starts_with(RESULT)));
        println!("{} ({:.0} s)", lines.join("\n"), started.elapsed().as_secs_f64());
        Ok(outcome)
    }
}

/// Runs `cargo test` on these targets; `show` gets every line that it prints.
fn cargo_test(targets: &[&str], mut show: impl FnMut(String)) -> Result<Outcome> {
    let arguments = [&CARGO_TEST, targets].concat();
    show(format!("==> cargo {}", arguments.join(" ")));
    let (mut cargo, started) = (steps::command("cargo"), Instant::now());
    cargo.args(arguments);
    let outcome = outcome_of(cargo, &mut show)?;
    show(format!("    {:.0} s", started.elapsed().as_secs_f64()));
    Ok(outcome)
}

/// Runs tests; `show` gets every line that they print.
fn outcome_of(mut command: Command, mut show: impl FnMut(String)) -> Result<Outcome> {
    let (output, input) = std::io::pipe().context("make a pipe")?;
    let tests = command.stderr(input.try_clone()?).stdout(input).spawn();
    let mut tests = tests.with_context(|| format!("start {command:?}"))?;
    // It holds the pipe open.
    drop(command);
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
    let succeeded = tests.wait()?.success();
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
    use super::*;

    #[test]
    fn each_test_of_a_queue_runs_once_and_one_that_fails_or_dies_is_named() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).to_owned();
        let program = Program {
            name: SYSTEM.to_owned(),
            file: folder.join("samples/three-tests.sh"),
            folder,
        };
        let queue = Queue::of(&program).unwrap();
        let outcomes = queue.work_off().unwrap().into_iter();
        let mut told =
            Vec::from_iter(outcomes.map(|one| (one.succeeded, one.passed, one.failed, one.failures.concat())));
        told.sort();
        let expected = [
            (false, 0, 0, "the program of dies has died"),
            (false, 0, 1, "failures: fails"),
            (true, 1, 0, ""),
        ];
        assert_eq!(
            told,
            expected.map(|(succeeded, passed, failed, said)| (succeeded, passed, failed, said.to_owned()))
        );
        assert!(queue.work_off().unwrap().is_empty());
    }

    #[test]
    fn the_counts_of_a_result_line_are_read() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 1 filtered out; finished in 0.02s";
        assert_eq!((counted(line, "passed"), counted(line, "failed")), (12, 3));
        assert_eq!(counted("test it_passed ... ok", "passed"), 0);
    }
}
