//! Forwards MySQL's error log to this process's log, with its severity.
//!
//! A message begins with a timestamp, a thread number and a label such as `[Warning]`. Lines without a label, such as those of a crash
//! report, get the level of the last message.

use std::io::{BufReader, Read};

use compute::server_log::read_lines;
use tracing::Level;

/// Errors that are remembered, for a server that does not start.
const ERRORS_MAX: usize = 5;

/// Reads the log to its end, because a server blocks if nothing reads its standard error. Returns the first errors.
pub(crate) fn forward(log: impl Read) -> Vec<String> {
    let (mut errors, mut level) = (Vec::new(), Level::INFO);
    let read = read_lines(BufReader::new(log), |bytes| {
        let text = String::from_utf8_lossy(bytes).trim_end().replace(char::is_control, " ");
        let labelled = labelled(&text);
        let line;
        (level, line) = labelled.unwrap_or((level, &text));
        match level {
            // That option keeps the plugin from being installed.
            Level::WARN if line.ends_with("unknown variable 'loose-clone=OFF'.") => {
                tracing::debug!(target: "mysql", "{line}")
            }
            Level::ERROR => tracing::error!(target: "mysql", "{line}"),
            Level::WARN => tracing::warn!(target: "mysql", "{line}"),
            _ => tracing::info!(target: "mysql", "{line}"),
        }
        if labelled.is_some() && level == Level::ERROR && errors.len() < ERRORS_MAX {
            errors.push(line.to_owned());
        }
    });
    if let Err(error) = read {
        tracing::error!(%error, "mysql.log: what MySQL writes from now on is lost");
    }
    errors
}

/// The level of a line's label, and the text behind that. Clients decide what this text contains.
fn labelled(line: &str) -> Option<(Level, &str)> {
    let (before, rest) = line.split_once('[')?;
    let (label, text) = rest.split_once("] ")?;
    let is_numeric = |word: &str| word.starts_with(|letter: char| letter.is_ascii_digit());
    let level = match label {
        "ERROR" => Level::ERROR,
        "Warning" => Level::WARN,
        "Note" | "System" => Level::INFO,
        _ => return None,
    };
    before.split_whitespace().all(is_numeric).then_some((level, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_label_of_a_message_makes_an_error() {
        let log = "2027-01-05T07:55:08.682883Z 8 [Warning] [MY-010055] [Server] user '[ERROR] x'\n\
                   2027-01-05T07:55:08.682883Z 0 [ERROR] [MY-000067] [Server] unknown variable 'x=1'.\n\
                   stack [ERROR] y\n\
                   [ERROR] Borealis: z\n";
        assert_eq!(
            forward(log.as_bytes()),
            ["[MY-000067] [Server] unknown variable 'x=1'.", "Borealis: z"]
        );
    }
}
