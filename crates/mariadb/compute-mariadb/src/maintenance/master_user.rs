//! Master users, which have either all privileges or those of Aurora's master user.
//!
//! `mariadb-library/src/restrictions.rs` keeps the latter from gaining more.

use std::io;

use compute_innodb::maintenance::{Session, administrator, is_reserved, literal};
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};
use mariadb_messages::accounts::{PRIVILEGES_OF_10_11, SHOW_CREATE_ROUTINE, SUPER, WITHHELD_PRIVILEGES};
use mariadb_programs::Major;

use super::account::{ALL_PRIVILEGES, FLUSH, replacement};
use super::built_ins::VERSION_ID;

/// Whether the cluster has a restricted master user, and this user lacks `SUPER`.
pub fn is_restricted(session: &Session, user: &str) -> io::Result<bool> {
    session.holds(&format!(
        "({} OR {}) AND NOT EXISTS (SELECT 1 FROM mysql.global_priv
                                    WHERE user = {} AND CAST(JSON_VALUE(priv, '$.access') AS UNSIGNED) & {SUPER})",
        is_reserved(ADMINISTRATOR),
        is_reserved(RENAMED_ADMINISTRATOR),
        literal(user)
    ))
}

/// Creates or updates an account with all privileges.
pub fn set_superuser(session: &Session, user: &str, password: &str) -> io::Result<()> {
    session
        .run(&[&replacement(&literal(user), ALL_PRIVILEGES, password), FLUSH])
        .map(drop)
}

/// Creates or updates an account with Aurora's privileges. If the administrator has its name, the administrator is renamed.
pub fn set_restricted(session: &Session, major: Major, user: &str, password: &str) -> io::Result<()> {
    let mut administrator = administrator(session)?;
    if user == administrator {
        copy_administrator(session)?;
        administrator = RENAMED_ADMINISTRATOR;
    }
    let reservation = format!(
        "CREATE TABLE IF NOT EXISTS mysql.{RESERVATION_PREFIX}{administrator} (unused int PRIMARY KEY) ENGINE = Aria
         COMMENT 'While this table exists, Borealis restricts accounts without SUPER'"
    );
    let (access, version) = restricted_privileges(major);
    let privileges = format!("'access', {access}, 'version_id', {version}");
    session
        .run(&[&reservation, &replacement(&literal(user), &privileges, password), FLUSH])
        .map(drop)
}

/// The statement that gives the restricted master users of MariaDB 10.11 the privileges that they have in this series.
pub(crate) fn upgrade_statement(major: Major) -> String {
    let ((old, _), (access, version)) = (restricted_privileges(Major::V10_11), restricted_privileges(major));
    format!(
        "UPDATE mysql.global_priv SET priv = JSON_SET(priv, '$.access', {access}, '$.version_id', {version}) \
         WHERE JSON_VALUE(priv, '$.access') = '{old}'"
    )
}

/// The bits of Aurora's privileges, and the version of MariaDB that defines them.
fn restricted_privileges(major: Major) -> (u64, u32) {
    let common = PRIVILEGES_OF_10_11 & !WITHHELD_PRIVILEGES;
    match major {
        Major::V10_11 => (common, VERSION_ID),
        Major::V11_8 => (common | SHOW_CREATE_ROUTINE, 110_800),
    }
}

fn copy_administrator(session: &Session) -> io::Result<()> {
    let copies =
        format!("SELECT host, '{RENAMED_ADMINISTRATOR}', priv FROM mysql.global_priv WHERE user = '{ADMINISTRATOR}'");
    let existing = format!("SELECT host, user, priv FROM mysql.global_priv WHERE user = '{RENAMED_ADMINISTRATOR}'");
    if !session.run(&[&format!("{existing} EXCEPT {copies}")])?.is_empty() {
        return Err(io::Error::other(format!(
            "an account named {RENAMED_ADMINISTRATOR} exists already\nhint:  rename it, and try again"
        )));
    }
    session
        .run(&[&format!("REPLACE INTO mysql.global_priv (host, user, priv) {copies}")])
        .map(drop)
}
