//! The programs of one installation of MySQL.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that names `mysqld`.
pub const VARIABLE: &str = "BOREALIS_MYSQLD";
/// The build that the project's own tests have run on. The library depends on the server's internals, so others need a self-test.
pub const TESTED_BUILD: &str = "8.4.2 for Linux on x86_64 (conda-forge)";

/// An installation, which may be missing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Programs {
    /// The server.
    pub mysqld: PathBuf,
}

impl Programs {
    /// Another program, such as `mysql`.
    pub fn named(&self, name: &str) -> PathBuf {
        let prefix = self.mysqld.ancestors().nth(2);
        prefix.unwrap_or(Path::new("/")).join("bin").join(name)
    }

    /// Returns the installed release, such as `8.4.2`. The error says why MySQL cannot run, and ends with a hint.
    pub fn check(&self) -> Result<String, String> {
        self.build().map(|build| release(&build).to_owned())
    }

    /// The same with the platform and the maker, as in [`TESTED_BUILD`].
    pub fn build(&self) -> Result<String, String> {
        let said = match Command::new(&self.mysqld).args(["--no-defaults", "--version"]).output() {
            Ok(output) => String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            Err(error) => error.to_string(),
        };
        let build = said.split_once("Ver ").and_then(|(_, rest)| rest.lines().next());
        let build = build.filter(|build| build.starts_with("8.4.")).ok_or_else(|| {
            format!(
                "MySQL 8.4 is not installed ({}: {})\nhint:  run `borealis engine install mysql 8.4`, or set {VARIABLE} to the path of its mysqld",
                self.mysqld.display(),
                said.trim()
            )
        });
        build.map(str::to_owned)
    }
}

/// The version with which the name of a build begins.
pub fn release(build: &str) -> &str {
    build.split([' ', '-']).next().unwrap_or_default()
}
