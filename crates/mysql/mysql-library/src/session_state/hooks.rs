//! The places inside MySQL at which a session learns of an event. They also show where a session has two fields without an accessor.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;
use std::sync::OnceLock;

use innodb_library::endpoint::NEXT_CONNECTION_ID;
use innodb_library::patches::Stock;
use innodb_library::sessions;
use innodb_library::thd::PROBE_WORDS;
use innodb_session::PinReason;

use crate::thd::Session;

/// The signals at which MySQL reports a crash.
const FATAL: [c_int; 5] = [libc::SIGSEGV, libc::SIGABRT, libc::SIGBUS, libc::SIGILL, libc::SIGFPE];

type Opaque = *mut c_void;
type OpenTable = unsafe extern "C" fn(Session, Opaque, Opaque, Opaque, bool, bool, Opaque) -> Opaque;
type SignalHandler = unsafe extern "C" fn(c_int, Opaque, Opaque);

static OPEN_CONNECTION: Stock<unsafe extern "C" fn(c_int, Opaque, c_int, u32) -> Opaque> = Stock::new();
static CREATE_LOCKS: Stock<unsafe extern "C" fn(Opaque)> = Stock::new();
static ASSIGN_ID: Stock<unsafe extern "C" fn(Session)> = Stock::new();
static NEXT_ID: Stock<unsafe extern "C" fn(Opaque) -> u32> = Stock::new();
static OPEN_TABLE: Stock<OpenTable> = Stock::new();
static CREATE_VARIABLE: Stock<unsafe extern "C" fn(Session, Opaque, Opaque) -> Opaque> = Stock::new();
static SET_NAMES: Stock<unsafe extern "C" fn(Opaque, Session) -> c_int> = Stock::new();
/// For `INTO OUTFILE` and `INTO DUMPFILE`.
static CREATE_FILE: [Stock<unsafe extern "C" fn(Opaque, Session) -> bool>; 2] = [Stock::new(), Stock::new()];
static REPORT_CRASH: OnceLock<SignalHandler> = OnceLock::new();
/// In a session: the offset of its metadata locks, and the index of the word with its first temporary table.
static LOCKS_AT: OnceLock<usize> = OnceLock::new();
static TEMPORARY_TABLES_AT: OnceLock<usize> = OnceLock::new();

thread_local! {
    /// The address of the metadata locks that this thread has created last.
    static NEW_LOCKS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        OPEN_CONNECTION.wrap(
            c"_Z20mysql_socket_vio_new12MYSQL_SOCKET13enum_vio_typej",
            open_connection,
        )?;
        CREATE_LOCKS.wrap(c"_ZN11MDL_contextC1Ev", create_locks)?;
        ASSIGN_ID.wrap(c"_ZN3THD17set_new_thread_idEv", assign_id)?;
        NEXT_ID.wrap(c"_ZN18Global_THD_manager17get_new_thread_idEv", next_id)?;
        OPEN_TABLE.wrap(c"_Z19open_table_uncachedP3THDPKcS2_S2_bbRKN2dd5TableE", open_table)?;
        CREATE_VARIABLE.wrap(
            c"_ZN14user_var_entry6createEP3THDRK11Name_stringPK12CHARSET_INFO",
            create_variable,
        )?;
        SET_NAMES.wrap_method(
            c"_ZTV24set_var_collation_client",
            c"_ZN24set_var_collation_client6updateEP3THD",
            set_names,
        )?;
        CREATE_FILE[0].wrap_method(
            c"_ZTV19Query_result_export",
            c"_ZN19Query_result_export15start_executionEP3THD",
            create_file::<0>,
        )?;
        CREATE_FILE[1].wrap_method(
            c"_ZTV17Query_result_dump",
            c"_ZN17Query_result_dump15start_executionEP3THD",
            create_file::<1>,
        )
    }
}

/// Lets a session know of a crash of its thread. MySQL must have installed its own handler, which is the same for all these signals.
pub(crate) fn watch_crashes() {
    for signal in FATAL {
        // SAFETY: zeros are a valid action, and one with this flag has a handler of this type.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(signal, std::ptr::null(), &raw mut action);
            if action.sa_flags & libc::SA_SIGINFO != 0 && libc::SIG_IGN < action.sa_sigaction {
                REPORT_CRASH.get_or_init(|| std::mem::transmute::<usize, SignalHandler>(action.sa_sigaction));
                action.sa_sigaction = crash as SignalHandler as usize;
                libc::sigaction(signal, &raw const action, std::ptr::null_mut());
            }
        }
    }
}

