//! What the backends of clients do, as any process or thread of the server can see it without a lock.

use crate::binding::pg_sys::{self, PGPROC};
use crate::version::backends::local_transaction;

/// One client's backend.
pub struct Client {
    /// Its process.
    pub pid: i32,
    /// Its own number for its transaction; 0: none.
    pub transaction: u32,
    /// Its wait event; 0: none.
    pub waits_for: u32,
}

/// Each place that the server has for one; `None` where that is free.
pub fn all() -> impl Iterator<Item = Option<Client>> {
    // SAFETY: the first `max_connections` places are the clients' (`InitProcGlobal`). The fields are aligned words, which PostgreSQL
    // reads without a lock, too. Only a living process owns its latch.
    unsafe {
        (0..pg_sys::MaxConnections as usize).map(|index| {
            let place: *const PGPROC = (*pg_sys::ProcGlobal).allProcs.add(index);
            let pid = (&raw const (*place).procLatch.owner_pid).read_volatile();
            (pid != 0).then(|| Client {
                pid,
                transaction: local_transaction(place),
                waits_for: (&raw const (*place).wait_event_info).read_volatile(),
            })
        })
    }
}

/// Sets the latch of each process of the server, be it a client's or not; in a process's main thread.
pub fn wake_all() {
    // SAFETY: PostgreSQL has so many places. Anybody may set a latch, also one without an owner.
    unsafe {
        for index in 0..(*pg_sys::ProcGlobal).allProcCount as usize {
            pg_sys::SetLatch(&raw mut (*(*pg_sys::ProcGlobal).allProcs.add(index)).procLatch);
        }
    }
}
