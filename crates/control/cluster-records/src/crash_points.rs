//! Places at which a test can have a process kill itself, to show that every step of a job or a migration can be interrupted.

use rustix::process::{Signal, getpid, kill_process};

/// Names the point at which the process kills itself.
const POINT_VARIABLE: &str = "BOREALIS_TEST_CRASH_AT";
/// Names a file in which a test writes `POINT [PID]`. The first process to reach that point removes the file, and kills the process
/// with that pid, or else itself. With `none` as the pid it kills no process, and with `panic` it panics.
const FILE_VARIABLE: &str = "BOREALIS_TEST_CRASH_FILE";

/// The points of the migration to the present directory format, in their order.
pub const MIGRATION: [&str; 4] = [
    "migration-begin",
    "migration-store",
    "migration-ids",
    "migration-publish",
];

/// Whether a test runs upgrades from a major version to the same one, so that it needs only one installed.
pub fn permits_upgrade_to_same_major() -> bool {
    std::env::var_os("BOREALIS_TEST_SAME_MAJOR_UPGRADE").is_some()
}

/// Does nothing unless a test has asked for a crash here.
pub fn crash_point(name: &str) {
    let is_named = std::env::var_os(POINT_VARIABLE).is_some_and(|point| point == name);
    if let Some(victim) = is_named.then(getpid).or_else(|| victim_in_file(name))
        && let Err(error) = kill_process(victim, Signal::KILL)
    {
        tracing::warn!(name, %error, "crash_point.kill");
    }
}

fn victim_in_file(name: &str) -> Option<rustix::process::Pid> {
    let file = std::env::var_os(FILE_VARIABLE)?;
    let text = std::fs::read_to_string(&file).ok()?;
    let mut words = text.split_whitespace();
    (words.next()? == name).then(|| std::fs::remove_file(&file).ok())??;
    match words.next() {
        Some("panic") => panic!("a test has asked for a panic at {name}"),
        Some(pid) => rustix::process::Pid::from_raw(pid.parse().ok()?),
        None => Some(getpid()),
    }
}
