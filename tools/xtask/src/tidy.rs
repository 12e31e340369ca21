//! The laws of the layout: which crate may depend on which, where `unsafe` may stand, and what the manual keeps to.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::{circles, manual};

/// Every crate with the crates of the workspace it may depend on. An arrow that is not here is an architectural
/// decision: add it in a commit of its own, with its reason.
const ARROWS: &[(&str, &[&str])] = &[
    ("units", &[]),
    ("engine", &["units"]),
    ("timeline", &["units"]),
    ("encryption", &["units"]),
    ("pg-wal", &["units", "engine", "pg-version"]),
    ("pg-redo", &["units", "engine", "pg-wal"]),
    ("sql-dump", &[]),
    ("innodb-log", &[]),
    ("innodb-redo", &["units", "engine", "innodb-log"]),
    ("mariadb-messages", &[]),
    ("pg-scan", &["units", "engine", "wire-format"]),
    ("pg-datadir", &["units", "pg-wal"]),
    ("quorum", &["units", "timeline"]),
    ("wire-format", &["units", "timeline"]),
    ("replication-protocol", &["units"]),
    ("segment", &["units", "timeline", "wire-format"]),
    ("volume", &["units", "timeline", "quorum", "wire-format"]),
    ("global-state", &["units"]),
    ("planner", &["units", "volume", "wire-format"]),
    ("scaling", &["control-api"]),
    ("io", &["units"]),
    (
        "page-store",
        &["units", "encryption", "engine", "timeline", "wire-format", "io"],
    ),
    (
        "node-core",
        &["units", "engine", "timeline", "segment", "page-store", "wire-format"],
    ),
    ("host-link", &["local-requests", "wire-format", "io", "file-passing"]),
    ("node-link", &["units", "wire-format", "host-link"]),
    ("object-store", &[]),
    (
        "archive",
        &["units", "encryption", "timeline", "wire-format", "object-store"],
    ),
    ("export", &[]),
    ("key-service", &["encryption", "object-store"]),
    ("local-models", &[]),
    ("model-gateway", &["local-models", "object-store", "service-messages"]),
    ("audit-report", &[]),
    ("audit-log", &["audit-report", "load-sample"]),
    ("supervision", &[]),
    ("server-user", &[]),
    ("telemetry", &["local-requests"]),
    (
        "storage-node",
        &[
            "local-requests",
            "units",
            "encryption",
            "engine",
            "timeline",
            "segment",
            "page-store",
            "node-core",
            "wire-format",
            "io",
            "host-link",
            "node-link",
            "supervision",
            "telemetry",
        ],
    ),
    (
        "metadata-store",
        &["local-requests", "units", "encryption", "io", "telemetry"],
    ),
    ("pg-programs", &["pg-version"]),
    ("pg-settings", &["pg-version"]),
    ("pg-version", &["units"]),
    ("pg-slots", &["units", "wire-format", "pg-version"]),
    ("async-commit", &["units", "lease-deadline"]),
    ("lease-deadline", &[]),
    ("load-sample", &[]),
    ("local-requests", &[]),
    ("login-messages", &["local-requests"]),
    ("service-messages", &[]),
    ("sigv4", &[]),
    ("page-cache", &["units", "encryption"]),
    // No crate of an engine.
    (
        "compute",
        &[
            "local-requests",
            "host-link",
            "global-state",
            "server-user",
            "lease-deadline",
            "io",
            "units",
            "engine",
            "timeline",
            "quorum",
            "volume",
            "wire-format",
            "node-link",
            "telemetry",
            "metadata-store",
        ],
    ),
    (
        "compute-postgresql",
        &[
            "local-requests",
            "server-user",
            "pg-session",
            "async-commit",
            "pg-slots",
            "lease-deadline",
            "load-sample",
            "compute",
            "units",
            "engine",
            "timeline",
            "pg-wal",
            "pg-redo",
            "pg-datadir",
            "volume",
            "wire-format",
            "replication-protocol",
            "commit-channel",
            "node-link",
            "supervision",
            "telemetry",
            "pg-settings",
            "page-cache",
        ],
    ),
    (
        "compute-mariadb",
        &[
            "local-requests",
            "server-user",
            "encryption",
            "compute",
            "units",
            "engine",
            "innodb-log",
            "innodb-redo",
            "mariadb-messages",
            "volume",
            "wire-format",
            "supervision",
            "telemetry",
        ],
    ),
    ("session-codec", &[]),
    ("pg-session", &["session-codec"]),
    ("mariadb-session", &["session-codec"]),
    ("commit-channel", &["units"]),
    ("file-passing", &[]),
    (
        "proxy",
        &[
            "local-requests",
            "global-state",
            "server-user",
            "audit-log",
            "metadata-store",
            "wire-format",
            "mariadb-messages",
            "mariadb-session",
            "pg-session",
            "file-passing",
            "supervision",
            "telemetry",
        ],
    ),
    (
        "pg-extension",
        &[
            "pg-guard",
            "pg-version",
            "server-user",
            "audit-report",
            "load-sample",
            "login-messages",
            "service-messages",
            "lease-deadline",
            "io",
            "units",
            "pg-wal",
            "wire-format",
            "pg-settings",
            "page-cache",
            "commit-channel",
            "encryption",
            "pg-scan",
            "pg-session",
            "async-commit",
            "pg-slots",
            "file-passing",
            "supervision",
        ],
    ),
    // It lives in a program under the GPL 2, so it links only crates that may be taken under the MIT licence.
    (
        "mariadb-library",
        &[
            "local-requests",
            "server-user",
            "audit-report",
            "load-sample",
            "login-messages",
            "service-messages",
            "innodb-log",
            "mariadb-messages",
            "mariadb-session",
            "session-codec",
            "file-passing",
            "lease-deadline",
        ],
    ),
    ("pg-guard", &[]),
    ("shipped-library", &[]),
    ("build-version", &[]),
    // What front ends see, and what decides. Neither knows any internals.
    ("control-api", &[]),
    ("aws-protocol", &["sigv4"]),
    ("command-line", &["control-api", "units"]),
];

