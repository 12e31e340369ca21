//! A running server as the source of an import, reached with `psql` and `pg_basebackup`.
//!
//! Invariant: the password is only in the environment of those two programs.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result};
use cluster_config::installed;
use compute_postgresql::data_files::listing;
use control_api::{error, require};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use server_user::namespace::SETPRIV;

use crate::context::Context;

/// `SET` hides where the search path has come from, so that is noted first.
const FACTS: &str = "SELECT FROM pg_catalog.pg_settings WHERE CASE WHEN name OPERATOR(pg_catalog.=) 'search_path'
        THEN pg_catalog.set_config('import.path_source', source, false) IS NULL END;
    SET search_path = pg_catalog;
    WITH settings (name, value, source) AS (
        SELECT lower(name), current_setting(name), source FROM pg_settings WHERE name <> 'search_path'
        UNION ALL SELECT name, reset_val, current_setting('import.path_source') FROM pg_settings WHERE name = 'search_path')
    SELECT json_build_object(
    'is_in_recovery', pg_is_in_recovery(),
    'has_file_settings', has_table_privilege('pg_file_settings', 'SELECT') AND has_function_privilege('pg_show_all_file_settings()', 'EXECUTE'),
    'may_read_files', has_function_privilege('pg_read_file(text)', 'EXECUTE') AND pg_has_role('pg_read_server_files', 'USAGE')
        AND pg_has_role('pg_read_all_settings', 'USAGE'),
    'overridden', ARRAY(SELECT name FROM settings WHERE source IN ('global', 'database', 'user', 'database user')),
    'major', (current_setting('server_version_num')::int / 10000)::text,
    'slots', ARRAY(SELECT slot_name FROM pg_replication_slots),
    'tablespaces', (SELECT coalesce(json_object_agg(oid, location), '{}')
        FROM pg_tablespace, pg_tablespace_location(oid) AS location WHERE location LIKE '/%'),
    'settings', (SELECT coalesce(json_object_agg(name, value), '{}')
        FROM settings WHERE source IN ('configuration file', 'command line')))";
/// These include the values that the session overrides, and those of libraries that it has not loaded. The last of a name counts.
const FILE_SETTINGS: &str = "SET search_path = pg_catalog;
    SELECT coalesce(json_object_agg(lower(name), setting ORDER BY seqno), '{}') FROM pg_file_settings WHERE error IS NULL";
const LOGIN_RULES: &str = "SET search_path = pg_catalog; SELECT to_json(pg_read_file(current_setting('hba_file')))";
/// Runs its arguments, and kills its process group at SIGTERM. The WAL receiver of `pg_basebackup` would outlive its parent, and keep
/// a replication slot on the source.
const SUPERVISOR: &str = r#"trap 'kill -s KILL 0' TERM; "$@" & wait $!"#;
/// The messages of `pg_basebackup` that an error quotes.
const MESSAGES_MAX: usize = 20;

/// How a server is reached.
pub(super) struct Server {
    pub(super) url: String,
    pub(super) password: Option<String>,
}

/// What a base backup does not tell.
#[derive(Deserialize)]
pub(super) struct ServerFacts {
    pub(super) major: String,
    pub(super) slots: Vec<String>,
    pub(super) tablespaces: BTreeMap<u32, String>,
    pub(super) is_in_recovery: bool,
    /// Whether the role may read all settings files.
    pub(super) has_file_settings: bool,
    may_read_files: bool,
    /// The text of `pg_hba.conf`, if the role may read it.
    #[serde(skip)]
    pub(super) login_rules: Option<String>,
    /// The settings that the role or its database overrides.
    pub(super) overridden: Vec<String>,
    /// Those that the role may read.
    pub(super) settings: BTreeMap<String, String>,
}

