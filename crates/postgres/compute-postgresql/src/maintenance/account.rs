//! The administrator's role and the database `postgres`, which a cluster's URL names.
//!
//! Passwords arrive as SCRAM verifiers, which contain no quotes, so no statement contains a password.

use std::io;

use pg_settings::roles::RDS_SUPERUSER;

use super::session::Session;
use crate::config::InstanceConfig;

pub(super) const ADMINISTRATOR: &str = "postgres";
/// The administrator's name once a restricted master user has taken the usual one.
pub(super) const RENAMED_ADMINISTRATOR: &str = "rdsadmin";
/// What `initdb` gives the role.
pub const ATTRIBUTES: &str =
    "LOGIN SUPERUSER CREATEDB CREATEROLE REPLICATION BYPASSRLS CONNECTION LIMIT -1 VALID UNTIL 'infinity'";
/// `DATCONNLIMIT_INVALID_DB` (pg_database.h) marks a database whose `DROP DATABASE` was interrupted.
const INVALID_DATABASE: &str = "-2";
/// For each library that a default loads into the role's sessions: a statement that loads it, and one that removes the default.
/// A database's owner can set `local_preload_libraries`, so such a name must not lead out of the folder `plugins`.
const PRELOADED: &str = r#"
    SELECT format('LOAD %L', CASE WHEN name LIKE 'session%' THEN library
                                  ELSE '$libdir/plugins/' || replace(regexp_replace(library, '^[$]libdir/plugins/', ''), '/', ' ') END),
           concat('ALTER ROLE ', CASE setrole WHEN 0 THEN 'ALL' ELSE :role END,
                  CASE WHEN setdatabase <> 0 THEN ' IN DATABASE postgres' END, ' RESET ', name)
    FROM pg_db_role_setting, pg_options_to_table(setconfig) AS setting (name, list),
         string_to_table(list, ',') AS item, btrim(item, ' "') AS library
    WHERE name IN ('session_preload_libraries', 'local_preload_libraries') AND setrole IN (0, :role::regrole)
      AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = 'postgres'))"#;

/// The name of the administrator's role.
pub fn administrator(config: &InstanceConfig) -> io::Result<&'static str> {
    administrator_in(&mut Session::open(config)?)
}

/// Changes only the password. Returns whether the role exists.
pub fn set_password(config: &InstanceConfig, verifier: &str) -> io::Result<bool> {
    let mut session = private_session(config)?;
    let role = administrator_in(&mut session)?;
    // `ALTER ROLE` would also store the attributes that this session's login has put into its catalog cache.
    let update = format!("UPDATE pg_authid SET rolpassword = '{verifier}' WHERE rolname = '{role}' RETURNING oid");
    Ok(!session.query::<1>(&update)?.is_empty())
}

/// Lets the role log in to the database as a superuser. Either is created if it was dropped or renamed.
pub fn restore(config: &InstanceConfig, verifier: &str) -> io::Result<()> {
    let mut session = private_session(config)?;
    let role = administrator_in(&mut session)?;
    set_role(&mut session, role, ATTRIBUTES, verifier)?;
    restore_database(&mut session, role)?;
    for [load, reset] in session.query(&PRELOADED.replace(":role", &literal(role)))? {
        if let Err(error) = session.execute(&load) {
            tracing::warn!(%error, statement = reset, "account.restore: a default prevents logins");
            session.execute(&reset)?;
        }
    }
    Ok(())
}

/// A session whose statements appear in no statistics view and no log, because they contain verifiers.
pub(super) fn private_session(config: &InstanceConfig) -> io::Result<Session> {
    let mut session = Session::open(config)?;
    session.execute("SET track_activities = off; SET pg_stat_statements.track = 'none'")?;
    session.execute("SET pgaudit.log = 'none'; SET pgaudit.role = ''; SET auto_explain.log_min_duration = -1")?;
    Ok(session)
}

/// Only a superuser can change the answer, so a reset never promotes a restricted master user.
pub(super) fn administrator_in(session: &mut Session) -> io::Result<&'static str> {
    let is_renamed = has_role(session, &format!("oid = {RDS_SUPERUSER}"))?
        && has_role(
            session,
            &format!("rolname = CASE WHEN rolsuper THEN '{RENAMED_ADMINISTRATOR}' ELSE '{ADMINISTRATOR}' END"),
        )?;
    Ok(if is_renamed {
        RENAMED_ADMINISTRATOR
    } else {
        ADMINISTRATOR
    })
}

pub(super) fn set_role(session: &mut Session, role: &str, attributes: &str, verifier: &str) -> io::Result<()> {
    let exists = has_role(session, &format!("rolname = {}", literal(role)))?;
    let verb = if exists { "ALTER" } else { "CREATE" };
    session.execute(&format!(
        "{verb} ROLE {} {attributes} PASSWORD '{verifier}'",
        identifier(role)
    ))
}

pub(super) fn has_role(session: &mut Session, condition: &str) -> io::Result<bool> {
    Ok(session.value(&format!("SELECT EXISTS (SELECT FROM pg_authid WHERE {condition})"))? == "t")
}

/// A statement that adds a role without privileges unless it exists. Unlike `CREATE ROLE`, it takes any name, and an expression for the OID.
pub(super) fn insertion(oid: &str, name: &str) -> String {
    let name = literal(name);
    format!(
        "INSERT INTO pg_authid (oid, rolname, rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolreplication, rolbypassrls, rolconnlimit)
         SELECT {oid}, {name}, false, true, false, false, false, false, false, -1
         WHERE NOT EXISTS (SELECT FROM pg_authid WHERE rolname = {name})"
    )
}

pub(super) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A string literal that does not depend on `standard_conforming_strings`.
pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn restore_database(session: &mut Session, owner: &str) -> io::Result<()> {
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
        .execute(&format!("CREATE DATABASE postgres OWNER {owner}"))
        // The default template may be missing or in use.
        .or_else(|_| session.execute(&format!("CREATE DATABASE postgres OWNER {owner} TEMPLATE template0")))
}
