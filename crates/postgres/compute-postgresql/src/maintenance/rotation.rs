//! The two steps in which a role's password is rotated. Each can be interrupted anywhere and repeated.
//!
//! The other verifiers of a role belong to roles that cannot log in (`pg_settings::roles`), so they reach the readers and survive a
//! failover like any row. `pg-extension/src/session/rotated_passwords.rs` accepts them.
//!
//! Invariant: a verifier is committed in its next place before its last one is overwritten.

use std::io;
use std::time::Duration;

pub use pg_settings::roles::PREVIOUS_PASSWORDS_MAX;
use pg_settings::roles::{pending_password_holder, previous_password_holders};

use super::account::{insertion, literal, private_session};
use super::session::Session;
use super::verifier;
use crate::config::InstanceConfig;

/// How long a reader waits for the log in one request.
const REPLAY_TIMEOUT_MS: u32 = 2000;

struct Rotation {
    session: Session,
    role: u32,
    current_verifier: String,
    new_verifier: String,
}

/// Lets the role log in with this password as well. Returns the LSN from which that holds.
pub fn stage(config: &InstanceConfig, role: &str, password: &str) -> io::Result<String> {
    let mut rotation = Rotation::begin(config, role, password)?;
    rotation.store(
        &pending_password_holder(rotation.role),
        &literal(&rotation.new_verifier),
        "NULL",
    )?;
    rotation.end()
}

/// Makes this password the role's own. No earlier one works for longer than `grace`. Returns the LSN from which that holds.
pub fn commit(config: &InstanceConfig, role: &str, password: &str, grace: Duration) -> io::Result<String> {
    let mut rotation = Rotation::begin(config, role, password)?;
    if rotation.current_verifier != rotation.new_verifier {
        rotation.replace_current(grace)?;
    }
    rotation.store(&pending_password_holder(rotation.role), "NULL", "NULL")?;
    rotation.end()
}

/// Waits briefly until a reader has replayed the log up to this LSN, and returns whether it has.
pub fn has_replayed(config: &InstanceConfig, lsn: &str) -> io::Result<bool> {
    let query = format!("SELECT borealis_wait_for_lsn({}, {REPLAY_TIMEOUT_MS})", literal(lsn));
    Ok(Session::open(config)?.value(&query)? == "t")
}

impl Rotation {
    fn begin(config: &InstanceConfig, name: &str, password: &str) -> io::Result<Rotation> {
        let mut session = private_session(config)?;
        let query = format!(
            "SELECT oid, coalesce(rolpassword, '') FROM pg_authid WHERE rolname = {}",
            literal(name)
        );
        let row = session.query(&query)?.pop();
        let [role, current_verifier] =
            row.ok_or_else(|| io::Error::other(format!("the role {name} does not exist")))?;
        let new_verifier = verifier::with_salt_of(&current_verifier, password)
            .ok_or_else(|| io::Error::other(format!("the role {name} has no SCRAM-SHA-256 password")))?;
        Ok(Rotation {
            session,
            role: role.parse().map_err(io::Error::other)?,
            current_verifier,
            new_verifier,
        })
    }

    fn replace_current(&mut self, grace: Duration) -> io::Result<()> {
        let holders = Vec::from_iter(previous_password_holders(self.role).map(|name| literal(&name))).join(", ");
        let (current, end) = (
            literal(&self.current_verifier),
            format!("now() + interval '{} seconds'", grace.as_secs()),
        );
        // In this order: the holder from an interrupted attempt, an expired one, a new one, and the one that expires first.
        let holder = self.session.value(&format!(
            "SELECT name FROM unnest(ARRAY[{holders}]) AS name LEFT JOIN pg_authid ON rolname = name
             ORDER BY rolpassword IS DISTINCT FROM {current}, coalesce(rolvaliduntil, now()), name LIMIT 1"
        ))?;
        self.session.execute(&format!(
            "UPDATE pg_authid SET rolvaliduntil = {end} WHERE rolname IN ({holders}) AND {end} < rolvaliduntil"
        ))?;
        self.store(&holder, &current, &end)?;
        self.session.execute(&format!(
            "UPDATE pg_authid SET rolpassword = {} WHERE oid = {}",
            literal(&self.new_verifier),
            self.role
        ))
    }

    /// `verifier` and `end` are SQL expressions.
    fn store(&mut self, holder: &str, verifier: &str, end: &str) -> io::Result<()> {
        self.session.execute(&format!(
            "{}; UPDATE pg_authid SET rolpassword = {verifier}, rolvaliduntil = {end} WHERE rolname = {}",
            insertion("pg_nextoid('pg_authid', 'oid', 'pg_authid_oid_index')", holder),
            literal(holder)
        ))
    }

    fn end(mut self) -> io::Result<String> {
        self.session.value("SELECT pg_current_wal_flush_lsn()")
    }
}
