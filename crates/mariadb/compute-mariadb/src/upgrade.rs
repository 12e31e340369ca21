//! Converts a volume to a later series of MariaDB (`docs/internals/decisions/0029-an-upgrade-is-a-fork.md`).
//!
//! All series have the same log and pages, so the fork only gets an empty file that says the upgrade is pending. A writer that finds it
//! starts the server without clients, runs the stock `mariadb-upgrade`, removes the file, and restarts.
//!
//! Invariants:
//! - The file is removed after everything else is durable, and every step can be repeated.
//! - No client and no reader uses a volume that has the file.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use compute::catalog::Catalog;
use compute::database::{Conversion, Converted, FirstContents};
use compute::system::random_bytes;
use compute_innodb::directory::{Directory, Entry, value_name};
use compute_innodb::local::{TEMPORARY, make_file};
use compute_innodb::process::path_argument;
use mariadb_programs::Major;
use tokio::task::JoinHandle;

use crate::maintenance::{account, master_user};

/// In the data directory.
pub(crate) const PENDING_FILE: &[u8] = b"upgrade-pending";
/// The account of `mariadb-upgrade`, which exists only during its run.
const USER: &str = "borealis.upgrade";
/// These override the user's settings. Without a TCP port, the library takes no clients from the endpoints either.
const SERVER_ARGUMENTS: [&str; 8] = [
    "--skip-networking",
    "--skip-slave-start",
    "--event-scheduler=OFF",
    "--autocommit=1",
    "--transaction-read-only=0",
    "--max-statement-time=0",
    "--init-connect=",
    "--sql-mode=",
];
/// Room for the flushes that add the file.
const CONVERSION_LSNS: u64 = 16;
/// An error shows so many of a program's last lines.
const REPORTED_LINES: usize = 5;

pub(crate) fn is_pending(directory: &Directory) -> bool {
    directory.find(PENDING_FILE).is_some()
}

/// What the fork gets.
pub(crate) fn convert(Conversion { reader, .. }: Conversion<'_>, mut directory: Directory) -> Converted {
    let (marks, end) = (reader.marks.clone(), reader.last.lsn.advanced_by(CONVERSION_LSNS));
    let file = directory.made(PENDING_FILE, false);
    let additions = move |catalog: &mut Catalog| {
        let (value, mut entries) = (Entry::new(PENDING_FILE, false, 0).value(), Vec::new());
        catalog.set_blob(value_name(file), value, end, &mut entries);
        catalog.set_fork(file.fork(), Some(0), end, &mut entries);
        FirstContents {
            pages: Box::new(std::iter::empty()),
            catalog: entries,
            marks,
            end,
        }
    };
    Converted {
        removals: Vec::new(),
        additions: Box::new(additions),
    }
}

/// The run of a server that upgrades its system tables.
pub(crate) struct UpgradeRun {
    major: Major,
    /// The option file with which the programs log in.
    login: PathBuf,
    stage: Stage,
}

enum Stage {
    Starting,
    Upgrading(JoinHandle<io::Result<()>>),
    Done,
}

impl UpgradeRun {
    /// Turns the start of a server in this instance's `folder` into such a run.
    pub(crate) fn prepare(command: &mut Command, major: Major, folder: &Path) -> io::Result<UpgradeRun> {
        let random = random_bytes::<16>().map_err(|why| io::Error::other(why.to_string()))?;
        let password = format!("{:032x}", u128::from_ne_bytes(random));
        let [init_file, login] = ["upgrade.sql", "upgrade.cnf"].map(|name| folder.join(TEMPORARY).join(name));
        writeln!(
            make_file(&init_file)?,
            "SET sql_log_bin = 0, sql_log_off = 1;\n\
             REPLACE INTO mysql.global_priv (host, user, priv) VALUES ('localhost', '{USER}', JSON_OBJECT('access', ~0, \
             'password_lifetime', 0, 'plugin', 'mysql_native_password', 'authentication_string', {}));\n\
             FLUSH PRIVILEGES;",
            account::hash(&password)
        )?;
        let socket = folder.join(mariadb_messages::SERVER_SOCKET).display().to_string();
        writeln!(
            make_file(&login)?,
            "[client]\nuser = {USER}\npassword = {password}\nsocket = \"{}\"\nssl = OFF",
            socket.replace('\\', "\\\\").replace('"', "\\\"")
        )?;
        command
            .args(SERVER_ARGUMENTS)
            .arg(path_argument("init-file", &init_file));
        Ok(UpgradeRun {
            major,
            login,
            stage: Stage::Starting,
        })
    }

    /// The server is ready.
    pub(crate) fn begin(&mut self) {
        let (major, login) = (self.major, self.login.clone());
        tracing::info!(%major, "server.upgrade: mariadb-upgrade runs");
        self.stage = Stage::Upgrading(tokio::task::spawn_blocking(move || upgrade(major, &login)));
    }

    /// Completes once, when the upgrade is durable or has failed. Cancel-safe.
    pub(crate) async fn outcome(&mut self) -> io::Result<()> {
        let Stage::Upgrading(task) = &mut self.stage else {
            return std::future::pending().await;
        };
        let outcome = task.await;
        self.stage = Stage::Done;
        outcome?
    }

    pub(crate) fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }
}

fn upgrade(major: Major, login: &Path) -> io::Result<()> {
    let programs = major.programs();
    run(&programs.upgrader(), login, &["--force"])?;
    // The last statement syncs a file, which waits until all earlier changes are durable.
    let statements = format!(
        "SET sql_log_bin = 0; {}; DELETE FROM mysql.global_priv WHERE user = '{USER}'; FLUSH LOCAL TABLES; FLUSH LOCAL ENGINE LOGS",
        master_user::upgrade_statement(major)
    );
    run(&programs.client(), login, &["--execute", &statements])
}

fn run(program: &Path, login: &Path, arguments: &[&str]) -> io::Result<()> {
    let output = server_user::command(program)
        .arg(path_argument("defaults-file", login))
        .args(arguments)
        .env("TMPDIR", login.with_file_name(""))
        .stdin(Stdio::null())
        .output()?;
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said);
    // The program lists every table, and most of them with this word.
    let lines = Vec::from_iter(said.lines().filter(|line| !line.ends_with(" OK")));
    lines.iter().for_each(|line| tracing::info!(line, "server.upgrade"));
    if output.status.success() {
        return Ok(());
    }
    let last = lines[lines.len().saturating_sub(REPORTED_LINES)..].join("; ");
    Err(io::Error::other(format!("{} has failed: {last}", program.display())))
}
