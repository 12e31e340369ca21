//! The account in a cluster's URL.
//!
//! Its row in `mysql.global_priv` is written directly. That is one atomic step, and no password policy can refuse it.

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
    session.run(&[&replacement(password), FLUSH]).map(drop)
}

/// A request that creates the account if it is missing, as it is after a dump of another server's `mysql` database was loaded.
pub(crate) fn creation_request(password: &str) -> String {
    request(&[&format!(
        "IF NOT EXISTS (SELECT 1 FROM mysql.global_priv WHERE user = '{ACCOUNT}') THEN {}; {FLUSH}; END IF",
        replacement(password)
    )])
}

/// MariaDB chooses the account with the most specific host, even an anonymous one. So each host that would take precedence for a
/// client on this machine gets the account, too.
fn replacement(password: &str) -> String {
    format!(
        "REPLACE INTO mysql.global_priv (host, user, priv)
         SELECT host, '{ACCOUNT}', JSON_OBJECT('access', ~0, 'password_lifetime', 0, {}) FROM (
             SELECT host FROM mysql.global_priv
             WHERE user IN ('{ACCOUNT}', '') AND ('127.0.0.1' LIKE host OR 'localhost' LIKE host OR host LIKE '127.%')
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
