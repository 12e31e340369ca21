//! Runs the statements of an export with `psql`, as the administrator.

use std::fs::{File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use control_api::hosts::GetClientCommand;
use control_api::{Error, error, fail};
use rustix::fs::{MemfdFlags, memfd_create};

use crate::context::{Context, Query};

/// The exit code of `psql` if it cannot connect, or loses its connection.
const NO_CONNECTION: i32 = 2;

/// The cluster endpoint of this context's cluster.
pub(super) struct Psql<'a>(pub(super) &'a Context<'a>);

impl Psql<'_> {
    /// Passes a statement's output to `read`. It fails if the statement does, even if `read` has seen nothing wrong.
    pub(super) fn stream<T>(
        &self,
        database: &str,
        statement: &str,
        read: impl FnOnce(&mut dyn BufRead) -> Result<T>,
    ) -> Result<T> {
        let mut psql = self.command(database, statement)?.spawn().context("start psql")?;
        let mut rows = BufReader::new(psql.stdout.take().expect("the output is piped"));
        let (value, ended) = std::thread::scope(|scope| {
            let ended = scope.spawn(|| psql.wait_with_output());
            let value = read(&mut rows);
            // If `read` has failed, the closed pipe ends psql.
            drop(rows);
            (value, ended.join().expect("waiting does not panic"))
        });
        let ended = ended.context("wait for psql")?;
        let messages = String::from_utf8_lossy(&ended.stderr);
        match (value, messages.trim()) {
            (value, _) if ended.status.success() => value,
            (Err(error), messages) if messages.is_empty() || error.is::<Error>() => Err(error),
            (_, messages) if ended.status.code() == Some(NO_CONNECTION) => {
                fail!(Unavailable, "the database {database} cannot be read: {messages}";
                    "the snapshot's pg_hba.conf must admit the role postgres (or rdsadmin) from 127.0.0.1")
            }
            (_, messages) => Err(
                error!(Internal, "the database {database} cannot be read ({}): {messages}", ended.status;
                "repeat the export")
                .into(),
            ),
        }
    }

    fn command(&self, database: &str, statement: &str) -> Result<Command> {
        let client = GetClientCommand { requires_psql: true }.run(self.0)?;
        let mut command = Command::new(client.program);
        for (name, value) in client.environment {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        // With `-c`, psql does not read its standard input, so that can be the password file. No other child inherits it.
        let mut passwords = File::from(memfd_create("passwords", MemfdFlags::CLOEXEC)?);
        passwords.set_permissions(Permissions::from_mode(0o600))?;
        passwords.write_all(client.credentials.as_bytes())?;
        command.env("PGPASSFILE", "/proc/self/fd/0").stdin(passwords);
        command.envs([
            ("PGUSER", &*self.0.layout()?.administrator()?),
            ("PGDATABASE", database),
        ]);
        command.args(["-XqAtwz0", "-v", "ON_ERROR_STOP=1"]);
        command.args(["-c", export::SESSION_SETTINGS, "-c", statement]);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Ok(command)
    }
}

impl export::Sql for Psql<'_> {
    fn fields(&self, database: &str, query: &str) -> Result<Vec<String>> {
        let output = self.stream(database, query, |rows| Ok(std::io::read_to_string(rows)?))?;
        Ok(output.split_terminator('\0').map(str::to_owned).collect())
    }
}
