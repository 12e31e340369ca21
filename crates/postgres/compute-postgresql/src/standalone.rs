//! Runs statements with stock PostgreSQL in single-user mode, on a data directory that belongs to no instance.
//!
//! Such a server reads no settings file, needs no role, fires no event trigger and starts no other process. It therefore touches only the
//! relations that the statements name.

use std::ffi::{OsStr, OsString};
use std::io::{self, Seek, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStringExt;
use std::path::Path;
use std::process::Command;

use pg_wal::Parameters;
use rustix::fs::{MemfdFlags, Mode, OFlags, memfd_create};

use crate::data_files::read_control;

const ORIGINS_MAX: usize = 10_000;
const SETTINGS: [&str; 16] = [
    "config_file=/dev/null",
    "allow_in_place_tablespaces=on",
    "allow_system_table_mods=on",
    "dynamic_shared_memory_type=mmap",
    "exit_on_error=on",
    "fsync=off",
    "jit=off",
    "lc_messages=C",
    // Only a prepared transaction can hold a lock.
    "lock_timeout=1s",
    "log_line_prefix=",
    // A statement may contain a password.
    "log_min_error_statement=panic",
    // Both must cover two WAL files of the largest size.
    "max_wal_size=2GB",
    "min_wal_size=2GB",
    "search_path=pg_catalog",
    "shared_buffers=32MB",
    "wal_init_zero=off",
];
/// Precedes each row in the output.
const ROW: &str = "row:";

/// A data directory, and how to run a server on it.
pub struct Standalone<'a> {
    /// The folder of PostgreSQL's programs.
    pub bin: &'a Path,
    /// The data directory. It belongs to the server's user, and its path may lead through a descriptor of this process.
    pub data: &'a Path,
    /// The value of `dynamic_library_path`.
    pub library_path: &'a str,
    /// The parameters in its control file. With lower ones, it would lose commit timestamps or refuse prepared transactions.
    pub parameters: Parameters,
}

/// A statement whose rows [`Standalone::run`] returns. The query has one column.
pub fn rows(query: &str) -> String {
    format!(
        "COPY (SELECT '{ROW}' || encode(textsend(line::text), 'hex') FROM ({query}) AS result (line)) TO STDOUT;\n\n"
    )
}

/// Runs a program as the server's user.
///
/// Single-user mode, `initdb` and `pg_upgrade` refuse a user without a name. In a user namespace that maps no ID, an isolated server's
/// user has the same rights as before, and the name `nobody`.
pub(crate) fn command_with_user_name(program: &Path) -> Command {
    if server_user::user().is_none() {
        return Command::new(program);
    }
    let mut command = server_user::command("/usr/bin/unshare");
    command.args(["--user", "--"]).arg(program);
    command
}

impl Standalone<'_> {
    /// The names of all valid databases. The first run also recovers the directory, if that is necessary.
    pub fn databases(&self) -> io::Result<Vec<OsString>> {
        let query = rows("SELECT datname FROM pg_database WHERE datconnlimit <> -2 ORDER BY oid");
        let ask = |database: &str| self.run(database.as_ref(), query.as_bytes());
        let names = ask("template0").or_else(|error| ask("template1").or(Err(error)))?;
        Ok(names.into_iter().map(OsString::from_vec).collect())
    }

    /// Runs statements up to the first error. Each one ends with a semicolon and an empty line.
    pub fn run(&self, database: &OsStr, statements: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let mut input = std::fs::File::from(memfd_create("statements", MemfdFlags::CLOEXEC)?);
        input.write_all(statements)?;
        input.rewind()?;
        let major = server_user::impersonate(|| read_control(self.data))?.major();
        // The server inherits the descriptor.
        let data = server_user::impersonate(|| rustix::fs::open(self.data, OFlags::PATH, Mode::empty()))?;
        let output = command_with_user_name(&std::path::absolute(self.bin.join("postgres"))?)
            .args(["--single", "-j", "-D", &format!("/proc/self/fd/{}", data.as_raw_fd())])
            .args(SETTINGS.map(|setting| format!("--{setting}")))
            .args(
                self.parameters
                    .required()
                    .map(|(name, value)| format!("--{name}={value}")),
            )
            .arg(format!(
                "--track_commit_timestamp={}",
                self.parameters.track_commit_timestamp
            ))
            .arg(format!("--dynamic_library_path={}", self.library_path))
            .arg(format!(
                "--{}={ORIGINS_MAX}",
                pg_datadir::version::origins_setting(major)
            ))
            .arg("--")
            .arg(database)
            .current_dir("/")
            .env_remove("PGCLIENTENCODING")
            .stdin(input)
            .output()?;
        if !output.status.success() {
            let log = String::from_utf8_lossy(&output.stderr);
            let complaints = Vec::from_iter(log.lines().filter(|line| !line.starts_with("LOG:"))).join("\n");
            let (database, status) = (database.display(), output.status);
            return Err(io::Error::other(format!(
                "PostgreSQL failed in the database {database} ({status}):\n{complaints}"
            )));
        }
        let text = String::from_utf8_lossy(&output.stdout);
        let found: Option<_> = text
            .lines()
            .filter_map(|line| line.split_once(ROW))
            .map(|(_, row)| from_hex(row))
            .collect();
        found.ok_or_else(|| io::Error::other("PostgreSQL printed an unexpected row"))
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}
