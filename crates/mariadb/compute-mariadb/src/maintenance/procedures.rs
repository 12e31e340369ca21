//! The definitions of the procedures `mysql.rds_*` that are MariaDB's own.

use compute_innodb::maintenance::procedures::{Procedure, SOURCE, common, refusal};

/// The caller's session must not direct it to a named connection, which the administrator has made.
fn of_replication(name: &str, parameters: &str, statements: &[&str]) -> Procedure {
    let guard = refusal(
        "LENGTH(@@default_master_connection)",
        "default_master_connection must be empty.",
    );
    Procedure::on_writer(name, parameters, &[&[guard.as_str()], statements].concat())
}

/// All procedures. Aurora MySQL 3 has `source` in the names where earlier versions have `master`.
pub(super) fn all() -> Vec<Procedure> {
    let mut all = common(|text| format!("EXECUTE IMMEDIATE {text}"));
    all.extend([
        rotate("slow_log"),
        rotate("general_log"),
        of_replication("start_replication", "", &["START SLAVE"]),
        of_replication("stop_replication", "", &["STOP SLAVE"]),
        skip_error(),
        set_source(
            "set_external_master_gtid",
            "gtid text",
            "'MASTER_USE_GTID = slave_pos'",
            &["SET GLOBAL gtid_slave_pos = gtid"],
        ),
    ]);
    for word in ["master", "source"] {
        all.extend([
            set_source(
                &format!("set_external_{word}"),
                "log_file text, log_position bigint unsigned",
                "'MASTER_USE_GTID = no, MASTER_LOG_FILE = ', QUOTE(log_file), ', MASTER_LOG_POS = ', log_position",
                &[],
            ),
            of_replication(
                &format!("reset_external_{word}"),
                "",
                &["STOP SLAVE", "RESET SLAVE ALL"],
            ),
        ]);
    }
    all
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
    of_replication("skip_repl_error", "", &statements)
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
        ..of_replication(name, &parameters, &[preparation, &[change.as_str()]].concat())
    }
}
