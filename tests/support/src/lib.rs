//! The seed, scale and skip reporting that all tests share.
//!
//! `make test` runs every scenario once with a fixed seed. `make test-long` sets [`LONG_VARIABLE`], [`SCALE_VARIABLE`] and a fresh seed.

use std::fmt::Display;
use std::io::{self, Write};
use std::time::Duration;

/// The number that seeds every generator of the tests.
pub const SEED_VARIABLE: &str = "BOREALIS_TEST_SEED";
/// If set, tests take their slow steps and check their time limits.
pub const LONG_VARIABLE: &str = "BOREALIS_TEST_LONG";
/// With the value `small`, long tests have the fewest repetitions and the least data that still reach their subject.
pub const SCALE_VARIABLE: &str = "BOREALIS_TEST_SCALE";
/// If set, other tests run on this machine at the same time.
pub const CONCURRENT_VARIABLE: &str = "BOREALIS_TEST_CONCURRENT";
/// The directory in which tests leave their logs. The test runner deletes it if the test passes.
pub const LOGS_VARIABLE: &str = "BOREALIS_TEST_LOGS";
/// The directory of the cluster templates that the tests of one run share.
pub const TEMPLATES_VARIABLE: &str = "BOREALIS_TEST_TEMPLATES";
/// Names the folder of the release of PostgreSQL 15 from which the tests upgrade.
pub const UPGRADE_SOURCE_VARIABLE: &str = "BOREALIS_TEST_UPGRADE_SOURCE";
/// Names the folder of MySQL's programs. Without it, the tests of MySQL are skipped.
pub const MYSQL_VARIABLE: &str = "BOREALIS_TEST_MYSQL_BIN";
/// The virtual environment with the AWS clients and the linters for Python, relative to the top of the checkout.
pub const PYTHON_ENVIRONMENT: &str = "target/python";
/// The folder of the plugins that Debian packages apart from MariaDB's server, relative to the top of the checkout.
pub const MARIADB_PLUGINS: &str = "target/mariadb-plugins";
/// Precedes the reason in the output of a test that could not run.
pub const SKIP_MARKER: &str = "test skipped: ";
/// Precedes each crash or restart that a test has not declared. The test runner then fails the test.
pub const CRASH_MARKER: &str = "undeclared crash or restart: ";
/// Marks a failure that other tests on the machine may have caused. The test runner repeats such a test alone.
pub const TIMING_MARKER: &str = "this test depends on timing";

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

/// A number of repetitions or a size: `full` in `make test-long`, and `small` in `make test` and with `SCALE=small`.
pub fn scaled<T>(small: T, full: T) -> T {
    let is_small = std::env::var_os(SCALE_VARIABLE).is_some_and(|scale| scale == "small");
    if is_long() && !is_small { full } else { small }
}

/// Asserts a time limit in `make test-long`. `make test` checks none.
#[track_caller]
pub fn assert_within(what: &str, elapsed: Duration, limit: Duration) {
    assert!(
        !is_long() || elapsed < limit,
        "{what} took {elapsed:?}; the limit is {limit:?} ({TIMING_MARKER})"
    );
}

/// Begins a long test that measures time or CPU use. If other tests are running, the test runner starts it again after them.
#[track_caller]
pub fn require_idle_machine() {
    assert!(std::env::var_os(CONCURRENT_VARIABLE).is_none(), "{TIMING_MARKER}");
}

/// The path of `mysqld`. `None`: the test is skipped.
pub fn mysql_server() -> Option<String> {
    let Some(programs) = std::env::var_os(MYSQL_VARIABLE) else {
        skip("MySQL 8.4 is not installed");
        return None;
    };
    Some(std::path::Path::new(&programs).join("mysqld").display().to_string())
}

/// Reports that the calling test cannot run on this machine. The test then returns, and is counted as skipped.
pub fn skip(reason: impl Display) {
    // The test framework hides what a passing test writes with `eprintln!`.
    writeln!(io::stderr(), "{SKIP_MARKER}{reason}").expect("standard error is open");
}
