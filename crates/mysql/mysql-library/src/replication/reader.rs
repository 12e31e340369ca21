//! A reader's hooks. Only the replication thread changes data, and no session reads a table that the reader does not follow.
//!
//! The server runs with `super_read_only`, which these rules keep on.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_library::patches::Stock;
use innodb_library::replication::comparison::{self, Message};
use innodb_library::replication::definitions::Changing;
use innodb_library::replication::settings;
use innodb_library::server::Scope;
use innodb_library::{audit, calls};
use innodb_messages::maintenance::POSITION_FILE;

use crate::tables::{self, Handler};
use crate::thd::{Commands, Session, THD, is_ddl, is_replica, prevent};

/// The beginnings of the names of the global variables that replication depends on.
const FIXED: [&str; 11] = [
    "read_only",
    "super_read_only",
    "event_scheduler",
    "server_id",
    "slave_",
    "replica_",
    "sql_slave_",
    "sql_replica_",
    "relay_log_",
    "rpl_",
    "binlog_checksum",
];

/// `super_read_only` does not prevent these.
static REFUSED: Commands = Commands::named(&[
    c"binlog",
    c"change_replication_source",
    c"change_repl_filter",
    c"reset",
    c"replica_start",
    c"replica_stop",
    c"group_replication_start",
    c"purge",
    c"purge_before_date",
    c"xa_prepare",
]);
/// Outside a transaction, these end one that another session has prepared.
static XA_ENDS: Commands = Commands::named(&[c"xa_commit", c"xa_rollback"]);
/// A replica runs this without an implicit commit if it is a part of `CREATE TABLE ... SELECT`.
static CREATE_TABLE: Commands = Commands::named(&[c"create_table"]);
static START: Commands = Commands::named(&[c"replica_start"]);
/// The instance has started replication. From then on its own statements are restricted too.
static IS_REPLICATING: AtomicBool = AtomicBool::new(false);

static MAP_TABLE: Stock<unsafe extern "C" fn(*mut c_void, u64, *const [Handler; 2]) -> c_int> = Stock::new();
static ADVANCE: Stock<unsafe extern "C" fn(*mut c_void, u64, bool, bool) -> c_int> = Stock::new();
static STORE_POSITION: Stock<unsafe extern "C" fn(*mut c_void, bool) -> c_int> = Stock::new();
static POSITION: OnceLock<File> = OnceLock::new();

pub(super) fn install(folder: &Path) -> io::Result<()> {
    let file = File::create(folder.join(POSITION_FILE))?;
    POSITION.get_or_init(|| file);
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        MAP_TABLE.wrap(c"_ZN13table_mapping9set_tableEyP5TABLE", map_table)?;
        STORE_POSITION.wrap(c"_ZN14Rpl_info_table13do_flush_infoEb", store_position)?;
        ADVANCE.wrap(c"_ZN14Relay_log_info23inc_group_relay_log_posEybb", advance)
    }
}

/// Whether a statement that `super_read_only` permits could make a server differ from its source.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn changes_replication(session: Session) -> bool {
    // SAFETY: see above.
    unsafe {
        REFUSED.has_statement_of(session) || (XA_ENDS.has_statement_of(session) && !(THD.is_in_transaction)(session))
    }
}

/// Runs a statement.
///
/// # Safety
/// The session must be this thread's.
pub(crate) unsafe fn execute(session: Session, run: impl FnOnce() -> c_int) -> c_int {
    // SAFETY: see above.
    let (_changing, refusal) = unsafe {
        if is_replica() {
            let changing = (is_ddl(session) || CREATE_TABLE.has_statement_of(session)).then(Changing::begin);
            let changed = changing.as_ref().and_then(|_| settings::changed(Scope::Global));
            (
                changing,
                changed.map(|name| format!("DDL might have another result here, because {name} was changed")),
            )
        } else if audit::IS_INTERNAL.get()
            && let Some(message) = Message::of((THD.statement)(session).bytes())
        {
            (None, comparison::follow_and_wait(message))
        } else if audit::IS_INTERNAL.get()
            && !IS_REPLICATING.fetch_or(START.has_statement_of(session), Ordering::Relaxed)
        {
            (None, None)
        } else {
            (
                None,
                changes_replication(session)
                    .then(|| "This statement cannot run on a reader; use the cluster endpoint".to_owned()),
            )
        }
    };
    refusal.map_or_else(run, |message| {
        prevent(&message);
        1
    })
}

/// Whether this thread may use a table that only the writer has. If not, its statement gets an error.
pub(crate) fn may_use_any_table() -> bool {
    let may = is_replica() || audit::IS_INTERNAL.get();
    if !may {
        prevent(
            "Readers have only InnoDB tables; run this statement on the cluster endpoint, or change the table's engine",
        );
    }
    may
}

/// The error ends the sentence "NAME cannot be changed".
pub(crate) fn check_assignment(name: &str, is_global: bool) -> Result<(), &'static str> {
    // The replication thread would skip the writer's transaction with a GTID that a session has taken.
    let is_fixed = name.starts_with("gtid_") || (is_global && FIXED.iter().any(|start| name.starts_with(start)));
    if is_fixed && !is_replica() && IS_REPLICATING.load(Ordering::Relaxed) {
        return Err("on a reader");
    }
    if !audit::IS_INTERNAL.get() {
        settings::note_assignment(name, is_global);
    }
    Ok(())
}

/// The server skips the row events of a table that is not mapped, as it does for a filtered one. A table's second word is its handler.
unsafe extern "C" fn map_table(mapping: *mut c_void, id: u64, table: *const [Handler; 2]) -> c_int {
    // SAFETY: the arguments are MySQL's.
    unsafe {
        if tables::is_writer_only((*table)[1]) {
            0
        } else {
            MAP_TABLE.get()(mapping, id, table)
        }
    }
}

/// The replication thread has applied an event outside a transaction. The instance sends one after each batch.
unsafe extern "C" fn advance(state: *mut c_void, position: u64, locks: bool, is_forced: bool) -> c_int {
    // SAFETY: the arguments are MySQL's.
    let error = unsafe { ADVANCE.get()(state, position, locks, is_forced) };
    let file = POSITION.get().expect("it is opened before the hook is installed");
    if position != 0
        && let Err(error) = file.write_all_at(format!("{position:020}\n").as_bytes(), 0)
    {
        calls::end(format_args!("the reader's position cannot be written: {error}"));
    }
    error
}

/// The replication threads keep their positions only in memory. They never start again, and retry no transaction.
unsafe extern "C" fn store_position(table: *mut c_void, is_forced: bool) -> c_int {
    if is_replica() {
        return 0;
    }
    // SAFETY: the arguments are MySQL's.
    unsafe { STORE_POSITION.get()(table, is_forced) }
}
