//! Where an instance of MariaDB has its things.

use std::io;

use compute_innodb::maintenance::is_reserved;
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR};
use mariadb_programs::Major;

use crate::galera::NextStart;

/// Where in the cluster's directory the library is that MariaDB loads.
pub const LIBRARY: &str = "lib/borealis-mariadb.so";

/// The configuration of an instance.
pub type Config = compute_innodb::config::Config<Server>;

/// What only MariaDB has of it.
#[derive(Clone)]
pub struct Server {
    /// The series of its volume.
    pub major: Major,
    /// Present if the instance is one of several writers.
    pub galera: Option<NextStart>,
}

/// The end of a statement that gives a new cluster's administrator its password.
pub(crate) fn account_with_password(config: &Config) -> io::Result<String> {
    Ok(format!(
        "{ADMINISTRATOR}@'%' IDENTIFIED BY {}",
        password_literal(config)?
    ))
}

/// Statements that give an existing administrator its password. They set its hash, which no validation plugin can refuse.
pub(crate) fn password_renewal(config: &Config) -> io::Result<String> {
    Ok(format!(
        "{};\n\
             SET @strict = @@strict_password_validation, GLOBAL strict_password_validation = OFF;\n\
             SET @hash = CONCAT('*', UPPER(SHA1(UNHEX(SHA1({})))));\n\
             EXECUTE IMMEDIATE CONCAT('ALTER USER IF EXISTS ', @administrator, '@''%'' IDENTIFIED BY PASSWORD ', QUOTE(@hash));\n\
             SET GLOBAL strict_password_validation = @strict;\n",
        find_administrator(),
        password_literal(config)?
    ))
}

fn password_literal(config: &Config) -> io::Result<String> {
    let password = std::fs::read_to_string(&config.password_file)?;
    Ok(format!(
        "'{}'",
        password.trim().replace('\\', "\\\\").replace('\'', "''")
    ))
}

/// A statement that sets `@administrator` to the administrator's name.
pub(crate) fn find_administrator() -> String {
    let is_renamed = is_reserved(RENAMED_ADMINISTRATOR);
    format!(
        "SET @administrator = CONVERT(IF({is_renamed}, '{RENAMED_ADMINISTRATOR}', '{ADMINISTRATOR}') USING utf8mb3) COLLATE utf8mb3_bin"
    )
}
