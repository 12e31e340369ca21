//! Describes and validates PostgreSQL's parameters without a cluster.

use std::collections::BTreeSet;
use std::ffi::CStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use cluster_records::engine_name::Major;
use cluster_records::files::make_folder;
use cluster_records::layout::{Layout, write_atomically};
use compute::memory::Room;
use compute_postgresql::managed_settings::lines;
use compute_postgresql::settings::{
    async_commit, aurora, batching, early_release, logical_replication, parallel_query, refusal,
};
use compute_postgresql::settings_files::{AUTO_SETTINGS, SETTINGS};
use control_api::audit::SqlClass;
use control_api::parameters::{DataType, Definition, Parameters};
use control_api::{fail, require};

use super::audit::{self, PRELOAD};
use crate::engines::{OF_HOST, ParameterRules, require_boolean, run_trial};
use crate::installed;

const SSL: &str = "ssl";
/// These modules come with PostgreSQL, and define their parameters only when they are loaded.
const MODULES: [&str; 2] = ["auto_explain", "pg_stat_statements"];
/// These parameters of extensions name code, programs or files.
const HOST_PREFIXES: [&str; 6] = [
    "basebackup_to_shell.",
    "basic_archive.",
    "pljava.",
    "plperl.on_",
    "pltcl.",
    "pltclu.",
];
/// The server needs these files of a data directory before it loads libraries.
const CACHED_FILES: [&str; 2] = ["PG_VERSION", "global/pg_control"];
/// Unlike `COPY`, `lo_export` escapes nothing.
const DEFINITIONS: &str = "SELECT lo_from_bytea(1, convert_to(json_agg(json_build_object(
    'name', lower(name),
    'description', concat('(' || unit || ') ', short_desc),
    'data_type', CASE vartype WHEN 'bool' THEN 'boolean' WHEN 'real' THEN 'float' WHEN 'enum' THEN 'string' ELSE vartype END,
    'default', boot_val,
    'allowed_values', coalesce(min_val || '-' || max_val, array_to_string(enumvals, ',')),
    'is_static', context IN ('postmaster', 'internal'),
    'refusal', CASE context WHEN 'internal' THEN 'it is read-only' END))::text, 'UTF8'))
    FROM pg_settings WHERE name NOT IN ('transaction_isolation', 'transaction_read_only', 'transaction_deferrable');
    SELECT lo_export(1, 'definitions.json')";

pub(in crate::engines) struct Rules {
    major: Major,
    bin: PathBuf,
}

impl Rules {
    pub(in crate::engines) fn new(layout: &Layout, major: Major) -> Rules {
        let bin = installed::postgresql_bin(layout, major);
        Rules { major, bin }
    }

    fn program(&self, name: &str) -> Command {
        Command::new(self.bin.join(name))
    }

    /// The libraries whose parameters are described and validated.
    fn modules(&self) -> Vec<&'static str> {
        MODULES
            .into_iter()
            .chain(self.has_audit_extension().then_some(audit::LIBRARY))
            .collect()
    }
}

impl ParameterRules for Rules {
    fn has_audit_extension(&self) -> bool {
        audit::is_installed(&self.bin)
    }

    fn audit_parameters(&self, layout: &Layout, classes: &BTreeSet<SqlClass>) -> Result<Parameters> {
        require!(classes.is_empty() || self.has_audit_extension(), Unsupported, "pgaudit is not installed";
            "install it for {} on every host; Debian's package is postgresql-{}-pgaudit", self.bin.display(), self.major);
        audit::parameters(layout, classes)
    }

