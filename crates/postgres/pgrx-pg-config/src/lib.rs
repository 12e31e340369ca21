//! Where PostgreSQL's headers are, for the build script that generates the binding to them.
//!
//! The root's `[patch]` puts this crate in the place of the one of that name, as far as the generator asks it. That one wants a file in
//! the user's home, or a variable that only a build inside the checkout would set: `cargo install` reads no settings of the checkout's.
//! This one looks where Debian has PostgreSQL 15, and leaves out readers of TOML and URLs, which took longer to build than the rest.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};
use std::process::Command;

use eyre::{Result, WrapErr, bail, eyre};

const MAJOR: u16 = 15;
/// PostgreSQL's program that knows its folders, unless [`NAMED_BY`] names another one.
const PROGRAM: &str = "/usr/lib/postgresql/15/bin/pg_config";
const NAMED_BY: &str = "PGRX_PG_CONFIG_PATH";

/// The minor part of a version.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PgMinorVersion {
    /// Whichever is newest.
    Latest,
    /// Such as the 20 of 15.20.
    Release(u16),
}

/// A version of PostgreSQL.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PgVersion {
    /// Such as 15.
    pub major: u16,
    /// The rest.
    pub minor: PgMinorVersion,
}

/// The answers of one `pg_config`.
#[derive(Clone, Debug)]
pub struct PgConfig {
    program: PathBuf,
}

/// Which of several PostgreSQLs are meant. There is one.
#[derive(Clone, Copy, Debug)]
pub enum PgConfigSelector {
    /// That one.
    All,
}

/// All PostgreSQLs that there are to build for: one.
#[derive(Clone, Debug)]
pub struct Pgrx {
    only: PgConfig,
}

impl Display for PgMinorVersion {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match self {
            PgMinorVersion::Latest => write!(formatter, ".x"),
            PgMinorVersion::Release(number) => write!(formatter, ".{number}"),
        }
    }
}

impl PgVersion {
    /// A version; where it could be downloaded is of no interest here.
    pub const fn new(major: u16, minor: PgMinorVersion, _url: Option<&str>) -> PgVersion {
        PgVersion { major, minor }
    }
}

impl Pgrx {
    /// Finds PostgreSQL.
    pub fn from_config() -> Result<Pgrx> {
        let program = std::env::var_os(NAMED_BY).map_or_else(|| PathBuf::from(PROGRAM), PathBuf::from);
        if !program.exists() {
            bail!(
                "{} is missing: apt-get install postgresql-server-dev-15, or name PostgreSQL {MAJOR}'s pg_config in {NAMED_BY}",
                program.display()
            );
        }
        Ok(Pgrx {
            only: PgConfig { program },
        })
    }

    /// The one that there is.
    pub fn iter(&self, _which: PgConfigSelector) -> impl Iterator<Item = Result<PgConfig>> {
        std::iter::once(Ok(self.only.clone()))
    }

    /// The one that a feature such as `pg15` stands for.
    pub fn get(&self, feature: &str) -> Result<PgConfig> {
        let found = self.only.major_version()?;
        if feature != format!("pg{found}") {
            bail!(
                "{} is PostgreSQL {found}, and the feature is {feature}",
                self.only.program.display()
            );
        }
        Ok(self.only.clone())
    }

    /// A file with settings: there is none to watch.
    pub fn config_toml() -> std::io::Result<PathBuf> {
        Err(std::io::ErrorKind::NotFound.into())
    }
}

impl PgConfig {
    /// Answers in the environment in place of a program's: never given.
    pub fn from_env() -> Result<PgConfig> {
        bail!("the program answers")
    }

    fn ask(&self, question: &str) -> Result<String> {
        let output = Command::new(&self.program).arg(question).output();
        let output = output.wrap_err_with(|| format!("start {}", self.program.display()))?;
        if !output.status.success() {
            bail!("{} {question} failed ({})", self.program.display(), output.status);
        }
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Of `PostgreSQL 15.20 (Debian …)`.
    pub fn get_version(&self) -> Result<PgVersion> {
        let said = self.ask("--version")?;
        let version = said.split_whitespace().nth(1).and_then(|number| {
            let (major, minor) = number.split_once('.')?;
            Some(PgVersion::new(
                major.parse().ok()?,
                PgMinorVersion::Release(minor.parse().ok()?),
                None,
            ))
        });
        version.ok_or_else(|| eyre!("{} says that it is of {said}", self.program.display()))
    }

    /// Such as 15.
    pub fn major_version(&self) -> Result<u16> {
        Ok(self.get_version()?.major)
    }

    /// What PostgreSQL was configured with: `'CLANG=clang-14' '--with-llvm' …`.
    pub fn configure(&self) -> Result<BTreeMap<String, String>> {
        let said = self.ask("--configure")?;
        let arguments = said.split('\'').filter_map(|argument| argument.split_once('='));
        Ok(arguments
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    /// Libraries.
    pub fn lib_dir(&self) -> Result<PathBuf> {
        self.folder("--libdir")
    }

    /// Headers of clients.
    pub fn pkgincludedir(&self) -> Result<PathBuf> {
        self.folder("--pkgincludedir")
    }

    /// Headers of the server.
    pub fn includedir_server(&self) -> Result<PathBuf> {
        self.folder("--includedir-server")
    }

    /// The same, of Windows.
    pub fn includedir_server_port_win32(&self) -> Result<PathBuf> {
        Ok(self.includedir_server()?.join("port/win32"))
    }

    /// The same, of its compiler.
    pub fn includedir_server_port_win32_msvc(&self) -> Result<PathBuf> {
        Ok(self.includedir_server()?.join("port/win32_msvc"))
    }

    fn folder(&self, question: &str) -> Result<PathBuf> {
        Ok(Path::new(&self.ask(question)?).to_owned())
    }

    /// Arguments of the preprocessor.
    pub fn cppflags(&self) -> Result<OsString> {
        Ok(self.ask("--cppflags")?.into())
    }
}

/// The versions that Borealis is built for.
#[allow(non_snake_case, reason = "the generator calls it by this name")]
pub fn SUPPORTED_VERSIONS() -> Vec<PgVersion> {
    vec![PgVersion::new(MAJOR, PgMinorVersion::Latest, None)]
}

/// Whether it is one of them.
pub fn is_supported_major_version(major: u16) -> bool {
    major == MAJOR
}
