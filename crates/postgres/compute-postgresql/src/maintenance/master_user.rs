//! Master users, which are either superusers or members of `rds_superuser`.
//!
//! `pg-extension/src/sql/protected_roles.rs` keeps the latter from gaining more.

use std::io;

use pg_settings::roles::RDS_SUPERUSER;
use pg_wal::Major;

use super::account::{self, ADMINISTRATOR, RENAMED_ADMINISTRATOR, identifier, literal, private_session};
use super::session::Session;
use crate::config::InstanceConfig;

const ATTRIBUTES: &str = "LOGIN INHERIT CREATEDB CREATEROLE NOSUPERUSER NOREPLICATION NOBYPASSRLS CONNECTION LIMIT -1 VALID UNTIL 'infinity'";
/// The settings of pgaudit are absent, so that a master user cannot turn the audit of its statements off.
const PRIVILEGES: &str = "
    GRANT pg_monitor, pg_signal_backend, pg_checkpoint, pg_write_all_data TO rds_superuser WITH ADMIN OPTION;
    GRANT SET ON PARAMETER session_replication_role, deadlock_timeout, log_duration, log_lock_waits, log_min_duration_statement,
        log_statement, log_temp_files, track_functions, track_io_timing TO rds_superuser WITH GRANT OPTION";

/// From PostgreSQL 16 on, `CREATEROLE` can grant only the roles that it administers. These are the newer predefined roles that do not
/// lead to the host, and the parts of `pg_monitor`.
pub const PRIVILEGES_SINCE_16: &str = "
    DO $$ DECLARE predefined name; BEGIN
        FOR predefined IN SELECT rolname FROM pg_catalog.pg_roles WHERE rolname IN ('pg_read_all_settings', 'pg_read_all_stats',
            'pg_stat_scan_tables', 'pg_use_reserved_connections', 'pg_maintain', 'pg_signal_autovacuum_worker')
        LOOP EXECUTE pg_catalog.format('GRANT %I TO rds_superuser WITH ADMIN OPTION', predefined); END LOOP;
    END $$";

/// Whether the cluster has `rds_superuser`, and this role is no superuser.
pub fn is_restricted(config: &InstanceConfig, role: &str) -> io::Result<bool> {
    let mut session = Session::open(config)?;
    Ok(account::has_role(&mut session, &format!("oid = {RDS_SUPERUSER}"))?
        && !account::has_role(&mut session, &format!("rolname = {} AND rolsuper", literal(role)))?)
}

/// Creates or updates a superuser.
pub fn set_superuser(config: &InstanceConfig, role: &str, verifier: &str) -> io::Result<()> {
    account::set_role(&mut private_session(config)?, role, account::ATTRIBUTES, verifier)
}

/// Creates or updates a member of `rds_superuser`, in one transaction. If the administrator has its name, the administrator is renamed.
pub fn set_restricted(config: &InstanceConfig, role: &str, verifier: &str) -> io::Result<()> {
    let mut session = private_session(config)?;
    session.execute("BEGIN")?;
    let is_first = !account::has_role(&mut session, &format!("oid = {RDS_SUPERUSER}"))?;
    if is_first {
        require_unused(&mut session, "rds_superuser")?;
        session.execute(&account::insertion(&RDS_SUPERUSER.to_string(), "rds_superuser"))?;
        // A database's owner must not choose where the administrator's statements find their functions.
        session
            .execute("ALTER ROLE SESSION_USER SET search_path = public; ALTER ROLE SESSION_USER SET role = 'none'")?;
    }
    if role == ADMINISTRATOR && account::administrator_in(&mut session)? == ADMINISTRATOR {
        require_unused(&mut session, RENAMED_ADMINISTRATOR)?;
        // `ALTER ROLE` cannot rename the session's own user.
        session.execute(&format!(
            "UPDATE pg_authid SET rolname = '{RENAMED_ADMINISTRATOR}' WHERE rolname = '{ADMINISTRATOR}'"
        ))?;
    }
    // A role that has been a superuser may own functions in untrusted languages, or the system catalogs.
    if account::has_role(&mut session, &format!("rolname = {} AND rolsuper", literal(role)))? {
        return Err(io::Error::other(format!(
            "the role {role} is a superuser\nhint:  choose another name, or drop that role first"
        )));
    }
    account::set_role(&mut session, role, ATTRIBUTES, verifier)?;
    session.execute(&format!("{PRIVILEGES}; GRANT rds_superuser TO {}", identifier(role)))?;
    if Major::V16 <= config.major {
        session.execute(&format!(
            "{PRIVILEGES_SINCE_16}; GRANT rds_superuser TO {} WITH ADMIN OPTION",
            identifier(role)
        ))?;
    }
    if is_first && has_database(&mut session, "postgres")? {
        session.execute(&format!("ALTER DATABASE postgres OWNER TO {}", identifier(role)))?;
    }
    session.execute("COMMIT")
}

/// Creates a database unless it exists.
pub fn create_database(config: &InstanceConfig, database: &str, owner: &str) -> io::Result<()> {
    let mut session = Session::open(config)?;
    if has_database(&mut session, database)? {
        return Ok(());
    }
    // Unlike template1, template0 cannot be in use by a client.
    session.execute(&format!(
        "CREATE DATABASE {} OWNER {} TEMPLATE template0",
        identifier(database),
        identifier(owner)
    ))
}

fn has_database(session: &mut Session, name: &str) -> io::Result<bool> {
    Ok(session.value(&format!(
        "SELECT EXISTS (SELECT FROM pg_database WHERE datname = {})",
        literal(name)
    ))? == "t")
}

fn require_unused(session: &mut Session, name: &str) -> io::Result<()> {
    match account::has_role(session, &format!("rolname = {}", literal(name)))? {
        true => Err(io::Error::other(format!(
            "a role named {name} exists already\nhint:  rename it, and try again"
        ))),
        false => Ok(()),
    }
}
