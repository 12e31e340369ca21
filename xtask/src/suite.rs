//! `cargo xtask test`: everything that decides whether a change may land.
//!
//! Cargo runs one test program after the other, and most of the long ones wait for servers or keep one core busy. So the tests of
//! whole clusters run beside the other integration tests, and take the place of those when they are over. The lints get the time that
//! the tests leave. The simulator has the machine alone, and no other test runs beside one that holds a cluster to a time.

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
/// How the name of a test ends that bears no other beside it; `Cluster::up_alone` insists on it.
const ALONE: &str = "_in_time";
/// It stands before the compiler while the tests are built; its first lines say why.
const COMPILER_WRAPPER: &str = "xtask/test-compiler.sh";
/// It stands before the lints; its first lines say how.
const IN_SPARE_TIME: &str = "xtask/in-spare-time.sh";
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

impl Outcome {
    /// Names a program that failed without saying why.
    fn or_death_of(mut self, program: &str) -> Outcome {
        if !self.succeeded && self.failures.is_empty() {
            self.failures.push(format!("{program} has died"));
        }
        self
    }
}

/// Runs all of it. The last line counts the tests of all crates.
pub fn run() -> Result<()> {
    steps::check_layout()?;
    steps::build()?;
    instructions::run(false)?;
    let programs = build_tests()?;
    steps::built("sim", &["--seconds", FRESH_SEEDS_SECONDS])?;

    let mut examples = steps::command("cargo");
    examples.args(CARGO_TEST).arg("--doc");
    let mut outcomes = vec![outcome_of(examples, print)?];
    let system = programs.iter().find(|program| program.kind == Kind::System);
    let system = system.context("cargo has built no tests of whole clusters")?;
    // The cargo of the lints locks the target folder: the test programs run without one.
    let (tested, linted) = std::thread::scope(|scope| {
        let lints = scope.spawn(|| steps::lint(IN_SPARE_TIME, &["cargo"]));
        (run_programs(&programs, system), joined(lints))
    });
    outcomes.extend(tested?);

    // Once more: of a long log people read the end.
    let failures = outcomes.iter().flat_map(|outcome| &outcome.failures);
    failures.for_each(|line| println!("{line}"));
    let passed: u64 = outcomes.iter().map(|outcome| outcome.passed).sum();
    let failed: u64 = outcomes.iter().map(|outcome| outcome.failed).sum();
    println!("{passed} passed, {failed} failed");
    ensure!(outcomes.iter().all(|outcome| outcome.succeeded), "the tests failed");
    linted.context("the lints failed: `make check` shows them again")
}

/// All tests; those that bear no other beside them come last.
fn run_programs(programs: &[Program], system: &Program) -> Result<Vec<Outcome>> {
    let of_kind = |kind| programs.iter().filter(move |program| program.kind == kind);
    let units = of_kind(Kind::Unit).map(|program| program.run(&[], print));
    let mut outcomes = units.collect::<Result<Vec<_>>>()?;
    let system = Queue::of(system)?;
    println!("==> {} tests of whole clusters", system.names.len());
    let (mut held_back, started) = (Vec::new(), Instant::now());
    std::thread::scope(|scope| {
        let first = scope.spawn(|| system.work_off());
        for program in of_kind(Kind::Integration) {
            outcomes.push(program.run(&[], |line| held_back.push(line))?);
        }
        outcomes.extend(system.work_off()?);
        joined(first).map(|first| outcomes.extend(first))
    })?;
    println!("    {:.0} s", started.elapsed().as_secs_f64());
    held_back.into_iter().for_each(print);
    outcomes.push(system.program.run(&[ALONE], print)?);
    Ok(outcomes)
}

fn print(line: String) {
    println!("{line}");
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

/// What a test program tries, which decides when it runs.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Unit,
    Integration,
    System,
}

/// A test program.
struct Program {
    kind: Kind,
    file: PathBuf,
    /// Its package's, where cargo runs it.
    folder: PathBuf,
}

impl Program {
    /// If this message of cargo's tells of one.
    fn of(message: &Value) -> Option<Program> {
        let target = Some(&message["target"]).filter(|_| message["profile"]["test"] == true)?;
        Some(Program {
            kind: match (target["kind"][0].as_str()?, target["name"].as_str()?) {
                ("test", SYSTEM) => Kind::System,
                ("test", _) => Kind::Integration,
                _ => Kind::Unit,
            },
            file: message["executable"].as_str()?.into(),
            folder: Path::new(message["manifest_path"].as_str()?).parent()?.into(),
        })
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = steps::command(&self.file);
        command.current_dir(&self.folder).args(arguments);
        command
    }

    /// `show` gets every line that it prints.
    fn run(&self, arguments: &[&str], mut show: impl FnMut(String)) -> Result<Outcome> {
        let name = format!("{} in {}", self.file.display(), self.folder.display());
        show(format!("==> {name}"));
        Ok(outcome_of(self.command(arguments), show)?.or_death_of(&name))
    }
}

/// Builds all test programs, and answers with them, package by package.
fn build_tests() -> Result<Vec<Program>> {
    let arguments = [&CARGO_TEST[..], &["--no-run", "--quiet"]].concat();
    // A person's own wrapper, such as a cache, wins.
    let wrapper = std::env::var_os("RUSTC_WRAPPER").unwrap_or(std::path::absolute(COMPILER_WRAPPER)?.into());
    steps::run(&[("RUSTC_WRAPPER", &wrapper.to_string_lossy())], "cargo", &arguments)?;
    let messages = printed(steps::command("cargo").args(arguments).arg("--message-format=json"))?;
    let messages: Result<Vec<Value>, _> = messages.lines().map(serde_json::from_str).collect();
    let messages = messages.context("read what cargo has built")?;
    let mut programs = Vec::from_iter(messages.iter().filter_map(Program::of));
    programs.sort_by_key(|program| (program.folder.clone(), program.file.clone()));
    Ok(programs)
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
        let outcome = outcome_of(self.program.command(&["--exact", name]), |line| {
            match line.contains(STILL_RUNNING) {
                true => println!("{line}"),
                false => lines.push(line),
            }
        })?;
        lines.retain(|line| !(line.is_empty() || line == "running 1 test" || line.starts_with(RESULT)));
        println!("{} ({:.0} s)", lines.join("\n"), started.elapsed().as_secs_f64());
        Ok(outcome.or_death_of(&format!("the program of {name}")))
    }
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
            kind: Kind::System,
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
    fn what_runs_in_spare_time_fails_as_it_would_otherwise() {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(IN_SPARE_TIME);
        let status = Command::new(script).args(["sh", "-c", "exit 3"]).status().unwrap();
        assert_eq!(status.code(), Some(3));
    }

    #[test]
    fn the_counts_of_a_result_line_are_read() {
        let line = "test result: FAILED. 12 passed; 3 failed; 0 ignored; 0 measured; 1 filtered out; finished in 0.02s";
        assert_eq!((counted(line, "passed"), counted(line, "failed")), (12, 3));
        assert_eq!(counted("test it_passed ... ok", "passed"), 0);
    }
}
