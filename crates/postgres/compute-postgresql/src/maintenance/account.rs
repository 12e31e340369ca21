//! The role and the database in a cluster's URL, which are both named `postgres`, and master users.
//!
//! Passwords arrive as SCRAM verifiers, which contain no quotes, so no statement contains a password.

use std::io;

use super::session::Session;
use crate::config::InstanceConfig;

/// What `initdb` gives the role.
const ATTRIBUTES: &str =
    "LOGIN SUPERUSER CREATEDB CREATEROLE REPLICATION BYPASSRLS CONNECTION LIMIT -1 VALID UNTIL 'infinity'";
/// `DATCONNLIMIT_INVALID_DB` (pg_database.h) marks a database whose `DROP DATABASE` was interrupted.
const INVALID_DATABASE: &str = "-2";
/// For each library that a default loads into the role's sessions: a statement that loads it, and one that removes the default.
const PRELOADED: &str = r#"
    SELECT format('LOAD %L', CASE WHEN name LIKE 'local%' AND library NOT LIKE '$libdir/plugins/%'
                                  THEN '$libdir/plugins/' ELSE '' END || library),
           concat('ALTER ROLE ', CASE setrole WHEN 0 THEN 'ALL' ELSE 'postgres' END,
                  CASE WHEN setdatabase <> 0 THEN ' IN DATABASE postgres' END, ' RESET ', name)
    FROM pg_db_role_setting, pg_options_to_table(setconfig) AS setting (name, list),
         string_to_table(list, ',') AS item, btrim(item, ' "') AS library
    WHERE name IN ('session_preload_libraries', 'local_preload_libraries') AND setrole IN (0, 'postgres'::regrole)
      AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = 'postgres'))"#;

/// Changes only the password. Returns whether the role exists.
pub fn set_password(config: &InstanceConfig, verifier: &str) -> io::Result<bool> {
    // `ALTER ROLE` would also store the attributes that this session's login has put into its catalog cache.
    let update = format!("UPDATE pg_authid SET rolpassword = '{verifier}' WHERE rolname = 'postgres' RETURNING oid");
    Ok(!Session::open(config)?.query::<1>(&update)?.is_empty())
}

/// Lets the role log in to the database as a superuser. Either is created if it was dropped or renamed.
pub fn restore(config: &InstanceConfig, verifier: &str) -> io::Result<()> {
    let mut session = Session::open(config)?;
    set_superuser(&mut session, "postgres", verifier)?;
    restore_database(&mut session)?;
    for [load, reset] in session.query(PRELOADED)? {
        if let Err(error) = session.execute(&load) {
            tracing::warn!(%error, statement = reset, "account.restore: a default prevents logins");
            session.execute(&reset)?;
        }
    }
    Ok(())
}

/// Creates or updates a superuser, and creates a database for it unless that exists.
pub fn set_master_user(config: &InstanceConfig, role: &str, verifier: &str, database: Option<&str>) -> io::Result<()> {
    let mut session = Session::open(config)?;
    set_superuser(&mut session, role, verifier)?;
    if let Some(database) = database
        && !has_name(&mut session, "SELECT datname FROM pg_database", database)?
    {
        // Unlike template1, template0 cannot be in use by a client.
        session.execute(&format!(
            "CREATE DATABASE {} OWNER {} TEMPLATE template0",
            identifier(database),
            identifier(role)
        ))?;
    }
    Ok(())
}

fn set_superuser(session: &mut Session, role: &str, verifier: &str) -> io::Result<()> {
    let exists = has_name(session, "SELECT rolname FROM pg_authid", role)?;
    let verb = if exists { "ALTER" } else { "CREATE" };
    session.execute(&format!(
        "{verb} ROLE {} {ATTRIBUTES} PASSWORD '{verifier}'",
        identifier(role)
    ))
}

fn has_name(session: &mut Session, query: &str, name: &str) -> io::Result<bool> {
    Ok(session.query(query)?.iter().any(|[listed]| listed == name))
}

fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn restore_database(session: &mut Session) -> io::Result<()> {
    match session
        .query("SELECT datconnlimit FROM pg_database WHERE datname = 'postgres'")?
        .pop()
    {
        Some([limit]) if limit != INVALID_DATABASE => {
            return session.execute("ALTER DATABASE postgres ALLOW_CONNECTIONS true");
        }
        Some(_) => session.execute("DROP DATABASE postgres")?,
        None => {}
    }
    session
        .execute("CREATE DATABASE postgres OWNER postgres")
        // The default template may be missing or in use.
        .or_else(|_| session.execute("CREATE DATABASE postgres OWNER postgres TEMPLATE template0"))
}
