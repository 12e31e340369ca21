//! Refuses the releases and builds of PostgreSQL whose records, pages or structures Borealis does not know.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use control_api::{error, fail, require};
use pg_programs::{Major, VARIABLE};

/// The read-only settings that follow from options of the build, with the values that Borealis needs.
const PRESETS: [(&str, &str); 8] = [
    ("block_size", "8192"),
    ("wal_block_size", "8192"),
    ("segment_size", "131072"),
    ("max_identifier_length", "63"),
    ("max_index_keys", "32"),
    ("max_function_args", "100"),
    ("debug_assertions", "off"),
    ("ssl_library", "OpenSSL"),
];

/// The oldest supported minor release. Earlier ones replay the creation of a multixact differently.
fn minor_min(major: Major) -> u32 {
    match major {
        Major::V15 => 16,
        Major::V16 => 12,
        Major::V17 => 8,
        Major::V18 => 2,
    }
}

/// How to get the programs.
pub(super) fn remedy(major: Option<Major>) -> String {
    let major = major.unwrap_or(Major::V18);
    format!(
        "run `borealis engine install postgresql {major}`, install it with apt, or name the folder of its programs in {VARIABLE}"
    )
}

/// Refuses a mistake in the variable, which would otherwise select another installation silently.
pub(super) fn check_listed() -> Result<()> {
    let Some(folder) = (pg_programs::listed().into_iter()).find(|folder| pg_programs::major_in(folder).is_none())
    else {
        return Ok(());
    };
    require_program(&folder, "postgres", None)?;
    let (banner, [oldest, .., newest]) = (banner(&folder)?, Major::ALL);
    fail!(Unsupported,
        "{}/postgres reports {banner:?}, and Borealis supports the releases of PostgreSQL {oldest} to {newest}", folder.display();
        "{}", remedy(None));
}

/// Fails unless the folder has a supported build of this version, which is not older than the `wanted` minor release.
pub(super) fn check(folder: &Path, major: Major, wanted: Option<u32>) -> Result<()> {
    for program in ["postgres", "initdb", "psql"] {
        require_program(folder, program, Some(major))?;
    }
    let (banner, needed) = (banner(folder)?, minor_min(major).max(wanted.unwrap_or(0)));
    let is_recent = pg_programs::release(&banner).is_some_and(|found| found.0 == major && needed <= found.1);
    require!(is_recent, Unsupported,
        "{}/postgres reports {banner:?}, but PostgreSQL {major}.{needed} or a later {major} is required", folder.display();
        "{}", remedy(Some(major)));
    // Each setting costs a run of the server, and Debian builds with the defaults.
    if folder == pg_programs::debian_folder(major) {
        return Ok(());
    }
    for (name, expected) in PRESETS {
        let value = preset(folder, name)?;
        require!(value == expected, Unsupported,
            "the build of PostgreSQL in {} is not supported: its {name} is {value:?} instead of {expected:?}", folder.display();
            "{}", remedy(Some(major)));
    }
    Ok(())
}

fn require_program(folder: &Path, program: &str, major: Option<Major>) -> Result<()> {
    match folder.join(program).try_exists() {
        Ok(true) => Ok(()),
        Ok(false) => {
            fail!(InvalidConfiguration, "PostgreSQL is not in {} ({program} is missing)", folder.display(); "{}", remedy(major))
        }
        Err(error) => fail!(PermissionDenied, "{} cannot be read: {error}", folder.display();
            "install PostgreSQL in a folder that all users can read, such as one in /opt"),
    }
}

fn banner(folder: &Path) -> Result<String> {
    pg_programs::banner(folder)
        .with_context(|| error!(InvalidConfiguration, "{}/postgres cannot be run", folder.display()))
}

fn preset(folder: &Path, name: &str) -> Result<String> {
    let mut server = Command::new(folder.join("postgres"));
    server.args(["-C", name, "--config-file=/dev/null", "-D"]).arg(folder);
    let output = server.current_dir("/").stdin(Stdio::null()).output()?;
    require!(
        output.status.success(),
        InvalidConfiguration,
        "{}/postgres does not show its {name}: {}",
        folder.display(),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