/// The crates that put the others to work. Each may depend on every crate of an earlier group, and on these of its own.
const SHELLS: &[(&str, &[&str])] = &[
    ("cluster-config", &["global-state", "control-api", "planner"]),
    ("backup-service", &["control-api", "cluster-config"]),
    ("gateway", &["global-state", "cluster-config"]),
    ("sql-client", &["control-api", "cluster-config"]),
    (
        "insights",
        &["control-api", "cluster-config", "load-sample", "supervision"],
    ),
    ("notifications", &["control-api", "cluster-config"]),
    (
        "monitoring",
        &["control-api", "cluster-config", "insights", "notifications"],
    ),
    (
        "daemons",
        &[
            "global-state",
            "control-api",
            "planner",
            "cluster-config",
            "backup-service",
            "gateway",
        ],
    ),
    (
        "operations",
        &[
            "sql-client",
            "global-state",
            "control-api",
            "planner",
            "cluster-config",
            "backup-service",
            "daemons",
            "insights",
            "notifications",
            "monitoring",
        ],
    ),
    (
        "agent",
        &[
            "global-state",
            "control-api",
            "planner",
            "scaling",
            "monitoring",
            "cluster-config",
            "backup-service",
            "daemons",
            "operations",
        ],
    ),
    ("api-service", &["aws-protocol"]),
    ("aws-ec2", &["aws-protocol", "api-service"]),
    ("aws-secrets", &["aws-protocol", "api-service"]),
    ("aws-rds", &["aws-protocol", "api-service", "aws-ec2", "aws-secrets"]),
    ("aws-data", &["aws-protocol", "api-service", "aws-rds", "aws-secrets"]),
    ("aws-monitoring", &["aws-protocol", "api-service", "aws-rds"]),
    ("console", &["api-service"]),
    (
        "api-server",
        &[
            "aws-protocol",
            "api-service",
            "aws-ec2",
            "aws-secrets",
            "aws-rds",
            "aws-data",
            "aws-monitoring",
            "console",
        ],
    ),
    ("borealis", &["command-line", "shipped-library", "build-version"]),
];

/// The folders of `crates/`. A crate depends only on its own group and on earlier ones.
const GROUPS: [&str; 11] = [
    "common",
    "storage",
    "compute",
    "postgres",
    "mariadb",
    "proxy",
    "backup",
    "integrations",
    "control",
    "api",
    "cli",
];

/// The only crates that may hold `unsafe`.
const UNSAFE_CRATES: [&str; 2] = ["pg-extension", "mariadb-library"];
/// Lines beyond which a source file needs a second noun.
const FILE_LINES_MAX: usize = 500;

/// Fails with every law that is broken.
pub fn check() -> Result<()> {
    println!("==> arrows and layout");
    let (crates, mut broken) = (crates()?, Vec::new());
    for (name, (_, folder)) in &crates {
        let manifest = fs::read_to_string(folder.join("Cargo.toml")).with_context(|| format!("manifest of {name}"))?;
        match name.as_str() {
            // These crates compile the sources of `pg-extension`, which depends on them only for its tests.
            thin if thin.starts_with("pg-extension-") => check_arrows("pg-extension", &manifest, &crates, &mut broken),
            "pg-extension" => check_sources(folder, name, &mut broken)?,
            _ => {
                check_arrows(name, &manifest, &crates, &mut broken);
                check_sources(folder, name, &mut broken)?;
            }
        }
    }
    for name in ["sim", "specification"] {
        check_sources(&Path::new("tests").join(name), name, &mut broken)?;
    }
    // A specification that shares code with what it specifies shares its errors.
    let specification = fs::read_to_string("tests/specification/Cargo.toml")?;
    let shared = dependencies(&specification).filter(|name| crates.contains_key(*name));
    broken.extend(shared.map(|name| format!("the specification depends on {name}")));
    manual::check(&mut broken)?;
    if !broken.is_empty() {
        bail!("broken laws:\n  {}", broken.join("\n  "));
    }
    Ok(())
}