/// The metadata locks of a session, if their place is known.
pub(super) fn locks_of(session: Session) -> Option<Opaque> {
    Some(session.wrapping_byte_add(*LOCKS_AT.get()?))
}

/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn has_temporary_tables(session: Session) -> bool {
    // SAFETY: see above. The place is known once any session has had one.
    TEMPORARY_TABLES_AT
        .get()
        .is_some_and(|at| unsafe { *session.cast::<usize>().add(*at) } != 0)
}

/// A connection's thread calls this, then creates the session, and then gives that its ID.
unsafe extern "C" fn open_connection(socket: c_int, instrument: Opaque, kind: c_int, flags: u32) -> Opaque {
    NEXT_CONNECTION_ID.set(sessions::connection_id(socket));
    // SAFETY: the arguments are MySQL's.
    unsafe { OPEN_CONNECTION.get()(socket, instrument, kind, flags) }
}

unsafe extern "C" fn create_locks(locks: Opaque) {
    NEW_LOCKS.set(locks.addr());
    // SAFETY: the argument is MySQL's.
    unsafe { CREATE_LOCKS.get()(locks) }
}

unsafe extern "C" fn assign_id(session: Session) {
    let offset = NEW_LOCKS.take().checked_sub(session.addr());
    if let Some(offset) =
        offset.filter(|offset| NEXT_CONNECTION_ID.get().is_some() && *offset < PROBE_WORDS * size_of::<u64>())
    {
        LOCKS_AT.get_or_init(|| offset);
    }
    // SAFETY: the argument is MySQL's.
    unsafe { ASSIGN_ID.get()(session) }
}

unsafe extern "C" fn next_id(manager: Opaque) -> u32 {
    // SAFETY: the argument is MySQL's.
    NEXT_CONNECTION_ID
        .take()
        .unwrap_or_else(|| unsafe { NEXT_ID.get()(manager) })
}

/// A table that `is_listed` becomes the session's first temporary one. That field precedes the metadata locks.
unsafe extern "C" fn open_table(
    session: Session,
    path: Opaque,
    database: Opaque,
    name: Opaque,
    is_listed: bool,
    in_engine: bool,
    definition: Opaque,
) -> Opaque {
    // SAFETY: the arguments are MySQL's, and the search stays within the session.
    unsafe {
        let table = OPEN_TABLE.get()(session, path, database, name, is_listed, in_engine, definition);
        if let Some(end) = LOCKS_AT
            .get()
            .filter(|_| is_listed && !table.is_null() && TEMPORARY_TABLES_AT.get().is_none())
        {
            match (0..end / size_of::<usize>()).find(|at| session.cast::<Opaque>().add(*at).read_volatile() == table) {
                Some(at) => drop(TEMPORARY_TABLES_AT.get_or_init(|| at)),
                None => sessions::pin(PinReason::TemporaryTable),
            }
        }
        table
    }
}

unsafe extern "C" fn create_variable(session: Session, name: Opaque, character_set: Opaque) -> Opaque {
    sessions::pin(PinReason::UserVariable);
    // SAFETY: the arguments are MySQL's.
    unsafe { CREATE_VARIABLE.get()(session, name, character_set) }
}

unsafe extern "C" fn set_names(assignment: Opaque, session: Session) -> c_int {
    sessions::note_assigned(b"character_set_client");
    // SAFETY: the arguments are MySQL's.
    unsafe { SET_NAMES.get()(assignment, session) }
}

unsafe extern "C" fn create_file<const KIND: usize>(result: Opaque, session: Session) -> bool {
    sessions::before_external_effect();
    // SAFETY: the arguments are MySQL's.
    unsafe { CREATE_FILE[KIND].get()(result, session) }
}

unsafe extern "C" fn crash(signal: c_int, information: Opaque, context: Opaque) {
    sessions::note_crash();
    // SAFETY: the arguments are the kernel's.
    unsafe { REPORT_CRASH.get().expect("set before this handler")(signal, information, context) }
}