    fn definitions(&self, scratch: &Path, cache: &Path) -> Result<Vec<Definition>> {
        let preload = format!("--{PRELOAD}={}", self.modules().join(","));
        for (name, arguments) in [
            (
                "initdb",
                ["--no-sync", "--no-locale", "--encoding=UTF8", "--auth=reject", "-Ddata"],
            ),
            (
                "postgres",
                ["--single", "-FjDdata", "--exit-on-error=on", &preload, "postgres"],
            ),
        ] {
            // With a time zone, initdb does not search for the host's.
            let (output, log) = run_trial(
                self.program(name).args(arguments).env("TZ", "UTC"),
                scratch,
                DEFINITIONS,
            )?;
            ensure!(output.is_some(), "{name} has failed: {log}");
        }
        let data = scratch.join("data");
        make_folder(&cache.join("global"))?;
        for name in CACHED_FILES {
            write_atomically(&cache.join(name), &fs::read(data.join(name))?)?;
        }
        let mut definitions: Vec<Definition> = serde_json::from_slice(&fs::read(data.join("definitions.json"))?)?;
        for one in definitions.iter_mut().filter(|one| one.refusal.is_none()) {
            one.refusal = refusal(&one.name)
                .or(is_of_host(one).then_some(OF_HOST))
                .map(str::to_owned);
        }
        definitions.extend(SWITCHES.map(switch));
        definitions.push(switch((aurora::FORCE_SSL, aurora::FORCE_SSL_DESCRIPTION, "off")));
        definitions.push(async_commit_window());
        definitions.extend(replication_definitions());
        Ok(definitions)
    }

    fn check(&self, name: &str, value: &str, definition: Option<&Definition>) -> Result<()> {
        let is_of_host = HOST_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if let Some(reason) = refusal(name).or(is_of_host.then_some(OF_HOST)) {
            fail!(InvalidArgument, "{name} cannot be modified: {reason}");
        }
        if is_switch(name) || is_of_tls(name) || name.as_bytes() == logical_replication::SWITCH.to_bytes() {
            return require_boolean(name, value);
        }
        require!(
            name.as_bytes() != async_commit::WINDOW.to_bytes() || async_commit::is_valid(value),
            InvalidArgument,
            "{name} takes a whole number of ms or s, from 0 to {} ms",
            async_commit::WINDOW_MS_MAX
        );
        require!(
            name.as_bytes() != logical_replication::RETENTION.to_bytes()
                || logical_replication::is_valid_retention(value),
            InvalidArgument,
            "{name} takes a positive whole number of MB, GB or TB"
        );
        // A name with a dot belongs to an extension or to the application.
        require!(
            definition.is_some() || name.contains('.'),
            InvalidArgument,
            "PostgreSQL has no parameter {name}"
        );
        let is_of_aws = ["rds.", "apg_", "aurora", "babelfishpg_"]
            .iter()
            .any(|prefix| name.starts_with(prefix));
        require!(
            !is_of_aws || ["0", "off"].contains(&value),
            InvalidArgument,
            "{name} exists only in Amazon's PostgreSQL"
        );
        require!(
            !(name.ends_with("_libraries") && value.contains('/')),
            InvalidArgument,
            "{name} takes names, not paths"
        );
        Ok(())
    }

    fn objections(&self, parameters: &Parameters, scratch: &Path, cache: &Path) -> Result<Vec<String>> {
        let is_on = |name: &str| Some(["1", "on", "true", "yes"].contains(&&*parameters.get(name)?.to_lowercase()));
        if (is_on(SSL), is_on(&aurora::FORCE_SSL.to_string_lossy())) == (Some(false), Some(true)) {
            return Ok(vec![
                "with rds.force_ssl and without ssl, no client could log in".to_owned(),
            ]);
        }
        make_folder(&scratch.join("global"))?;
        for name in CACHED_FILES {
            fs::copy(cache.join(name), scratch.join(name))?;
        }
        let mut of_stock = parameters.clone();
        of_stock.retain(|name, _| !is_switch(name) && !is_of_tls(name));
        fs::write(scratch.join(SETTINGS), lines(&of_stock))?;
        fs::write(scratch.join(AUTO_SETTINGS), "")?;
        let mut libraries = self.modules();
        libraries.extend(
            parameters
                .get(PRELOAD)
                .map(|names| names.trim())
                .filter(|names| !names.is_empty()),
        );
        let trial = |mode: [&str; 2]| {
            let mut command = self.program("postgres");
            command
                .args(mode)
                .args(["-D.", &format!("--{PRELOAD}={}", libraries.join(","))]);
            command.args(["--log-line-prefix=", "--lc-messages=C", "--log-error-verbosity=default"]);
            run_trial(&mut command, scratch, "")
        };
        // The server computes this value after it has checked all settings and loaded the libraries.
        let needed_mib: u64 = match trial(["-C", "shared_memory_size"])? {
            (Some(output), _) => output.parse()?,
            (None, log) => return Ok(messages(&log, |line| !line.ends_with("contains errors"))),
        };
        if Room::of_host().is_some_and(|room| room.bytes >> 20 < needed_mib) {
            return Ok(vec![format!(
                "it needs {needed_mib} MB of shared memory, more than the host has"
            )]);
        }
        if !parameters.keys().any(|name| name.contains('.')) {
            return Ok(Vec::new());
        }
        // A library only warns of an invalid value, and `-C` hides warnings. This run ends when it misses the data.
        let (_, log) = trial(["--single", "--log-min-messages=warning"])?;
        Ok(messages(&log, |line| {
            line.starts_with("WARNING:") && line.contains("parameter")
        }))
    }
}

