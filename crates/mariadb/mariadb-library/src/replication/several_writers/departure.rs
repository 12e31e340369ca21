//! A writer that must not apply a write set, or whose rows differ, leaves the group. Its instance then forks another writer's volume.
//!
//! Invariant: such a write set is never committed or skipped here. The volume stays a prefix of Galera's order, as after a crash, and
//! causal reads wait.

use std::ffi::{c_int, c_void};
use std::io;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::instance::locked;
use crate::patches::Stock;
use crate::symbols::{find, function};
use crate::thd::Session;
use crate::{calls, sessions, threads};

/// The header of a binlog event of an unknown type, which any server refuses. The reason follows as a C string.
const MARKER: &[u8; 19] = b"STOP\x7fHERE\x13\0\0\0\0\0\0\0\0\0";
/// The time for telling the other writers. If it is too short, they treat the departure as a crash.
const FAREWELL_TIME: Duration = Duration::from_millis(300);

static APPLY: Stock<unsafe extern "C" fn(Session, usize, *const u8, usize) -> c_int> = Stock::new();
/// Locked while the server leaves.
static REASON: Mutex<String> = Mutex::new(String::new());

pub(super) fn install() -> io::Result<()> {
    // SAFETY: this runs before `main`, and the name of the symbol encodes this type.
    unsafe { APPLY.wrap(c"_Z18wsrep_apply_eventsP3THDP14Relay_log_infoPKvm", apply) }
}

/// Answers [`mariadb_messages::galera::DEPARTURE`].
pub(crate) fn departure_reason() -> String {
    locked(&REASON).clone()
}

/// The beginning of a write set at which all other writers leave.
pub(super) fn marker(why: &str) -> Vec<u8> {
    [MARKER, why.as_bytes(), b"\0"].concat()
}

pub(super) fn leave(why: String) {
    let mut reason = locked(&REASON);
    if !reason.is_empty() {
        return;
    }
    *reason = why;
    sessions::IS_RETIRING.store(true, Ordering::Relaxed);
    // The call waits for the appliers after it has told the other writers, so it may never return.
    // SAFETY: the functions have these types, and the server's state lives as long as MariaDB has appliers.
    let disconnect = || unsafe {
        function::<extern "C" fn() -> bool>(c"my_thread_init")();
        let state = *find::<*mut c_void>(c"_ZN18Wsrep_server_state10m_instanceE");
        function::<unsafe extern "C" fn(*mut c_void) -> c_int>(c"_ZN5wsrep12server_state10disconnectEv")(state);
    };
    if let Err(error) = threads::without_signals(disconnect) {
        calls::complain(format_args!(
            "the other writers are not told that this one leaves: {error}"
        ));
    }
    sessions::drain();
    std::thread::sleep(FAREWELL_TIME);
}

/// The same for an applier, which keeps its place in the order until the server is killed.
pub(super) fn leave_here(why: String) -> ! {
    leave(why);
    loop {
        std::thread::park();
    }
}

unsafe extern "C" fn apply(session: Session, replica: usize, events: *const u8, length: usize) -> c_int {
    // SAFETY: the arguments are MariaDB's.
    unsafe {
        if length != 0
            && let Some(rest) = std::slice::from_raw_parts(events, length).strip_prefix(MARKER)
        {
            let why = rest.split(|byte| *byte == 0).next().unwrap_or_default();
            leave_here(String::from_utf8_lossy(why).into_owned());
        }
        APPLY.get()(session, replica, events, length)
    }
}
