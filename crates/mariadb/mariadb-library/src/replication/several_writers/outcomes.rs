//! Makes the answer to a commit or to DDL its outcome on all writers.
//!
//! Galera votes on a write set that fails anywhere, and is configured so that one success wins. A writer that loses leaves the group.
//!
//! Source: wsrep_client_service.cc, wsrep_high_priority_service.cc and wsrep-lib's transaction.cpp of MariaDB 10.11.

use std::cell::Cell;
use std::ffi::{CStr, c_int, c_uint};
use std::io;

use super::{departure, total_order};
use crate::patches::Stock;
use crate::replication::definitions::is_ddl;
use crate::replication::unrepeatable::{self, CREATE_TABLE, Executed};
use crate::restrictions::session::statement_of;
use crate::symbols::function;
use crate::thd::{Session, THD, raise};

const PROVIDER: &CStr = c"_ZTVN5wsrep18wsrep_provider_v26E";
const CLIENT_SERVICE: &CStr = c"_ZTV20Wsrep_client_service";
/// Two values of `wsrep::provider::status`, and `wsrep::e_deadlock_error`.
const SUCCESS: c_int = 0;
const CERTIFICATION_FAILED: c_int = 3;
const DEADLOCK: c_int = 2;
/// `ER_ERROR_DURING_COMMIT`.
const OUTCOME_UNKNOWN: c_uint = 1180;
/// Errors of privileges, locks, time limits and space. The other writers would not get them.
const LOCAL_ERRORS: [c_uint; 20] = [
    1021, 1044, 1045, 1099, 1100, 1114, 1142, 1143, 1192, 1205, 1227, 1290, 1317, 1370, 1410, 1698, 1792, 1878, 1927,
    1969,
];
/// `CREATE OR REPLACE` gets these before it drops the table: missing privileges, tables or columns, and a read-only transaction.
const EARLY_ERRORS: [c_uint; 8] = [1044, 1046, 1047, 1054, 1142, 1143, 1146, 1792];

/// `wsrep::const_buffer`.
#[repr(C)]
struct Buffer(*const u8, usize);
/// `wsrep::mutable_buffer`: the start, the end and the capacity of a vector.
type Vote = [usize; 3];

/// `Wsrep_client_service`.
#[repr(C)]
struct ClientService {
    methods_and_session: [usize; 2],
    state: usize,
}

/// What has become of a statement in the total order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ordered {
    /// The other writers run it too.
    Replicated,
    /// They leave at it.
    Exclusive,
    /// It has failed here for a reason that they may not have.
    FailedLocally,
    /// This writer has lost the vote.
    Outvoted,
}

static REPLAY: Stock<unsafe extern "C" fn(&ClientService) -> c_int> = Stock::new();
static REPLAY_IN_ORDER: Stock<unsafe extern "C" fn(usize, usize, usize) -> c_int> = Stock::new();
static REPLAY_EVENTS: Stock<unsafe extern "C" fn(usize, usize, usize, usize) -> c_int> = Stock::new();
static FILL_WRITE_SET: Stock<unsafe extern "C" fn(&ClientService) -> c_int> = Stock::new();
static ENTER_ORDER: Stock<unsafe extern "C" fn(usize, u64, usize, &Buffer, usize, c_int) -> c_int> = Stock::new();
static LEAVE_ORDER: Stock<unsafe extern "C" fn(usize, u64, usize, &Vote) -> c_int> = Stock::new();

thread_local! {
    static HAS_REPLAY_FAILED: Cell<bool> = const { Cell::new(false) };
    static ORDERED: Cell<Option<Ordered>> = const { Cell::new(None) };
}

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the names of the symbols encode these types.
    unsafe {
        REPLAY.wrap_method(CLIENT_SERVICE, c"_ZN20Wsrep_client_service6replayEv", replay)?;
        REPLAY_IN_ORDER.wrap_method(
            PROVIDER,
            c"_ZN5wsrep18wsrep_provider_v266replayERKNS_9ws_handleEPNS_21high_priority_serviceE",
            replay_in_order,
        )?;
        REPLAY_EVENTS.wrap_method(
            c"_ZTV22Wsrep_replayer_service",
            c"_ZN22Wsrep_replayer_service15apply_write_setERKN5wsrep7ws_metaERKNS0_12const_bufferERNS0_14mutable_bufferE",
            replay_events,
        )?;
        FILL_WRITE_SET.wrap_method(
            CLIENT_SERVICE,
            c"_ZN20Wsrep_client_service28prepare_data_for_replicationEv",
            fill_write_set,
        )?;
        ENTER_ORDER.wrap_method(
            PROVIDER,
            c"_ZN5wsrep18wsrep_provider_v269enter_toiENS_9client_idERKSt6vectorINS_3keyESaIS3_EERKNS_12const_bufferERNS_7ws_metaEi",
            enter_order,
        )?;
        LEAVE_ORDER.wrap_method(
            PROVIDER,
            c"_ZN5wsrep18wsrep_provider_v269leave_toiENS_9client_idERKNS_7ws_metaERKNS_14mutable_bufferE",
            leave_order,
        )
    }
}

