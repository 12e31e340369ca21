//! Fails a test whose logs show a crash or a restart that it has not declared.
//!
//! The agent restarts a daemon that dies, and clients retry, so a test's own assertions rarely notice either. Every harness
//! therefore reads the logs at teardown.
//!
//! Invariants:
//! - A declared restart never excuses a crash: a panic, a failed assertion, or a signal such as SIGSEGV.
//! - Declarations hold for the whole process. The test runner gives each test of a cluster a process of its own.

mod events;
mod logs;

use std::io::{self, Write};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub use events::INSTANCES;
use events::{Declarations, Event};
pub use logs::copy as copy_logs;
use test_support::{CRASH_MARKER, LOGS_VARIABLE};

/// A daemon that keeps dying fills the log with the same finding.
const REPORTED_MAX: usize = 20;

fn declarations() -> MutexGuard<'static, Declarations> {
    static DECLARED: Mutex<Declarations> = Mutex::new(Declarations::NONE);
    DECLARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Declares that the daemons whose names begin with `daemon` may be killed or exit with an error.
pub fn expect_restart(daemon: &str) {
    declarations().restarts.push(events::subject(daemon).to_owned());
}

/// Declares that the test kills this process. It does not excuse another end of the same daemon.
pub fn expect_kill(pid: u32) {
    declarations().kills.push(pid.to_string());
}

/// Declares that the test itself crashes a server. Only the first report that contains `text` is excused.
pub fn expect_crash(text: &str) {
    declarations().crashes.push(text.to_owned());
}

/// The undeclared crashes and restarts in all logs below `directory`, each as its file and its line.
pub fn findings(directory: &Path) -> io::Result<Vec<String>> {
    let mut events = Vec::new();
    for file in logs::below(directory)? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let daemon = name.split('.').next().unwrap_or_default();
        for line in logs::read(&file)?.lines() {
            events.extend(Event::of(daemon, line).map(|event| (event, format!("{}: {line:.500}", file.display()))));
        }
    }
    for text in &declarations().crashes {
        if let Some(index) = events.iter().position(|(_, line)| line.contains(text)) {
            events.remove(index);
        }
    }
    Ok(declarations().unexplained(&events))
}

/// Fails with the [`findings`], if there are any.
pub fn check(directory: &Path) -> io::Result<()> {
    let findings = findings(directory)?;
    let lines = findings
        .iter()
        .take(REPORTED_MAX)
        .map(|finding| format!("\n{CRASH_MARKER}{finding}"));
    match findings.len() {
        0 => Ok(()),
        _ => Err(io::Error::other(String::from_iter(lines))),
    }
}

/// Saves the logs below `directory` for the test runner, and fails the test if they have [`findings`]. Destructors call it.
pub fn tear_down(directory: &Path) {
    let saved = std::env::var_os(LOGS_VARIABLE);
    if let Some(Err(error)) = saved.as_ref().map(|saved| logs::copy(directory, Path::new(saved))) {
        eprintln!("save the logs of {}: {error}", directory.display());
    }
    let Err(report) = check(directory).map_err(|error| error.to_string()) else {
        return;
    };
    // A panic would discard the error that the test may be returning, so the test runner gives the verdict if there is one.
    let is_judged = std::thread::panicking() || saved.is_some() && report.contains(CRASH_MARKER);
    assert!(is_judged, "{report}");
    writeln!(io::stderr(), "{report}").expect("standard error is open");
}
