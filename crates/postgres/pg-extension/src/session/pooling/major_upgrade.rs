//! Converts a session that an earlier major version has saved, or closes it with the reason.
//!
//! An upgrade preserves the OIDs of roles, databases, relations and user-defined types, and those below 10000. Settings are saved as
//! texts. So only the paths of libraries and the result columns of prepared statements need a conversion.
//!
//! Invariant: the converted entries and the new version are released together, so a backend may die during a conversion.

use std::ffi::{CStr, c_int};

use pg_session::{Change, Conversation, PinReason, Session, Topic, fields};
use pg_version::Major;

use super::{attachment, credentials, libraries, prepared};
use crate::binding::pg_sys;
use crate::configuration::settings;
use crate::server::{errors, own_transaction};
use crate::version::current::MAJOR;
use crate::version::saved_columns;

/// A session without this entry was saved by PostgreSQL 15.
const NAME: &[u8] = b"major";
/// The next server may lack these libraries. They keep nothing for a session, and are loaded on demand.
const OPTIONAL_LIBRARIES: [&str; 3] = ["llvmjit", "adminpack", "old_snapshot"];

/// Records that this server's version has saved the session.
pub(super) fn note_version() {
    if MAJOR != Major::V15 {
        note(Topic::Identity, NAME, &[MAJOR as u8]);
    }
}

/// The number of the version that has saved the session, unless that is this server's.
pub(super) fn other_version(session: &Session<'_>) -> Option<u32> {
    let saved = session.get(Topic::Identity, NAME).and_then(<[u8]>::first);
    Some(saved.map_or(Major::V15.number(), |number| u32::from(*number))).filter(|number| *number != MAJOR.number())
}

/// Closes a session that has just come from another volume, if it cannot cross a change of the version.
pub(super) fn admit(left: &Conversation) {
    let Some(from) = attachment::with(|attachment| other_version(&attachment.shared_state.session())).flatten() else {
        return;
    };
    earlier_major(from);
    // Each version numbers its command tags differently.
    if left.commit().is_some_and(|commit| commit.has_come_through) {
        close(
            from,
            "it has not received the answer to its last commit, which has succeeded",
        );
    }
}

/// Rewrites the session's entries for this server, and returns its new journal.
#[cold]
pub(super) fn convert(session: &Session<'_>, from: u32) -> Vec<u8> {
    let major = earlier_major(from);
    if credentials::of(session).is_none() {
        close(from, "it began under an earlier release of Borealis");
    }
    let [mut made, paths] =
        [Topic::Settings, Topic::Libraries].map(|topic| session.get(topic, &[]).unwrap_or_default());
    while let Some([name, _, _]) = fields::take(&mut made) {
        let name = CStr::from_bytes_with_nul(name).expect("a name is saved with its zero");
        if !name.to_bytes().contains(&b'.') && settings::find(name).is_none() {
            close(from, &format!("it has set {name:?}, which no longer exists"));
        }
    }
    let names = libraries::names_and_paths(paths).into_iter().map(|(name, _)| name);
    let names: Vec<_> = names
        .filter(|name| !OPTIONAL_LIBRARIES.contains(&name.as_str()))
        .collect();
    note(Topic::Libraries, &[], names.join("\0").as_bytes());
    own_transaction::run(|| {
        for topic in [Topic::Statement, Topic::Unnamed] {
            for (name, statement) in session.all(topic) {
                match convert_statement(statement, major) {
                    Some(converted) => note(topic, name, &converted),
                    None => close(
                        from,
                        "a prepared statement uses a type or collation whose OID is not preserved",
                    ),
                }
            }
        }
    });
    note_version();
    let journal = attachment::with(|attachment| {
        let fits = !attachment.shared_state.conversation().is_pinned(PinReason::Size);
        fits.then(|| attachment.shared_state.journal().to_vec())
    });
    journal
        .flatten()
        .unwrap_or_else(|| close(from, "its prepared statements are too large"))
}

/// Runs in a transaction. PostgreSQL compares the columns with those of its own analysis at the statement's first use.
fn convert_statement(mut statement: &[u8], from: Major) -> Option<Vec<u8>> {
    let [flags, text, location, types, columns] = fields::take(&mut statement)?;
    if !types
        .as_chunks()
        .0
        .iter()
        .all(|id| is_same_type(u32::from_ne_bytes(*id)))
    {
        return None;
    }
    let columns = saved_columns::read(from, columns);
    // SAFETY: the descriptor has room for each column, whose name ends with a zero. It is copied before the transaction frees it.
    unsafe {
        let descriptor = pg_sys::CreateTemplateTupleDesc(columns.len() as c_int);
        for (number, column) in (1..).zip(columns) {
            if !is_same_type(column.type_id) || pg_sys::FirstGenbkiObjectId <= column.collation {
                return None;
            }
            let name = column.name.as_ptr().cast();
            pg_sys::TupleDescInitEntry(descriptor, number, name, column.type_id.into(), column.modifier, 0);
            pg_sys::TupleDescInitEntryCollation(descriptor, number, column.collation.into());
        }
        Some(fields::join(&[
            flags,
            text,
            location,
            types,
            prepared::column_bytes(descriptor),
        ]))
    }
}

/// Each version numbers the types of `information_schema` and most row types of catalogs anew.
fn is_same_type(id: u32) -> bool {
    // SAFETY: the caller runs in a transaction, and the function takes any OID.
    !(pg_sys::FirstGenbkiObjectId..pg_sys::FirstNormalObjectId).contains(&id)
        && unsafe { pg_sys::get_typisdefined(id.into()) }
}

fn earlier_major(from: u32) -> Major {
    let earlier = Major::from_number(from).filter(|major| *major < MAJOR);
    earlier.unwrap_or_else(|| close(from, "the cluster has returned to its data from before the upgrade"))
}

fn note(topic: Topic, name: &[u8], value: &[u8]) {
    attachment::with(|attachment| attachment.shared_state.note(Change::Set(topic, name, value)));
}

fn close(from: u32, reason: &str) -> ! {
    let message = format!("the session cannot move from PostgreSQL {from} to {MAJOR}, because {reason}");
    errors::end_session(message, "Reconnect, and check the data before retrying a transaction.")
}
