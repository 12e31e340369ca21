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
    ("pg-wal", &["units", "engine"]),
    ("pg-redo", &["units", "engine", "pg-wal"]),
    ("innodb-log", &[]),
    ("innodb-redo", &["units", "engine", "innodb-log"]),
    ("mariadb-messages", &[]),
    ("pg-datadir", &["units", "pg-wal"]),
    ("quorum", &["units", "timeline"]),
    ("wire-format", &["units", "timeline"]),
    ("replication-protocol", &["units"]),
    ("segment", &["units", "timeline", "wire-format"]),
    ("volume", &["units", "timeline", "quorum", "wire-format"]),
    ("io", &["units"]),
    ("page-store", &["units", "engine", "timeline", "wire-format", "io"]),
    (
        "node-core",
        &["units", "engine", "timeline", "segment", "page-store", "wire-format"],
    ),
    (
        "sim",
        &[
            "units",
            "engine",
            "timeline",
            "quorum",
            "segment",
            "volume",
            "wire-format",
            "page-store",
            "node-core",
            "io",
            "archive",
            "object-store",
        ],
    ),
    // Nothing: a specification that shares code with what it specifies shares its errors.
    ("specification", &[]),
    ("node-link", &["units", "wire-format"]),
    ("object-store", &[]),
    ("archive", &["units", "timeline", "wire-format", "object-store"]),
    ("supervision", &[]),
    ("telemetry", &[]),
    (
        "storage-node",
        &[
            "units",
            "engine",
            "timeline",
            "segment",
            "page-store",
            "node-core",
            "wire-format",
            "io",
            "node-link",
            "supervision",
            "telemetry",
        ],
    ),
    ("metadata-store", &["units", "telemetry"]),
    ("pg-settings", &[]),
    ("page-cache", &["units"]),
    // No crate of an engine.
    (
        "compute",
        &[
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
            "compute",
            "units",
            "engine",
            "timeline",
            "pg-wal",
            "pg-datadir",
            "volume",
            "wire-format",
            "replication-protocol",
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
    ("pg-session", &[]),
    ("file-passing", &[]),
    (
        "proxy",
        &[
            "metadata-store",
            "wire-format",
            "mariadb-messages",
            "pg-session",
            "file-passing",
            "supervision",
            "telemetry",
        ],
    ),
    (
        "pg-extension",
        &[
            "units",
            "pg-wal",
            "wire-format",
            "pg-settings",
            "page-cache",
            "pg-session",
            "file-passing",
            "supervision",
        ],
    ),
    // It lives in a program under the GPL 2, so it links only crates that may be taken under the MIT licence.
    ("mariadb-library", &["innodb-log", "mariadb-messages", "file-passing"]),
    ("pgrx-pg-config", &[]),
    ("shipped-library", &[]),
    ("build-version", &[]),
    // The two libraries are shipped inside, not linked.
    (
        "borealis",
        &[
            "archive",
            "object-store",
            "units",
            "timeline",
            "engine",
            "io",
            "pg-redo",
            "innodb-redo",
            "compute-mariadb",
            "mariadb-library",
            "quorum",
            "volume",
            "wire-format",
            "node-link",
            "storage-node",
            "compute",
            "compute-postgresql",
            "metadata-store",
            "proxy",
            "supervision",
            "telemetry",
            "pg-extension",
            "shipped-library",
            "build-version",
        ],
    ),
];

/// The only crates that may hold `unsafe`.
const UNSAFE_CRATES: [&str; 2] = ["pg-extension", "mariadb-library"];
/// Lines beyond which a source file needs a second noun.
const FILE_LINES_MAX: usize = 500;

/// Fails with every law that is broken.
pub fn check() -> Result<()> {
    println!("==> arrows and layout");
    let allowed: BTreeMap<&str, &[&str]> = ARROWS.iter().copied().collect();
    let mut broken = Vec::new();
    for entry in fs::read_dir("crates").context("list crates/ (run from the top of the checkout)")? {
        let folder = entry?.path();
        let name = folder
            .file_name()
            .and_then(|name| name.to_str())
            .context("crate folder name")?
            .to_owned();
        check_arrows(&folder, &name, &allowed, &mut broken)?;
        check_sources(&folder, &name, &mut broken)?;
    }
    manual::check(&mut broken)?;
    if !broken.is_empty() {
        bail!("broken laws:\n  {}", broken.join("\n  "));
    }
    Ok(())
}

fn check_arrows(folder: &Path, name: &str, allowed: &BTreeMap<&str, &[&str]>, broken: &mut Vec<String>) -> Result<()> {
    let Some(may) = allowed.get(name) else {
        broken.push(format!("crate {name} is not on the map in tools/xtask/src/tidy.rs"));
        return Ok(());
    };
    let manifest = fs::read_to_string(folder.join("Cargo.toml")).with_context(|| format!("manifest of {name}"))?;
    let mut in_dependencies = false;
    for line in manifest.lines() {
        if line.starts_with('[') {
            in_dependencies = line == "[dependencies]";
        }
        let dependency = line.split(['.', ' ', '=']).next().unwrap_or_default();
        if in_dependencies && allowed.contains_key(dependency) && !may.contains(&dependency) {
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
    Ok(())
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

fn rust_files(folder: &Path) -> Result<Vec<PathBuf>> {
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
