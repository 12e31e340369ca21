//! PostgreSQL's log goes where this process's log goes, with its severity and without the passwords in it.
//!
//! Invariant: whatever PostgreSQL writes, the thread that reads it goes on until PostgreSQL is gone: a server whose standard
//! error nobody reads stands still, and one whose standard error is closed tells nobody why it died.

use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use compute::server_log::read_lines;
use tracing::Level;

use crate::log_severity::{level_of, without_timestamp};
use crate::redaction::Redaction;

/// What is remembered of a start, at most.
const FIRST_WORDS_MAX: usize = 50;
/// How long the end of the log may take once PostgreSQL is gone.
const END_LIMIT: Duration = Duration::from_secs(1);
const END_POLL: Duration = Duration::from_millis(2);

/// The log of a PostgreSQL, on its way.
pub(crate) struct PostgresqlLog {
    thread: JoinHandle<()>,
    /// What it said last, until it is known to have started.
    first_words: Arc<Mutex<Option<VecDeque<String>>>>,
}

impl PostgresqlLog {
    /// Forwards the log until its end, in a thread of its own.
    pub(crate) fn forward(log: impl Read + Send + 'static) -> PostgresqlLog {
        let first_words = Arc::new(Mutex::new(Some(VecDeque::new())));
        let remembered = first_words.clone();
        let thread = std::thread::spawn(move || {
            let forwarded = forward_lines(BufReader::new(log), |level, line| {
                match level {
                    Level::ERROR => tracing::error!(target: "postgresql", "{line}"),
                    Level::WARN => tracing::warn!(target: "postgresql", "{line}"),
                    _ => tracing::info!(target: "postgresql", "{line}"),
                }
                if let Some(words) = locked(&remembered).as_mut() {
                    if words.len() == FIRST_WORDS_MAX {
                        words.pop_front();
                    }
                    words.push_back(line.to_owned());
                }
            });
            if let Err(error) = forwarded {
                tracing::error!(%error, "postgresql.log: what PostgreSQL writes from now on is lost");
            }
        });
        PostgresqlLog { thread, first_words }
    }

    /// It has started: nothing needs to be remembered any more.
    pub(crate) fn has_started(&self) {
        *locked(&self.first_words) = None;
    }

    /// What a PostgreSQL said that is gone and never started; nothing if it did.
    pub(crate) fn first_words(&self) -> String {
        let deadline = Instant::now() + END_LIMIT;
        while !self.thread.is_finished() && Instant::now() < deadline {
            std::thread::sleep(END_POLL);
        }
        let words = locked(&self.first_words).take().unwrap_or_default();
        Vec::from(words).join("\n")
    }
}

fn locked<T>(words: &Mutex<T>) -> MutexGuard<'_, T> {
    words.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Splits the log into lines of a bounded length, without passwords and timestamps. Each has the level of its message.
fn forward_lines(log: impl BufRead, mut line: impl FnMut(Level, &str)) -> io::Result<()> {
    let mut redaction = Redaction::default();
    let mut level = Level::INFO;
    let mut is_within_line = false;
    read_lines(log, |bytes| {
        let is_continuation = is_within_line || bytes.starts_with(b"\t");
        is_within_line = !bytes.ends_with(b"\n");
        if !is_continuation {
            redaction.begin();
        }
        let shown = redaction.show(bytes);
        let text = String::from_utf8_lossy(shown.strip_suffix(b"\n").unwrap_or(&shown));
        if is_continuation {
            line(level, &text);
        } else {
            level = level_of(&text, level);
            line(level, without_timestamp(&text));
        }
    })
}

#[cfg(test)]
mod tests {
    use compute::server_log::LINE_BYTES_MAX;

    use super::*;

    fn lines(log: &[u8]) -> Vec<String> {
        let mut lines = Vec::new();
        forward_lines(log, |_, line| lines.push(line.to_owned())).expect("memory can be read");
        lines
    }

    #[test]
    fn a_line_that_is_not_utf8_does_not_end_the_log() {
        let log = b"LOG:  one\nFATAL:  role \"\xff\" does not exist\n\nPANIC:  last words";
        assert_eq!(
            lines(log),
            [
                "LOG:  one",
                "FATAL:  role \"\u{fffd}\" does not exist",
                "",
                "PANIC:  last words"
            ]
        );
    }

    #[test]
    fn a_password_on_a_line_of_its_own_is_hidden_and_what_follows_is_not() {
        let log =
            b"STATEMENT:  ALTER ROLE bob PASSWORD\n\t'secret\n\tand more' LOGIN\nERROR:  syntax error at or near 'x'\n";
        assert_eq!(
            lines(log),
            [
                "STATEMENT:  ALTER ROLE bob PASSWORD",
                "\t'***",
                "' LOGIN",
                "ERROR:  syntax error at or near 'x'"
            ]
        );
    }

    #[test]
    fn every_line_of_a_message_has_its_level_and_no_timestamp() {
        let log = "2026-12-20 10:07:13.707 UTC [7] ERROR:  division by zero\n\
                   2026-12-20 10:07:13.707 UTC [7] STATEMENT:  SELECT 1 / 0,\n\t'LOG:  x'\n\
                   2026-12-20 10:07:14.000 UTC [8] WARNING:  no transaction\n\
                   2026-12-20 10:07:15.000 UTC [9] LOG:  checkpoint starting\n";
        let mut lines = Vec::new();
        forward_lines(log.as_bytes(), |level, line| lines.push(format!("{level} {line}"))).expect("memory can be read");
        assert_eq!(
            lines,
            [
                "ERROR [7] ERROR:  division by zero",
                "ERROR [7] STATEMENT:  SELECT 1 / 0,",
                "ERROR \t'LOG:  x'",
                "WARN [8] WARNING:  no transaction",
                "INFO [9] LOG:  checkpoint starting"
            ]
        );
    }

    #[test]
    fn a_long_line_comes_in_pieces() {
        let mut log = vec![b'a'; LINE_BYTES_MAX as usize + 10];
        log.extend(b"\nnext\n");
        let lengths: Vec<usize> = lines(&log).iter().map(String::len).collect();
        assert_eq!(lengths, [LINE_BYTES_MAX as usize, 10, 4]);
    }
}
