//! PostgreSQL's client programs, run against a cluster.

use std::path::Path;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, ensure};

use crate::{Cluster, SOON, checked, postgresql_bin, random};

impl Cluster {
    /// One of PostgreSQL's own programs against the cluster endpoint. Its output.
    pub fn client_output(&self, program: &str, arguments: &[&str]) -> Result<Output> {
        let mut command = self.client_command(program);
        command
            .args(arguments)
            .output()
            .with_context(|| format!("run {program}"))
    }

    /// One of PostgreSQL's own programs, set to connect to the cluster endpoint.
    pub fn client_command(&self, program: &str) -> Command {
        let mut command = Command::new(Path::new(postgresql_bin()).join(program));
        command
            .env("PGHOST", "127.0.0.1")
            .env("PGPORT", self.port().to_string())
            .env("PGUSER", "postgres")
            .env("PGPASSWORD", self.password())
            .env("PGDATABASE", "postgres")
            .stdin(Stdio::null());
        // Plaintext sessions take other paths through the proxy, so a test asks for TLS with `ssl=on` or with its own `sslmode`.
        if !self.environment.iter().any(|(name, _)| name == "BOREALIS_PG_SSL") {
            command.env("PGSSLMODE", "disable");
        }
        command
    }

    /// One of PostgreSQL's own programs, which must succeed. Its standard output.
    pub fn client(&self, program: &str, arguments: &[&str]) -> Result<String> {
        checked(
            &format!("{program} {}", arguments.join(" ")),
            self.client_output(program, arguments)?,
        )
    }

    /// SQL statements in one session; unaligned rows without header, trimmed. The first error fails.
    pub fn sql(&self, statements: &str) -> Result<String> {
        let text = self.client(
            "psql",
            &["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", statements],
        )?;
        Ok(text.trim().to_owned())
    }

    /// The same at any endpoint.
    pub fn sql_at(&self, url: &str, statements: &str) -> Result<String> {
        let text = self.client("psql", &["-XqAt", "-v", "ON_ERROR_STOP=1", "-d", url, "-c", statements])?;
        Ok(text.trim().to_owned())
    }

    /// What a command that must fail says.
    pub fn refusal(&self, arguments: &[&str]) -> Result<String> {
        let output = self.borealis_output(arguments)?;
        ensure!(!output.status.success(), "`borealis {}` succeeds", arguments.join(" "));
        Ok(String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Runs one of several scenarios that use this cluster in turn, and drops what it has created in the schema `public`.
    pub fn share_with(&self, scenario: impl FnOnce(&Cluster) -> Result<()>) -> Result<()> {
        let name = std::any::type_name_of_val(&scenario);
        scenario(self).context(name)?;
        self.sql("DROP SCHEMA public CASCADE; CREATE SCHEMA public; GRANT USAGE ON SCHEMA public TO PUBLIC")
            .map(drop)
    }

    /// Puts a copy in the place of the stopped cluster's directory. Gives the original's new path.
    pub fn replace_by_copy(&self) -> Result<PathBuf> {
        let original = self.directory().with_extension("original");
        std::fs::rename(self.directory(), &original)?;
        let copied = Command::new("cp")
            .arg("-a")
            .arg(&original)
            .arg(self.directory())
            .status()?;
        ensure!(copied.success(), "copy {}", original.display());
        Ok(original)
    }

    /// The segments of all storage nodes together.
    pub fn segments_count(&self) -> Result<u64> {
        self.status_with("the segments of every node", |status| {
            status["storage"]
                .as_array()?
                .iter()
                .map(|node| node["segments"].as_u64())
                .sum()
        })
    }

    /// The volume's protection groups.
    pub fn groups_count(&self) -> Result<u64> {
        self.status_with("the protection groups", |status| status["volume"]["groups"].as_u64())
    }

    /// Inserts rows until the volume has at least `count` protection groups. An amount of data does not determine their number: the
    /// writer adds groups in the background, and overfills the existing ones meanwhile.
    pub fn grow_to_groups(&self, count: u64) -> Result<()> {
        let has_grown = |cluster: &Cluster| {
            if count <= cluster.groups_count()? {
                return Ok(true);
            }
            cluster.sql(
                "CREATE TABLE IF NOT EXISTS padding (filler text) WITH (fillfactor = 10); \
                 INSERT INTO padding SELECT repeat('x', 500) FROM generate_series(1, 256)",
            )?;
            Ok(false)
        };
        self.wait_for(&format!("{count} protection groups"), SOON, has_grown)
            .map(drop)
    }

    /// Like [`Cluster::sql`], each statement in a transaction of its own.
    pub fn script(&self, statements: &str) -> Result<String> {
        let file = self.directory.with_file_name(format!("script-{:x}.sql", random()));
        std::fs::write(&file, statements)?;
        let path = file.to_str().context("the temporary directory has a plain name")?;
        let text = self.client("psql", &["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-f", path])?;
        Ok(text.trim().to_owned())
    }

    /// `pgbench ARGUMENTS`, which must not report a failed transaction. Its output.
    pub fn pgbench(&self, arguments: &[&str]) -> Result<String> {
        let text = self.client("pgbench", arguments)?;
        let failed = text
            .lines()
            .find(|line| line.starts_with("number of failed transactions"));
        ensure!(
            failed.is_none_or(|line| line.contains(": 0 ")),
            "pgbench reports failed transactions:\n{text}"
        );
        Ok(text)
    }
}
