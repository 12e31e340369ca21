//! The procedures `mysql.rds_*`, as far as both servers have the same.
//!
//! Invariant: no procedure with its definer's privileges turns a text argument into SQL, or chooses the source of replication. A replica
//! applies whatever its source sends, with all privileges.

use std::hash::{DefaultHasher, Hash, Hasher};

use innodb_messages::accounts::RENAMED_ADMINISTRATOR;
use innodb_messages::maintenance::{MYSQL_USER, RETENTION_VIEW};

/// Aurora's limit, which is 90 days.
const RETENTION_HOURS_MAX: u32 = 2160;
const RETENTION: &str = "binlog retention hours";
/// The first parameters of the procedures that choose a source.
pub const SOURCE: &str = "host_name text, host_port int, user_name text, user_password text";

/// A stored procedure in the database `mysql`.
#[derive(Clone, Hash)]
pub struct Procedure {
    /// With its prefix.
    pub name: String,
    /// As in its definition.
    pub parameters: String,
    /// One compound statement, with a line for each statement within it.
    pub body: String,
    /// It runs with its caller's privileges.
    pub is_invoker: bool,
}

impl Procedure {
    /// One that runs with its definer's privileges. Its name gets the prefix.
    pub fn new(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
        Procedure {
            name: format!("rds_{name}"),
            parameters: parameters.to_owned(),
            body: format!("BEGIN\n  {};\nEND", statements.join(";\n  ")),
            is_invoker: false,
        }
    }

    /// The same for one that a reader refuses.
    pub fn on_writer(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
        let guard = refusal(
            "@@innodb_read_only",
            "This instance is a reader. Call the procedure on the writer.",
        );
        Procedure::new(name, parameters, &[&[guard.as_str()], statements].concat())
    }
}

/// The comment of each of these procedures, which changes with their definitions.
pub fn edition(procedures: &[Procedure]) -> String {
    let mut hasher = DefaultHasher::new();
    procedures.hash(&mut hasher);
    format!("Built into Borealis ({:016x})", hasher.finish())
}

/// A statement that raises an error under a condition.
pub fn refusal(condition: &str, message: &str) -> String {
    format!("IF {condition} THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{message}'; END IF")
}

/// Those that end sessions and keep the binlog. `execute` gives the statements that run the text of an expression.
pub fn common(execute: fn(&str) -> String) -> Vec<Procedure> {
    vec![
        kill("kill", "CONNECTION"),
        kill("kill_query", "QUERY"),
        set_configuration(execute),
        show_configuration(),
    ]
}

/// The condition that a retention period of the binlog was ever set, and an expression for its hours then, which may be null.
///
/// The period is stored as a view of a constant. Unlike a changed row, that statement succeeds on every replica, even outside of Borealis.
pub fn retention() -> [String; 2] {
    [
        format!(
            "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = 'mysql' AND table_name = '{RETENTION_VIEW}')"
        ),
        format!("(SELECT hours FROM mysql.{RETENTION_VIEW})"),
    ]
}

fn kill(name: &str, what: &str) -> Procedure {
    let is_protected = format!(
        "EXISTS (SELECT 1 FROM information_schema.processlist WHERE id = thread_id \
         AND user IN ('system user', 'event_scheduler', '{RENAMED_ADMINISTRATOR}', '{MYSQL_USER}'))"
    );
    let guard = refusal(
        &is_protected,
        "The threads of the server and of rdsadmin cannot be killed.",
    );
    Procedure::new(name, "thread_id bigint", &[&guard, &format!("KILL {what} thread_id")])
}

fn set_configuration(execute: fn(&str) -> String) -> Procedure {
    let statements: [&str; _] = [
        &refusal(
            &format!("NOT (name <=> '{RETENTION}')"),
            &format!("The only setting is ''{RETENTION}''."),
        ),
        &refusal(
            &format!("value NOT BETWEEN 1 AND {RETENTION_HOURS_MAX}"),
            &format!("The value must be NULL, or from 1 to {RETENTION_HOURS_MAX}."),
        ),
        &execute(&format!(
            "CONCAT('CREATE OR REPLACE SQL SECURITY INVOKER VIEW mysql.{RETENTION_VIEW} AS SELECT CAST(', \
             IFNULL(value, 'NULL'), ' AS SIGNED) AS hours')"
        )),
        "IF value IS NOT NULL THEN SET GLOBAL binlog_expire_logs_seconds = 3600 * value; END IF",
        "IF NOT @@log_bin THEN SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = 'The binlog is off until log_bin is set.'; END IF",
    ];
    Procedure::on_writer("set_configuration", "name text, value int", &statements)
}

fn show_configuration() -> Procedure {
    let [is_stored, hours] = retention();
    let statements: [&str; _] = [
        "DECLARE value int",
        &format!("IF {is_stored} THEN SET value = {hours}; END IF"),
        &format!("SELECT '{RETENTION}' AS name, value, 'The hours for which binlog files are kept' AS description"),
    ];
    Procedure::new("show_configuration", "", &statements)
}
