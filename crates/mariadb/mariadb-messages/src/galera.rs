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
const VOLATILE_FUNCTIONS: &str = "rand random_bytes uuid uuid_short sys_guid sysdate nextval next lastval previous connection_id \
                                  user current_user session_user system_user current_role encrypt";

/// Whether no account may change this setting.
pub fn is_fixed_setting(name: &str) -> bool {
    let is_of_galera = name.starts_with("wsrep_") && !FREE_SETTINGS.contains(&name);
    is_of_galera || name.starts_with("replicate_") || name == "binlog_format"
}

/// Whether an `ALTER TABLE` adds a column whose default each writer would compute differently. Galera replicates only its text.
pub fn may_differ_between_writers(statement: &str) -> bool {
    let (mut quote, mut is_escaped, mut depth, mut plain) = (None, false, 0, String::new());
    for letter in statement.to_ascii_lowercase().chars() {
        match (quote, letter) {
            (Some(_), _) if std::mem::take(&mut is_escaped) => {}
            (Some('\'' | '"'), '\\') => is_escaped = true,
            (Some(open), _) => quote = quote.filter(|_| letter != open),
            (None, ',') if depth == 0 => plain.push(','),
            (None, _) if letter.is_alphanumeric() || letter == '_' => plain.push(letter),
            (None, _) => {
                quote = Some(letter).filter(|letter| "'\"`".contains(*letter));
                depth += i32::from(letter == '(') - i32::from(letter == ')');
                plain.push(' ');
            }
        }
    }
    plain.split(',').any(|clause| {
        let words = clause
            .split(' ')
            .skip_while(|word| *word != "add")
            .skip_while(|word| *word != "default");
        let mut default = words.take_while(|word| !["after", "references"].contains(word));
        default.any(|word| VOLATILE_FUNCTIONS.split(' ').any(|function| function == word))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_column_with_a_volatile_default_may_differ() {
        for (change, differs) in [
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