/// Borealis's library defines these parameters, and the trials run without that library.
const SWITCHES: [(&CStr, &CStr, &str); 4] = [
    (parallel_query::SWITCH, parallel_query::DESCRIPTION, "on"),
    (batching::SWITCH, batching::DESCRIPTION, "on"),
    (early_release::SWITCH, early_release::SWITCH_DESCRIPTION, "on"),
    (
        early_release::PROVISIONAL,
        early_release::PROVISIONAL_DESCRIPTION,
        "off",
    ),
];

fn is_switch(name: &str) -> bool {
    SWITCHES.iter().any(|(switch, ..)| switch.to_bytes() == name.as_bytes())
}

/// The trials have no certificate, so these Boolean parameters are checked without them.
fn is_of_tls(name: &str) -> bool {
    name == SSL || name.as_bytes() == aurora::FORCE_SSL.to_bytes()
}

fn switch((name, description, default): (&CStr, &CStr, &str)) -> Definition {
    Definition {
        name: name.to_string_lossy().into_owned(),
        description: description.to_string_lossy().into_owned(),
        data_type: DataType::Boolean,
        default: Some(default.to_owned()),
        allowed_values: None,
        is_static: false,
        refusal: None,
    }
}

/// The library defines this one as well.
fn async_commit_window() -> Definition {
    Definition {
        name: async_commit::WINDOW.to_string_lossy().into_owned(),
        description: format!("(ms) {}", async_commit::DESCRIPTION.to_string_lossy()),
        data_type: DataType::Integer,
        default: Some("0".to_owned()),
        allowed_values: Some(format!("0-{}", async_commit::WINDOW_MS_MAX)),
        is_static: false,
        refusal: None,
    }
}

fn replication_definitions() -> [Definition; 2] {
    use logical_replication::{RETENTION, RETENTION_DESCRIPTION, RETENTION_MIB, SWITCH, SWITCH_DESCRIPTION};
    [
        Definition {
            is_static: true,
            ..switch((SWITCH, SWITCH_DESCRIPTION, "off"))
        },
        Definition {
            name: RETENTION.to_string_lossy().into_owned(),
            description: format!("(MB) {}", RETENTION_DESCRIPTION.to_string_lossy()),
            data_type: DataType::Integer,
            default: Some(RETENTION_MIB.default.to_string()),
            allowed_values: Some(format!("{}-{}", RETENTION_MIB.min, RETENTION_MIB.max)),
            is_static: false,
            refusal: None,
        },
    ]
}

/// The chosen lines of a log, without their severity.
fn messages(log: &str, is_chosen: impl Fn(&&str) -> bool) -> Vec<String> {
    let lines = log.split('\n').filter(is_chosen);
    lines
        .map(|line| line.split_once(":  ").map_or(line, |(_, text)| text).to_owned())
        .collect()
}

fn is_of_host(Definition { name, data_type, .. }: &Definition) -> bool {
    let is_path = ["file", "dir", "directory", "command", "provider", "control_path"]
        .iter()
        .any(|end| name.ends_with(end));
    let prefixes = ["huge_page", "primary_", "recovery_target", "unix_socket_"];
    (is_path && *data_type == DataType::String) || prefixes.iter().any(|prefix| name.starts_with(prefix))
}
