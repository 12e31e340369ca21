//! Counts the statements whose effects a snapshot does not hide, such as DDL.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::thd::{Commands, Session, commits_implicitly};

/// These commit implicitly like DDL, but change no data.
static HARMLESS: Commands =
    Commands::named(&[c"set_option", c"analyze", c"check", c"flush", c"backup", c"backup_lock"]);
/// A replica runs these without an implicit commit if they are a part of `CREATE TABLE ... SELECT`.
static WITHIN_TRANSACTION: Commands = Commands::named(&[c"create_table", c"drop_table"]);
static BEGUN_COUNT: AtomicU64 = AtomicU64::new(0);
static ENDED_COUNT: AtomicU64 = AtomicU64::new(0);

/// Marks such a statement until it is dropped.
pub(super) struct Changing(());

impl Changing {
    pub(super) fn begin() -> Changing {
        BEGUN_COUNT.fetch_add(1, Ordering::SeqCst);
        Changing(())
    }
}

impl Drop for Changing {
    fn drop(&mut self) {
        ENDED_COUNT.fetch_add(1, Ordering::SeqCst);
    }
}

pub(super) fn ended_count() -> u64 {
    ENDED_COUNT.load(Ordering::SeqCst)
}

/// Whether no such statement has run since [`ended_count`] had this value.
pub(super) fn are_unchanged_since(ended_count: u64) -> bool {
    BEGUN_COUNT.load(Ordering::SeqCst) == ended_count
}

/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn is_ddl(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { commits_implicitly(session) && !HARMLESS.has_statement_of(session) }
}

/// The same for a statement that has come from another server.
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn is_replicated_ddl(session: Session) -> bool {
    // SAFETY: see above.
    unsafe { is_ddl(session) || WITHIN_TRANSACTION.has_statement_of(session) }
}
