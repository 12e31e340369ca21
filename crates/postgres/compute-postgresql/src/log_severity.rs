//! The severity of the lines in PostgreSQL's log.
//!
//! A message begins with `log_line_prefix`, its severity, a colon and two spaces. Its detail, hint, context and statement follow on
//! lines of the same form, and each continuation of a multi-line text begins with a tab. All of these get the level of the message.
//!
//! Source: elog.c (`send_message_to_server_log`, `error_severity`) of PostgreSQL 15.

use tracing::Level;

/// The labels that begin a message. `DEBUG` appears only if the user has asked for it, so it must pass the default log filter.
const SEVERITIES: [(&str, Level); 8] = [
    ("PANIC", Level::ERROR),
    ("FATAL", Level::ERROR),
    ("ERROR", Level::ERROR),
    ("WARNING", Level::WARN),
    ("LOG", Level::INFO),
    ("NOTICE", Level::INFO),
    ("INFO", Level::INFO),
    ("DEBUG", Level::INFO),
];
/// The labels of the lines that belong to the preceding message.
const SUPPLEMENTS: [&str; 7] = [
    "DETAIL",
    "HINT",
    "QUERY",
    "CONTEXT",
    "LOCATION",
    "BACKTRACE",
    "STATEMENT",
];
/// Every clean stop and start causes these, and a cluster that pauses has many of those.
const ROUTINE: [&str; 4] = [
    "the database system is starting up",
    "terminating autovacuum process due to administrator command",
    "terminating connection due to administrator command",
    "terminating walreceiver process due to administrator command",
];
/// The form of `%t` and `%m` in `log_line_prefix`, up to the seconds. Each zero stands for a digit.
const TIMESTAMP_FORM: &[u8] = b"0000-00-00 00:00:00";

/// The level of a line that is no continuation. `previous` is the level of the line before it.
///
/// The first label counts, because clients decide what the rest of the line contains. A line without a known label, such as the output
/// of a child program or a message in another language, is informational.
pub(crate) fn level_of(line: &str, previous: Level) -> Level {
    let mut heads = line.match_indices(":  ").map(|(at, _)| &line[..at]);
    let level = heads.find_map(|head| {
        if head.ends_with("FATAL") && ROUTINE.contains(&&line[head.len() + ":  ".len()..]) {
            return Some(Level::INFO);
        }
        let severity = SEVERITIES.iter().find(|(label, _)| head.ends_with(label));
        let is_supplement = SUPPLEMENTS.iter().any(|label| head.ends_with(label));
        severity.map(|(_, level)| *level).or(is_supplement.then_some(previous))
    });
    level.unwrap_or(Level::INFO)
}

/// Removes a leading timestamp with its time zone, because every line of our log has its own.
pub(crate) fn without_timestamp(line: &str) -> &str {
    let fits = |(byte, form): (&u8, &u8)| byte == form || (*form == b'0' && byte.is_ascii_digit());
    let Some((_, rest)) = line
        .split_at_checked(TIMESTAMP_FORM.len())
        .filter(|(time, _)| time.as_bytes().iter().zip(TIMESTAMP_FORM).all(fits))
    else {
        return line;
    };
    let after_fraction = rest.trim_start_matches(|letter: char| letter == '.' || letter.is_ascii_digit());
    match after_fraction.strip_prefix(' ') {
        Some(zone) => zone
            .trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '+' | '-'))
            .trim_start_matches([' ', ':']),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_label_decides_the_level() {
        for (line, level) in [
            ("[7] PANIC:  could not write", Level::ERROR),
            ("[7] bob@shop FATAL:  role does not exist", Level::ERROR),
            ("10.0.0.1(5000):bob@shop:[7]:ERROR:  division by zero", Level::ERROR),
            ("[7] LOG:  statement: SELECT 'PANIC:  no'", Level::INFO),
            ("[7] STATEMENT:  SELECT 'PANIC:  no'", Level::WARN),
            ("[7] FATAL:  the database system is starting up", Level::INFO),
            ("cp: cannot stat", Level::INFO),
        ] {
            assert_eq!(level_of(line, Level::WARN), level, "{line}");
        }
    }

    #[test]
    fn only_a_leading_timestamp_is_removed() {
        for (line, shown) in [
            ("2026-12-20 10:07:13.707 GMT [2] LOG:  ready", "[2] LOG:  ready"),
            ("2026-12-20 10:07:13 +0530:bob:[2]:LOG:  ready", "bob:[2]:LOG:  ready"),
            ("LOG:  at 2026-12-20 10:07:13 GMT", "LOG:  at 2026-12-20 10:07:13 GMT"),
            ("2026-12-20 10:07:1\u{e9} GMT", "2026-12-20 10:07:1\u{e9} GMT"),
            ("2026-12-20", "2026-12-20"),
        ] {
            assert_eq!(without_timestamp(line), shown);
        }
    }
}
