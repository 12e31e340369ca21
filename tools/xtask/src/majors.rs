//! The major versions of PostgreSQL on which a run of the tests starts clusters.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use pg_programs::{Folders, Major, VARIABLE};
use test_support::UPGRADE_SOURCE_VARIABLE;

use crate::dependencies;

/// Selects the version under test.
pub const TEST_VARIABLE: &str = "BOREALIS_TEST_POSTGRESQL";
/// The version that a new cluster takes wherever it is installed.
pub const NEWEST: Major = Major::ALL[Major::ALL.len() - 1];
/// `pg_upgrade` needs a target that was released no earlier than its source, and Debian's 15 can be ahead of conda-forge's 18.
const UPGRADE_SOURCE: &str = "15.18";

/// The versions of one run.
pub struct Versions {
    /// Every test runs on this version.
    pub default: Major,
    /// Some tests are repeated on these.
    pub others: Vec<Major>,
    /// Whether [`TEST_VARIABLE`] has chosen the default. There are no others then.
    pub is_selected: bool,
    /// The versions that this machine has.
    pub folders: Folders,
    /// The folder of [`UPGRADE_SOURCE`], if the later versions are from conda-forge.
    pub upgrade_source: Option<PathBuf>,
}

impl Versions {
    /// Installs the newest version, or all of them, from conda-forge. It reports those that cannot be installed, and leaves them out.
    pub fn provide(needs_all: bool) -> Result<Versions> {
        let (mut folders, selected) = (pg_programs::discover(), selected()?);
        let default = selected
            .or(pg_programs::defaults(&folders).first().copied())
            .context("PostgreSQL is not installed")?;
        let needed = Major::ALL
            .into_iter()
            .filter(|major| needs_all || [default, NEWEST].contains(major));
        let installed_count = folders.len();
        for major in needed.clone() {
            match folders
                .remove(&major)
                .map_or_else(|| fetch(&major.to_string(), &["pgvector"]), Ok)
            {
                Ok(folder) => folders.extend([(major, folder)]),
                Err(error) => println!(
                    "the tests of PostgreSQL {major} are skipped: {error:#}; docs/internals/testing.md says how to get it"
                ),
            }
        }
        ensure!(folders.contains_key(&default), "PostgreSQL {default} is not installed");
        Ok(Versions {
            default,
            others: needed.filter(|major| selected.is_none() && *major != default).collect(),
            is_selected: selected.is_some(),
            upgrade_source: (installed_count < folders.len())
                .then(|| fetch(UPGRADE_SOURCE, &[]))
                .transpose()?,
            folders,
        })
    }

    /// The variable with which Cargo builds the library for each of these versions, without rebuilding those that it has.
    pub fn build_variable(&self) -> (&'static str, String) {
        (VARIABLE, self.path())
    }

    /// The environment in which new clusters have this version and the others are found as well, if the version is installed.
    pub fn environment(&self, major: Major) -> Option<Vec<(&'static str, String)>> {
        let mut environment = vec![
            (TEST_VARIABLE, major.to_string()),
            (VARIABLE, self.folders.get(&major)?.display().to_string()),
            (
                "PATH",
                format!("{}:{}", std::env::var("PATH").unwrap_or_default(), self.path()),
            ),
        ];
        environment.extend(
            self.upgrade_source
                .iter()
                .map(|folder| (UPGRADE_SOURCE_VARIABLE, folder.display().to_string())),
        );
        Some(environment)
    }

    fn path(&self) -> String {
        Vec::from_iter(self.folders.values().map(|folder| folder.to_string_lossy())).join(":")
    }
}

fn selected() -> Result<Option<Major>> {
    let parse = |text: String| {
        text.parse()
            .ok()
            .and_then(Major::from_number)
            .with_context(|| format!("{TEST_VARIABLE}: {text:?} is not a supported version"))
    };
    std::env::var(TEST_VARIABLE).ok().map(parse).transpose()
}

fn fetch(version: &str, extensions: &[&str]) -> Result<PathBuf> {
    let prefix = dependencies::servers_folder()?.join(format!("postgresql/{version}"));
    if !pg_programs::has_server(&prefix.join("bin")) {
        dependencies::create_conda_environment(
            &prefix,
            &[&[format!("postgresql={version}").as_str()], extensions].concat(),
        )?;
    }
    Ok(prefix.join("bin"))
}
