//! The account in a cluster's URL, and master users.
//!
//! An account's row in `mysql.global_priv` is written directly. That is one atomic step, and no password policy can refuse it.

use std::io;

use super::session::{Session, literal, request};
use crate::config::ACCOUNT;

const FLUSH: &str = "FLUSH PRIVILEGES";

/// Changes only the password. Returns whether the account exists.
pub fn set_password(session: &Session, password: &str) -> io::Result<bool> {
    let (fields, filter) = (credentials(password), format!("WHERE user = '{ACCOUNT}'"));
    let update = format!("UPDATE mysql.global_priv SET priv = JSON_MERGE_PATCH(priv, JSON_OBJECT({fields})) {filter}");
    let hosts = session.run(&[&update, FLUSH, &format!("SELECT host FROM mysql.global_priv {filter}")])?;
    Ok(!hosts.is_empty())
}

/// Gives the account this password and every privilege, without any lock, expiry, TLS requirement or resource limit.
pub fn restore(session: &Session, password: &str) -> io::Result<()> {
    session.run(&[&replacement(ACCOUNT, password), FLUSH]).map(drop)
}

/// The same for another account. It also creates a database unless that exists.
pub fn set_master_user(session: &Session, user: &str, password: &str, database: Option<&str>) -> io::Result<()> {
    session.run(&[&replacement(user, password), FLUSH])?;
    if let Some(database) = database {
        session.run(&[&format!(
            "CREATE DATABASE IF NOT EXISTS `{}`",
            database.replace('`', "``")
        )])?;
    }
    Ok(())
}

/// A request that creates the account if it is missing, as it is after a dump of another server's `mysql` database was loaded.
pub(crate) fn creation_request(password: &str) -> String {
    request(&[&format!(
        "IF NOT EXISTS (SELECT 1 FROM mysql.global_priv WHERE user = '{ACCOUNT}') THEN {}; {FLUSH}; END IF",
        replacement(ACCOUNT, password)
    )])
}

/// MariaDB chooses the account with the most specific host, even an anonymous one. So each host that would take precedence for a
/// client on this machine gets the account, too.
fn replacement(user: &str, password: &str) -> String {
    let user = literal(user);
    format!(
        "REPLACE INTO mysql.global_priv (host, user, priv)
         SELECT host, {user}, JSON_OBJECT('access', ~0, 'password_lifetime', 0, {}) FROM (
             SELECT host FROM mysql.global_priv
             WHERE user IN ({user}, '') AND ('127.0.0.1' LIKE host OR 'localhost' LIKE host OR host LIKE '127.%')
             UNION SELECT '%') AS hosts",
        credentials(password)
    )
}

fn credentials(password: &str) -> String {
    format!(
        "'plugin', 'mysql_native_password', 'authentication_string', CONCAT('*', UPPER(SHA1(UNHEX(SHA1({}))))), \
         'password_last_changed', UNIX_TIMESTAMP()",
        literal(password)
    )
}
