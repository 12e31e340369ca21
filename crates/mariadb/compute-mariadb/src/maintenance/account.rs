//! The administrator's account, which a cluster's URL names.
//!
//! An account's row in `mysql.global_priv` is written directly. That is one atomic step, and no password policy can refuse it.

use std::io;

use compute_innodb::maintenance::{Session, administrator, literal, request};

use super::built_ins;
use crate::config::find_administrator;

pub(super) const FLUSH: &str = "FLUSH PRIVILEGES";
pub(super) const ALL_PRIVILEGES: &str = "'access', ~0";

/// Changes only the password. Returns whether the account exists.
pub fn set_password(session: &Session, password: &str) -> io::Result<bool> {
    let (fields, filter) = (
        credentials(password),
        format!("WHERE user = '{}'", administrator(session)?),
    );
    let update = format!("UPDATE mysql.global_priv SET priv = JSON_MERGE_PATCH(priv, JSON_OBJECT({fields})) {filter}");
    let hosts = session.run(&[&update, FLUSH, &format!("SELECT host FROM mysql.global_priv {filter}")])?;
    Ok(!hosts.is_empty())
}

/// Gives the account this password and every privilege, without any lock, expiry, TLS requirement or resource limit.
pub fn restore(session: &Session, password: &str) -> io::Result<()> {
    let user = literal(administrator(session)?);
    session.run(&[&replacement(&user, ALL_PRIVILEGES, password), FLUSH])?;
    built_ins::restore(session);
    Ok(())
}

/// A request that creates the account if it is missing, as it is after a dump of another server's `mysql` database was loaded.
/// It restores the built-in objects, too.
pub(crate) fn creation_request(password: &str) -> String {
    let creation = format!(
        "IF NOT EXISTS (SELECT 1 FROM mysql.global_priv WHERE user = @administrator) THEN {}; {FLUSH}; END IF",
        replacement("@administrator", ALL_PRIVILEGES, password)
    );
    let statements = [vec![find_administrator(), creation], built_ins::statements()].concat();
    request(&Vec::from_iter(statements.iter().map(String::as_str)))
}

/// MariaDB chooses the account with the most specific host, even an anonymous one. So each host that would take precedence for a
/// client on this machine gets the account, too. `user` and `privileges` are SQL.
pub(super) fn replacement(user: &str, privileges: &str, password: &str) -> String {
    format!(
        "REPLACE INTO mysql.global_priv (host, user, priv)
         SELECT host, {user}, JSON_OBJECT({privileges}, 'password_lifetime', 0, {}) FROM (
             SELECT host FROM mysql.global_priv
             WHERE user IN ({user}, '') AND ('127.0.0.1' LIKE host OR 'localhost' LIKE host OR host LIKE '127.%')
             UNION SELECT '%') AS hosts",
        credentials(password)
    )
}

/// An expression for the hash of a password.
pub(crate) fn hash(password: &str) -> String {
    format!("CONCAT('*', UPPER(SHA1(UNHEX(SHA1({})))))", literal(password))
}

fn credentials(password: &str) -> String {
    format!(
        "'plugin', 'mysql_native_password', 'authentication_string', {}, 'password_last_changed', UNIX_TIMESTAMP()",
        hash(password)
    )
}
