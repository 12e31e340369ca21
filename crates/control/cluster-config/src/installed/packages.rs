//! Installs a database server from conda-forge into a folder of its own, and finds it there.
//!
//! Such a folder cannot be moved, so it is filled in place. A file beside it marks it as incomplete meanwhile.
//!
//! Invariant: no folder is found while it is incomplete, and only an incomplete one is ever removed.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind};
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::{env, io};

use anyhow::{Context, Result};
use cluster_records::engine_name::Series;
use cluster_records::files::remove_folder;
use compute_mysql::programs::{TESTED_BUILD, release};
use control_api::{error, fail, require};

/// The variable that names the folder in which servers are installed and searched.
const VARIABLE: &str = "BOREALIS_ENGINES";
const OF_ALL_USERS: &str = "/opt";
/// The package managers that take the same arguments, the quickest first.
const MANAGERS: [&str; 3] = ["micromamba", "mamba", "conda"];
/// Their shell integrations name the program in these variables, and need not add it to `PATH`.
const MANAGER_VARIABLES: [&str; 2] = ["MAMBA_EXE", "CONDA_EXE"];
/// The lines of a package manager's output that begin so say how far it has come.
const PROGRESS: [&str; 4] = ["Install:", "Total download:", "Linking ", "Executing transaction"];
/// An error shows so many of its last lines.
const REPORTED_LINES: usize = 8;

/// The folder into which this user installs a series, such as `/opt/mysql-8.4`.
pub fn prefix(series: Series) -> PathBuf {
    let named = env::var_os(VARIABLE).and_then(|folder| path::absolute(folder).ok());
    let of_user = env::home_dir().filter(|_| !rustix::process::geteuid().is_root());
    let parent = named.or(of_user.map(|home| home.join(".local/opt")));
    prefix_in(&parent.unwrap_or(OF_ALL_USERS.into()), series)
}

fn prefix_in(parent: &Path, series: Series) -> PathBuf {
    parent.join(format!("{}-{}", series.engine().title(), series.version()).to_lowercase())
}

fn marker(prefix: &Path) -> PathBuf {
    let mut path = prefix.as_os_str().to_owned();
    path.push(".incomplete");
    path.into()
}

/// The folder with the programs of a series, if this user or root has installed it.
pub(super) fn find(series: Series) -> Option<PathBuf> {
    let candidates = [prefix(series), prefix_in(Path::new(OF_ALL_USERS), series)];
    let found = candidates.into_iter().find(|prefix| is_complete(prefix));
    found.map(|prefix| prefix.join("bin"))
}

/// Whether a server is installed in this folder.
pub fn is_complete(prefix: &Path) -> bool {
    let has = |server| prefix.join("bin").join(server).is_file();
    (has("mysqld") || has("postgres")) && !marker(prefix).exists()
}

/// What conda-forge calls the packages of a series.
pub fn names(series: Series) -> Result<Vec<String>> {
    match series {
        Series::Postgresql(major) => Ok(vec![format!("postgresql={major}"), "pgvector".to_owned()]),
        Series::Mysql => Ok(Vec::from(
            ["server", "client"].map(|part| format!("mysql-{part}={}", release(TESTED_BUILD))),
        )),
        Series::Mariadb(_) => fail!(Unsupported, "conda-forge has no server of MariaDB";
            "apt-get install --no-install-recommends mariadb-server-core mariadb-client-core; the manual's page on major version \
             upgrades shows how to add another series"),
    }
}

