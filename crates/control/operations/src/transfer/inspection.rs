//! Checks the staged catalogs of an import against this host, and gives them the administrator and the functions of Borealis.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;

use anyhow::Result;
use compute_postgresql::data_files::DataFiles;
use compute_postgresql::import::function_statements;
use compute_postgresql::maintenance::account::{ATTRIBUTES, literal};
use compute_postgresql::standalone::{Standalone, rows};
use control_api::{Error, error, require};
use pg_settings::roles::RDS_SUPERUSER;

use super::findings::{COMMON, DISABLE_SUBSCRIPTIONS, Findings, PREPARED, SUBSCRIPTIONS, listed};
use super::source::damaged;

/// The kinds that prevent an import, each with its message and its hint.
const REFUSALS: [(&str, &str, &str); 4] = [
    (
        "extension",
        "these extensions are not installed on this host",
        "install the extensions, or drop them in the source",
    ),
    (
        "library",
        "these libraries are not installed on this host",
        "install the libraries, or remove their functions and settings from the source",
    ),
    (
        "collation",
        "these collations have another version on this host, so indexes could give wrong results",
        "use pg_dump; or start a copy on this host with stock PostgreSQL, run REINDEX, refresh the collation versions, and import that",
    ),
    (
        "ordinary",
        "this role is no superuser, but Borealis needs its name for the administrator",
        "rename the role in the source",
    ),
];
const WARNINGS: [(&str, &str); 7] = [
    (
        "asynchronous",
        "these settings are off, which takes effect only with borealis.async_commit_window",
    ),
    (
        "library-path",
        "these settings hide the library of Borealis, whose functions then fail",
    ),
    (
        "md5",
        "these roles have MD5 passwords, and need new ones or an `md5` line in pg_hba.conf",
    ),
    (
        "passwordless",
        "these roles have no password, and need one or a line in pg_hba.conf",
    ),
    (
        "version",
        "this host has other versions of these extensions, and ALTER EXTENSION ... UPDATE applies newer ones",
    ),
    PREPARED,
    SUBSCRIPTIONS,
];

/// The staged copy of an import.
pub(super) struct Inspection<'a> {
    server: Standalone<'a>,
    databases: Vec<OsString>,
    findings: Findings,
}

impl<'a> Inspection<'a> {
    /// Recovers the copy if that is necessary.
    pub(super) fn open(server: Standalone<'a>) -> Result<Inspection<'a>> {
        Ok(Inspection {
            databases: server.databases().map_err(explain)?,
            server,
            findings: Findings::default(),
        })
    }

    /// Refuses databases that this host cannot run or whose `files` are incomplete, and adds the functions to the others.
    pub(super) fn prepare_databases(&mut self, files: &DataFiles, preloaded: &str) -> Result<()> {
        let present = BTreeSet::from_iter(
            files
                .paged
                .values()
                .chain(&files.unlogged)
                .map(|file| file.name.as_str()),
        );
        let queries =
            rows(&include_str!("database.sql").replace(":preloaded,", &(literal(preloaded) + ","))) + &rows(COMMON);
        for database in &self.databases {
            self.findings
                .add(self.server.run(database, queries.as_bytes()).map_err(explain)?);
            let mut missing = self.findings.take("file");
            missing.retain(|line| line.split_once(' ').is_none_or(|(path, _)| !present.contains(path)));
            if let Some(message) = listed("the files of these relations are missing", &missing) {
                return Err(damaged(&message).into());
            }
            let mut statements = self.findings.take_statements("statement");
            statements.extend((function_statements(&database.to_string_lossy()) + DISABLE_SUBSCRIPTIONS).bytes());
            self.server.run(database, &statements).map_err(explain)?;
        }
        let roles = self.run(&rows(
            &include_str!("roles.sql").replace(":rds_superuser", &RDS_SUPERUSER.to_string()),
        ))?;
        self.findings.add(roles);
        let refusal = |(kind, statement, hint)| {
            let names = BTreeSet::from_iter(self.findings.take(kind));
            listed(statement, &Vec::from_iter(names)).zip(Some(hint))
        };
        let (messages, hints): (Vec<_>, Vec<_>) = REFUSALS.into_iter().filter_map(refusal).unzip();
        require!(messages.is_empty(), InvalidConfiguration, "{}", messages.join("\n"); "{}", hints.join("\n       "));
        Ok(())
    }

    /// Makes the cluster's URL work, and returns all warnings.
    pub(super) fn add_administrator(mut self, password: &str, has_unlogged_rows: bool) -> Result<Vec<String>> {
        let (mut statements, mut warnings) = (String::new(), Vec::new());
        for (kind, verb, what) in [
            ("superuser", "ALTER", "has a new password"),
            ("absent", "CREATE", "is added"),
        ] {
            for name in self.findings.take(kind) {
                statements += &format!("{verb} ROLE {name} {ATTRIBUTES} PASSWORD {};\n\n", literal(password));
                warnings.push(format!(
                    "the superuser {name} {what} as the cluster's administrator; all other roles keep their passwords"
                ));
            }
        }
        if self.databases.iter().any(|name| name == "postgres") {
            self.run(&(statements + "ALTER DATABASE postgres ALLOW_CONNECTIONS true;\n\n"))?;
        } else {
            self.run(&(statements + "CREATE DATABASE postgres TEMPLATE template0;\n\n"))?;
            self.server
                .run("postgres".as_ref(), function_statements("postgres").as_bytes())
                .map_err(explain)?;
        }
        warnings.extend(self.findings.warnings(&WARNINGS));
        if !has_unlogged_rows {
            let statement = "these unlogged relations are reset, because only the directory of a stopped primary has their contents";
            warnings.extend(self.findings.warnings(&[("unlogged", statement)]));
        }
        Ok(warnings)
    }

    fn run(&self, statements: &str) -> Result<Vec<Vec<u8>>> {
        let database = self.databases.first().ok_or_else(|| damaged("it has no database"))?;
        Ok(self.server.run(database, statements.as_bytes()).map_err(explain)?)
    }
}

fn explain(error: io::Error) -> Error {
    let message = error.to_string();
    let has = |text| message.contains(text);
    if has("locale") {
        error!(InvalidConfiguration, "{message}"; "install that locale on this host, for example with locale-gen")
    } else if has("lock timeout") {
        error!(InvalidState, "{message}"; "commit or roll back the source's prepared transactions")
    } else if has("incompatible with server") {
        error!(Unsupported, "the source has an unsupported build: {message}"; "move its databases with pg_dump instead")
    } else {
        error!(InvalidState, "{message}"; "the source must be able to start on this host's stock PostgreSQL")
    }
}
