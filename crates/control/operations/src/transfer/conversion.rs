//! Turns the files of an exported volume into a data directory that needs nothing of Borealis.
//!
//! Invariant: a database superuser controls the catalogs, so the server that changes them is as isolated as the cluster's own.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_config::parameters;
use cluster_config::setup::configuration;
use cluster_config::{installed, isolation};
use cluster_records::layout::{Cluster, Layout};
use compute::volume_reader::VolumeReader;
use compute_postgresql::data_files::{listing, read_control};
use compute_postgresql::export::add_unlogged;
use compute_postgresql::settings_files::{
    AUTHENTICATION, AUTO_SETTINGS, ENVIRONMENT_SETTINGS, SETTINGS, SettingsFiles,
};
use compute_postgresql::standalone::{Standalone, rows};
use control_api::{error, require};
use rustix::process::{getegid, geteuid};
use server_user::{Isolation, ServerUser, namespace, ownership};
use supervision::Process;
use units::VolumeId;

use super::findings::{COMMON, DISABLE_SUBSCRIPTIONS, Findings, PREPARED, SUBSCRIPTIONS, listed};
use super::settings::{self, Settings};

/// The objects that need the library, in an order in which they can be dropped.
const OBJECTS: &str = "
    SELECT 'VIEW borealis_cache' AS name, 0 AS rank WHERE to_regclass('borealis_cache') IS NOT NULL
    UNION ALL SELECT 'EXTENSION ' || extname, 1 FROM pg_extension WHERE extname IN ('aws_lambda', 'aws_ml', 'aws_s3')
        AND extname NOT IN (SELECT name FROM pg_available_extensions)
    UNION ALL SELECT 'EXTENSION ' || extname, 2 FROM pg_extension WHERE extname = 'aws_commons'
        AND extname NOT IN (SELECT name FROM pg_available_extensions)
    UNION ALL SELECT 'FUNCTION ' || oid::regprocedure, 3 FROM pg_proc
        WHERE pronamespace = 'pg_catalog'::regnamespace AND proname ~ '^(borealis|aurora)_'";
/// The cluster's own rules trust the Unix socket, which on a stock server every local user can reach.
const RULES: &str = "\
local all all              peer
host  all all 127.0.0.1/32 scram-sha-256
host  all all ::1/128      scram-sha-256
";
/// PostgreSQL's default for the number of replication origins.
const SPARE_ORIGINS: usize = 10;
/// Matches the entries of `proconfig` and `setconfig` that [`COMMON`] reports as `own-setting`.
const OWN_SETTING: &str = r"'^(borealis\.|aurora_parallel_query=|apg_enable_function_migration=)'";
const WARNINGS: [(&str, &str); 7] = [
    (
        "own-setting",
        "these settings are removed, because stock PostgreSQL lacks them",
    ),
    (
        "asynchronous",
        "these settings are off, which on stock PostgreSQL lets a crash lose commits",
    ),
    ("extension", "stock PostgreSQL lacks these extensions"),
    (
        "kept",
        "these objects do not work without Borealis, and stay because yours depend on them",
    ),
    (
        "unlogged",
        "these unlogged relations are reset; to keep their contents, export after `borealis cluster stop`, on the writer's host",
    ),
    PREPARED,
    SUBSCRIPTIONS,
];

/// Joins the daemons' user namespace, if the servers are isolated, and returns their user. The process must have only one thread.
pub(crate) fn enter_isolation(layout: &Layout) -> Result<Option<ServerUser>> {
    require!(
        !geteuid().is_root() && server_user::isolation().is_none(),
        PermissionDenied,
        "only a command of the directory's owner can export a data directory"
    );
    let home = layout.home();
    let agent = Process::from_file(&home.pid_file("agent"), home.directory());
    let agent = agent.context(error!(NotRunning, "the agent is not running"; "`borealis up` starts it"))?;
    if !isolation::was_in_effect(layout)? {
        return Ok(None);
    }
    let entered = File::open(format!("/proc/{}/ns/user", agent.pid())).and_then(|file| namespace::enter(&file));
    entered.context("enter the user namespace of the daemons")?;
    let user = isolation::user_of(layout, &Cluster::load(layout)?.identity.id)?;
    user.context("the servers' user is unknown").map(Some)
}

