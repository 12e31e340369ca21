//! Runs the scripts of the SQL editor, each in a session of its own.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use api_service::Host;
use control_api::engine::EngineName;
use control_api::{error, require};
use serde::{Deserialize, Serialize};
use sql_client::{Cancellation, Connection, Login, ResultOptions, SqlError, Value, split_statements};

use crate::{clones, login};

const SCRIPT_BYTES_MAX: usize = 32 << 10;
/// All results of a script, in which each value counts as its length plus 32 bytes.
const RESULT_BYTES_MAX: usize = 4 << 20;
const STATEMENTS_MAX: usize = 200;
const SESSIONS_MAX: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(60);

/// It is not `Debug`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Script {
    cluster: String,
    /// Without a user, the script runs as the master user.
    user: Option<String>,
    password: Option<String>,
    database: Option<String>,
    sql: String,
    /// The statements are planned, and not run.
    #[serde(default)]
    explains: bool,
}

/// A script that can be run.
pub(crate) struct Prepared {
    cluster: String,
    pub(crate) login: Login,
    statements: Vec<String>,
}

/// The results of the statements up to the first that has failed.
#[derive(Default, Serialize)]
pub(crate) struct Outcome {
    results: Vec<StatementResult>,
    error: Option<String>,
    /// What the audit log may know of the error, whose text can quote data.
    #[serde(skip)]
    pub(crate) error_code: Option<String>,
    /// The script has left a transaction open, which ends with its session.
    is_rolled_back: bool,
}

#[derive(Serialize)]
struct StatementResult {
    columns: Vec<String>,
    /// Numbers are text too, because JavaScript would round them.
    rows: Vec<Vec<Option<String>>>,
    changed_count: u64,
    elapsed_ms: f64,
}

/// Each session holds a clone.
#[derive(Default)]
struct Sessions(Arc<()>);

impl Script {
    pub(crate) fn prepare(self, host: &Host) -> Result<Prepared> {
        require!(self.sql.len() <= SCRIPT_BYTES_MAX, LimitExceeded, "a script has at most {SCRIPT_BYTES_MAX} bytes"; "use `borealis sql`");
        let master = login::of(host, &self.cluster)?;
        let user = self.user.unwrap_or_else(|| master.user.clone());
        let password = self.password.or(master.password.filter(|_| user == master.user));
        let password =
            password.context(error!(PermissionDenied, "the password of {user} is not stored"; "enter it"))?;
        let prefix = match (self.explains, master.engine) {
            (false, _) => "",
            // With an option, a statement cannot begin with ANALYZE.
            (true, EngineName::Postgresql) => "EXPLAIN (COSTS) ",
            (true, _) => "EXPLAIN ",
        };
        let statements = Vec::from_iter(
            split_statements(master.engine, &self.sql)
                .into_iter()
                .map(|one| [prefix, one].concat()),
        );
        require!(statements.len() <= STATEMENTS_MAX, LimitExceeded, "a script has at most {STATEMENTS_MAX} statements"; "use `borealis sql`");
        let database = self.database.or(master.database);
        Ok(Prepared {
            cluster: self.cluster,
            login: Login {
                user,
                password,
                database,
            },
            statements,
        })
    }
}

impl Prepared {
    pub(crate) fn run(self, host: &Host) -> Result<Outcome> {
        let slot = Arc::clone(&host.state::<Sessions>().0);
        require!(Arc::strong_count(&slot) <= SESSIONS_MAX + 1, Busy, "{SESSIONS_MAX} scripts are running"; "try again later");
        clones::note_use(host, &self.cluster)?;
        let (layout, cancellation) = (host.home.named(&self.cluster)?, Cancellation::default());
        let ((finished, end), canceller) = (mpsc::channel::<()>(), cancellation.clone());
        let watchdog = std::thread::Builder::new()
            .name("script-timeout".to_owned())
            .spawn(move || {
                let has_timed_out = end.recv_timeout(TIMEOUT) == Err(mpsc::RecvTimeoutError::Timeout);
                if has_timed_out && let Err(error) = canceller.cancel() {
                    tracing::warn!(%error, "console.cancel");
                }
                has_timed_out
            })?;
        let mut outcome = Outcome::default();
        let failure = match Connection::open(&layout, &self.login, cancellation) {
            Ok(mut connection) => self.run_statements(&mut connection, &mut outcome).err(),
            Err(error) => Some(error.downcast::<SqlError>()?),
        };
        drop(finished);
        let has_timed_out = watchdog.join().expect("the thread does not panic");
        if let Some(error) = failure {
            outcome.error = Some(match &error {
                _ if has_timed_out => format!("the script was cancelled after {} s", TIMEOUT.as_secs()),
                SqlError::TooLarge => format!("the results exceed {} MiB; add a LIMIT", RESULT_BYTES_MAX >> 20),
                error => error.to_string(),
            });
            outcome.error_code = Some(match error {
                SqlError::Server { state, .. } => state,
                _ => "incomplete".to_owned(),
            });
        }
        Ok(outcome)
    }

    fn run_statements(&self, connection: &mut Connection, outcome: &mut Outcome) -> Result<(), SqlError> {
        let (mut bytes_max, mut failure) = (RESULT_BYTES_MAX, None);
        for statement in &self.statements {
            let (options, began) = (
                ResultOptions {
                    bytes_max,
                    has_tables: false,
                    on_row: &drop,
                },
                Instant::now(),
            );
            let result = match connection.run(statement, &[], options) {
                Ok(result) => result,
                Err(error @ (SqlError::Server { .. } | SqlError::Invalid(_))) => {
                    failure = Some(error);
                    break;
                }
                Err(error) => return Err(error),
            };
            bytes_max -= result.bytes;
            outcome.results.push(StatementResult {
                elapsed_ms: began.elapsed().as_secs_f64() * 1000.0,
                columns: result.columns.into_iter().map(|column| column.label).collect(),
                rows: result
                    .rows
                    .into_iter()
                    .map(|row| row.into_iter().map(text).collect())
                    .collect(),
                changed_count: result.updated_count,
            });
        }
        let is_open = connection.has_open_transaction();
        outcome.is_rolled_back = matches!(is_open, Ok(true));
        failure.map_or(is_open.map(drop), Err)
    }
}

/// A value as PostgreSQL would print it.
fn text(value: Value) -> Option<String> {
    let element = |value| match value {
        Value::Text(text) => format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"")),
        value => text(value).unwrap_or("NULL".to_owned()),
    };
    Some(match value {
        Value::Null => return None,
        Value::Boolean(flag) => flag.to_string(),
        Value::Integer(number) => number.to_string(),
        Value::Double(number) => format!("{number:?}"),
        Value::Text(text) => text,
        Value::Bytes(bytes) => bytes
            .iter()
            .fold(r"\x".to_owned(), |hex, byte| hex + &format!("{byte:02x}")),
        Value::Array(elements) => format!("{{{}}}", Vec::from_iter(elements.into_iter().map(element)).join(",")),
    })
}