impl Server {
    pub(super) fn facts(&self, context: &Context<'_>) -> Result<ServerFacts> {
        let newest = installed::postgresql_folders(context.home)?.pop_last();
        let (_, bin) = newest.context(
            error!(InvalidConfiguration, "PostgreSQL is not installed"; "install the source's major version"),
        )?;
        let mut facts: ServerFacts = self.query(&bin, FACTS)?;
        if facts.has_file_settings {
            let effective = std::mem::replace(&mut facts.settings, self.query(&bin, FILE_SETTINGS)?);
            facts.settings.extend(effective);
        }
        facts.login_rules = facts
            .may_read_files
            .then(|| self.query(&bin, LOGIN_RULES))
            .transpose()?;
        Ok(facts)
    }

    fn query<T: DeserializeOwned>(&self, bin: &Path, statements: &str) -> Result<T> {
        let mut psql = Command::new(bin.join("psql"));
        let output = self
            .connect(psql.args(["-XqAt", "-c", statements]))
            .output()
            .context("start psql")?;
        require!(output.status.success(), Unavailable, "the source cannot be queried: {}", String::from_utf8_lossy(&output.stderr).trim();
            "the URL must name a role with the attribute REPLICATION, and a database to which it may connect");
        serde_json::from_str(&String::from_utf8_lossy(&output.stdout)).context("read the answer of the source")
    }

    /// Writes a base backup into `data`, and each tablespace into a folder beside it.
    pub(super) fn back_up(&self, context: &Context<'_>, facts: &ServerFacts, bin: &Path, data: &Path) -> Result<()> {
        let mut command = Command::new(SETPRIV);
        command
            .args(["--pdeathsig=TERM", "--", "/bin/sh", "-c", SUPERVISOR, "borealis"])
            .process_group(0);
        command.arg(bin.join("pg_basebackup")).arg("--pgdata").arg(data);
        // The checksums are verified after the recovery, which also covers the pages that change meanwhile.
        command.args([
            "--checkpoint=fast",
            "--progress",
            "--no-sync",
            "--no-manifest",
            "--no-verify-checksums",
        ]);
        let folder_of = |oid: u32| data.with_file_name(oid.to_string());
        for (oid, location) in &facts.tablespaces {
            let [from, to] = [location, &folder_of(*oid).display().to_string()].map(|path| path.replace('=', "\\="));
            command.arg(format!("--tablespace-mapping={from}={to}"));
        }
        let mut child = self
            .connect(&mut command)
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .context("start pg_basebackup")?;
        let mut messages = Vec::new();
        for line in BufReader::new(child.stderr.take().expect("it is a pipe")).split(b'\n') {
            let line = String::from_utf8_lossy(&line?).into_owned();
            match kibibytes(&line) {
                Some((done, total)) => context.progress("received", done << 10, total << 10),
                None => messages.extend((messages.len() < MESSAGES_MAX).then_some(line)),
            }
        }
        require!(child.wait()?.success(), Unavailable, "the base backup has failed:\n{}", messages.join("\n");
            "the role needs the attribute REPLICATION, a `replication` line in pg_hba.conf, two WAL senders and one slot");
        for (oid, location) in listing::tablespaces(data)? {
            require!(location.is_empty() || facts.tablespaces.contains_key(&oid), Busy,
                "the tablespace in {} was created during the import", String::from_utf8_lossy(&location); "repeat the import");
        }
        Ok(())
    }

    fn connect<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.envs(self.password.iter().map(|password| ("PGPASSWORD", password)));
        command.env(
            "PGCONNECT_TIMEOUT",
            std::env::var_os("PGCONNECT_TIMEOUT").unwrap_or("30".into()),
        );
        command
            .env("LC_ALL", "C")
            .env_remove("PGOPTIONS")
            .env_remove("PGTZ")
            .env_remove("PGDATESTYLE");
        command
            .args(["--no-password", "--dbname", &self.url])
            .stdin(Stdio::null())
    }
}

/// The numbers in a line such as ` 512/2048 kB (25%), 0/1 tablespace`.
fn kibibytes(line: &str) -> Option<(u64, u64)> {
    let (done, total) = line.trim_start().split_once(" kB")?.0.split_once('/')?;
    done.parse().ok().zip(total.parse().ok())
}
