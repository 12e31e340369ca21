//! The administrator's account, and master users, which have either all privileges or those of Aurora's master user.
//!
//! The latter cannot gain more: partial revokes protect the system databases, and the library protects the accounts with more privileges.
//!
//! Invariant: every function can be interrupted anywhere and repeated, and a restricted user cannot log in before it is restricted.

use std::io;

use compute_innodb::maintenance::{Session, administrator, is_reserved};
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR, RESERVATION_PREFIX};

use super::procedures;
use crate::accounts::{account, literal, login, superuser};

const RESTRICTED_PRIVILEGES: &str = "SELECT, INSERT, UPDATE, DELETE, CREATE, DROP, RELOAD, PROCESS, REFERENCES, INDEX, ALTER, \
    SHOW DATABASES, CREATE TEMPORARY TABLES, LOCK TABLES, EXECUTE, REPLICATION SLAVE, REPLICATION CLIENT, CREATE VIEW, SHOW VIEW, \
    CREATE ROUTINE, ALTER ROUTINE, CREATE USER, EVENT, TRIGGER, CREATE ROLE, DROP ROLE, APPLICATION_PASSWORD_ADMIN, CONNECTION_ADMIN, \
    FLUSH_OPTIMIZER_COSTS, FLUSH_PRIVILEGES, FLUSH_STATUS, FLUSH_TABLES, FLUSH_USER_RESOURCES, ROLE_ADMIN, SET_ANY_DEFINER, SHOW_ROUTINE, \
    XA_RECOVER_ADMIN";
/// Those of them that it lacks in the system databases.
const WRITES: &str = "INSERT, UPDATE, DELETE, CREATE, DROP, REFERENCES, INDEX, ALTER, CREATE TEMPORARY TABLES, CREATE VIEW, \
    CREATE ROUTINE, ALTER ROUTINE, EVENT, TRIGGER";

fn exists(user: &str) -> String {
    format!(
        "EXISTS (SELECT 1 FROM mysql.user WHERE user = {} AND host = '%')",
        literal(user)
    )
}

/// Changes only the administrator's password. Returns whether the account exists.
pub fn set_password(session: &Session, password: &str) -> io::Result<bool> {
    let user = administrator(session)?;
    let changes = [
        "DISCARD OLD PASSWORD".to_owned(),
        format!("IDENTIFIED BY {}", literal(password)),
    ];
    session.run_all(&changes.map(|change| format!("ALTER USER IF EXISTS {} {change}", account(user))))?;
    session.holds(&exists(user))
}

/// Gives the administrator this password and every privilege, without any lock, expiry, TLS requirement or resource limit.
pub fn restore(session: &Session, password: &str) -> io::Result<()> {
    set_superuser(session, administrator(session)?, password)?;
    procedures::restore(session);
    Ok(())
}

/// Creates or updates an account with all privileges.
pub fn set_superuser(session: &Session, user: &str, password: &str) -> io::Result<()> {
    session.run_all(&superuser(user, password))
}

/// Whether the cluster has a restricted master user, and this user lacks `SYSTEM_USER`.
pub fn is_restricted(session: &Session, user: &str) -> io::Result<bool> {
    session.holds(&format!(
        "({} OR {}) AND NOT EXISTS (SELECT 1 FROM mysql.global_grants WHERE user = {} AND priv = 'SYSTEM_USER')",
        is_reserved(ADMINISTRATOR),
        is_reserved(RENAMED_ADMINISTRATOR),
        literal(user)
    ))
}

/// Creates or updates an account with Aurora's privileges. If the administrator has its name, the administrator is renamed.
pub fn set_restricted(session: &Session, user: &str, password: &str) -> io::Result<()> {
    let mut name = administrator(session)?;
    if user == name {
        if session.holds(&exists(RENAMED_ADMINISTRATOR))? {
            return Err(io::Error::other(format!(
                "an account named {RENAMED_ADMINISTRATOR} exists already\nhint:  rename it, and try again"
            )));
        }
        name = RENAMED_ADMINISTRATOR;
    }
    session.run_all(&[format!(
        "CREATE TABLE IF NOT EXISTS mysql.{RESERVATION_PREFIX}{name} (unused int PRIMARY KEY) ENGINE = InnoDB \
         COMMENT 'This table names the administrator of a cluster with a restricted master user'"
    )])?;
    if name == RENAMED_ADMINISTRATOR && !session.holds(&exists(name))? && session.holds(&exists(ADMINISTRATOR))? {
        session.run_all(&[format!("RENAME USER {} TO {}", account(ADMINISTRATOR), account(name))])?;
    }
    // The last statement of the restriction is this partial revoke.
    let is_complete = format!(
        "EXISTS (SELECT 1 FROM mysql.user WHERE user = {} AND host = '%' AND \
         JSON_CONTAINS(user_attributes, '{{\"Database\": \"mysql\"}}', '$.Restrictions'))",
        literal(user)
    );
    if !session.holds(&is_complete)? || !is_restricted(session, user)? {
        session.run_all(&restriction(&account(user)))?;
    }
    session.run_all(&login(user, password))
}

/// Each later start turns `partial_revokes` on by itself.
fn restriction(account: &str) -> [String; 7] {
    [
        format!("CREATE USER IF NOT EXISTS {account} ACCOUNT LOCK"),
        format!("ALTER USER {account} ACCOUNT LOCK"),
        "SET GLOBAL partial_revokes = ON".to_owned(),
        format!("REVOKE ALL, GRANT OPTION FROM {account}"),
        format!("GRANT {RESTRICTED_PRIVILEGES} ON *.* TO {account} WITH GRANT OPTION"),
        format!("REVOKE {WRITES} ON sys.* FROM {account}"),
        format!("REVOKE {WRITES} ON mysql.* FROM {account}"),
    ]
}
