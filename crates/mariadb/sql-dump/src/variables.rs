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
    pub(crate) fn adapt(&mut self, statement: &mut Statement<'_>, report: &mut Report) -> bool {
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
                report_global(&name, &statement.value(item.end - 1), report);
                statement.remove(item.clone());
            } else if name == "sql_log_bin" {
                report.skip("SET sql_log_bin", "readers and replicas need the imported rows");
                statement.remove(item.clone());
            } else {
                adapt_value(statement, &name, value.start, report);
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

fn report_global(name: &str, value: &str, report: &mut Report) {
    let consequence = match name {
        "gtid_purged" => "MariaDB has other GTIDs; replicate from a binlog position",
        "gtid_slave_pos" => &format!("replication is not set up; the position is {value}"),
        _ => "an import changes no setting of the server",
    };
    report.skip(&format!("SET GLOBAL {name}"), consequence);
}

fn adapt_value(statement: &mut Statement<'_>, name: &str, at: usize, report: &mut Report) {
    match name {
        "collation_connection" | "collation_database" | "collation_server" => collations::map(statement, at, report),
        "unique_checks" if statement.is(at, "0|OFF") => {
            statement.replace(at, "1");
            report.map(
                "unique_checks=0",
                "unique_checks=1, so that no duplicate goes unnoticed",
            );
        }
        SQL_MODE if statement.kind(at) == Some(Kind::Text) => {
            let modes = statement.value(at);
            let (removed, kept): (Vec<_>, Vec<_>) = modes.split(',').partition(|mode| is_one_of(mode, TRUNCATING_MODE));
            if !removed.is_empty() && !modes.contains(['\'', '\\']) {
                statement.replace(at, format!("'{}'", kept.join(",")));
                report.skip(TRUNCATING_MODE, "MariaDB truncates fractional seconds by default");
            }
        }
        _ => {}
    }
}
