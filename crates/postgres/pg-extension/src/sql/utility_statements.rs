//! Utility statements that Borealis refuses or changes, or that need more than the storage manager sees.

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, NodeTag, Oid, PlannedStmt, TransactionStmtKind};
use crate::configuration::{auto_settings, protected_settings};
use crate::replication::{privileges, publications};
use crate::server::c_string::text;
use crate::server::elevation::Elevation;
use crate::server::{errors, lists, unguarded};
use crate::server_bugs::{copied_pages, rewrites};
use crate::session::pooling::connected::{self, ExclusiveUse};
use crate::session::{commit_guard, drain, read_lease};
use crate::sql::{event_triggers, master_extensions, move_database, protected_roles};
use crate::storage::{database_copy, databases, tablespaces};

/// The options of a statement.
fn options(list: *mut pg_sys::List) -> Vec<*mut pg_sys::DefElem> {
    // SAFETY: a list of options holds pointers.
    unsafe { lists::pointers(list) }
}

/// A statement, ready for its execution.
#[derive(Clone, Copy)]
pub struct Prepared {
    pub planned: *mut PlannedStmt,
    pub read_only: bool,
    afterwards: Afterwards,
}

impl Prepared {
    /// Runs after PostgreSQL has executed the statement successfully.
    pub fn finish(self) {
        match self.afterwards {
            Afterwards::Nothing => {}
            Afterwards::DatabaseCopied => copied_pages::log_in_full(&database_copy::finish()),
            Afterwards::DatabaseGone(database) => {
                databases::forget(database);
                connected::note_dropped(database);
            }
            Afterwards::Elevated(elevation) => elevation.end(),
            Afterwards::ExtensionInstalled => master_extensions::grant_usage(),
            // SAFETY: the statement has created it, and still has its name.
            Afterwards::PublicationCreated(name) => unsafe { publications::widen(name) },
            Afterwards::SettingsWritten => auto_settings::keep(),
            Afterwards::TablespaceCreated => tablespaces::created(),
            Afterwards::TablespaceGone(tablespace) => tablespaces::dropped(tablespace),
        }
    }
}

/// What is to be done once PostgreSQL has executed a statement.
#[derive(Clone, Copy)]
enum Afterwards {
    /// Nothing.
    Nothing,
    /// A database was copied.
    DatabaseCopied,
    /// This database is gone.
    DatabaseGone(u32),
    /// It has run as a superuser.
    Elevated(Elevation),
    /// An extension was installed or updated.
    ExtensionInstalled,
    /// This publication is meant for all tables.
    PublicationCreated(*const std::ffi::c_char),
    /// `ALTER SYSTEM` wrote its file.
    SettingsWritten,
    /// A tablespace was made.
    TablespaceCreated,
    /// This tablespace is gone.
    TablespaceGone(u32),
}

