//! The statements for the administrator's account. They need a `sql_mode` with backslash escapes.

use compute_innodb::maintenance::is_reserved;
use innodb_messages::accounts::{ADMINISTRATOR, RENAMED_ADMINISTRATOR};

/// A string literal for any text, on one line.
pub(crate) fn literal(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('\'', "\\'");
    format!(
        "'{}'",
        escaped.replace('\n', "\\n").replace('\r', "\\r").replace('\0', "\\0")
    )
}

/// An account of any host, as SQL.
pub(crate) fn account(user: &str) -> String {
    format!("{}@'%'", literal(user))
}

/// Makes an account usable with only this password. Each statement can be repeated.
pub(crate) fn login(user: &str, password: &str) -> Vec<String> {
    let (account, login) = (
        account(user),
        format!("IDENTIFIED WITH caching_sha2_password BY {}", literal(password)),
    );
    vec![
        format!("CREATE USER IF NOT EXISTS {account} {login}"),
        format!("ALTER USER {account} DISCARD OLD PASSWORD PASSWORD HISTORY 0 PASSWORD REUSE INTERVAL 0 DAY"),
        format!(
            "ALTER USER {account} {login} REQUIRE NONE WITH MAX_QUERIES_PER_HOUR 0 MAX_UPDATES_PER_HOUR 0 MAX_CONNECTIONS_PER_HOUR 0 \
             MAX_USER_CONNECTIONS 0 PASSWORD EXPIRE NEVER FAILED_LOGIN_ATTEMPTS 0 ACCOUNT UNLOCK"
        ),
    ]
}

/// The same with all privileges.
pub(crate) fn superuser(user: &str, password: &str) -> Vec<String> {
    [
        login(user, password),
        vec![format!("GRANT ALL ON *.* TO {} WITH GRANT OPTION", account(user))],
    ]
    .concat()
}

/// Gives the administrator only this password, if that account exists. One statement is on each line.
pub(crate) fn password_renewal(password: &str) -> String {
    let name = format!(
        "IF({}, '{RENAMED_ADMINISTRATOR}', '{ADMINISTRATOR}')",
        is_reserved(RENAMED_ADMINISTRATOR)
    );
    let changes = [
        "DISCARD OLD PASSWORD".to_owned(),
        format!("IDENTIFIED BY {}", literal(password)),
    ];
    String::from_iter(changes.map(|change| {
        let change = literal(&format!("@'%' {change}"));
        format!("SET @change = CONCAT('ALTER USER IF EXISTS ', {name}, {change});\nPREPARE renewal FROM @change;\nEXECUTE renewal;\n")
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_cannot_be_left() {
        assert_eq!(literal("a'\\\n;"), r"'a\'\\\n;'");
    }
}
