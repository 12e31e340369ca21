//! Runs a dump's statements on the writer, and knows how far it has come.

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use control_api::{Error, error, require};
use sql_client::{Outcome, ScriptError, ScriptSession};
use sql_dump::{Action, INITIAL_SETTINGS, Report, Step, Syntax};

/// The session must outlast a slow source, and no default of the server may hide a warning.
/// Only MariaDB runs the first comment, and only MySQL the second.
const SETTINGS: &str = "SET wait_timeout = 31536000, max_error_count = 1024 \
    /*M! , idle_transaction_timeout = 0, idle_write_transaction_timeout = 0, max_statement_time = 0 */ /*!80400 , max_execution_time = 0 */";
/// Dumps turn the strict mode off, so these are warnings: a null, a number, a character or a length did not fit its column.
const ALTERED_VALUES: [&str; 6] = ["1048", "1263", "1264", "1366", "1406", "1977"];
/// `WARN_DATA_TRUNCATED`, which is also given for the empty value of an `ENUM`, although that is loaded correctly.
const TRUNCATED: &str = "1265";
/// `ER_NO_SUCH_USER`, which is only a note.
const MISSING_DEFINER: &str = "1449";

pub(super) struct Loader {
    session: ScriptSession,
    statements_count: u64,
    tables_count: u64,
    rows_count: u64,
    /// The rows of the open transaction, if there is one.
    pending_rows_count: Option<u64>,
    last_table: Option<String>,
}

impl Loader {
    /// Also returns the length of the longest statement that the server takes.
    pub(super) fn connect(layout: &Layout) -> Result<(Loader, usize)> {
        let mut session = ScriptSession::open(layout).map_err(|error| match error.downcast() {
            Ok(error @ ScriptError::Server { code: 1045, .. }) => {
                error!(PermissionDenied, "{error}"; "`borealis password reset --keep` restores the administrator's account")
            }
            Ok(error) => error!(Unavailable, "{error}"; "`borealis status` shows whether the cluster is running"),
            Err(error) => error.into(),
        })?;
        let limit =
            session.run(format!("{INITIAL_SETTINGS}; {SETTINGS}; SELECT @@max_allowed_packet LIMIT 1").as_bytes())?;
        let bytes_max: usize = limit
            .rows
            .concat()
            .concat()
            .parse()
            .context("read max_allowed_packet")?;
        let loader = Loader {
            session,
            statements_count: 0,
            tables_count: 0,
            rows_count: 0,
            pending_rows_count: None,
            last_table: None,
        };
        Ok((loader, bytes_max.min(sql_dump::config::STATEMENT_BYTES_MAX)))
    }

    pub(super) fn run(&mut self, step: Step<'_>, report: &mut Report) -> Result<(), Error> {
        let line = step.line;
        let outcome = self.send(line, &step.sql)?;
        self.statements_count += 1;
        self.tables_count += u64::from(step.new_table.is_some());
        self.last_table = step.new_table.or(self.last_table.take());
        let changed_count = if step.is_data { outcome.changed_count } else { 0 };
        let pending = self
            .pending_rows_count
            .take()
            .unwrap_or(0)
            .saturating_add(changed_count);
        match outcome.is_in_transaction {
            true => self.pending_rows_count = Some(pending),
            false => self.rows_count = self.rows_count.saturating_add(pending),
        }
        if outcome.has_warnings {
            self.review_warnings(line, step.is_data, report)?;
        }
        if let Some(expected) = step.syntax {
            let settings = self
                .send(line, b"SELECT @@sql_mode, @@character_set_client LIMIT 1")?
                .rows
                .concat();
            require!(matches!(&settings[..], [mode, characters] if Syntax::of(mode, characters) == expected), Unsupported,
                "line {line}: the import cannot follow this change of sql_mode or of the character set"; "assign a constant");
        }
        Ok(())
    }

    /// Returns the number of changed rows.
    pub(super) fn finish(&self) -> Result<u64, Error> {
        require!(self.pending_rows_count.is_none(), InvalidArgument, "the dump ends within a transaction";
            "check that it is complete, and ends with COMMIT");
        Ok(self.rows_count)
    }

    /// Adds to an error what was loaded.
    pub(super) fn with_state(&self, mut error: Error) -> Error {
        let Loader {
            statements_count,
            tables_count,
            rows_count,
            ..
        } = self;
        error.message += &match statements_count {
            0 => "; nothing was loaded".to_owned(),
            _ => format!(
                "; what was loaded remains (statements: {statements_count}, tables: {tables_count}, rows: {rows_count})"
            ),
        };
        if let Some(table) = &self.last_table {
            error.message += &format!("; the last table, {table}, may be incomplete");
        }
        if self.pending_rows_count.is_some() {
            error.message += "; the rows of the open transaction are not counted";
        }
        error
    }

    fn review_warnings(&mut self, line: u64, is_data: bool, report: &mut Report) -> Result<(), Error> {
        for row in self.send(line, b"SHOW WARNINGS")?.rows {
            let [level, code, message] = &row[..] else { continue };
            require!(!(is_data && ALTERED_VALUES.contains(&code.as_str())), InvalidArgument,
                "line {line}: the server has stored another value than the dump's: {}", message.replace(char::is_control, " ");
                "check the dump's character set and the column's type, and load this table again");
            match code.as_str() {
                MISSING_DEFINER => report.add(
                    Action::Warned,
                    message,
                    "create the account before its objects are used",
                ),
                TRUNCATED => {
                    let subject = message
                        .rsplit_once(" at row")
                        .map_or(message.as_str(), |(column, _)| column);
                    report.add(
                        Action::Warned,
                        subject,
                        "unless it is an ENUM with empty values, its data differs from the dump's",
                    );
                }
                _ if level != "Note" => report.add(Action::Warned, &format!("code {code}"), message),
                _ => {}
            }
        }
        Ok(())
    }

    fn send(&mut self, line: u64, sql: &[u8]) -> Result<Outcome, Error> {
        self.session.run(sql).map_err(|error| match error {
            ScriptError::Server { code: 1046, .. } => {
                error!(InvalidArgument, "line {line}: {error}"; "name one with --database")
            }
            ScriptError::Server { code: 1449, .. } => {
                error!(InvalidArgument, "line {line}: {error}"; "create the account, and import the dump again")
            }
            ScriptError::Server { code: 1267, .. } => {
                error!(InvalidArgument, "line {line}: {error}"; "add COLLATE to this comparison, and import the dump again")
            }
            // The server has shut down, or a failover has interrupted the statement.
            ScriptError::Connection(_)
            | ScriptError::Server {
                code: 1053 | 1180 | 1213 | 1927,
                ..
            } => {
                error!(Unavailable, "line {line}: {error}; this statement may have taken effect";
                    "import the dump again; first drop its tables, unless it does that itself")
            }
            ScriptError::Server { .. } => error!(InvalidArgument, "line {line}: {error}";
                "correct the statement, and import the dump again; first drop its tables, unless it does that itself"),
        })
    }
}
