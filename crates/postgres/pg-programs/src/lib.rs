//! Finds the installed programs of each major version of PostgreSQL, for the product, its build and its tests.
//!
//! The first folder with a version wins: those in [`VARIABLE`], Debian's, the active conda environment's, and those in `PATH`.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::{env, io};

pub use pg_version::Major;

/// The environment variable that lists folders with PostgreSQL's programs, separated by colons.
pub const VARIABLE: &str = "BOREALIS_POSTGRESQL_BIN";

/// The folder of each major version's programs.
pub type Folders = BTreeMap<Major, PathBuf>;

/// A file's device and inode, and the seconds and nanoseconds of its last change.
type FileVersion = (u64, u64, i64, i64);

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
    let debian = Major::ALL.map(|major| (major, debian_folder(major)));
    let is_other = |folder: &PathBuf| debian.iter().all(|(_, known)| known != folder);
    let mut folders = by_major(searched.filter_map(resolve).filter(is_other).collect());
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
///
/// A run takes about 10 ms, and one command asks many times. The answer is therefore kept until the server's file changes.
pub fn major_in(folder: &Path) -> Option<Major> {
    static KNOWN: Mutex<BTreeMap<PathBuf, (FileVersion, Major)>> = Mutex::new(BTreeMap::new());
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let file = folder.join("postgres").metadata().ok()?;
    let version = (file.dev(), file.ino(), file.ctime(), file.ctime_nsec());
    if let Some((_, major)) = known().get(folder).filter(|(seen, _)| *seen == version) {
        return Some(*major);
    }
    let (major, _) = release(&banner(folder).ok()?)?;
    known().insert(folder.to_owned(), (version, major));
    Some(major)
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
    use std::fs;

    use super::*;

    #[test]
    fn a_server_that_has_answered_is_run_again_only_after_it_was_replaced() -> io::Result<()> {
        let folder = env::temp_dir().join(format!("borealis-programs-{}", std::process::id()));
        fs::create_dir(&folder)?;
        // A script that this process wrote could still be open in another test's child, and would then not start.
        let install = |banner: &str| {
            let script = format!("#!/bin/sh\necho >>\"$0.runs\"; echo '{banner}'");
            let command = r#"printf '%s\n' "$0" >new; chmod +x new; mv new postgres"#;
            let mut shell = Command::new("sh");
            assert!(
                shell
                    .args(["-ec", command, &script])
                    .current_dir(&folder)
                    .status()?
                    .success()
            );
            io::Result::Ok(())
        };
        for (banner, major, runs_count) in [
            ("postgres (PostgreSQL) 15.20", Some(Major::V15), 1),
            ("postgres (PostgreSQL) 18.2", Some(Major::V18), 2),
            ("a library is missing", None, 4),
        ] {
            install(banner)?;
            assert_eq!([major_in(&folder), major_in(&folder)], [major; 2]);
            assert_eq!(fs::read(folder.join("postgres.runs"))?.len(), runs_count);
        }
        fs::remove_dir_all(folder)
    }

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
