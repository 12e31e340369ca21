//! The definitions of the procedures `mysql.rds_*`.
//!
//! Invariant: no procedure with its definer's privileges turns a text argument into SQL, or chooses the source of replication. A replica
//! applies whatever its source sends, with all privileges.

use mariadb_messages::accounts::RENAMED_ADMINISTRATOR;
use mariadb_messages::maintenance::RETENTION_VIEW;

use super::retention;

/// Aurora's limit, which is 90 days.
const RETENTION_HOURS_MAX: u32 = 2160;
const RETENTION: &str = "binlog retention hours";
const SOURCE: &str = "host_name text, host_port int, user_name text, user_password text";

/// A stored procedure in the database `mysql`.
#[derive(Clone, Hash)]
pub(super) struct Procedure {
    pub(super) name: String,
    pub(super) parameters: String,
    pub(super) body: String,
    /// It runs with its caller's privileges.
    pub(super) is_invoker: bool,
}

impl Procedure {
    fn new(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
        Procedure {
            name: format!("rds_{name}"),
            parameters: parameters.to_owned(),
            body: format!("BEGIN\n  {};\nEND", statements.join(";\n  ")),
            is_invoker: false,
        }
    }

    fn on_writer(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
        let guard = refusal(
            "@@innodb_read_only",
            "This instance is a reader. Call the procedure on the writer.",
        );
        Procedure::new(name, parameters, &[&[guard.as_str()], statements].concat())
    }

    /// The caller's session must not direct it to a named connection, which the administrator has made.
    fn of_replication(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
        let guard = refusal(
            "LENGTH(@@default_master_connection)",
            "default_master_connection must be empty.",
        );
        Procedure::on_writer(name, parameters, &[&[guard.as_str()], statements].concat())
    }
}

/// All procedures. Aurora MySQL 3 has `source` in the names where earlier versions have `master`.
pub(super) fn all() -> Vec<Procedure> {
    let mut all = vec![
        kill("kill", "CONNECTION"),
        kill("kill_query", "QUERY"),
        set_configuration(),
        show_configuration(),
        rotate("slow_log"),
        rotate("general_log"),
        Procedure::of_replication("start_replication", "", &["START SLAVE"]),
        Procedure::of_replication("stop_replication", "", &["STOP SLAVE"]),
        skip_error(),
        set_source(
            "set_external_master_gtid",
            "gtid text",
            "'MASTER_USE_GTID = slave_pos'",
            &["SET GLOBAL gtid_slave_pos = gtid"],
        ),
    ];
    for word in ["master", "source"] {
        all.extend([
            set_source(
                &format!("set_external_{word}"),
                "log_file text, log_position bigint unsigned",
                "'MASTER_USE_GTID = no, MASTER_LOG_FILE = ', QUOTE(log_file), ', MASTER_LOG_POS = ', log_position",
                &[],
            ),
            Procedure::of_replication(
                &format!("reset_external_{word}"),
                "",
                &["STOP SLAVE", "RESET SLAVE ALL"],
            ),
        ]);
    }
    all
}

fn refusal(condition: &str, message: &str) -> String {
    format!("IF {condition} THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{message}'; END IF")
}

fn kill(name: &str, what: &str) -> Procedure {
    let is_protected = format!(
        "EXISTS (SELECT 1 FROM information_schema.processlist WHERE id = thread_id \
         AND user IN ('system user', 'event_scheduler', '{RENAMED_ADMINISTRATOR}'))"
    );
    let guard = refusal(
        &is_protected,
        "The threads of the server and of rdsadmin cannot be killed.",
    );
    Procedure::new(name, "thread_id bigint", &[&guard, &format!("KILL {what} thread_id")])
}

fn set_configuration() -> Procedure {
    let statements: [&str; _] = [
        &refusal(
            &format!("NOT (name <=> '{RETENTION}')"),
            &format!("The only setting is ''{RETENTION}''."),
        ),
        &refusal(
            &format!("value NOT BETWEEN 1 AND {RETENTION_HOURS_MAX}"),
            &format!("The value must be NULL, or from 1 to {RETENTION_HOURS_MAX}."),
        ),
        &format!(
            "EXECUTE IMMEDIATE CONCAT('CREATE OR REPLACE SQL SECURITY INVOKER VIEW mysql.{RETENTION_VIEW} AS SELECT CAST(', \
             IFNULL(value, 'NULL'), ' AS SIGNED) AS hours')"
        ),
        "IF value IS NOT NULL THEN SET GLOBAL binlog_expire_logs_seconds = 3600 * value; END IF",
        "IF NOT @@log_bin THEN SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = 'The binlog is off until log_bin is set.'; END IF",
    ];
    Procedure::on_writer("set_configuration", "name text, value int", &statements)
}

fn show_configuration() -> Procedure {
    let statements: [&str; _] = [
        "DECLARE value int",
        &retention::if_stored(|hours| format!("SET value = {hours}")),
        &format!("SELECT '{RETENTION}' AS name, value, 'The hours for which binlog files are kept' AS description"),
    ];
    Procedure::new("show_configuration", "", &statements)
}

/// The caller's temporary tables would take the place of those with the same names. One with the log's own name makes the last step fail.
fn rotate(log: &str) -> Procedure {
    let (next, backup) = (format!("{log}_next"), format!("{log}_backup"));
    let statements = [
        format!("DROP TEMPORARY TABLE IF EXISTS {next}, {backup}"),
        format!("CREATE OR REPLACE TABLE {next} LIKE {log}"),
        format!("DROP TABLE IF EXISTS {backup}"),
        format!("RENAME TABLE {log} TO {backup}, {next} TO {log}"),
    ];
    let statements = statements.map(|statement| format!("SET STATEMENT sql_notes = 0 FOR {statement}"));
    Procedure::on_writer(&format!("rotate_{log}"), "", &statements.each_ref().map(String::as_str))
}

/// A procedure cannot read `SHOW SLAVE STATUS`. An error stops the applying thread, and leaves the receiving one running.
fn skip_error() -> Procedure {
    let guard = refusal(
        "NOT ((SELECT GROUP_CONCAT(command) FROM information_schema.processlist \
         WHERE command IN ('Slave_IO', 'Slave_SQL')) <=> 'Slave_IO')",
        "Replication has not stopped with an error, so nothing was skipped.",
    );
    let statements = [
        &guard,
        "STOP SLAVE",
        "SET GLOBAL sql_slave_skip_counter = 1",
        "START SLAVE",
    ];
    Procedure::of_replication("skip_repl_error", "", &statements)
}

/// `position` is the last arguments of `CONCAT`.
fn set_source(name: &str, parameters: &str, position: &str, preparation: &[&str]) -> Procedure {
    let change = format!(
        "EXECUTE IMMEDIATE CONCAT('CHANGE MASTER TO MASTER_HOST = ', QUOTE(host_name), ', MASTER_PORT = ', host_port, \
         ', MASTER_USER = ', QUOTE(user_name), ', MASTER_PASSWORD = ', QUOTE(user_password), \
         ', MASTER_SSL = ', ssl_encryption <> 0, ', ', {position})"
    );
    let parameters = format!("{SOURCE}, {parameters}, ssl_encryption int");
    Procedure {
        is_invoker: true,
        ..Procedure::of_replication(name, &parameters, &[preparation, &[change.as_str()]].concat())
    }
}
