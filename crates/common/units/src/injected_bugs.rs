//! Protections that a test can remove from a process, to show that it notices their absence.

/// The environment variable that names the bug.
pub const VARIABLE: &str = "BOREALIS_TEST_INJECTED_BUGS";

/// Whether a test has injected this bug.
pub fn is_injected(bug: &str) -> bool {
    std::env::var_os(VARIABLE).is_some_and(|name| name == bug)
}
