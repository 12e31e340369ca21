//! What a new volume begins with: the directory that a stock server makes and shuts down.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use compute::database::FirstContents;
use compute_innodb::local::make_file;
use compute_innodb::process::path_argument;
use innodb_messages::DATA;
use innodb_messages::accounts::ADMINISTRATOR;
use mariadb_messages::LOG_FILE;
use mariadb_programs::Script;

use crate::config::Config;
use crate::settings::UNDO_TABLESPACES;

/// `root` gets in through the socket only, as the system's user of that name.
const BEFORE: &str = "CREATE DATABASE mysql;\nUSE mysql;\nSET @auth_root_socket = 'root';\n";
/// Nothing of that run has to outlive a power cut.
const ARGUMENTS: [&str; 9] = [
    "--no-defaults",
    "--bootstrap",
    "--silent-startup",
    "--debug-no-sync",
    "--innodb-flush-method=nosync",
    "--innodb-doublewrite=0",
    "--innodb-use-native-aio=0",
    "--innodb-log-file-size=32M",
    UNDO_TABLESPACES,
];
/// Files that no server of the volume needs.
const LEFT_OUT: [&str; 2] = [LOG_FILE, "ib_buffer_pool"];

pub(crate) fn first_contents(config: &Config) -> io::Result<FirstContents> {
    compute_innodb::import::first_contents(&config.folder(), &LEFT_OUT, |scratch| make(config, scratch))
}

fn make(config: &Config, scratch: &Path) -> io::Result<()> {
    let mut statements = make_file(&scratch.join("first.sql"))?;
    statements.write_all(BEFORE.as_bytes())?;
    let programs = config.server.major.programs();
    // The system tables stay Aria's: see `docs/internals/decisions/0009-mariadb-behind-its-system-calls.md`.
    for script in Script::ALL {
        let text = fs::read_to_string(programs.script(script))?;
        // No account follows the name of this host.
        let lines = text
            .split_inclusive('\n')
            .filter(|line| !line.contains("@current_hostname"));
        statements.write_all(lines.collect::<String>().as_bytes())?;
    }
    writeln!(
        statements,
        "\nFLUSH PRIVILEGES;\nCREATE USER {};\nGRANT ALL ON *.* TO {ADMINISTRATOR}@'%' WITH GRANT OPTION;",
        crate::config::account_with_password(config)?
    )?;
    let output = server_user::command(programs.server())
        .args(ARGUMENTS)
        .arg(path_argument("basedir", &programs.base()))
        .arg(path_argument("datadir", &scratch.join(DATA)))
        .env("TMPDIR", scratch)
        .stdin(File::open(scratch.join("first.sql"))?)
        .output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    let errors: Vec<&str> = said.lines().filter(|line| line.contains("ERROR")).collect();
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "MariaDB ended ({}): {}",
            output.status,
            errors.join("; ")
        ))),
    }
}
