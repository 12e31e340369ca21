//! What Borealis keeps in the database `mysql` of every server. A start, a reload and a password reset restore what is missing.
//!
//! Invariant: the statements write rows directly, and only if they are missing or outdated.

use compute_innodb::maintenance::procedures::{Procedure, edition};
use compute_innodb::maintenance::{Session, literal};
use mariadb_messages::accounts::{SUPER, SYSTEM_ACCOUNT};

use super::{procedures, retention};

/// Without a version, MariaDB reads the bits of the privileges as those of 10.4.
pub(super) const VERSION_ID: u32 = 101_100;
/// No client has this address. The definer's user name is reserved for all hosts, so a master user cannot have prepared objects of it.
const DEFINER_HOST: &str = "0.0.0.0";
/// `SELECT`, `INSERT`; `CREATE`, `DROP`, `RELOAD`; `PROCESS`; `ALTER`; `EXECUTE`; `CREATE VIEW`; and `CONNECTION ADMIN`,
/// `REPLICATION SLAVE ADMIN` and `BINLOG ADMIN`. With a restricted master user, only `SUPER` may change the database `mysql`.
const DEFINER_PRIVILEGES: u64 = 0b11 | 0b111 << 4 | 1 << 8 | 1 << 13 | 1 << 18 | 1 << 21 | 0b10101 << 32 | SUPER;

pub(super) fn statements() -> Vec<String> {
    vec![
        definer(),
        routines(&procedures::all()),
        retention::application("@@binlog_expire_logs_seconds"),
    ]
}

/// Runs them. A failure is only logged, because a damaged system table must not prevent a reload or a password reset.
pub(super) fn restore(session: &Session) {
    // A reader gets the writer's rows.
    let on_writer = format!("IF NOT @@innodb_read_only THEN {}; END IF", statements().join("; "));
    if let Err(error) = session.run(&[&on_writer]) {
        tracing::warn!(%error, "built_ins.restore: the procedures mysql.rds_* may be missing");
    }
}

/// The privileges are flushed only if the server lacks the account, because that also activates the accounts of a loaded dump.
fn definer() -> String {
    format!(
        "IF NOT EXISTS (SELECT 1 FROM mysql.global_priv WHERE host = '{DEFINER_HOST}' AND user = '{SYSTEM_ACCOUNT}') THEN
             INSERT INTO mysql.global_priv (host, user, priv) VALUES ('{DEFINER_HOST}', '{SYSTEM_ACCOUNT}', JSON_OBJECT(
                 'access', {DEFINER_PRIVILEGES}, 'version_id', {VERSION_ID}, 'account_locked', TRUE,
                 'plugin', 'mysql_native_password', 'authentication_string', 'invalid'));
             IF NOT @@skip_grant_tables AND NOT EXISTS (
                 SELECT 1 FROM information_schema.user_privileges WHERE grantee = '''{SYSTEM_ACCOUNT}''@''{DEFINER_HOST}''')
             THEN FLUSH PRIVILEGES; END IF;
         END IF"
    )
}

fn routines(procedures: &[Procedure]) -> String {
    let comment = edition(procedures);
    let rows = Vec::from_iter(procedures.iter().map(|procedure| {
        let (name, body) = (&procedure.name, literal(&procedure.body));
        format!(
            "('mysql', '{name}', '{name}', 'PROCEDURE', '{}', '{}', '', {body}, {body}, '{SYSTEM_ACCOUNT}@{DEFINER_HOST}', NOW(), \
              'STRICT_ALL_TABLES', '{comment}', 'utf8mb4', 'utf8mb4_general_ci', 'utf8mb4_general_ci')",
            if procedure.is_invoker { "INVOKER" } else { "DEFINER" },
            procedure.parameters
        )
    }));
    format!(
        "IF (SELECT COUNT(*) FROM mysql.proc WHERE db = 'mysql' AND comment = '{comment}') <> {} THEN
             REPLACE INTO mysql.proc (db, name, specific_name, type, security_type, param_list, `returns`, body, body_utf8, definer,
                 modified, sql_mode, comment, character_set_client, collation_connection, db_collation) VALUES {};
         END IF",
        rows.len(),
        rows.join(", ")
    )
}
