//! The engine versions that a host can run: their programs are installed, and Borealis was built with their libraries.

mod builds;
mod folders;
pub(crate) mod mysql;
pub mod packages;

use std::path::PathBuf;

use anyhow::{Context, Result};
use cluster_records::engine_name::{Major, MariadbMajor, Series};
use cluster_records::layout::Layout;
use control_api::engine::{EngineName, EngineVersion};
use control_api::regions::ListedDatabase;
use control_api::{Error, ErrorCode, error, fail, require};

pub use folders::{postgresql_bin, postgresql_folders};
pub use mysql::mysql_programs;

/// The libraries that the servers preload. They travel inside the program, so that neither meets another version of the other.
#[derive(Clone, Copy, Default)]
pub struct Libraries {
    /// The shared libraries for PostgreSQL, in the order of [`Major::ALL`]. One that was not built is empty.
    pub postgresql: [&'static [u8]; Major::ALL.len()],
    /// The shared library for all series of MariaDB.
    pub mariadb: &'static [u8],
    /// The shared library for MySQL.
    pub mysql: &'static [u8],
}

impl Libraries {
    /// The libraries that were built.
    pub fn built(self) -> impl Iterator<Item = (Series, &'static [u8])> {
        let libraries = self
            .postgresql
            .into_iter()
            .chain(MariadbMajor::ALL.map(|_| self.mariadb))
            .chain([self.mysql]);
        Series::all().zip(libraries).filter(|(_, bytes)| !bytes.is_empty())
    }
}

/// The path of a library in a host's directory.
pub fn library_path(series: Series) -> String {
    match series {
        Series::Postgresql(major) => compute_postgresql::settings::library_path(major),
        Series::Mariadb(_) => compute_mariadb::config::LIBRARY.to_owned(),
        Series::Mysql => compute_mysql::config::LIBRARY.to_owned(),
    }
}

/// Whether a host's directory has that library.
pub fn has_library(home: &Layout, series: Series) -> bool {
    home.directory().join(library_path(series)).exists()
}

/// Fails with the reason unless a directory that has been started can run this series.
pub fn require(home: &Layout, series: Series) -> Result<()> {
    Installed::in_directory(home)?.require(series)
}

/// Finds the programs of any version that a directory can run.
#[derive(Debug)]
pub(crate) struct ProgramFinder(pub(crate) Layout);

impl compute_postgresql::config::FindPrograms for ProgramFinder {
    fn folder_of(&self, major: Major) -> std::io::Result<PathBuf> {
        require(&self.0.home(), Series::Postgresql(major))
            .map_err(|error| std::io::Error::other(Error::from(error)))?;
        Ok(postgresql_bin(&self.0, major))
    }
}

/// See [`Installed::choose`], for a directory that has been started.
pub fn choose(home: &Layout, engine: EngineName, wanted: Option<EngineVersion>) -> Result<Series> {
    Installed::in_directory(home)?.choose(engine, wanted)
}

/// The series of a version, whether or not it is installed.
pub fn series_of(engine: EngineName, version: EngineVersion) -> Result<Series> {
    Series::of_version(engine, version).with_context(|| {
        let known = Series::all().filter(|series| series.engine() == engine);
        let known = Vec::from_iter(known.map(|series| series.version().to_string())).join(", ");
        error!(Unsupported, "Borealis does not support {} {version}", engine.title(); "the supported versions are {known}")
    })
}

/// The series of a global database. A primary of an earlier release names no version.
pub fn series_of_database(database: &ListedDatabase) -> Result<Series> {
    match database.engine_version {
        Some(version) => series_of(database.engine, version),
        None => Ok(Series::new(database.engine, None)),
    }
}

/// The programs and libraries that are available to a directory.
pub struct Installed {
    folders: pg_programs::Folders,
    mysql: compute_mysql::programs::Programs,
    built: Vec<Series>,
}

impl Installed {
    /// What the directory has once this program has started it.
    pub fn for_start(home: &Layout, libraries: Libraries) -> Result<Installed> {
        Ok(Installed {
            folders: folders::at_start(home)?,
            mysql: mysql::at_start(home)?,
            built: libraries.built().map(|(series, _)| series).collect(),
        })
    }

