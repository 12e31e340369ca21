//! What a new volume begins with: the directory that a stock server makes and shuts down.

use std::io::{self, Write};
use std::path::Path;

use compute::database::FirstContents;
use compute_innodb::local::make_file;
use compute_innodb::process::path_argument;
use innodb_messages::DATA;
use innodb_messages::accounts::ADMINISTRATOR;

use crate::accounts::superuser;
use crate::config::{self, Config};
use crate::maintenance::procedures;
use crate::{rsa_keys, time_zones};

/// Nothing of that run has to outlive a power cut.
const ARGUMENTS: [&str; 8] = [
    "--no-defaults",
    "--initialize-insecure",
    "--innodb-flush-method=nosync",
    "--innodb-doublewrite=0",
    "--innodb-use-native-aio=0",
    "--innodb-change-buffering=none",
    "--skip-log-bin",
    "--character-set-server=utf8mb4",
];
/// The bodies of procedures have semicolons.
const DELIMITER: &str = "$$";
/// MySQL takes this setting only when it makes its data directory.
const FIXED_AT_CREATION: &str = "lower_case_table_names";
/// Files that no server of the volume needs.
const LEFT_OUT: [&str; 3] = [mysql_log::file::FOLDER, "#innodb_temp", "ib_buffer_pool"];

pub(crate) fn first_contents(config: &Config) -> io::Result<FirstContents> {
    compute_innodb::import::first_contents(&config.folder(), &LEFT_OUT, |scratch| make(config, scratch))
}

fn make(config: &Config, scratch: &Path) -> io::Result<()> {
    let (statements, password) = (
        scratch.join("first.sql"),
        std::fs::read_to_string(&config.password_file)?,
    );
    let first = [
        superuser(ADMINISTRATOR, password.trim()),
        procedures::statements(),
        time_zones::statements(),
    ]
    .concat();
    let lines = first.iter().map(|statement| format!("{statement}{DELIMITER}\n"));
    writeln!(
        make_file(&statements)?,
        "DELIMITER {DELIMITER}\n{}DROP USER root@localhost{DELIMITER}",
        String::from_iter(lines)
    )?;
    let settings = config::settings(config).map_err(io::Error::other)?;
    let fixed = (settings.options.lines()).filter(|line| line.replace('-', "_").contains(FIXED_AT_CREATION));
    let output = server_user::command(&config.server.mysqld)
        .args(ARGUMENTS)
        .args(rsa_keys::NO_GENERATION)
        .args(fixed)
        .arg(path_argument("datadir", &scratch.join(DATA)))
        .arg(path_argument("init-file", &statements))
        .env("TMPDIR", scratch)
        .output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    let errors = Vec::from_iter(said.lines().filter(|line| line.contains("ERROR")));
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(format!(
            "MySQL ended ({}): {}",
            output.status,
            errors.join("; ")
        ))),
    }
}
