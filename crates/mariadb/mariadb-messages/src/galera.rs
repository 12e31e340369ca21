//! What the instance asks the library of a server that is one of several writers.
//!
//! A connection carries requests of one byte. The library closes it instead of answering a request that has failed.

/// In an instance's folder.
pub const SOCKET: &str = "sockets/galera";

/// Answered by 1 if the server is part of the majority and has caught up, and otherwise by 0.
pub const IS_READY: u8 = b'r';
/// Answered by one byte, once the volume has every commit that any writer had acknowledged.
pub const CATCH_UP: u8 = b'c';
/// Answered by a [`Position`], once the volume has exactly the commits and the DDL up to there. Nothing later is applied until
/// the connection is closed.
pub const HOLD: u8 = b'h';

/// The UUID of Galera's history, followed by a sequence number in little-endian order.
pub type Position = [u8; 24];

/// Galera's settings that cannot make the writers differ.
pub const FREE_SETTINGS: [&str; 5] = [
    "wsrep_sync_wait",
    "wsrep_causal_reads",
    "wsrep_slave_threads",
    "wsrep_retry_autocommit",
    "wsrep_log_conflicts",
];

/// Functions whose result depends on the server or the session that calls them.
const VOLATILE_FUNCTIONS: &str = "rand random_bytes uuid uuid_short sys_guid sysdate nextval lastval setval connection_id \
                                  user session_user system_user encrypt";

/// Whether no account may change this setting.
pub fn is_fixed_setting(name: &str) -> bool {
    let is_of_galera = name.starts_with("wsrep_") && !FREE_SETTINGS.contains(&name);
    is_of_galera || name.starts_with("replicate_") || name == "binlog_format"
}

/// Whether an `ALTER TABLE` adds a column that each writer would fill differently. Galera replicates only the statement's text.
pub fn may_differ_between_writers(statement: &str) -> bool {
    let (statement, mut depth) = (statement.to_ascii_lowercase(), 0);
    let tokens = tokens(&statement);
    let mut clauses = tokens.split(|token| {
        depth += i32::from(*token == "(") - i32::from(*token == ")");
        depth == 0 && *token == ","
    });
    clauses.any(|clause| {
        let mut added = &clause[clause.iter().position(|token| *token == "add").unwrap_or(clause.len())..];
        loop {
            added = match added {
                [] => return false,
                // The order of rows without a primary key differs between the writers.
                ["auto_increment" | "current_user" | "current_role" | "@", ..]
                | ["value", "for", ..]
                | [".", "nextval" | "currval", ..] => return true,
                ["add" | "column" | "exists" | "(" | ",", name, "serial", ..]
                    if !["column", "key", "index", "unique", "("].contains(name) =>
                {
                    return true;
                }
                // These are followed by a name and a list of columns.
                [
                    "references" | "key" | "index" | "unique" | "fulltext" | ".",
                    _,
                    "(",
                    rest @ ..,
                ] => rest,
                [name, "(", ..] if VOLATILE_FUNCTIONS.split(' ').any(|function| function == *name) => return true,
                [_, rest @ ..] => rest,
            };
        }
    })
}

/// The words, quoted texts and signs of a statement, without the comments that the server ignores.
fn tokens(mut rest: &str) -> Vec<&str> {
    let (mut tokens, is_in_word) = (Vec::new(), |letter: char| letter.is_alphanumeric() || letter == '_');
    while let Some(first) = rest.chars().next() {
        let end_of = |end: &str, from: usize| rest[from..].find(end).map(|at| from + at + end.len());
        let (length, is_kept) = match rest.as_bytes() {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'm', b'!', ..] => {
                (rest.find(|letter| !"/*m!0123456789".contains(letter)), false)
            }
            [b'/', b'*', ..] => (end_of("*/", 2), false),
            [b'#', ..] | [b'-', b'-', 0..=b' ', ..] => (end_of("\n", 1), false),
            [b'`', ..] => (end_of("`", 1), true),
            [quote @ (b'\'' | b'"'), text @ ..] => {
                let mut is_escaped = false;
                let end = text.iter().position(|byte| {
                    let is_end = !is_escaped && byte == quote;
                    is_escaped = !is_escaped && *byte == b'\\';
                    is_end
                });
                (end.map(|end| end + 2), true)
            }
            _ if is_in_word(first) => (rest.find(|letter| !is_in_word(letter)), true),
            _ => (Some(first.len_utf8()), !first.is_whitespace()),
        };
        let token;
        (token, rest) = rest.split_at(length.unwrap_or(rest.len()));
        tokens.extend(is_kept.then_some(token));
    }
    tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_column_with_a_volatile_default_may_differ() {
        for (change, differs) in [
            ("ADD a INT /* it's */ -- it's\n DEFAULT /*!50000 RAND() */", true),
            ("ADD a INT DEFAULT (@@server_id)", true),
            ("ADD id INT AUTO_INCREMENT PRIMARY KEY", true),
            ("ADD COLUMN id SERIAL", true),
            (
                "ADD COLUMN serial INT, ADD KEY user (serial), ADD FOREIGN KEY (u) REFERENCES user (id), AUTO_INCREMENT = 5",
                false,
            ),
            ("ADD é TEXT DEFAULT 'a@b", false),
            ("ADD id CHAR(36) DEFAULT UUID()", true),
            (
                "ADD a TEXT DEFAULT 'it\\'s', ADD b DECIMAL(4, 2) DEFAULT (ROUND(1, 2) * rand ())",
                true,
            ),
            (
                "ADD uuid UUID DEFAULT NULL COMMENT 'uuid()' AFTER user, ADD user INT",
                false,
            ),
            ("ADD at DATETIME DEFAULT NOW(), ALTER id SET DEFAULT UUID()", false),
        ] {
            assert_eq!(
                may_differ_between_writers(&format!("ALTER TABLE t {change}")),
                differs,
                "{change}"
            );
        }
    }
}
