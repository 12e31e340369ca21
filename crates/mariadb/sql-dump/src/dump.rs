//! Reads a dump, and decides for each statement whether and how it runs.

use std::borrow::Cow;
use std::io::Read;

use crate::error::{DumpError, Problem};
use crate::lexer::{Kind, Syntax};
use crate::report::{Report, excerpt};
use crate::splitter::{DATA_STATEMENTS, Splitter};
use crate::statement::{Statement, is_one_of, quoted_name};
use crate::tables::{ENCRYPTION_ADVICE, Table};
use crate::variables::{Server, Variables};
use crate::{collations, expressions};

const SYSTEM_DATABASES: &str = "mysql|sys|information_schema|performance_schema";
/// The kinds of objects that lie in a database, and the others.
const SCHEMA_OBJECTS: &str = "TABLE|TABLES|VIEW|PROCEDURE|FUNCTION|TRIGGER|EVENT|SEQUENCE|PACKAGE|INDEX";
const SERVER_OBJECTS: &str = "DATABASE|SCHEMA|USER|ROLE|SERVER|TABLESPACE";

/// A dump that is being read.
pub struct Dump<R> {
    splitter: Splitter<R>,
    session: Session,
}

/// A statement to run.
pub struct Step<'a> {
    /// The line on which it begins.
    pub line: u64,
    /// Its text.
    pub sql: Cow<'a, [u8]>,
    /// The table that it creates.
    pub new_table: Option<String>,
    /// Whether it changes rows.
    pub is_data: bool,
    /// For `SET`, the syntax with which the following statements are read. The server's must be the same.
    pub syntax: Option<Syntax>,
}

/// What the statements so far have established.
#[derive(Default)]
struct Session {
    server: Server,
    is_cluster_encrypted: bool,
    target: Option<String>,
    database: String,
    variables: Variables,
    report: Report,
}

impl<R: Read> Dump<R> {
    /// `target` is the database for a dump that names none. It is created unless it exists.
    pub fn new(input: R, server: Server, target: Option<String>, statement_bytes_max: usize) -> Dump<R> {
        Dump {
            splitter: Splitter::new(input, statement_bytes_max),
            session: Session {
                database: target.clone().unwrap_or_default(),
                target,
                server,
                ..Session::default()
            },
        }
    }

    /// Accepts tables that ask for encryption if the whole cluster is encrypted.
    pub fn for_encrypted_cluster(mut self, is_encrypted: bool) -> Dump<R> {
        self.session.is_cluster_encrypted = is_encrypted;
        self
    }

