//! A reader's hooks. Only the replication thread changes data, and no session reads a table that the reader does not follow.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use innodb_library::replication::comparison;
use innodb_library::replication::settings;
use mariadb_messages::accounts::{PRIVILEGES_OF_10_11, SHOW_CREATE_ROUTINE};

use super::definitions::{Changing, is_replicated_ddl};
use super::read_only::REFUSED;
use super::server::{self, EXECUTE, LOCK, TABLE_IS_READ_ONLY, message_of, refuse};
use super::variables::{self, Assignment};
use crate::patches::wrap_function;
use crate::symbols::function;
use crate::system_variables::Scope;
use crate::tables::{self, Handler, Kind, Share};
use crate::thd::{Commands, Session, THD};
use crate::{audit, maintenance};

/// The privilege to write despite `read_only` (privilege.h).
const READ_ONLY_ADMIN: u64 = 1 << 33;
/// In a `Security_context`, the account's name follows three pointers.
const ACCOUNT_WORD: usize = 3;
/// A `Security_context` has fewer words than this.
const CONTEXT_WORDS_MAX: usize = 1024;
/// The beginnings of the names of the global variables that replication depends on.
const FIXED: [&str; 12] = [
    "read_only",
    "event_scheduler",
    "server_id",
    "gtid_",
    "slave_",
    "sql_slave_",
    "replicate_",
    "relay_log_",
    "rpl_",
    "read_binlog_",
    "binlog_checksum",
    "innodb_undo_log_truncate",
];

/// Gives a table's ID in row events its open `TABLE`, whose first word is its share.
type MapTable = unsafe extern "C" fn(usize, u64, *const *const Share) -> c_int;

struct Server {
    map_table: MapTable,
    account: unsafe extern "C" fn(Session, *mut usize) -> *mut u64,
    /// The distance in words from the account's name to its global privileges.
    privileges_offset: usize,
}

static SERVER: OnceLock<Server> = OnceLock::new();
static START: Commands = Commands::named(&[c"start_slave"]);
/// The instance has started replication. From then on its own statements are restricted too.
static IS_REPLICATING: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// This thread runs a statement that may only read.
    static IS_RESTRICTED: Cell<bool> = const { Cell::new(false) };
    /// The tables that the replication thread has locked, and whose row events it skips.
    static SKIPPED: RefCell<Vec<*const Share>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the symbols have these types in rpl_tblmap.h and sql_class.cc.
    let found = unsafe {
        Server {
            map_table: wrap_function::<MapTable>(c"_ZN13table_mapping9set_tableEyP5TABLE", map_table)?,
            account: function(c"thd_priv_user"),
            privileges_offset: find_privileges()
                .ok_or_else(|| io::Error::other("it keeps privileges in an unknown way"))?,
        }
    };
    SERVER.get_or_init(|| found);
    server::wrap(execute, lock).and_then(|()| variables::install(check_assignment))
}

/// Lets the server give a blank context an empty name and all privileges, to see where it stores them.
fn find_privileges() -> Option<usize> {
    let mut context = [u64::MAX; CONTEXT_WORDS_MAX];
    // SAFETY: the method only assigns constants to fields.
    unsafe {
        function::<unsafe extern "C" fn(*mut u64)>(c"_ZN16Security_context11skip_grantsEv")(context.as_mut_ptr())
    };
    let found = context[ACCOUNT_WORD..]
        .iter()
        .position(|word| *word & !SHOW_CREATE_ROUTINE == PRIVILEGES_OF_10_11);
    found.filter(|_| context[ACCOUNT_WORD] == u64::MAX << 8)
}

fn server() -> &'static Server {
    SERVER.get().expect("the hooks are installed before the server runs")
}

unsafe extern "C" fn execute(session: Session, is_prepared: bool) -> c_int {
    // SAFETY: the arguments are MariaDB's. The session is this thread's, and has a security context while it runs a statement.
    unsafe {
        if (THD.is_replica)(session) {
            let changing = is_replicated_ddl(session).then(Changing::begin);
            if let Some(name) = changing.as_ref().and_then(|_| settings::changed(Scope::Global)) {
                refuse(&format!(
                    "DDL might have another result here, because {name} was changed"
                ));
                return 1;
            }
            return EXECUTE.get()(session, is_prepared);
        }
        if audit::IS_INTERNAL.get()
            && let Some(difference) = message_of(session).and_then(comparison::follow_and_wait)
        {
            refuse(&difference);
            return 1;
        }
        if audit::IS_INTERNAL.get() && !IS_REPLICATING.fetch_or(START.has_statement_of(session), Ordering::Relaxed) {
            return EXECUTE.get()(session, is_prepared);
        }
        if REFUSED.has_statement_of(session) {
            refuse("This statement cannot run on a reader; use the cluster endpoint");
            return 1;
        }
        // A role or a definer may have brought the privilege back since the last statement.
        *(server().account)(session, &mut 0).add(server().privileges_offset) &= !READ_ONLY_ADMIN;
        let outer = IS_RESTRICTED.replace(true);
        let error = EXECUTE.get()(session, is_prepared);
        IS_RESTRICTED.set(outer);
        error
    }
}

unsafe extern "C" fn lock(handler: *const Handler, session: Session, mode: c_int) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        let kind = tables::kind(handler, session);
        match (kind, mode) {
            (Kind::WriterOnly, _) if (THD.is_replica)(session) => SKIPPED.with_borrow_mut(|skipped| {
                skipped.retain(|share| *share != (*handler).share);
                skipped.extend((mode != libc::F_UNLCK).then_some((*handler).share));
            }),
            (Kind::Local, _) | (_, libc::F_UNLCK) => {}
            (Kind::WriterOnly, _) => {
                let [database, table] = tables::names(handler, session).map(|name| name.to_string_lossy());
                refuse(&format!(
                    "Readers have only InnoDB tables; read {database}.{table} on the cluster endpoint, or change its engine"
                ));
                return TABLE_IS_READ_ONLY;
            }
            // An expression in a stored program is no statement, and can advance a sequence with its definer's privileges.
            (_, libc::F_WRLCK) if IS_RESTRICTED.get() => {
                refuse("A reader is read-only; use the cluster endpoint");
                return TABLE_IS_READ_ONLY;
            }
            _ => {}
        }
        let error = LOCK.get()(handler, session, mode);
        if kind == Kind::System && (THD.is_replica)(session) {
            maintenance::note_replicated_request();
        }
        error
    }
}

/// The server skips the row events of a table that is not mapped, as it does for a filtered one.
unsafe extern "C" fn map_table(mapping: usize, id: u64, table: *const *const Share) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        match SKIPPED.with_borrow(|skipped| skipped.contains(&*table)) {
            true => 0,
            false => (server().map_table)(mapping, id, table),
        }
    }
}

fn check_assignment(name: &str, assignment: &mut Assignment) -> Result<(), &'static str> {
    let is_fixed = IS_RESTRICTED.get() && assignment.is_global() && FIXED.iter().any(|start| name.starts_with(start));
    if is_fixed { Err("on a reader") } else { Ok(()) }
}
