//! What a daemon reports to its operator: a log, [`mod@metrics`] served over [`mod@http`], and panics.

pub mod http;
mod logging;
pub mod metrics;

use std::cell::Cell;
use std::panic::AssertUnwindSafe;

pub use logging::{
    FILE_BYTES_MAX, FILES_KEPT, InvalidVariable, LogFormat, UnknownLogFormat, check_environment, log_to, set_format,
};

thread_local! {
    /// Whether a panic of this thread is caught by [`contain`].
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// From now on a panic in any thread ends the whole process, after it was reported. For daemons whose threads share what
/// they keep: one that goes on behind a panic may have lost something halfway, and answers as if it had not. Only what
/// [`contain`] runs may panic.
pub fn end_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        if !IS_CONTAINED.get() {
            std::process::abort();
        }
    }));
}

/// Runs something that may panic; the error is what it said. What it was changing then is undefined, so `body` must change
/// nothing that anybody looks at after an error.
pub fn contain<R>(body: impl FnOnce() -> R) -> Result<R, String> {
    let was_contained = IS_CONTAINED.replace(true);
    let outcome = std::panic::catch_unwind(AssertUnwindSafe(body));
    IS_CONTAINED.set(was_contained);
    outcome.map_err(|panic| {
        let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
        let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
        text.unwrap_or_else(|| "it did not say why".to_owned())
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Set in the process that shall end.
    const PANICKING: &str = "BOREALIS_TELEMETRY_TEST_PANICS";

    #[test]
    fn a_panic_in_any_thread_ends_the_process_and_is_in_the_log() {
        use std::os::unix::process::ExitStatusExt;
        use std::process::{Command, Stdio};

        if let Some(path) = std::env::var_os(PANICKING) {
            log_to(Path::new(&path)).expect("a log file");
            end_on_panic();
            assert_eq!(contain(|| 5), Ok(5));
            let contained: Result<(), String> = contain(|| panic!("not {}", "so bad"));
            assert_eq!(contained, Err("not so bad".to_owned()));
            let thread = std::thread::spawn(|| panic!("something is wrong"));
            assert!(thread.join().is_err());
            return;
        }
        let path = std::env::temp_dir().join(format!("borealis-telemetry-panic-{}.log", std::process::id()));
        let test = "tests::a_panic_in_any_thread_ends_the_process_and_is_in_the_log";
        let ended = Command::new(std::env::current_exe().expect("this program"))
            .args(["--exact", test])
            .env(PANICKING, &path)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .expect("it can be started");
        assert_eq!(ended.signal(), Some(6), "SIGABRT");
        let log = std::fs::read_to_string(&path).expect("its log");
        assert!(
            log.contains("something is wrong") && log.contains("not so bad"),
            "{log}"
        );
        std::fs::remove_file(&path).expect("the file is ours");
    }
}
