//! The series of MariaDB that Borealis supports, and where a host has their programs.
//!
//! Debian installs one series. Another one is used if its packages are unpacked in `/opt/mariadb-SERIES`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use units::EngineId;

/// The releases of MariaDB that share the first two numbers of their version.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Major {
    /// That of Debian 12.
    V10_11,
    /// That of Debian 13.
    V11_8,
}

impl Major {
    /// In ascending order.
    pub const ALL: [Major; 2] = [Major::V10_11, Major::V11_8];

    /// The series of a new cluster: that of Debian's packages, or else the newest unpacked one.
    pub fn preferred() -> Major {
        let find = |root: fn(Major) -> PathBuf| Major::ALL.into_iter().rfind(|major| major.is_in(&root(*major)));
        (find(|_| "/".into()).or_else(|| find(Major::unpacked_root))).unwrap_or(Major::V10_11)
    }

    /// Such as 10 and 11.
    pub fn numbers(self) -> (u32, u32) {
        let number = self.engine_id().major_version();
        (number / 100, number % 100)
    }

    /// The engine of its volumes.
    pub fn engine_id(self) -> EngineId {
        match self {
            Major::V10_11 => EngineId::MARIADB_10_11,
            Major::V11_8 => EngineId::MARIADB_11_8,
        }
    }

    /// The release that the project's own tests have run on. The library depends on the server's internals, so others need a self-test.
    pub fn tested_release(self) -> &'static str {
        match self {
            Major::V10_11 => "10.11.19",
            Major::V11_8 => "11.8.9",
        }
    }

    /// Where this host has its programs, or would have them.
    pub fn programs(self) -> Programs {
        let is_unpacked = !self.is_in(Path::new("/")) && self.is_in(&self.unpacked_root());
        Programs {
            major: self,
            root: if is_unpacked { self.unpacked_root() } else { "/".into() },
        }
    }

    fn unpacked_root(self) -> PathBuf {
        format!("/opt/mariadb-{self}").into()
    }

    /// Unlike [`Programs::check`], this runs no program.
    fn is_in(self, root: &Path) -> bool {
        let programs = Programs {
            major: self,
            root: root.into(),
        };
        programs.script(Script::SystemTables).exists()
    }
}

impl fmt::Display for Major {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (first, second) = self.numbers();
        write!(formatter, "{first}.{second}")
    }
}

/// MariaDB's own SQL scripts for a new data directory.
#[derive(Clone, Copy, Debug)]
pub enum Script {
    /// The tables of the database `mysql`.
    SystemTables,
    /// The database `performance_schema`.
    PerformanceTables,
    /// The first accounts.
    SystemTablesData,
    /// The texts of `HELP`.
    Help,
    /// The procedures for spatial columns.
    SpatialProcedures,
    /// The database `sys`.
    SysSchema,
}

impl Script {
    /// In the order in which they run.
    pub const ALL: [Script; 6] = [
        Script::SystemTables,
        Script::PerformanceTables,
        Script::SystemTablesData,
        Script::Help,
        Script::SpatialProcedures,
        Script::SysSchema,
    ];
}

/// The files of one series.
#[derive(Clone, Debug)]
pub struct Programs {
    major: Major,
    /// Where its packages are installed or unpacked.
    root: PathBuf,
}

impl Programs {
    /// `mariadbd`.
    pub fn server(&self) -> PathBuf {
        self.root.join("usr/sbin/mariadbd")
    }

    /// The command-line client.
    pub fn client(&self) -> PathBuf {
        self.root.join("usr/bin/mariadb")
    }

    /// The program that reads option files as the server does.
    pub fn settings_reader(&self) -> PathBuf {
        self.root.join("usr/bin/my_print_defaults")
    }

    /// `mariadb-upgrade`.
    pub fn upgrader(&self) -> PathBuf {
        self.root.join("usr/bin/mariadb-upgrade")
    }

    /// The server's `basedir`, below which it finds its messages, character sets and plugins.
    pub fn base(&self) -> PathBuf {
        self.root.join("usr")
    }

    /// The library of a plugin.
    pub fn plugin(&self, name: &str) -> PathBuf {
        self.root.join(format!("usr/lib/mysql/plugin/{name}.so"))
    }

    /// The file of a script.
    pub fn script(&self, script: Script) -> PathBuf {
        let product = match self.major {
            Major::V10_11 => "mysql",
            Major::V11_8 => "mariadb",
        };
        let name = match script {
            Script::SystemTables => format!("{product}_system_tables"),
            Script::PerformanceTables => format!("{product}_performance_tables"),
            Script::SystemTablesData => format!("{product}_system_tables_data"),
            Script::Help => "fill_help_tables".to_owned(),
            Script::SpatialProcedures => "maria_add_gis_sp_bootstrap".to_owned(),
            Script::SysSchema => format!("{product}_sys_schema"),
        };
        self.root.join(format!("usr/share/{product}/{name}.sql"))
    }

    /// Returns the installed release, such as `10.11.19`. The error says why the series cannot run, and ends with a hint.
    pub fn check(&self) -> Result<String, String> {
        let (major, server) = (self.major, self.server());
        let needed = [self.server(), self.client(), self.settings_reader()];
        if let Some(missing) = needed.iter().find(|program| !program.exists()) {
            return Err(format!(
                "MariaDB is not installed ({} is missing)\nhint:  apt-get install --no-install-recommends mariadb-server-core \
                 mariadb-client-core; they start no service",
                missing.display()
            ));
        }
        let output = Command::new(&server).args(["--no-defaults", "--version"]).output();
        let output = output.map_err(|error| format!("run {}: {error}", server.display()))?;
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8_lossy(&said);
        release(major, &said).map(str::to_owned).ok_or_else(|| {
            format!(
                "MariaDB {major} is not installed: {} reports {:?}\nhint:  unpack the packages of MariaDB {} in {}, as the manual's \
                 page on major version upgrades shows",
                server.display(),
                said.trim(),
                major.tested_release(),
                major.unpacked_root().display(),
            )
        })
    }
}

/// `said` is such as `mariadbd  Ver 10.11.19-MariaDB-0+deb12u1 for …`.
fn release(major: Major, said: &str) -> Option<&str> {
    let (release, _) = said.split_once("Ver ")?.1.split_once("-MariaDB")?;
    release.starts_with(&format!("{major}.")).then_some(release)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_release_of_the_series_counts() {
        let check = |major, version: &str| {
            release(major, &format!("mariadbd  Ver {version}-0+deb12u1 for debian")).map(str::to_owned)
        };
        assert_eq!(check(Major::V10_11, "10.11.1-MariaDB").as_deref(), Some("10.11.1"));
        assert_eq!(check(Major::V11_8, "11.8.9-MariaDB").as_deref(), Some("11.8.9"));
        for other in ["11.4.2-MariaDB", "10.110.1-MariaDB", "11.80.1-MariaDB", "8.0.36"] {
            assert_eq!(Major::ALL.map(|major| check(major, other)), [None, None]);
        }
    }
}