/// The package manager that the environment names, or else the first one in `PATH`.
pub fn manager() -> Result<PathBuf> {
    let folders = Vec::from_iter(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let in_path = (MANAGERS.iter()).flat_map(|name| folders.iter().map(move |folder| folder.join(name)));
    let named = MANAGER_VARIABLES.iter().filter_map(env::var_os).map(PathBuf::from);
    named
        .chain(in_path)
        .find(|program| program.is_absolute() && program.is_file())
        .with_context(|| {
            error!(InvalidConfiguration, "none of {} is in PATH", MANAGERS.join(", ");
            "install micromamba, which is a single file, as https://mamba.readthedocs.io describes")
        })
}

/// Installs a series in its [`prefix`], unless that has been done. `report` gets the progress.
pub fn install(series: Series, report: impl FnMut(&str)) -> Result<()> {
    let packages = names(series)?;
    // The servers of root's clusters run as other users.
    let mask = rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let installed = install_at(&prefix(series), packages, report);
    rustix::process::umask(mask);
    installed
}

fn install_at(prefix: &Path, packages: Vec<String>, mut report: impl FnMut(&str)) -> Result<()> {
    let (marker, mut command) = (marker(prefix), Command::new(manager()?));
    // No marker appears or disappears between this check and the lock.
    let turn = take_turn(&marker)?;
    if !marker.exists() && prefix.exists() {
        require!(is_complete(prefix), AlreadyExists, "{} exists, and has no server", prefix.display();
            "remove it, or name another parent folder in {VARIABLE}");
        return Ok(());
    }
    let lock = lock(&marker)?;
    drop(turn);
    remove_folder(prefix)?;
    command.args([
        "create",
        "--yes",
        "--override-channels",
        "--channel",
        "conda-forge",
        "--prefix",
    ]);
    // The package manager shares the lock, because it may outlive this process.
    command.arg(prefix).args(packages).stdin(lock.try_clone()?);
    run(command, &mut report)?;
    rustix::fs::syncfs(&lock).context("sync the installation")?;
    let folder = take_turn(&marker)?;
    fs::remove_file(&marker).with_context(|| format!("remove {}", marker.display()))?;
    Ok(folder.sync_all()?)
}

/// Locks the folder of the marker, and creates it if necessary.
fn take_turn(marker: &Path) -> Result<File> {
    let folder = marker.with_file_name("");
    let created = fs::create_dir_all(&folder);
    let folder = explain(created.and_then(|()| File::open(&folder)), &folder)?;
    Ok(folder.lock().map(|()| folder)?)
}

/// Creates the marker, or takes over that of an interrupted installation.
fn lock(marker: &Path) -> Result<File> {
    let file = explain(
        File::options().read(true).append(true).create(true).open(marker),
        marker,
    )?;
    require!(file.try_lock().is_ok(), Busy, "another installation of this version is in progress"; "try again when it has ended");
    File::open(marker.with_file_name("."))?.sync_all()?;
    Ok(file)
}

fn explain(created: io::Result<File>, path: &Path) -> Result<File> {
    match created {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            fail!(PermissionDenied, "{} cannot be created", path.display(); "name a folder of yours in {VARIABLE}")
        }
        file => file.with_context(|| format!("create {}", path.display())),
    }
}

fn run(mut command: Command, report: &mut impl FnMut(&str)) -> Result<()> {
    let (output, writer) = io::pipe()?;
    let program = command.get_program().display().to_string();
    let spawned = command.stdout(writer.try_clone()?).stderr(writer).spawn();
    // It has copies of the pipe's other end.
    drop(command);
    let (mut child, mut lines) = (spawned.with_context(|| format!("run {program}"))?, Vec::new());
    for line in BufReader::new(output).split(b'\n') {
        let line = String::from_utf8_lossy(&line?)
            .replace(char::is_control, " ")
            .trim()
            .to_owned();
        if PROGRESS.iter().any(|start| line.starts_with(start)) {
            report(&line);
        }
        lines.extend((!line.is_empty()).then_some(line));
    }
    let (status, last) = (child.wait()?, &lines[lines.len().saturating_sub(REPORTED_LINES)..]);
    require!(status.success(), Unavailable, "{program} has failed ({status}): {}", last.join("; ");
        "check the connection to conda-forge and the free space, and repeat the command");
    Ok(())
}