    /// What it has now. Its daemons may be of another build than this program.
    pub fn in_directory(layout: &Layout) -> Result<Installed> {
        let home = layout.home();
        Ok(Installed {
            folders: postgresql_folders(&home)?,
            mysql: mysql::in_directory(&home)?,
            built: Series::all().filter(|series| has_library(&home, *series)).collect(),
        })
    }

    /// Records where the programs are, for the daemons and later commands. Root must call it with the rights of the directory's owner.
    pub fn remember(&self, home: &Layout) -> Result<()> {
        folders::record(home, &self.folders)?;
        mysql::record(home, &self.mysql)
    }

    /// The server of a series, and its release. Fails with the reason unless it can run.
    pub fn server(&self, series: Series) -> Result<(PathBuf, String)> {
        let invalid = |text: String| Error::from_text(ErrorCode::InvalidConfiguration, &text);
        Ok(match series {
            Series::Postgresql(major) => {
                self.require(series)?;
                let folder = &self.folders[&major];
                let release = pg_programs::release(&pg_programs::banner(folder)?);
                let (major, minor) =
                    release.with_context(|| format!("{} has been replaced just now", folder.display()))?;
                (folder.join("postgres"), format!("{major}.{minor}"))
            }
            Series::Mariadb(major) => (major.programs().server(), major.programs().check().map_err(invalid)?),
            Series::Mysql => (self.mysql.mysqld.clone(), self.mysql.check().map_err(invalid)?),
        })
    }

    /// The series of the `wanted` version, or else the default one. Fails with the reason if it cannot run.
    pub fn choose(&self, engine: EngineName, wanted: Option<EngineVersion>) -> Result<Series> {
        let series = match (wanted, engine) {
            (Some(version), _) => series_of(engine, version)?,
            (None, EngineName::Mariadb) => Series::Mariadb(MariadbMajor::preferred()),
            (None, EngineName::Mysql) => Series::Mysql,
            (None, EngineName::Postgresql) => return self.newest_postgresql(),
        };
        let checked = match series {
            Series::Postgresql(major) => {
                return self
                    .require_postgresql(major, wanted.and_then(|version| version.minor))
                    .map(|()| series);
            }
            Series::Mariadb(major) => major.programs().check(),
            Series::Mysql => self.mysql.check(),
        };
        checked.map_err(|text| Error::from_text(ErrorCode::InvalidConfiguration, &text))?;
        Ok(series)
    }

    /// Fails with the reason unless this series can run.
    pub fn require(&self, series: Series) -> Result<()> {
        self.choose(series.engine(), Some(series.version())).map(drop)
    }

    /// Fails unless Borealis was built with the library for this series.
    pub fn require_library(&self, series: Series) -> Result<()> {
        require!(self.built.contains(&series), Unsupported, "this build of Borealis has no library for {series}";
            "build it again with BOREALIS_POSTGRESQL_MAJORS=all; `borealis upgrade` installs a new build in a running directory");
        Ok(())
    }

    fn newest_postgresql(&self) -> Result<Series> {
        let mut first_refusal = None;
        for major in pg_programs::defaults(&self.folders) {
            match self.require_postgresql(major, None) {
                Ok(()) => return Ok(Series::Postgresql(major)),
                Err(error) => first_refusal = first_refusal.or(Some(error)),
            }
        }
        builds::check_listed()?;
        let missing = || error!(InvalidConfiguration, "no supported version of PostgreSQL is installed"; "{}", builds::remedy(None));
        Err(first_refusal.unwrap_or_else(|| missing().into()))
    }

    fn require_postgresql(&self, major: Major, minor_min: Option<u32>) -> Result<()> {
        builds::check_listed()?;
        let Some(folder) = self.folders.get(&major) else {
            fail!(InvalidConfiguration, "PostgreSQL {major} is not installed"; "{}", builds::remedy(Some(major)));
        };
        builds::check(folder, major, minor_min)?;
        self.require_library(Series::Postgresql(major))
    }
}
