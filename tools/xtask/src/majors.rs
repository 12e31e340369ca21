//! All major versions of PostgreSQL, for the long tests and the package.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use pg_programs::{Folders, Major, VARIABLE};

use crate::{dependencies, steps};

/// The variable and the value with which Cargo builds the library for every version.
pub const BUILD_ALL: (&str, &str) = ("BOREALIS_POSTGRESQL_MAJORS", "all");
/// Selects the version under test.
pub const TEST_VARIABLE: &str = "BOREALIS_TEST_POSTGRESQL";

/// The version that [`TEST_VARIABLE`] selects, if it is set.
pub fn selected() -> Result<Option<Major>> {
    let parse = |text: String| {
        text.parse()
            .ok()
            .and_then(Major::from_number)
            .with_context(|| format!("{TEST_VARIABLE}: {text:?} is not a supported version"))
    };
    std::env::var(TEST_VARIABLE).ok().map(parse).transpose()
}

/// The folders of all versions. Those that are not installed come from conda-forge, with pgvector.
pub fn provide_all() -> Result<Folders> {
    let mut folders = pg_programs::discover();
    for major in Major::ALL {
        let hint = || {
            format!(
                "the long tests need PostgreSQL {major}: install it, and list the folder of its programs in {VARIABLE}"
            )
        };
        let folder = folders.remove(&major).map_or_else(|| fetch(major), Ok);
        folders.insert(major, folder.with_context(hint)?);
    }
    Ok(folders)
}

/// The environment in which new clusters have this version, and the other `folders` are found as well.
pub fn environment(major: Major, folders: &Folders) -> Result<[(&'static str, String); 3]> {
    let own = folders
        .get(&major)
        .with_context(|| format!("PostgreSQL {major} is not installed"))?;
    let others = String::from_iter(folders.values().map(|folder| format!(":{}", folder.display())));
    Ok([
        (TEST_VARIABLE, major.to_string()),
        (VARIABLE, own.display().to_string()),
        ("PATH", std::env::var("PATH")? + &others),
    ])
}

fn fetch(major: Major) -> Result<PathBuf> {
    let target = std::fs::canonicalize(steps::target_folder())?;
    let is_open = target
        .ancestors()
        .all(|folder| folder.metadata().is_ok_and(|found| found.mode() & 0o001 != 0));
    ensure!(
        is_open || !dependencies::is_root()?,
        "the servers run as other users, who cannot enter {}",
        target.display()
    );
    let prefix = target.join(format!("postgresql/{major}"));
    if !pg_programs::has_server(&prefix.join("bin")) {
        dependencies::create_conda_environment(&prefix, &[&format!("postgresql={major}"), "pgvector"])?;
    }
    Ok(prefix.join("bin"))
}