/// Returns a statement's result once that holds for all writers, or else replaces it by "unknown".
///
/// # Safety
/// The session must be this thread's.
pub(super) unsafe fn settle(session: Session, executed: Executed) -> c_int {
    // SAFETY: see above. The name of the symbol encodes its type.
    unsafe {
        // `CREATE OR REPLACE ... SELECT` is a transaction, but its rollback does not bring the old table back.
        let may_have_dropped = || {
            CREATE_TABLE.has_statement_of(session)
                && is_ddl(session)
                && !EARLY_ERRORS.contains(&(THD.error_number)(session))
                && statement_of(session).to_ascii_lowercase().contains("replace")
        };
        let holds = match ORDERED.take() {
            Some(Ordered::Outvoted) => false,
            Some(Ordered::FailedLocally) => replace_others(),
            None if executed.has_unlogged_rows || (executed.error != 0 && may_have_dropped()) => replace_others(),
            _ => true,
        };
        if holds {
            return executed.error;
        }
        function::<unsafe extern "C" fn(Session, bool)>(c"_ZN3THD11clear_errorEb")(session, true);
    }
    raise(
        OUTCOME_UNKNOWN,
        "The statement has failed on this writer, and its outcome on the others is unknown",
    );
    1
}

fn replace_others() -> bool {
    let sent = total_order::in_session(|run| {
        unrepeatable::mark("a statement has failed only on the writer that ran it");
        run("DO 0")
    });
    sent.is_ok()
}

/// A certified transaction that was in an applier's way is rolled back, and its write set is applied instead. If that fails on all
/// writers, Galera drops the write set, and still reports success.
unsafe extern "C" fn replay(service: &ClientService) -> c_int {
    type SetError = unsafe extern "C" fn(usize, c_int, c_int);
    // SAFETY: the argument is MariaDB's, and the name of the symbol encodes its type.
    unsafe {
        let status = REPLAY.get()(service);
        if !HAS_REPLAY_FAILED.take() || status != CERTIFICATION_FAILED {
            return status;
        }
        let set_error: SetError =
            function(c"_ZN5wsrep12client_state14override_errorENS_12client_errorENS_8provider6statusE");
        set_error(service.state, DEADLOCK, SUCCESS);
    }
    // The transaction has left the commit order already, and the caller would leave it again after a failure.
    SUCCESS
}

/// The caller sets the client's answer from this status.
unsafe extern "C" fn replay_in_order(provider: usize, write_set: usize, replayer: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    match unsafe { REPLAY_IN_ORDER.get()(provider, write_set, replayer) } {
        SUCCESS if HAS_REPLAY_FAILED.get() => CERTIFICATION_FAILED,
        status => status,
    }
}

unsafe extern "C" fn replay_events(replayer: usize, position: usize, events: usize, vote: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    let error = unsafe { REPLAY_EVENTS.get()(replayer, position, events, vote) };
    HAS_REPLAY_FAILED.set(error != 0);
    error
}

unsafe extern "C" fn fill_write_set(service: &ClientService) -> c_int {
    type Append = unsafe extern "C" fn(usize, &Buffer) -> c_int;
    // SAFETY: the argument is MariaDB's. The name of the symbol encodes its type, and the function copies the bytes.
    unsafe {
        if let Some(marker) = unrepeatable::reason().as_deref().map(departure::marker) {
            let append: Append = function(c"_ZN5wsrep12client_state11append_dataERKNS_12const_bufferE");
            if append(service.state, &Buffer(marker.as_ptr(), marker.len())) != 0 {
                return 1;
            }
        }
        FILL_WRITE_SET.get()(service)
    }
}

unsafe extern "C" fn enter_order(
    provider: usize,
    client: u64,
    keys: usize,
    events: &Buffer,
    position: usize,
    flags: c_int,
) -> c_int {
    let marker = unrepeatable::reason().as_deref().map(departure::marker);
    let replaced = marker.as_ref().map(|marker| Buffer(marker.as_ptr(), marker.len()));
    ORDERED.set(Some(if marker.is_some() {
        Ordered::Exclusive
    } else {
        Ordered::Replicated
    }));
    // SAFETY: the arguments are MariaDB's, and the function is done with the events when it returns.
    unsafe {
        ENTER_ORDER.get()(
            provider,
            client,
            keys,
            replaced.as_ref().unwrap_or(events),
            position,
            flags,
        )
    }
}

unsafe extern "C" fn leave_order(provider: usize, client: u64, position: usize, vote: &Vote) -> c_int {
    let has_failed = vote[0] != vote[1] && ORDERED.get() == Some(Ordered::Replicated);
    // SAFETY: the arguments are MariaDB's, and the session is this thread's. Zeros are an empty vector, which votes for success.
    unsafe {
        let is_local = has_failed && LOCAL_ERRORS.contains(&(THD.error_number)((THD.current)()));
        let vote = if has_failed && !is_local { vote } else { &[0; 3] };
        let status = LEAVE_ORDER.get()(provider, client, position, vote);
        if status != SUCCESS {
            ORDERED.set(Some(Ordered::Outvoted));
        } else if is_local {
            ORDERED.set(Some(Ordered::FailedLocally));
        }
        status
    }
}
