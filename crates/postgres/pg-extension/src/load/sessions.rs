//! The sessions of the server, from the memory that `pg_stat_activity` shows.
//!
//! Source: pgstatfuncs.c (`pg_stat_get_activity`) of PostgreSQL 15.

use std::net::SocketAddr;

use load_sample::{Counters, Dialect, STATEMENT_BYTES_MAX, Session, normalize};
use rustix::net::SocketAddrAny;

use crate::binding::pg_sys::{self, BackendState, BackendType, PgBackendStatus};
use crate::memory::shared_memory;
use crate::server::{c_string, process, wait_events};
use crate::version::statistics;

/// A copy of the status of all backends. A process has one at a time.
pub(super) struct Backends(Vec<PgBackendStatus>);

impl Backends {
    /// Discards PostgreSQL's previous snapshot of all statistics, and takes a new one.
    ///
    /// # Safety
    /// The previous result must have been dropped, because its strings belong to that snapshot.
    pub(super) unsafe fn read() -> Backends {
        // SAFETY: the entries are numbered from one, and lie in this process's memory.
        unsafe {
            pg_sys::pgstat_clear_snapshot();
            let numbers = 1..=pg_sys::pgstat_fetch_stat_numbackends();
            Backends(numbers.filter_map(statistics::backend).collect())
        }
    }

    pub(super) fn databases(&self) -> impl Iterator<Item = u32> {
        self.0.iter().map(|backend| backend.st_databaseid.to_u32())
    }

    pub(super) fn count(&self, counters: &mut Counters) {
        let clients = || self.0.iter().filter(|one| one.st_backendType == BackendType::B_BACKEND);
        counters.connections = clients().count() as u64;
        counters.open_transactions = Some(clients().filter(|one| one.st_xact_start_timestamp != 0).count() as u64);
    }

    pub(super) fn active_sessions(&self) -> Vec<Session> {
        let is_active = |backend: &&PgBackendStatus| {
            matches!(
                backend.st_state,
                BackendState::STATE_RUNNING | BackendState::STATE_FASTPATH
            ) && backend.st_backendType != BackendType::B_WAL_SENDER
        };
        self.0
            .iter()
            .filter(is_active)
            .filter_map(|backend| self.session(backend))
            .collect()
    }

    /// A parallel worker has the user and the client of its leader. The result is `None` if the process has exited.
    fn session(&self, backend: &PgBackendStatus) -> Option<Session> {
        // SAFETY: a `PGPROC` is never freed, and these fields are aligned words that PostgreSQL also reads without a lock.
        let (event, leader_number, leader_pid) = unsafe {
            let own = std::ptr::NonNull::new(pg_sys::BackendPidGetProc(backend.st_procpid))?.as_ptr();
            let leader = (&raw const (*own).lockGroupLeader).read_volatile();
            let leader = if leader.is_null() { own } else { leader };
            (
                (&raw const (*own).wait_event_info).read_volatile(),
                process::number(leader),
                (&raw const (*leader).pid).read_volatile(),
            )
        };
        // SAFETY: the text belongs to the snapshot, and a description is static.
        let (statement, kind) = unsafe {
            (
                c_string::prefix(backend.st_activity_raw, STATEMENT_BYTES_MAX),
                pg_sys::GetBackendTypeDesc(backend.st_backendType),
            )
        };
        let leader = self.0.iter().find(|one| one.st_procpid == leader_pid)?;
        let login = shared_memory::logins().get(leader_number);
        Some(Session {
            wait: wait_events::name(event),
            query: normalize(statement, Dialect::Postgresql),
            user: login
                .and_then(|login| login.user.get())
                .unwrap_or_else(|| format!("({})", c_string::text(kind))),
            host: address(&leader.st_clientaddr)
                .map_or("local".to_owned(), |address| address.ip().to_canonical().to_string()),
            database: login.and_then(|login| login.database.get()).unwrap_or_default(),
            application: c_string::text(leader.st_appname).to_owned(),
        })
    }
}

fn address(client: &pg_sys::SockAddr) -> Option<SocketAddr> {
    let is_ip = matches!(client.addr.ss_family.into(), libc::AF_INET | libc::AF_INET6);
    // SAFETY: PostgreSQL stores an address with its length.
    let address = is_ip.then(|| unsafe { SocketAddrAny::read((&raw const client.addr).cast(), client.salen) })?;
    address.try_into().ok()
}