    /// Passes each statement to `run`, up to the first error. `run` may add its own findings to the report.
    pub fn read<E: From<DumpError>>(
        mut self,
        mut run: impl FnMut(Step<'_>, &mut Report) -> Result<(), E>,
    ) -> Result<Report, E> {
        if !self.advance()? {
            return Err(self.locate(Problem::Empty).into());
        }
        for sql in self.prelude().map_err(|problem| self.locate(problem))? {
            let step = Step {
                line: self.splitter.line,
                sql: sql.into_bytes().into(),
                new_table: None,
                is_data: false,
                syntax: None,
            };
            run(step, &mut self.session.report)?;
        }
        loop {
            let tokens = self
                .splitter
                .read(self.session.variables.syntax())
                .map_err(|problem| self.locate(problem))?;
            let step = self
                .session
                .adapt(Statement::new(self.splitter.text(), tokens), self.splitter.is_mysql_8);
            if let Some(step) = step.map_err(|problem| self.locate(problem))? {
                run(step, &mut self.session.report)?;
            }
            if !self.advance()? {
                break;
            }
        }
        if self.session.variables.awaits_restoration {
            return Err(self
                .locate(Problem::Truncated(
                    "the statements that restore the session's settings are missing",
                ))
                .into());
        }
        Ok(self.session.report)
    }

    fn advance(&mut self) -> Result<bool, DumpError> {
        let has_more = self.splitter.advance(self.session.variables.syntax());
        self.session.report.line = self.splitter.line;
        has_more.map_err(|problem| self.locate(problem))
    }

    fn locate(&self, problem: Problem) -> DumpError {
        DumpError {
            line: self.splitter.line,
            problem,
        }
    }

    /// The variables of routines take the database's collation, so that must be comparable with the mapped columns.
    fn prelude(&mut self) -> Result<Vec<String>, Problem> {
        let Some(target) = &self.session.target else {
            return Ok(Vec::new());
        };
        if is_one_of(target, SYSTEM_DATABASES) {
            return Err(Problem::SystemDatabase(target.clone()));
        }
        let default =
            (self.splitter.is_mysql_8 && self.session.server == Server::Mariadb).then_some(collations::MYSQL_DEFAULT);
        let collation = default.and_then(|name| collations::counterpart(name, &mut self.session.report));
        let (name, option) = (
            quoted_name(target),
            collation.map(|name| format!(" COLLATE {name}")).unwrap_or_default(),
        );
        Ok(vec![
            format!("CREATE DATABASE IF NOT EXISTS {name}{option}"),
            format!("USE {name}"),
        ])
    }
}

impl Session {
    fn adapt<'a>(&mut self, mut statement: Statement<'a>, is_mysql_8: bool) -> Result<Option<Step<'a>>, Problem> {
        let object = Object::of(&statement);
        if !self.admit(&mut statement, object)? {
            return Ok(None);
        }
        let (is_data, mut new_table) = (statement.is(0, DATA_STATEMENTS), None);
        let is_assignment = statement.is(0, "SET") && !statement.is(1, "STATEMENT|PASSWORD|DEFAULT|ROLE");
        let is_for_mariadb = self.server == Server::Mariadb;
        if is_for_mariadb && (is_assignment || statement.is(0, "CREATE|ALTER")) {
            expressions::adapt(&mut statement, &mut self.report);
        }
        if is_assignment && !self.variables.adapt(self.server, &mut statement, &mut self.report) {
            return Ok(None);
        }
        if let Some(Object { kind, name, .. }) = object.filter(|_| statement.is(0, "CREATE|ALTER")) {
            let mut table = Table {
                statement: &mut statement,
                report: &mut self.report,
                name,
                server: self.server,
                is_cluster_encrypted: self.is_cluster_encrypted,
            };
            match (table.statement.is(kind, "TABLE"), table.statement.is(0, "CREATE")) {
                (true, true) => {
                    table.adapt_creation()?;
                    new_table = Some(excerpt(statement.value(name).as_bytes()));
                }
                (true, false) => table.adapt_alteration()?,
                _ => {}
            }
            if is_mysql_8 && is_for_mariadb {
                collations::complete_defaults(&mut statement, &mut self.report);
            }
        }
        for (at, clause) in Vec::from_iter(statement.all().filter_map(|at| Some((at, statement.mysql_clause(at)?)))) {
            if clause.contains("ENCRYPTION") && clause.ends_with('Y') && !self.is_cluster_encrypted {
                return Err(Problem::Encryption);
            } else if clause.contains("ENCRYPTION") && (is_for_mariadb || clause.ends_with('Y')) {
                self.report.skip(&clause, ENCRYPTION_ADVICE);
                if !is_for_mariadb {
                    statement.remove(at..at + 1);
                }
            } else if is_for_mariadb {
                self.report.skip(&clause, "only MySQL runs it");
            }
        }
        let has_effect = !is_for_mariadb || statement.all().any(|at| statement.kind(at) != Some(Kind::MysqlOnly));
        Ok(has_effect.then(|| Step {
            line: self.report.line,
            sql: statement.render(),
            new_table,
            is_data,
            syntax: is_assignment.then(|| self.variables.syntax()),
        }))
    }

    /// Returns whether the statement runs, and directs it to the target database.
    fn admit(&mut self, statement: &mut Statement<'_>, object: Option<Object>) -> Result<bool, Problem> {
        if let Some((subject, consequence)) = unwanted(statement) {
            self.report.skip(subject, &consequence);
            return Ok(false);
        }
        let Some(object) = object else { return Ok(true) };
        let database = object.database.map_or(self.database.clone(), |at| statement.value(at));
        if statement.is(0, "USE") {
            self.database.clone_from(&database);
        }
        if is_one_of(&database, SYSTEM_DATABASES) {
            let consequence =
                "the cluster keeps its own; load accounts separately, and dump with --routines and --events";
            self.report.skip(&format!("system database {database}"), consequence);
            // The following statements must not reach the previous database.
            return Ok(statement.is(0, "USE"));
        }
        if let Some(target) = self.target.as_ref().filter(|target| **target != database) {
            // Even a dump of one database names it, around a routine that was created under another default collation.
            if !statement.is(0, "ALTER DATABASE") {
                return Err(Problem::OtherDatabase(excerpt(database.as_bytes())));
            }
            statement.replace(object.name, quoted_name(target));
            self.report.map(&format!("ALTER DATABASE {database}"), target);
        }
        Ok(true)
    }
}

