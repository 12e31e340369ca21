//! Describes this host and the versions of its software.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use cluster_records::engine_name::{Major, MariadbMajor, Series};
use cluster_records::hosts::{DEFAULT_PORT, DEFAULT_ZONE, Host};
use cluster_records::layout::Layout;
use cluster_records::network::Network;
use cluster_records::software::{Server, Software};
use control_api::membership::HostRole;

use crate::installed;

/// The record of this host, which has these settings and roles.
pub fn record(home: &Layout, network: &Network, roles: BTreeSet<HostRole>) -> Result<Host> {
    Ok(Host {
        zone: network.zone.as_deref().unwrap_or(DEFAULT_ZONE).to_owned(),
        address: network.address()?,
        port: network.gateway_port.unwrap_or(DEFAULT_PORT),
        roles,
        names: network
            .names()?
            .into_iter()
            .chain(network.endpoint_name.clone())
            .chain(cluster_records::addresses::certificate_names(network))
            .collect(),
        software: software(home)?,
        ..Host::default()
    })
}

/// Runs this host's programs to learn their versions. A version of PostgreSQL counts only if the directory has its library.
fn software(home: &Layout) -> Result<Software> {
    let mut majors = BTreeMap::new();
    for (major, folder) in installed::postgresql_folders(home)? {
        if home.cluster_file().exists() && !installed::has_library(home, Series::Postgresql(major)) {
            continue;
        }
        let server = Server {
            version: postgresql_version(&folder)?,
            icu: version_after(
                "libicui18n.so.",
                Command::new("/usr/bin/ldd").arg(folder.join("postgres")),
            )?,
        };
        majors.insert(major.to_string(), server);
    }
    for series in Series::all().filter(|series| !matches!(series, Series::Postgresql(_))) {
        let version = engine_version(home, series)?;
        majors.extend(
            version
                .is_some()
                .then(|| (series.version().to_string(), Server { version, icu: None })),
        );
    }
    let oldest = majors.remove(&Major::V15.to_string()).unwrap_or_default();
    Ok(Software {
        postgresql: oldest.version,
        mariadb: (majors.remove(&MariadbMajor::V10_11.to_string())).and_then(|server| server.version),
        glibc: version_after("glibc ", Command::new("/usr/bin/getconf").arg("GNU_LIBC_VERSION"))?,
        icu: oldest.icu,
        majors,
    })
}

/// The installed release of a series, if there is one.
pub fn engine_version(home: &Layout, series: Series) -> Result<Option<String>> {
    match series {
        Series::Postgresql(major) => postgresql_version(&installed::postgresql_bin(home, major)),
        Series::Mariadb(major) => Ok(major.programs().check().ok()),
        Series::Mysql => Ok(installed::mysql_programs(home).check().ok()),
    }
}

fn postgresql_version(folder: &Path) -> Result<Option<String>> {
    version_after("(PostgreSQL) ", Command::new(folder.join("postgres")).arg("--version"))
}

/// The digits and dots that follow `marker` in a program's output.
fn version_after(marker: &str, command: &mut Command) -> Result<Option<String>> {
    let output = match command.output() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        output => output.with_context(|| format!("run {}", command.get_program().display()))?,
    };
    let text = String::from_utf8_lossy(&output.stdout);
    let is_part = |letter: &char| letter.is_ascii_digit() || *letter == '.';
    Ok(text
        .split_once(marker)
        .map(|(_, rest)| rest.chars().take_while(is_part).collect()))
}
