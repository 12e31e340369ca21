//! The procedures `mysql.rds_*`. A start, a reload and a password reset restore those that are missing or outdated.

use std::io;

use compute_innodb::maintenance::Session;
use compute_innodb::maintenance::procedures::{Procedure, SOURCE, common, edition, refusal};
use innodb_messages::maintenance::MYSQL_USER;

/// With `SYSTEM_USER`, no restricted master user can change the definer or name it.
const DEFINER_PRIVILEGES: &str = "SELECT, INSERT, CREATE, DROP, ALTER, CREATE VIEW, RELOAD, PROCESS, EXECUTE, SYSTEM_USER, CONNECTION_ADMIN, \
    REPLICATION_SLAVE_ADMIN, SYSTEM_VARIABLES_ADMIN";

/// The statements that create all procedures and their definer. Each can be repeated.
pub(crate) fn statements() -> Vec<String> {
    let (procedures, definer) = (all(), format!("'{MYSQL_USER}'@'localhost'"));
    let comment = edition(&procedures);
    let mut statements = vec![
        format!("CREATE USER IF NOT EXISTS {definer} ACCOUNT LOCK"),
        format!("GRANT {DEFINER_PRIVILEGES} ON *.* TO {definer}"),
    ];
    for Procedure {
        name,
        parameters,
        body,
        is_invoker,
    } in procedures
    {
        let security = if is_invoker { "INVOKER" } else { "DEFINER" };
        statements.extend([
            format!("DROP PROCEDURE IF EXISTS mysql.{name}"),
            format!("CREATE DEFINER = {definer} PROCEDURE mysql.{name}({parameters}) SQL SECURITY {security} COMMENT '{comment}' {body}"),
        ]);
    }
    statements
}

/// A failure is only logged, because a damaged system table must not prevent a reload or a password reset.
pub(super) fn restore(session: &Session) {
    if let Err(error) = try_restore(session) {
        tracing::warn!(%error, "built_ins.restore: the procedures mysql.rds_* may be missing");
    }
}

fn try_restore(session: &Session) -> io::Result<()> {
    let procedures = all();
    // A reader gets the writer's.
    let is_complete = format!(
        "@@innodb_read_only OR (EXISTS (SELECT 1 FROM mysql.user WHERE user = '{MYSQL_USER}') AND \
         (SELECT COUNT(*) FROM information_schema.routines WHERE routine_schema = 'mysql' AND routine_comment = '{}') = {})",
        edition(&procedures),
        procedures.len()
    );
    if session.holds(&is_complete)? {
        Ok(())
    } else {
        session.run_all(&statements())
    }
}

/// Aurora MySQL 3 has `source` in the names where earlier versions have `master`.
fn all() -> Vec<Procedure> {
    let mut all = common(execute);
    all.extend([
        rotate("slow_log"),
        rotate("general_log"),
        Procedure::on_writer("start_replication", "", &["START REPLICA FOR CHANNEL ''"]),
        Procedure::on_writer("stop_replication", "", &["STOP REPLICA FOR CHANNEL ''"]),
        skip_error(),
    ]);
    for word in ["master", "source"] {
        let by_file =
            "'SOURCE_AUTO_POSITION = 0, SOURCE_LOG_FILE = ', QUOTE(log_file), ', SOURCE_LOG_POS = ', log_position";
        let by_gtid = "'SOURCE_AUTO_POSITION = 1, SOURCE_DELAY = ', delay";
        all.extend([
            set_source(
                &format!("set_external_{word}"),
                "log_file text, log_position bigint unsigned, ssl_encryption int",
                by_file,
            ),
            set_source(
                &format!("set_external_{word}_with_auto_position"),
                "ssl_encryption int, delay int",
                by_gtid,
            ),
            Procedure::on_writer(
                &format!("reset_external_{word}"),
                "",
                &["STOP REPLICA FOR CHANNEL ''", "RESET REPLICA ALL FOR CHANNEL ''"],
            ),
        ]);
    }
    all
}

/// MySQL prepares only from a user variable, which must not keep a password.
fn execute(text: &str) -> String {
    format!(
        "BEGIN DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN SET @rds_statement = NULL; RESIGNAL; END; SET @rds_statement = {text}; \
         PREPARE rds_statement FROM @rds_statement; SET @rds_statement = NULL; EXECUTE rds_statement; DEALLOCATE PREPARE rds_statement; END"
    )
}

/// The caller's temporary tables would take the place of those with the same names.
fn rotate(log: &str) -> Procedure {
    let (next, backup) = (format!("mysql.{log}_next"), format!("mysql.{log}_backup"));
    let statements = [
        format!("DROP TEMPORARY TABLE IF EXISTS mysql.{log}, {next}, {backup}"),
        format!("DROP TABLE IF EXISTS {next}, {backup}"),
        format!("CREATE TABLE {next} LIKE mysql.{log}"),
        format!("RENAME TABLE mysql.{log} TO {backup}, {next} TO mysql.{log}"),
    ];
    Procedure::on_writer(&format!("rotate_{log}"), "", &statements.each_ref().map(String::as_str))
}

fn skip_error() -> Procedure {
    let guard = refusal(
        "NOT EXISTS (SELECT 1 FROM performance_schema.replication_applier_status_by_worker \
         WHERE channel_name = '' AND last_error_number <> 0)",
        "Replication has not stopped with an error, so nothing was skipped.",
    );
    let statements = [
        &guard,
        "STOP REPLICA FOR CHANNEL ''",
        "SET GLOBAL sql_replica_skip_counter = 1",
        "START REPLICA FOR CHANNEL ''",
    ];
    Procedure::on_writer("skip_repl_error", "", &statements)
}

/// `position` is the last arguments of `CONCAT`.
fn set_source(name: &str, parameters: &str, position: &str) -> Procedure {
    let change = execute(&format!(
        "CONCAT('CHANGE REPLICATION SOURCE TO SOURCE_HOST = ', QUOTE(host_name), ', SOURCE_PORT = ', host_port, \
         ', SOURCE_USER = ', QUOTE(user_name), ', SOURCE_PASSWORD = ', QUOTE(user_password), ', GET_SOURCE_PUBLIC_KEY = 1', \
         ', SOURCE_SSL = ', ssl_encryption <> 0, ', ', {position}, ' FOR CHANNEL ', QUOTE(''))"
    ));
    Procedure {
        is_invoker: true,
        ..Procedure::on_writer(name, &format!("{SOURCE}, {parameters}"), &[&change])
    }
}