/// The database, or the first object within one, that a statement changes or selects. The fields are indexes of tokens.
#[derive(Clone, Copy)]
struct Object {
    kind: usize,
    database: Option<usize>,
    name: usize,
}

impl Object {
    fn of(statement: &Statement<'_>) -> Option<Object> {
        let is_kind = |at: &usize| {
            (statement.is(*at, SCHEMA_OBJECTS) || statement.is(*at, SERVER_OBJECTS)) && !statement.is(at - 1, "=|@")
        };
        let kind = match statement.is(0, "CREATE|ALTER|DROP|LOCK|RENAME") {
            true => (1..statement.all().end).find(is_kind)?,
            false => statement
                .is(0, "USE|INSERT|REPLACE|UPDATE|DELETE|TRUNCATE")
                .then_some(0)?,
        };
        let modifiers = "IF|NOT|EXISTS|LOW_PRIORITY|HIGH_PRIORITY|DELAYED|IGNORE|INTO|FROM|TABLE";
        let first = (kind + 1..statement.all().end).find(|at| !statement.is(*at, modifiers))?;
        let (database, name) = if statement.is(kind, "USE|DATABASE|SCHEMA") {
            (
                (!statement.is(first, "DEFAULT|CHARACTER|CHARSET|COLLATE")).then_some(first),
                first,
            )
        } else if statement.is(kind, SERVER_OBJECTS) {
            return None;
        } else if statement.is(first + 1, ".") {
            (Some(first), first + 2)
        } else {
            (None, first)
        };
        Some(Object { kind, database, name })
    }
}

/// The subject and the consequence for a statement that concerns the old server.
fn unwanted(statement: &Statement<'_>) -> Option<(&'static str, String)> {
    if statement.is(0, "CHANGE MASTER|REPLICATION") {
        let options = ["MASTER_LOG_FILE|SOURCE_LOG_FILE =", "MASTER_LOG_POS|SOURCE_LOG_POS ="];
        let position = match options.map(|option| Some(statement.value(statement.find(statement.all(), option)? + 2))) {
            [Some(file), Some(offset)] => format!("; the position is {file}:{offset}"),
            _ => String::new(),
        };
        return Some(("CHANGE MASTER", format!("replication is not set up{position}")));
    }
    let others = [
        (
            "START|STOP|RESET SLAVE|REPLICA|MASTER|ALL",
            "control of replication",
            "replication is not changed",
        ),
        ("GRANT PROXY", "GRANT PROXY", "only root may run it"),
        (
            "CREATE TABLESPACE",
            "CREATE TABLESPACE",
            "each table has its own tablespace",
        ),
    ];
    let (_, subject, consequence) = others.into_iter().find(|(pattern, ..)| statement.is(0, pattern))?;
    Some((subject, consequence.to_owned()))
}
