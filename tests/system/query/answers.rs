//! Runs a query with and without parallel query in one snapshot.

use std::fmt;

use anyhow::{Result, bail};
use harness::Session;
use tokio_postgres::error::{DbError, SqlState};

/// How many rows of each answer a failure prints.
const PRINTED_ROWS_MAX: usize = 20;

/// What a query returned.
#[derive(Clone, PartialEq, Debug)]
pub enum Answer {
    /// The rows as text, with `|` between the fields and `\N` for NULL.
    Rows(Vec<String>),
    /// The SQLSTATE and the text of an error, including its detail and hint.
    Error(SqlState, String),
}

/// Whether the order of the rows is part of the answer.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Order {
    Exact,
    Any,
}

/// The answers to one query with `aurora_parallel_query` on and off.
pub struct Answers {
    pub on: Answer,
    pub off: Answer,
}

/// Makes the session use parallel query for every eligible scan, at this location: `auto`, `local` or `storage`.
pub fn force(session: &Session, location: &str) -> Result<()> {
    let settings =
        format!("SET borealis.parallel_query_min_table_size = 0; SET borealis.parallel_query_location = {location}");
    session.sql(&settings).map(drop)
}

/// The rows of a query that must succeed, and must not depend on `aurora_parallel_query`.
pub fn same_rows(session: &Session, query: &str, order: Order) -> Result<Vec<String>> {
    match same_answer(session, query, order)? {
        Answer::Rows(rows) => Ok(rows),
        Answer::Error(_, text) => bail!("{query}\n{text}"),
    }
}

/// The rows or the error of a query, which must not depend on `aurora_parallel_query`.
pub fn same_answer(session: &Session, query: &str, order: Order) -> Result<Answer> {
    let answers = Answers::of(session, query, order)?;
    answers.ensure_equal(session, query)?;
    Ok(answers.on)
}

/// The server's error, unless the failure has another cause.
pub fn server_error(error: &anyhow::Error) -> Option<&DbError> {
    error.downcast_ref::<tokio_postgres::Error>()?.as_db_error()
}

impl Answers {
    /// Uses the session's open transaction, which survives an error, or else a new one at `REPEATABLE READ`.
    pub fn of(session: &Session, query: &str, order: Order) -> Result<Answers> {
        let end = match session.sql("SAVEPOINT compared") {
            Ok(_) => "RELEASE compared",
            Err(error) if server_error(&error).map(DbError::code) == Some(&SqlState::NO_ACTIVE_SQL_TRANSACTION) => {
                session.sql("BEGIN ISOLATION LEVEL REPEATABLE READ; SAVEPOINT compared")?;
                "ROLLBACK"
            }
            Err(error) => return Err(error),
        };
        // The feature runs first, before PostgreSQL's own scan has cached the pages and set their hint bits.
        let on = answer(session, "on", query, order)?;
        let off = answer(session, "off", query, order)?;
        session.sql(end)?;
        Ok(Answers { on, off })
    }

    /// Fails with the query's plan if they differ.
    pub fn ensure_equal(&self, session: &Session, query: &str) -> Result<()> {
        if self.on == self.off {
            return Ok(());
        }
        let plan = session.sql(&format!("EXPLAIN (VERBOSE, SETTINGS) {query}"));
        let plan = plan.unwrap_or_else(|error| format!("{error:#}"));
        bail!("parallel query changes the answer to\n{query}\n{plan}\n{self}")
    }
}

fn answer(session: &Session, setting: &str, query: &str, order: Order) -> Result<Answer> {
    session.sql(&format!("SET LOCAL aurora_parallel_query = {setting}"))?;
    let mut answer = match session.rows(query, "\\N") {
        Ok(rows) => Answer::Rows(rows),
        Err(error) => match server_error(&error) {
            Some(error) => Answer::Error(error.code().clone(), error.to_string()),
            None => return Err(error.context(format!("{query}\nwith aurora_parallel_query = {setting}"))),
        },
    };
    if let (Answer::Rows(rows), Order::Any) = (&mut answer, order) {
        rows.sort();
    }
    session.sql("ROLLBACK TO compared")?;
    Ok(answer)
}

/// Prints both answers from their first difference.
impl fmt::Display for Answers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let equal_count = match (&self.on, &self.off) {
            (Answer::Rows(on), Answer::Rows(off)) => on.iter().zip(off).take_while(|(on, off)| on == off).count(),
            _ => 0,
        };
        for (setting, answer) in [("on", &self.on), ("off", &self.off)] {
            match answer {
                Answer::Error(code, text) => writeln!(formatter, "{setting}: {} {text}", code.code())?,
                Answer::Rows(rows) => {
                    writeln!(
                        formatter,
                        "{setting}: {} rows; after {equal_count} equal ones:",
                        rows.len()
                    )?;
                    for row in rows.iter().skip(equal_count).take(PRINTED_ROWS_MAX) {
                        writeln!(formatter, "  {row:.500}")?;
                    }
                }
            }
        }
        Ok(())
    }
}
