//! Master users: accounts that manage a cluster in SQL, whose names the operator chooses.

use serde::{Deserialize, Serialize};

use super::settings::check_password;
use crate::engine::{Dialect, EngineName};
use crate::error::Error;
use crate::require;

/// PostgreSQL truncates longer names.
const NAME_BYTES_MAX: usize = 63;
/// A restricted master user cannot have one of these names.
const RESERVED_NAMES: [&str; 3] = ["rdsadmin", "rds_iam", "rds_superuser"];

/// Creates a master user, or sets its password and restores its privileges. It can be repeated.
#[derive(Clone, Serialize, Deserialize)]
pub struct SetMasterUser {
    /// The account. If it is the administrator's and is not restricted, the stored password changes too.
    pub name: String,
    /// Its password.
    pub password: String,
    /// A database to create unless it exists.
    pub database: Option<String>,
    /// What the account may do.
    #[serde(default)]
    pub privileges: MasterPrivileges,
}

/// What a master user may do.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MasterPrivileges {
    /// Everything, which includes the server's files and programs.
    #[default]
    All,
    /// What Aurora's master user may do. If the administrator has the same name, the administrator becomes `rdsadmin`.
    Restricted,
    /// `Restricted` if the cluster has had such a master user and this account is no superuser, and otherwise `All`.
    Unchanged,
}

impl SetMasterUser {
    /// Refuses what the engine would refuse. This needs no cluster.
    pub fn check(&self, engine: EngineName) -> Result<(), Error> {
        let name = self.name.to_ascii_lowercase();
        let (is_reserved, system_databases): (bool, &[&str]) = match engine.dialect() {
            Dialect::Postgresql => (name.starts_with("pg_"), &["template0", "template1"]),
            Dialect::Mysql => (false, &["information_schema", "mysql", "performance_schema", "sys"]),
        };
        let is_reserved =
            is_reserved || (self.privileges == MasterPrivileges::Restricted && RESERVED_NAMES.contains(&&*name));
        check_name(
            "master user",
            &self.name,
            is_reserved || name == "public" || name == "none",
        )?;
        if let Some(database) = &self.database {
            check_name(
                "database",
                database,
                system_databases.contains(&&*database.to_ascii_lowercase()),
            )?;
        }
        check_password(&self.password)
    }
}

fn check_name(what: &str, name: &str, is_reserved: bool) -> Result<(), Error> {
    let is_valid = name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    require!(is_valid, InvalidArgument, "the {what}'s name is invalid";
        "use up to {NAME_BYTES_MAX} letters, digits and underscores, beginning with a letter");
    require!(
        !is_reserved,
        InvalidArgument,
        "the engine reserves the {what} name {name}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_and_reserved_names_are_refused() {
        let accepts = |name: &str, database: &str| {
            let (name, password, database) = (name.to_owned(), "secret".to_owned(), Some(database.to_owned()));
            let user = SetMasterUser {
                name,
                password,
                database,
                privileges: MasterPrivileges::Restricted,
            };
            [EngineName::Postgresql, EngineName::Mariadb].map(|engine| user.check(engine).is_ok())
        };
        assert_eq!(accepts("App_1", "postgres"), [true, true]);
        assert_eq!(accepts("pg_app", "shop"), [false, true]);
        assert_eq!(accepts("app", "MySQL"), [true, false]);
        for name in ["", "1a", "a\"b", "PUBLIC", "rdsadmin", &"a".repeat(NAME_BYTES_MAX + 1)] {
            assert_eq!(accepts(name, "shop"), [false, false], "{name}");
        }
    }
}
