//! The statements for the accounts that Borealis manages. They need an empty `sql_mode`.

/// The account that every cluster has.
pub const ADMINISTRATOR: &str = "admin";
/// The instance's own account on `localhost`. Each start gives it a new password, and creates it if it was dropped.
pub(crate) const MAINTAINER: &str = "borealis.maintenance";

/// A string literal for any text, on one line.
pub(crate) fn literal(text: &str) -> String {
    let escaped = text.replace('\\', "\\\\").replace('\'', "\\'");
    format!(
        "'{}'",
        escaped.replace('\n', "\\n").replace('\r', "\\r").replace('\0', "\\0")
    )
}

/// Sets the password of an account, if that exists.
pub(crate) fn password_change(user: &str, password: &str) -> String {
    format!(
        "ALTER USER IF EXISTS {}@'%' IDENTIFIED BY {};\n",
        literal(user),
        literal(password)
    )
}

/// Makes an account usable with this password and all privileges. One statement is on each line, and each can be repeated.
pub(crate) fn superuser(user: &str, host: &str, password: &str) -> String {
    let account = format!("{}@'{host}'", literal(user));
    let login = format!("IDENTIFIED WITH caching_sha2_password BY {}", literal(password));
    format!(
        "CREATE USER IF NOT EXISTS {account} {login};\n\
         ALTER USER {account} PASSWORD HISTORY 0 PASSWORD REUSE INTERVAL 0 DAY;\n\
         ALTER USER {account} {login} REQUIRE NONE WITH MAX_QUERIES_PER_HOUR 0 MAX_UPDATES_PER_HOUR 0 MAX_CONNECTIONS_PER_HOUR 0 \
         MAX_USER_CONNECTIONS 0 PASSWORD EXPIRE NEVER FAILED_LOGIN_ATTEMPTS 0 ACCOUNT UNLOCK;\n\
         GRANT ALL ON *.* TO {account} WITH GRANT OPTION;\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_literal_cannot_be_left() {
        assert_eq!(literal("a'\\\n;"), r"'a\'\\\n;'");
    }
}
