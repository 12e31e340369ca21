//! Follows the variables that a dump sets, and removes the assignments that must not reach a cluster.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::collations;
use crate::config::{VARIABLE_BYTES_MAX, VARIABLES_MAX};
use crate::lexer::{Kind, Syntax};
use crate::report::Report;
use crate::statement::{Statement, is_one_of};

/// The statement that gives a session the settings with which a dump is read at first.
pub const INITIAL_SETTINGS: &str =
    "SET NAMES utf8mb4, sql_mode = 'STRICT_TRANS_TABLES,NO_ENGINE_SUBSTITUTION', autocommit = 1";
const SQL_MODE: &str = "sql_mode";
const CHARACTER_SET: &str = "character_set_client";
/// mysqldump, mariadb-dump and phpMyAdmin set this variable at the start of a dump, and read it at the end.
const SAVED_AT_START: &str = "@old_character_set_client";
const TRUNCATING_MODE: &str = "TIME_TRUNCATE_FRACTIONAL";

/// The modes of MySQL 5.7 that MySQL 8 refuses. They concern only `GRANT` and the output of `SHOW CREATE`, or stand for other modes that
/// a dump names, too.
const REMOVED_MODES: &str = "NO_AUTO_CREATE_USER|NO_FIELD_OPTIONS|NO_KEY_OPTIONS|NO_TABLE_OPTIONS|DB2|MAXDB|MSSQL|MYSQL323|MYSQL40|ORACLE|POSTGRESQL";

/// The server that runs the statements.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Server {
    /// It lacks some of MySQL's clauses.
    #[default]
    Mariadb,
    /// It lacks only what Borealis refuses.
    Mysql,
}

/// The values that the dump has given to variables. The names of user variables begin with `@`.
#[derive(Default)]
pub(crate) struct Variables {
    values: BTreeMap<String, String>,
    /// The dump has not yet restored the settings that it saved at its start.
    pub(crate) awaits_restoration: bool,
}

impl Variables {
    pub(crate) fn syntax(&self) -> Syntax {
        Syntax::of(self.get(SQL_MODE), self.get(CHARACTER_SET))
    }

    /// Adapts a `SET` statement. Returns whether anything remains of it.
    pub(crate) fn adapt(&mut self, server: Server, statement: &mut Statement<'_>, report: &mut Report) -> bool {
        let items = statement.items(1..statement.all().end);
        let (mut is_global, mut assigned) = (false, Vec::new());
        for item in &items {
            // A scope applies to the following names, too.
            is_global = statement.is(item.start, "GLOBAL|PERSIST|PERSIST_ONLY")
                || is_global && !statement.is(item.start, "SESSION|LOCAL");
            if statement.is(item.start, "NAMES|CHARSET|CHARACTER") {
                assigned.push((
                    CHARACTER_SET.to_owned(),
                    statement.value(statement.after(item.start + 1, "SET")),
                ));
            }
            let Some(sign) = statement.find(item.clone(), ":|=") else {
                continue;
            };
            let (name, value) = (
                variable_at(statement, sign - 1),
                statement.after(sign, ":") + 1..item.end,
            );
            if statement.is(item.start, "@ @ GLOBAL|PERSIST|PERSIST_ONLY .")
                || is_global && !statement.is(item.start, "@")
            {
                report_global(server, &name, &statement.value(item.end - 1), report);
                statement.remove(item.clone());
            } else if name == "sql_log_bin" {
                report.skip("SET sql_log_bin", "readers and replicas need the imported rows");
                statement.remove(item.clone());
            } else {
                adapt_value(server, statement, &name, value.start, report);
                self.awaits_restoration |= name == SAVED_AT_START;
                assigned.push((name, self.evaluate(statement, value)));
            }
        }
        for (name, value) in assigned {
            let is_needed = name == SQL_MODE || name == CHARACTER_SET;
            self.values.remove(&name);
            if (is_needed || self.values.len() < VARIABLES_MAX) && name.len().max(value.len()) <= VARIABLE_BYTES_MAX {
                self.values.insert(name, value);
            }
        }
        statement.close_gaps(&items)
    }

    fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    /// The operands of an expression, joined with commas. That is right for a constant, a variable, and `CONCAT` of modes.
    fn evaluate(&mut self, statement: &Statement<'_>, expression: Range<usize>) -> String {
        let mut operands = Vec::new();
        for at in expression.take(VARIABLES_MAX) {
            if statement.kind(at) == Some(Kind::Symbol) || statement.is(at + 1, "(|.") {
                continue;
            }
            operands.push(match statement.is(at - 1, "@|.") {
                true => {
                    let name = variable_at(statement, at);
                    self.awaits_restoration &= name != SAVED_AT_START;
                    self.get(&name).to_owned()
                }
                false => statement.value(at),
            });
        }
        operands.join(",")
    }
}

fn variable_at(statement: &Statement<'_>, at: usize) -> String {
    let is_of_user = 2 <= at && statement.is(at - 1, "@") && !statement.is(at - 2, "@");
    format!(
        "{}{}",
        if is_of_user { "@" } else { "" },
        statement.value(at).to_ascii_lowercase()
    )
}

fn report_global(server: Server, name: &str, value: &str, report: &mut Report) {
    let consequence = match name {
        "gtid_purged" if server == Server::Mariadb => "MariaDB has other GTIDs; replicate from a binlog position",
        "gtid_purged" | "gtid_slave_pos" => &format!("replication is not set up; the position is {value}"),
        _ => "an import changes no setting of the server",
    };
    report.skip(&format!("SET GLOBAL {name}"), consequence);
}

fn adapt_value(server: Server, statement: &mut Statement<'_>, name: &str, at: usize, report: &mut Report) {
    match name {
        "collation_connection" | "collation_database" | "collation_server" if server == Server::Mariadb => {
            collations::map(statement, at, report)
        }
        "unique_checks" if statement.is(at, "0|OFF") => {
            statement.replace(at, "1");
            report.map(
                "unique_checks=0",
                "unique_checks=1, so that no duplicate goes unnoticed",
            );
        }
        SQL_MODE if statement.kind(at) == Some(Kind::Text) => {
            let (modes, (unknown, consequence)) = (
                statement.value(at),
                match server {
                    Server::Mariadb => (TRUNCATING_MODE, "MariaDB truncates fractional seconds by default"),
                    Server::Mysql => (REMOVED_MODES, "MySQL 8 has no such mode"),
                },
            );
            let (removed, kept): (Vec<_>, Vec<_>) = modes.split(',').partition(|mode| is_one_of(mode, unknown));
            if !removed.is_empty() && !modes.contains(['\'', '\\']) {
                statement.replace(at, format!("'{}'", kept.join(",")));
                report.skip(&removed.join(",").to_ascii_uppercase(), consequence);
            }
        }
        _ => {}
    }
}
