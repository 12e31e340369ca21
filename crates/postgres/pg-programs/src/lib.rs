//! Finds the installed programs of each major version of PostgreSQL, for the product, its build and its tests.
//!
//! The first folder with a version wins: those in [`VARIABLE`], Debian's, the active conda environment's, and those in `PATH`.

use std::collections::BTreeMap;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, io};

pub use pg_version::Major;

/// The environment variable that lists folders with PostgreSQL's programs, separated by colons.
pub const VARIABLE: &str = "BOREALIS_POSTGRESQL_BIN";

/// The folder of each major version's programs.
pub type Folders = BTreeMap<Major, PathBuf>;

/// Where Debian's packages install the programs.
pub fn debian_folder(major: Major) -> PathBuf {
    format!("/usr/lib/postgresql/{major}/bin").into()
}

/// The folders in [`VARIABLE`], whatever they contain.
pub fn listed() -> Vec<PathBuf> {
    // Only an empty entry has no absolute form.
    paths_in(VARIABLE).iter().flat_map(path::absolute).collect()
}

/// The versions in the folders of [`VARIABLE`].
pub fn named() -> Folders {
    by_major(listed())
}

/// All installed versions.
pub fn discover() -> Folders {
    let conda = env::var_os("CONDA_PREFIX").map(|prefix| Path::new(&prefix).join("bin"));
    let searched = conda
        .into_iter()
        .chain(paths_in("PATH"))
        .filter(|folder| folder.is_absolute());
    // A link to the server leads to the folder with the other programs.
    let resolve = |folder: PathBuf| Some(folder.join("postgres").canonicalize().ok()?.parent()?.to_owned());
    let mut folders = by_major(searched.filter_map(resolve).collect());
    let debian = Major::ALL.map(|major| (major, debian_folder(major)));
    folders.extend(debian.into_iter().filter(|(_, folder)| has_server(folder)));
    folders.extend(named());
    folders
}

/// The folder of one version, if that is installed.
pub fn find(major: Major) -> Option<PathBuf> {
    discover().remove(&major)
}

/// The `installed` versions from which a new cluster takes its default, newest first. [`VARIABLE`] restricts them to those that it names.
pub fn defaults(installed: &Folders) -> Vec<Major> {
    let named = named();
    if named.is_empty() { installed } else { &named }
        .keys()
        .rev()
        .copied()
        .collect()
}

/// Whether a folder has the program `postgres`.
pub fn has_server(folder: &Path) -> bool {
    folder.join("postgres").is_file()
}

/// The output of `postgres --version`, or its error message, such as that of a missing shared library.
pub fn banner(folder: &Path) -> io::Result<String> {
    let output = Command::new(folder.join("postgres"))
        .arg("--version")
        .stdin(Stdio::null())
        .output()?;
    let text = if output.status.success() {
        output.stdout
    } else {
        output.stderr
    };
    Ok(String::from_utf8_lossy(&text).trim().to_owned())
}

/// The major and minor version in a [`banner`]. `None` stands for an unsupported major version or a prerelease.
pub fn release(banner: &str) -> Option<(Major, u32)> {
    let version = banner
        .strip_prefix("postgres (PostgreSQL) ")?
        .split_whitespace()
        .next()?;
    let (major, minor) = version.split_once('.')?;
    Some((Major::from_number(major.parse().ok()?)?, minor.parse().ok()?))
}

/// The version of the server in a folder, if that runs and is supported.
pub fn major_in(folder: &Path) -> Option<Major> {
    Some(release(&banner(folder).ok()?)?.0)
}

fn by_major(folders: Vec<PathBuf>) -> Folders {
    folders
        .into_iter()
        .rev()
        .filter_map(|folder| Some((major_in(&folder)?, folder)))
        .collect()
}

fn paths_in(variable: &str) -> Vec<PathBuf> {
    env::split_paths(&env::var_os(variable).unwrap_or_default()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_releases_of_supported_versions_are_recognized() {
        assert_eq!(
            release("postgres (PostgreSQL) 15.20 (Debian 15.20-0+deb12u1)"),
            Some((Major::V15, 20))
        );
        assert_eq!(release("postgres (PostgreSQL) 16.4"), Some((Major::V16, 4)));
        for other in [
            "postgres (PostgreSQL) 18beta1",
            "postgres (PostgreSQL) 14.22",
            "other 15.20",
            "",
        ] {
            assert_eq!(release(other), None);
        }
    }
}
