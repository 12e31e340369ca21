//! Forwards MariaDB's error log to this process's log, with its severity.
//!
//! A message begins with a timestamp, a thread number and a label such as `[Warning]`. The lines that follow it without a timestamp or
//! a label, such as those of a crash report, get the level of the message.

use std::io::{self, BufRead, BufReader, Read};

use compute::server_log::read_lines;
use tracing::Level;

/// Errors that are remembered, for a server that does not start.
const ERRORS_MAX: usize = 5;

/// Reads the log to its end, because a server blocks if nothing reads its standard error. Returns the first errors.
pub(crate) fn forward(log: impl Read) -> Vec<String> {
    let mut errors = Vec::new();
    let read = forward_lines(BufReader::new(log), |level, line| {
        match level {
            // The end of a replicated maintenance session causes this, and is harmless.
            Level::WARN if line.ends_with("WSREP: client_state: Unallowed state transition: exec -> none") => {
                tracing::debug!(target: "mariadb", "{line}")
            }
            Level::ERROR => tracing::error!(target: "mariadb", "{line}"),
            Level::WARN => tracing::warn!(target: "mariadb", "{line}"),
            _ => tracing::info!(target: "mariadb", "{line}"),
        }
        let error = line.split_once("[ERROR] ").or(line.split_once("ERROR: "));
        if let Some((_, error)) = error.filter(|_| errors.len() < ERRORS_MAX) {
            errors.push(error.to_owned());
        }
    });
    if let Err(error) = read {
        tracing::error!(%error, "mariadb.log: what MariaDB writes from now on is lost");
    }
    errors
}

/// Splits the log into lines of a bounded length, without timestamps. Each has the level of its message.
fn forward_lines(log: impl BufRead, mut line: impl FnMut(Level, &str)) -> io::Result<()> {
    let mut level = Level::INFO;
    read_lines(log, |bytes| {
        let text = String::from_utf8_lossy(bytes).trim_end().replace(char::is_control, " ");
        let message = after_timestamp(&text);
        let shown = message.unwrap_or(&text);
        // A statement that has failed on all writers may contain a password, and its client has got the error.
        let shown = shown
            .split_once(". Query: '")
            .filter(|(start, _)| start.contains("Slave SQL: "))
            .map_or(shown, |(start, _)| start);
        level = labelled_level(shown).or(message.map(|_| Level::INFO)).unwrap_or(level);
        line(level, shown);
    })
}

/// The text after `2026-12-20  9:07:13`, or after `261220  9:07:13` in a crash report. `None` if the line has no timestamp.
fn after_timestamp(line: &str) -> Option<&str> {
    let is_numeric = |word: &str, separator: char| {
        word.chars()
            .all(|letter| letter.is_ascii_digit() || letter == separator)
    };
    let (date, rest) = line.split_once(' ')?;
    let (time, rest) = rest.trim_start().split_once(' ')?;
    let is_date = matches!(date.len(), 6 | 10) && is_numeric(date, '-');
    (is_date && time.contains(':') && is_numeric(time, ':')).then_some(rest)
}

/// The level of the label that follows the thread number, if there is one. Clients decide what the rest of the line contains.
fn labelled_level(message: &str) -> Option<Level> {
    let mut words = message
        .split(' ')
        .skip_while(|word| word.starts_with(|letter: char| letter.is_ascii_digit()));
    match words.next()? {
        "[ERROR]" | "ERROR:" => Some(Level::ERROR),
        "[Warning]" => Some(Level::WARN),
        "[Note]" => Some(Level::INFO),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_of_a_message_has_its_level_and_no_timestamp() {
        let log = "2026-12-20  9:07:13 0 [Note] Starting\n\
                   2026-12-20 10:07:13 5 [Warning] Access denied for user '[ERROR] x'\n\
                   261220 10:07:14 [ERROR] mysqld got signal 11 ;\n\
                   Attempting backtrace.\n\
                   2026-12-20 10:07:15 0x7f00 INNODB MONITOR OUTPUT\n\
                   [ERROR] Borealis: the instance process is gone\n";
        let mut lines = Vec::new();
        forward_lines(log.as_bytes(), |level, line| lines.push(format!("{level} {line}"))).expect("memory can be read");
        assert_eq!(
            lines,
            [
                "INFO 0 [Note] Starting",
                "WARN 5 [Warning] Access denied for user '[ERROR] x'",
                "ERROR [ERROR] mysqld got signal 11 ;",
                "ERROR Attempting backtrace.",
                "INFO 0x7f00 INNODB MONITOR OUTPUT",
                "ERROR [ERROR] Borealis: the instance process is gone"
            ]
        );
    }

    #[test]
    fn the_first_errors_are_remembered() {
        let log = "2026-12-20 10:07:13 0 [Note] Starting\n2026-12-20 10:07:13 0 [ERROR] unknown variable 'x=1'\n";
        assert_eq!(forward(log.as_bytes()), ["unknown variable 'x=1'"]);
    }
}
