//! What the instance process stores in the database `mysql` about accounts, and the library interprets.

use std::fmt;

/// The definer of MariaDB's own views, and of the built-in procedures.
pub const SYSTEM_ACCOUNT: &str = "mariadb.sys";

/// The bit of the privilege `SUPER` (privilege.h).
pub const SUPER: u64 = 1 << 15;
/// What a restricted master user lacks: `SHUTDOWN`, `FILE`, `SUPER`, `CREATE TABLESPACE`, `SET USER`, `FEDERATED ADMIN`, and the five
/// privileges from `READ_ONLY ADMIN` to `BINLOG REPLAY`.
pub const WITHHELD_PRIVILEGES: u64 = 1 << 7 | 1 << 9 | SUPER | 1 << 28 | 1 << 30 | 1 << 31 | 0b11111 << 33;
/// All privileges of MariaDB 10.11.
pub const PRIVILEGES_OF_10_11: u64 = (1 << 39) - 1;
/// The privilege that MariaDB 11.8 adds.
pub const SHOW_CREATE_ROUTINE: u64 = 1 << 39;

/// The previous passwords of one account that can be in their grace period.
pub const PREVIOUS_PASSWORDS_MAX: usize = 8;
/// In SQL over `mysql.global_priv`: the hash of an account's password.
pub const CURRENT_HASH: &str = "JSON_VALUE(priv, '$.authentication_string')";
/// The same for its [`OtherPasswords`]. They are empty once a statement has changed the password.
pub const OTHER_PASSWORDS: &str = "IF(JSON_VALUE(priv, '$.other_passwords_of') = \
    CONCAT_WS(':', JSON_VALUE(priv, '$.authentication_string'), JSON_VALUE(priv, '$.password_last_changed')), \
    JSON_VALUE(priv, '$.other_passwords'), '')";

/// A pending password does not expire.
const PENDING: u64 = u64::MAX;

/// A password as `mysql_native_password` stores it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PasswordHash(pub [u8; 20]);

/// An account's pending and previous passwords, newest first, each with the Unix time at which it expires.
#[derive(Default)]
pub struct OtherPasswords(Vec<(PasswordHash, u64)>);

impl PasswordHash {
    /// Reads an asterisk and 40 hexadecimal digits.
    pub fn parse(text: &str) -> Option<PasswordHash> {
        let mut hash = [0; 20];
        let digits = text.strip_prefix('*').filter(|digits| digits.len() == 2 * hash.len())?;
        for (index, byte) in hash.iter_mut().enumerate() {
            *byte = u8::from_str_radix(digits.get(2 * index..2 * index + 2)?, 16).ok()?;
        }
        Some(PasswordHash(hash))
    }
}

impl OtherPasswords {
    /// Reads what `Display` has written. A malformed entry is no password.
    pub fn parse(text: &str) -> OtherPasswords {
        let entries = text.split_whitespace().filter_map(|entry| {
            let (hash, end) = entry.split_once(':')?;
            Some((PasswordHash::parse(hash)?, end.parse().ok()?))
        });
        OtherPasswords(entries.take(PREVIOUS_PASSWORDS_MAX + 1).collect())
    }

    /// Replaces or removes the pending password.
    pub fn set_pending(&mut self, pending: Option<PasswordHash>) {
        self.0.retain(|(_, end)| *end != PENDING);
        self.0.splice(..0, pending.map(|hash| (hash, PENDING)));
    }

    /// Adds a previous password. It expires at `end`, and no older one expires later.
    pub fn add_previous(&mut self, previous: PasswordHash, end: u64) {
        self.0.iter_mut().for_each(|(_, own)| *own = end.min(*own));
        self.0.insert(0, (previous, end));
        self.0.truncate(PREVIOUS_PASSWORDS_MAX);
    }

    /// Whether this is one of them, even an expired one.
    pub fn contains(&self, hash: PasswordHash) -> bool {
        self.0.iter().any(|(own, _)| *own == hash)
    }

    /// Those that have not expired at this Unix time.
    pub fn valid_at(&self, now: u64) -> impl Iterator<Item = PasswordHash> {
        self.0.iter().filter(move |(_, end)| now < *end).map(|(hash, _)| *hash)
    }
}

impl fmt::Display for PasswordHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("*")?;
        self.0.iter().try_for_each(|byte| write!(formatter, "{byte:02X}"))
    }
}

impl fmt::Display for OtherPasswords {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0
            .iter()
            .try_for_each(|(hash, end)| write!(formatter, "{hash}:{end} "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn valid(passwords: &OtherPasswords, now: u64) -> Vec<u8> {
        OtherPasswords::parse(&passwords.to_string())
            .valid_at(now)
            .map(|hash| hash.0[0])
            .collect()
    }

    #[test]
    fn the_newest_passwords_are_kept_and_a_shorter_grace_period_applies_to_all() {
        let mut passwords = OtherPasswords::default();
        for number in 1..=10 {
            passwords.add_previous(PasswordHash([number; 20]), 100 + u64::from(number));
        }
        passwords.set_pending(Some(PasswordHash([255; 20])));
        assert_eq!(valid(&passwords, 0), [255, 10, 9, 8, 7, 6, 5, 4, 3]);
        assert_eq!(valid(&passwords, 109), [255, 10]);
        passwords.set_pending(None);
        passwords.add_previous(PasswordHash([11; 20]), 50);
        assert_eq!(valid(&passwords, 50), []);
    }

    #[test]
    fn a_malformed_entry_is_no_password() {
        let text = format!("NULL *:9 *a{}b:9 *{}:soon", "é".repeat(19), "0".repeat(40));
        assert_eq!(valid(&OtherPasswords::parse(&text), 0), []);
    }
}
