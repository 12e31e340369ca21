//! Recognizes the statements whose effects a snapshot does not hide, such as DDL.

pub(super) use innodb_library::replication::definitions::{Changing, ended_count};

use crate::thd::{Commands, Session, commits_implicitly};

/// These commit implicitly like DDL, but change no data.
static HARMLESS: Commands =
    Commands::named(&[c"set_option", c"analyze", c"check", c"flush", c"backup", c"backup_lock"]);
/// A replica runs these without an implicit commit if they are a part of `CREATE TABLE ... SELECT`.
static WITHIN_TRANSACTION: Commands = Commands::named(&[c"create_table", c"drop_table"]);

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
