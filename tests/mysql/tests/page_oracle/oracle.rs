//! Runs statements, and compares what the server has written meanwhile.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use mysql::Conn;
use mysql::prelude::Queryable;
use mysql_log::Tail;
use mysql_tests::Server;

use crate::files::Files;
use crate::replay::Replay;

/// Borealis needs the first. The small buffer pool makes the server write many versions of its pages.
const SETTINGS: &str = "--innodb-change-buffering=none --innodb-buffer-pool-size=8M --innodb-redo-log-capacity=128M --innodb-fast-shutdown=0 \
    --innodb-purge-rseg-truncate-frequency=1 --performance-schema=OFF --skip-log-bin --skip-networking";

/// Statements that contain this build indexes.
pub const BUILDS_INDEXES: &str = "ALGORITHM = INPLACE";
const PURGE_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Oracle {
    connection: Conn,
    server: Server,
    files: Files,
    tail: Tail,
    replay: Replay,
    /// The end of the last mini-transaction that was applied.
    applied: u64,
}

impl Oracle {
    pub fn start(programs: &Path) -> Result<Oracle> {
        let mut server = Server::initialize(programs, SETTINGS)?;
        let mut files = Files::of(server.data_directory());
        let (applied, replay) = (files.shutdown_lsn()?, Replay::starting_with(files.new_versions()?));
        Ok(Oracle {
            connection: server.start()?,
            server,
            files,
            tail: Tail::at(applied),
            replay,
            applied,
        })
    }

    /// Runs a statement that must succeed, and compares.
    pub fn execute(&mut self, statement: &str) -> Result<()> {
        self.attempt(statement, &[]).map(drop)
    }

    /// The same for a statement that may fail with one of these errors. Returns whether it has succeeded.
    pub fn attempt(&mut self, statement: &str, errors: &[u16]) -> Result<bool> {
        let has_succeeded = self.attempt_only(statement, errors)?;
        self.compare(statement.contains(BUILDS_INDEXES))
            .with_context(|| format!("after {statement}"))?;
        Ok(has_succeeded)
    }

    /// Leaves the comparison, which reads every tablespace, to a later statement.
    pub fn attempt_only(&mut self, statement: &str, errors: &[u16]) -> Result<bool> {
        println!("{statement};");
        match self.connection.query_drop(statement) {
            Ok(()) => Ok(true),
            Err(mysql::Error::MySqlError(error)) if errors.contains(&error.code) => Ok(false),
            Err(error) => Err(error).context(self.server.log()?).context(statement.to_owned()),
        }
    }

    /// Has the server write all pages of a table, and compares.
    pub fn flush(&mut self, table: &str) -> Result<()> {
        self.attempt_only(&format!("FLUSH TABLES {table} FOR EXPORT"), &[])?;
        self.execute("UNLOCK TABLES")
    }

    /// InnoDB truncates an inactive undo tablespace when its history is purged. It takes a third one to make one inactive.
    pub fn truncate_undo_tablespace(&mut self) -> Result<()> {
        self.execute("CREATE UNDO TABLESPACE third ADD DATAFILE 'undo_003.ibu'")?;
        self.execute("ALTER UNDO TABLESPACE innodb_undo_001 SET INACTIVE")?;
        let (began, query) = (
            Instant::now(),
            "SELECT state FROM information_schema.innodb_tablespaces WHERE name = 'innodb_undo_001'",
        );
        while self.connection.query_first::<String, _>(query)?.as_deref() != Some("empty") {
            ensure!(began.elapsed() < PURGE_TIMEOUT, "the undo tablespace is not truncated");
            std::thread::sleep(Duration::from_millis(50));
        }
        self.execute("ALTER UNDO TABLESPACE innodb_undo_001 SET ACTIVE")
    }

    /// Stops the server, which purges and writes everything, and compares a last time.
    pub fn finish(mut self) -> Result<Replay> {
        self.connection.query_drop("SHUTDOWN")?;
        self.server.await_shutdown()?;
        self.compare(false)?;
        let end = self.files.shutdown_lsn()?;
        ensure!(
            self.applied == end,
            "redo has ended at LSN {}, and the server at {end}",
            self.applied
        );
        Ok(self.replay)
    }

    /// The log is read first. A version that is found only later has then been written later, and includes all that is applied now.
    fn compare(&mut self, has_built_indexes: bool) -> Result<()> {
        mysql_tests::files::read_log(&self.files.directory, &mut self.tail)?;
        if has_built_indexes {
            self.replay.note_build(self.applied..=self.tail.end());
        }
        self.replay.expect(self.files.new_versions()?);
        while let Some(next) = self.tail.pop()? {
            self.applied = next.end;
            self.replay.apply(next)?;
        }
        self.replay.compare_through(self.applied)
    }
}