/// Every crate by its name, with the index of its group and its folder.
type Crates = BTreeMap<String, (usize, PathBuf)>;

fn crates() -> Result<Crates> {
    let mut crates = Crates::new();
    for group in fs::read_dir("crates").context("list crates/ (run from the top of the checkout)")? {
        let group = group?;
        let index = GROUPS.iter().position(|known| group.file_name() == *known);
        let index =
            index.with_context(|| format!("{} is not one of the groups in {}", group.path().display(), file!()))?;
        for entry in fs::read_dir(group.path())? {
            let entry = entry?;
            crates.insert(entry.file_name().to_string_lossy().into_owned(), (index, entry.path()));
        }
    }
    Ok(crates)
}

fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let section = manifest.lines().skip_while(|line| *line != "[dependencies]").skip(1);
    let lines = section.take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| line.split(['.', ' ', '=']).next())
}

fn check_arrows(name: &str, manifest: &str, crates: &Crates, broken: &mut Vec<String>) {
    let listed = |table: &'static [(&str, &[&str])]| table.iter().find(|(known, _)| *known == name);
    let Some((_, allowed)) = listed(ARROWS).or(listed(SHELLS)) else {
        return broken.push(format!("crate {name} is not on the map in {}", file!()));
    };
    let own_group = crates[name].0;
    for (dependency, (group, _)) in dependencies(manifest).filter_map(|name| crates.get_key_value(name)) {
        let is_allowed = allowed.contains(&dependency.as_str()) || (listed(SHELLS).is_some() && *group < own_group);
        if own_group < *group {
            broken.push(format!("{name} depends on {dependency}, which is in a later group"));
        } else if !is_allowed {
            broken.push(format!(
                "{name} depends on {dependency}, an arrow that is not on the map"
            ));
        }
    }
    let forbids = manifest.contains("[lints]\nworkspace = true");
    if !forbids && !UNSAFE_CRATES.contains(&name) {
        broken.push(format!(
            "{name} does not take the workspace's lints, which forbid unsafe code"
        ));
    }
}

fn check_sources(folder: &Path, name: &str, broken: &mut Vec<String>) -> Result<()> {
    let source = folder.join("src");
    let files = rust_files(&source)?;
    for circle in circles::find(&source, &files)? {
        broken.push(format!(
            "modules of {name} use each other in a circle: {}",
            circle.join(", ")
        ));
    }
    for file in files {
        let text = fs::read_to_string(&file)?;
        let is_tests = file.file_name().is_some_and(|file| file == "tests.rs");
        let lines = text.lines().count();
        if lines > FILE_LINES_MAX {
            broken.push(format!(
                "{} has {lines} lines (at most {FILE_LINES_MAX})",
                file.display()
            ));
        }
        if !text.starts_with("//!") && !is_tests {
            broken.push(format!("{} does not say what it is (`//!`)", file.display()));
        }
    }
    if !folder.join("src/lib.rs").exists() && !folder.join("src/main.rs").exists() {
        broken.push(format!("crate {name} has neither lib.rs nor main.rs"));
    }
    Ok(())
}

pub fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(rust_files(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_may_not_depend_on_storage_and_no_crate_on_a_later_group() {
        let groups = [
            ("volume", 2),
            ("control-api", 7),
            ("operations", 7),
            ("command-line", 8),
        ];
        let crates = Crates::from(groups.map(|(name, group)| (name.to_owned(), (group, PathBuf::new()))));
        let broken_count = |name, dependency| {
            let manifest = format!("[lints]\nworkspace = true\n\n[dependencies]\n{dependency}.workspace = true\n");
            let mut broken = Vec::new();
            check_arrows(name, &manifest, &crates, &mut broken);
            broken.len()
        };
        assert_eq!(broken_count("command-line", "control-api"), 0);
        assert_eq!(broken_count("command-line", "volume"), 1);
        assert_eq!(broken_count("command-line", "operations"), 1);
        assert_eq!(broken_count("operations", "volume"), 0);
        assert_eq!(broken_count("volume", "control-api"), 1);
    }
}
