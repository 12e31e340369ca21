//! The two steps in which an account's password is rotated. Each can be interrupted anywhere and repeated.
//!
//! The other passwords are in the account's own row, where `mariadb-library/src/rotated_passwords.rs` finds them. MariaDB's
//! `IDENTIFIED VIA a OR b` has no expiry, and asks the client once for each password, which many drivers do not support.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

pub use mariadb_messages::accounts::PREVIOUS_PASSWORDS_MAX;
use mariadb_messages::accounts::{CURRENT_HASH, OTHER_PASSWORDS, OtherPasswords, PasswordHash};

use super::account::{FLUSH, hash};
use compute_innodb::maintenance::{Session, literal};

/// One host's account of a user.
struct Account {
    /// In hexadecimal digits, because a host may contain a tab.
    host: String,
    current: PasswordHash,
    changed_at: u64,
    others: OtherPasswords,
}

/// Lets the user log in with this password as well.
pub fn stage(session: &Session, user: &str, password: &str) -> io::Result<()> {
    update(session, user, password, |account, new| {
        account.others.set_pending(Some(new))
    })
}

/// Makes this password the user's own. No earlier one works for longer than `grace`.
pub fn commit(session: &Session, user: &str, password: &str, grace: Duration) -> io::Result<()> {
    let now = UNIX_EPOCH.elapsed().map_err(io::Error::other)?.as_secs();
    // The clock is rounded down, which must not shorten a grace period.
    let end = if grace.is_zero() { 0 } else { now + 1 + grace.as_secs() };
    update(session, user, password, |account, new| {
        account.others.set_pending(None);
        if account.current != new {
            account.others.add_previous(account.current, end);
            (account.current, account.changed_at) = (new, now);
        }
    })?;
    session.run(&[FLUSH]).map(drop)
}

/// Changes each account of the user that has a password. `change` also gets the hash of the new one.
fn update(
    session: &Session,
    user: &str,
    password: &str,
    change: impl Fn(&mut Account, PasswordHash),
) -> io::Result<()> {
    let filter = format!(
        "user = {} AND JSON_VALUE(priv, '$.plugin') = 'mysql_native_password'",
        literal(user)
    );
    let rows = session.run(&[&format!(
        "SELECT HEX(host), {CURRENT_HASH}, IFNULL(JSON_VALUE(priv, '$.password_last_changed'), UNIX_TIMESTAMP()), {OTHER_PASSWORDS}, {}
         FROM mysql.global_priv WHERE {filter}",
        hash(password)
    )])?;
    let accounts = Vec::from_iter(rows.iter().filter_map(|row| parse(row)));
    if accounts.is_empty() {
        return Err(io::Error::other(format!(
            "{user} has no account with a password of mysql_native_password"
        )));
    }
    for (mut account, new) in accounts {
        let before = account.current;
        change(&mut account, new);
        let Account {
            host,
            current,
            changed_at,
            others,
        } = account;
        let row = format!("{filter} AND HEX(host) = {}", literal(&host));
        session.run(&[&format!(
            "UPDATE mysql.global_priv
             SET priv = JSON_SET(priv, '$.authentication_string', '{current}', '$.password_last_changed', {changed_at},
                                 '$.other_passwords_of', '{current}:{changed_at}', '$.other_passwords', '{others}')
             WHERE {row} AND {CURRENT_HASH} = '{before}'"
        )])?;
        if !session.holds(&format!(
            "EXISTS (SELECT 1 FROM mysql.global_priv WHERE {row} AND {CURRENT_HASH} = '{current}')"
        ))? {
            return Err(io::Error::other(format!(
                "the password of {user} was changed meanwhile"
            )));
        }
    }
    Ok(())
}

fn parse(row: &str) -> Option<(Account, PasswordHash)> {
    let [host, current, changed_at, others, new] = Vec::from_iter(row.split('\t')).try_into().ok()?;
    let account = Account {
        host: host.to_owned(),
        current: PasswordHash::parse(current)?,
        changed_at: changed_at.parse().ok()?,
        others: OtherPasswords::parse(others),
    };
    Some((account, PasswordHash::parse(new)?))
}
