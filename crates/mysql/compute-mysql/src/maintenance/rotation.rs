//! The two steps in which an account's password is rotated. Each can be interrupted anywhere and repeated.
//!
//! MySQL keeps the previous password as the account's secondary one. An attribute of the account says until when.

use std::io;
use std::time::{Duration, UNIX_EPOCH};

use compute_innodb::maintenance::Session;
use tokio::sync::Notify;

use crate::accounts::literal;

const ATTRIBUTE: &str = "borealis_old_password_until";
/// Its value between the two steps, while the secondary password is the one that clients have.
const STAGED: u64 = i64::MAX as u64;

/// Wakes the task that discards expired passwords.
pub(crate) static CHANGED: Notify = Notify::const_new();

/// One host's account of a user, as SQL, and the Unix time at which its secondary password expires.
type Account = (String, Option<u64>);

/// Lets the user log in with this password as well.
pub fn stage(session: &Session, user: &str, password: &str) -> io::Result<()> {
    update(session, user, password, |until| {
        (
            if until == Some(STAGED) {
                ""
            } else {
                "RETAIN CURRENT PASSWORD"
            },
            STAGED,
        )
    })
}

/// Makes this password the user's own. No earlier one works for longer than `grace`.
pub fn commit(session: &Session, user: &str, password: &str, grace: Duration) -> io::Result<()> {
    // The clock is rounded down, which must not shorten a grace period.
    let end = if grace.is_zero() {
        0
    } else {
        now()? + 1 + grace.as_secs()
    };
    update(session, user, password, |until| {
        ("", until.map_or(end, |until| until.min(end)))
    })?;
    discard_expired(session)?;
    CHANGED.notify_one();
    Ok(())
}

fn update(
    session: &Session,
    user: &str,
    password: &str,
    change: impl Fn(Option<u64>) -> (&'static str, u64),
) -> io::Result<()> {
    let accounts = accounts(
        session,
        &format!("user = {} AND plugin LIKE '%password'", literal(user)),
    )?;
    if accounts.is_empty() {
        return Err(io::Error::other(format!("{user} has no account with a password")));
    }
    let statements = accounts.into_iter().map(|(account, until)| {
        let (clause, until) = change(until);
        format!(
            "ALTER USER {account} IDENTIFIED BY {} {clause} ATTRIBUTE '{{\"{ATTRIBUTE}\": {until}}}'",
            literal(password)
        )
    });
    session.run_all(&Vec::from_iter(statements))
}

/// Removes the secondary passwords whose grace period has ended, and returns the time until the next one does.
pub(super) fn discard_expired(session: &Session) -> io::Result<Option<Duration>> {
    let (now, mut waits) = (now()?, Vec::new());
    for (account, until) in accounts(
        session,
        &format!("user_attributes->'$.metadata.{ATTRIBUTE}' IS NOT NULL"),
    )? {
        match until.unwrap_or(STAGED).saturating_sub(now) {
            0 => session.run_all(&[format!(
                "ALTER USER {account} DISCARD OLD PASSWORD ATTRIBUTE '{{\"{ATTRIBUTE}\": null}}'"
            )])?,
            seconds => waits.push(Duration::from_secs(seconds)),
        }
    }
    Ok(waits.into_iter().min())
}

fn accounts(session: &Session, filter: &str) -> io::Result<Vec<Account>> {
    // The names are in hexadecimal digits, because they may contain a tab.
    let rows = session.run(&[&format!(
        "SELECT HEX(user), HEX(host), user_attributes->>'$.metadata.{ATTRIBUTE}' FROM mysql.user WHERE {filter}"
    )])?;
    let name = |digits: &str| {
        let bytes = digits
            .as_bytes()
            .chunks(2)
            .map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok());
        Some(literal(&String::from_utf8(bytes.collect::<Option<_>>()?).ok()?))
    };
    let parse = |row: &String| {
        let [user, host, until] = Vec::from_iter(row.split('\t')).try_into().ok()?;
        Some((format!("{}@{}", name(user)?, name(host)?), until.parse().ok()))
    };
    Ok(rows.iter().filter_map(parse).collect())
}

fn now() -> io::Result<u64> {
    Ok(UNIX_EPOCH.elapsed().map_err(io::Error::other)?.as_secs())
}