/// Refuses what must be refused, changes what must be changed.
///
/// # Safety
/// The statement must be a planned utility statement of PostgreSQL's.
pub unsafe fn prepare(
    planned: *mut PlannedStmt,
    read_only: bool,
    context: pg_sys::ProcessUtilityContext::Type,
) -> Prepared {
    drain::hold_if_late();
    read_lease::wait();
    let (mut planned, mut read_only) = (planned, read_only);
    let (mut afterwards, mut needs_quorum) = (Afterwards::Nothing, false);
    let is_top_level = context == pg_sys::ProcessUtilityContext::PROCESS_UTILITY_TOPLEVEL;
    // SAFETY: see above; each cast below follows the node's tag.
    unsafe {
        connected::expect(exclusive_use((*planned).utilityStmt));
        protected_roles::check((*planned).utilityStmt);
        privileges::check((*planned).utilityStmt);
        match (*(*planned).utilityStmt).type_ {
            NodeTag::T_CreateExtensionStmt | NodeTag::T_AlterExtensionStmt => {
                afterwards = Afterwards::ExtensionInstalled
            }
            NodeTag::T_CreatePublicationStmt => {
                if let Some((empty, name)) = publications::narrow(planned) {
                    (planned, afterwards) = (empty, Afterwards::PublicationCreated(name));
                }
            }
            NodeTag::T_CreateTableSpaceStmt => afterwards = Afterwards::TablespaceCreated,
            NodeTag::T_DropTableSpaceStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::DropTableSpaceStmt>();
                if let Some(tablespace) = tablespaces::named((*statement).tablespacename) {
                    afterwards = Afterwards::TablespaceGone(tablespace);
                }
            }
            NodeTag::T_AlterDatabaseStmt => {
                planned = move_database::execute(planned, is_top_level).unwrap_or(planned);
            }
            NodeTag::T_CreatedbStmt => {
                if read_only {
                    planned = pg_sys::copyObjectImpl(planned.cast()).cast();
                    read_only = false;
                }
                let statement = (*planned).utilityStmt.cast::<pg_sys::CreatedbStmt>();
                copy_through_log(options((*statement).options));
                afterwards = Afterwards::DatabaseCopied;
            }
            NodeTag::T_ClusterStmt => rewrites::check_cluster(),
            NodeTag::T_DropdbStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::DropdbStmt>();
                let database = pg_sys::get_database_oid((*statement).dbname, true);
                if database != Oid::INVALID {
                    afterwards = Afterwards::DatabaseGone(database.to_u32());
                }
            }
            NodeTag::T_TransactionStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::TransactionStmt>();
                let kinds = [
                    TransactionStmtKind::TRANS_STMT_COMMIT_PREPARED,
                    TransactionStmtKind::TRANS_STMT_ROLLBACK_PREPARED,
                ];
                // Anywhere else PostgreSQL refuses it, and nothing would tell the guard when to end.
                let at_top = is_top_level && !unguarded::IsTransactionBlock() && !pg_sys::IsSubTransaction();
                needs_quorum = at_top && kinds.contains(&(*statement).kind);
            }
            NodeTag::T_VariableSetStmt => protected_settings::check((*planned).utilityStmt.cast()),
            NodeTag::T_AlterSystemStmt if pg_sys::RecoveryInProgress() => errors::raise(
                PgSqlErrorCode::ERRCODE_READ_ONLY_SQL_TRANSACTION,
                "cannot execute ALTER SYSTEM on a reader".to_owned(),
                "All instances share their settings: change them on the writer.",
            ),
            NodeTag::T_AlterSystemStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::AlterSystemStmt>();
                protected_settings::check((*statement).setstmt);
                auto_settings::lock();
                afterwards = Afterwards::SettingsWritten;
            }
            NodeTag::T_AlterRoleSetStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::AlterRoleSetStmt>();
                protected_settings::check((*statement).setstmt);
            }
            NodeTag::T_AlterDatabaseSetStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::AlterDatabaseSetStmt>();
                protected_settings::check((*statement).setstmt);
            }
            NodeTag::T_CreateFunctionStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::CreateFunctionStmt>();
                check_settings(options((*statement).options));
            }
            NodeTag::T_AlterFunctionStmt => {
                let statement = (*planned).utilityStmt.cast::<pg_sys::AlterFunctionStmt>();
                check_settings(options((*statement).actions));
            }
            _ => {
                if let Some(authorized) = event_triggers::authorize(planned) {
                    (planned, afterwards) = (authorized, Afterwards::Elevated(Elevation::begin()));
                }
            }
        }
    }
    if needs_quorum {
        // Released by the end of the statement's own transaction: a cancel that arrived during the wait is too late, and
        // must not make a failure out of what is committed.
        commit_guard::hold();
    }
    Prepared {
        planned,
        read_only,
        afterwards,
    }
}

/// What the statement does to a database in which there must be no other session.
///
/// # Safety
/// The statement must be PostgreSQL's.
unsafe fn exclusive_use(statement: *mut pg_sys::Node) -> Option<ExclusiveUse> {
    // SAFETY: see above; each cast follows the node's tag. `TEMPLATE DEFAULT` has no argument.
    unsafe {
        let option = |list, name: &str| {
            options(list)
                .into_iter()
                .find(|option| text((**option).defname) == name)
        };
        match (*statement).type_ {
            NodeTag::T_DropdbStmt => {
                let force = option((*statement.cast::<pg_sys::DropdbStmt>()).options, "force");
                Some(force.map_or(ExclusiveUse::Drop, |_| ExclusiveUse::ForcedDrop))
            }
            NodeTag::T_RenameStmt => {
                let kind = (*statement.cast::<pg_sys::RenameStmt>()).renameType;
                (kind == pg_sys::ObjectType::OBJECT_DATABASE).then_some(ExclusiveUse::Rename)
            }
            NodeTag::T_CreatedbStmt => {
                let name = match option((*statement.cast::<pg_sys::CreatedbStmt>()).options, "template") {
                    Some(template) if !(*template).arg.is_null() => pg_sys::defGetString(template).cast_const(),
                    _ => c"template1".as_ptr(),
                };
                Some(ExclusiveUse::Template(pg_sys::get_database_oid(name, true)))
            }
            _ => None,
        }
    }
}

/// Refuses a function that would set what Borealis owns.
///
/// # Safety
/// The options must be those of a statement about a function.
unsafe fn check_settings(options: Vec<*mut pg_sys::DefElem>) {
    for option in options {
        // SAFETY: see above; the argument of a function's option `set` is such a statement (gram.y).
        unsafe {
            if text((*option).defname) == "set" {
                protected_settings::check((*option).arg.cast());
            }
        }
    }
}

/// A database copied as files would not be in the log, so `STRATEGY FILE_COPY` becomes `WAL_LOG`, the default.
///
/// # Safety
/// The options must be those of a statement that may be changed.
unsafe fn copy_through_log(options: Vec<*mut pg_sys::DefElem>) {
    for option in options {
        // SAFETY: see above; the new text is allocated where the statement lives or shorter, in the current context, which
        // outlives the statement's execution.
        unsafe {
            if text((*option).defname) == "strategy"
                && text(pg_sys::defGetString(option)).eq_ignore_ascii_case("file_copy")
            {
                errors::warn(
                    "the database is copied with strategy WAL_LOG, the only one that the volume sees".to_owned(),
                );
                (*option).arg = pg_sys::makeString(pg_sys::pstrdup(c"wal_log".as_ptr())).cast();
            }
        }
    }
}
