//! A server that is one of several writers: makes its position durable with each commit, and answers the instance's requests.
//!
//! Invariant: in any other server, nothing here is installed.
//!
//! Source: wsrep_mysqld.h, wsrep_xid.h, log.h and wsrep-lib's server_state.hpp of MariaDB 10.11.

use std::ffi::{c_char, c_int, c_void};
use std::io::{self, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::ptr::null_mut;
use std::time::Duration;

use innodb_messages::Role;
use mariadb_messages::galera::{CATCH_UP, DEPARTURE, HOLD, IS_READY, LEAD, Position, SOCKET};

use crate::symbols::{find, function};
use crate::{calls, maintenance, replication};

/// How long the server may take to apply the commits of the other writers.
const CATCH_UP_SECONDS_MAX: c_int = 10;
/// The connections that are served at once. Further ones are closed.
const CONNECTIONS_MAX: usize = 32;
/// A connection that is silent for this long is closed, unless it holds the server.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// `wsrep::gtid`.
#[repr(C, align(8))]
struct Gtid(Position);

/// Whether the server runs with Galera.
pub(crate) fn is_on() -> bool {
    crate::setup::role() == Some(Role::OneOfSeveralWriters)
}

/// Must run after InnoDB has started, and before the first client. Returns the work for a thread that is not MariaDB's.
pub(crate) fn begin(folder: &Path) -> io::Result<impl FnOnce() + Send + use<>> {
    // With the coordinator `tc.log`, InnoDB syncs only the prepare of a transaction. The volume could then lack both the position of
    // an acknowledged commit and the commits before it. Without a coordinator, InnoDB syncs the commit, which has the position.
    // SAFETY: both symbols are of the class `TC_LOG`, and no session has begun a transaction yet.
    unsafe { find::<*mut c_void>(c"tc_log").write_volatile(find(c"tc_log_dummy")) };
    let listener = UnixListener::bind(folder.join(SOCKET))?;
    Ok(move || serve(&listener))
}

fn serve(listener: &UnixListener) {
    local_requests::blocking::serve_concurrently(
        listener,
        CONNECTIONS_MAX,
        |stream| converse(&stream),
        |error| calls::complain(format_args!("a request about Galera was not answered: {error}")),
    );
}

fn converse(mut stream: &UnixStream) -> io::Result<()> {
    stream.set_read_timeout(Some(SILENCE_MAX))?;
    loop {
        let mut request = [0];
        stream.read_exact(&mut request)?;
        if request == [DEPARTURE] {
            return stream.write_all(replication::departure_reason().as_bytes());
        }
        let _open = maintenance::keep_open()?;
        match request[0] {
            // SAFETY: the function has this type.
            IS_READY => stream.write_all(&[unsafe { function::<extern "C" fn() -> u8>(c"_Z15wsrep_ready_getv")() }])?,
            CATCH_UP => as_server_thread(catch_up).and_then(|()| stream.write_all(&[1]))?,
            LEAD => stream.write_all(&replication::lead().to_be_bytes())?,
            HOLD => return as_server_thread(|| hold(stream)),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

fn as_server_thread(work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    // SAFETY: the functions have these types in my_pthread.h, and this thread is not registered yet.
    unsafe {
        succeeded(function::<extern "C" fn() -> c_char>(c"my_thread_init")() == 0)?;
        let outcome = work();
        function::<extern "C" fn()>(c"my_thread_end")();
        outcome
    }
}

fn catch_up() -> io::Result<()> {
    type Wait = unsafe extern "C" fn(*mut c_void, *mut c_void, c_int) -> c_int;
    // SAFETY: the function has this type. It does not use the session, and without a position it waits for a causal read.
    let status = unsafe {
        function::<Wait>(c"_Z20wsrep_sync_wait_uptoP3THDP10wsrep_gtidi")(null_mut(), null_mut(), CATCH_UP_SECONDS_MAX)
    };
    succeeded(status == 0).and_then(|()| sync())
}

fn hold(mut stream: &UnixStream) -> io::Result<()> {
    stream.set_read_timeout(None)?;
    // SAFETY: the functions have these types, and the server's state lives as long as MariaDB is open. A pause that returns no
    // sequence number has not begun.
    unsafe {
        let state = *find::<*mut c_void>(c"_ZN18Wsrep_server_state10m_instanceE");
        succeeded(
            0 <= function::<unsafe extern "C" fn(*mut c_void) -> i64>(c"_ZN5wsrep12server_state5pauseEv")(state),
        )?;
        let Gtid(position) = function::<extern "C" fn() -> Gtid>(c"_Z23wsrep_get_SE_checkpointIN5wsrep4gtidEET_v")();
        let held = sync()
            .and_then(|()| stream.write_all(&position))
            .and_then(|()| io::copy(&mut stream, &mut io::sink()));
        function::<unsafe extern "C" fn(*mut c_void)>(c"_ZN5wsrep12server_state6resumeEv")(state);
        held.map(drop)
    }
}

/// Returns when the volume has everything that was applied.
fn sync() -> io::Result<()> {
    // SAFETY: the function has this type in handler.h.
    succeeded(!unsafe { function::<extern "C" fn() -> bool>(c"_Z13ha_flush_logsv")() })
}

fn succeeded(is_done: bool) -> io::Result<()> {
    is_done.then_some(()).ok_or_else(|| io::ErrorKind::Other.into())
}