/// The settings files for the exported directory.
pub(crate) fn settings_files(
    layout: &Layout,
    reader: &VolumeReader,
    data: &Path,
    warnings: &mut Vec<String>,
) -> Result<[(&'static str, String); 4]> {
    let mut settings = Settings::of_files(SettingsFiles::read(layout.directory()));
    // The writer's own parameters rank below these two files.
    let stronger =
        SettingsFiles::read_files([ENVIRONMENT_SETTINGS, AUTO_SETTINGS].map(|name| layout.directory().join(name)));
    settings.values.extend(
        parameters::of_writer(layout)?
            .into_iter()
            .filter(|(name, _)| stronger.find(name).is_none()),
    );
    let tablespaces = Vec::from_iter(
        listing::tablespaces(data)?
            .iter()
            .map(|(oid, _)| format!("pg_tblspc/{oid}")),
    );
    if let Some(warning) = listed(
        "the tablespaces are inside the data directory; move each folder and leave a link to it",
        &tablespaces,
    ) {
        settings
            .values
            .insert("allow_in_place_tablespaces".to_owned(), "on".to_owned());
        warnings.push(warning);
    }
    let [hba, ident] = AUTHENTICATION;
    let control = read_control(data)?;
    let mut lines = settings.for_export(&control, warnings);
    if let (count @ 1.., setting) = settings::origins(reader.catalog.blobs(), &control) {
        lines += &format!("{setting} = {}\n", count + SPARE_ORIGINS);
    }
    Ok([
        (SETTINGS, lines),
        (AUTO_SETTINGS, String::new()),
        (hba, RULES.to_owned()),
        (ident, String::new()),
    ])
}

/// Adds the unlogged relations if they are available, removes Borealis's objects, and returns the warnings.
pub(crate) fn convert(
    layout: &Layout,
    (reader, volume): (&VolumeReader, VolumeId),
    data: &Path,
    user: Option<ServerUser>,
) -> Result<Vec<String>> {
    let (control, folder) = (read_control(data)?, File::open(data)?);
    let bin = installed::postgresql_bin(layout, control.major());
    if let Some(user) = user {
        server_user::set_isolation(Isolation::On {
            user,
            socket: PathBuf::new(),
            share_settings: Box::new(|| Ok(())),
        });
    }
    server_user::hand_over(data)?;
    // The servers' user cannot pass through the destination.
    let reachable = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
    let instances = (&*layout.instances_folder(), &configuration::local_encryption(layout)?);
    let has_unlogged_rows =
        add_unlogged((reader, volume), instances, &reachable).context("copy the unlogged tables")?;
    let server = Standalone {
        bin: &bin,
        data: &reachable,
        library_path: "$libdir",
        parameters: control.parameters(),
    };
    let objects = |kind, condition| {
        rows(&format!(
            "SELECT format('{kind} %s in %I', lower(name), current_database()) FROM ({OBJECTS}) AS objects WHERE {condition}"
        ))
    };
    let statements = [
        rows(COMMON),
        objects("extension", "name LIKE 'EXTENSION %'"),
        include_str!("removal.sql")
            .replace(":objects", OBJECTS)
            .replace(":own_setting", OWN_SETTING)
            + "\n"
            + DISABLE_SUBSCRIPTIONS,
        objects("kept", "true"),
    ];
    let mut findings = Findings::default();
    for database in server.databases()? {
        findings.add(server.run(&database, statements.concat().as_bytes())?);
    }
    ownership::take_from_servers(data, (geteuid().as_raw(), getegid().as_raw()))?;
    if has_unlogged_rows {
        findings.take("unlogged");
    }
    let slots =
        Vec::from_iter(pg_slots::store::slots(reader.catalog.blobs()).map(|slot| slot.state.name().into_owned()));
    Ok(findings
        .warnings(&WARNINGS)
        .into_iter()
        .chain(listed("these replication slots are left out", &slots))
        .collect())
}
