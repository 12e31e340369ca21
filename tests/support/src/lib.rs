//! The seed, scale and skip reporting that all tests share.
//!
//! `make test` runs every scenario once with a fixed seed. `make test-long` sets [`LONG_VARIABLE`] and a fresh seed.

use std::fmt::Display;
use std::fs;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

/// The number that seeds every generator of the tests.
pub const SEED_VARIABLE: &str = "BOREALIS_TEST_SEED";
/// If set, tests run all their repetitions and check their time limits.
pub const LONG_VARIABLE: &str = "BOREALIS_TEST_LONG";
/// The directory in which tests leave their logs. The test runner deletes it if the test passes.
pub const LOGS_VARIABLE: &str = "BOREALIS_TEST_LOGS";
/// The directory of the cluster templates that the tests of one run share.
pub const TEMPLATES_VARIABLE: &str = "BOREALIS_TEST_TEMPLATES";
/// The virtual environment with the AWS clients and the linters for Python, relative to the top of the checkout.
pub const PYTHON_ENVIRONMENT: &str = "target/python";
/// Precedes the reason in the output of a test that could not run.
pub const SKIP_MARKER: &str = "test skipped: ";

const SEED_DEFAULT: u64 = 1;

/// The seed of this run.
pub fn seed() -> u64 {
    let Ok(text) = std::env::var(SEED_VARIABLE) else {
        return SEED_DEFAULT;
    };
    let seed = text.trim().parse();
    seed.unwrap_or_else(|error| panic!("{SEED_VARIABLE}={text} is not a number: {error}"))
}

/// Whether this is a run of `make test-long`.
pub fn is_long() -> bool {
    std::env::var_os(LONG_VARIABLE).is_some()
}

/// A number of repetitions or a size: `short` in `make test`, `long` in `make test-long`.
pub fn scaled<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// Asserts a time limit in `make test-long`, which runs one test at a time. `make test` shares the machine, and checks none.
#[track_caller]
pub fn assert_within(what: &str, elapsed: Duration, limit: Duration) {
    assert!(
        !is_long() || elapsed < limit,
        "{what} took {elapsed:?}; the limit is {limit:?}"
    );
}

/// Reports that the calling test cannot run on this machine. The test then returns, and is counted as skipped.
pub fn skip(reason: impl Display) {
    // The test framework hides what a passing test writes with `eprintln!`.
    writeln!(io::stderr(), "{SKIP_MARKER}{reason}").expect("standard error is open");
}

/// Copies every `log` directory below `directory` to [`LOGS_VARIABLE`], under its whole path.
///
/// A destructor cannot know whether its test returns an error, so it always saves the logs.
pub fn save_logs(directory: &Path) {
    if let Err(error) = copy_logs(directory) {
        eprintln!("save the logs of {}: {error}", directory.display());
    }
}

fn copy_logs(directory: &Path) -> io::Result<()> {
    let Some(saved) = std::env::var_os(LOGS_VARIABLE).filter(|_| directory.is_dir()) else {
        return Ok(());
    };
    let copy = Path::new(&saved).join(directory.strip_prefix("/").unwrap_or(directory));
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            copy_logs(&entry.path())?;
        } else if directory.ends_with("log") && entry.file_type()?.is_file() {
            fs::create_dir_all(&copy)?;
            fs::copy(entry.path(), copy.join(entry.file_name()))?;
        }
    }
    Ok(())
}
