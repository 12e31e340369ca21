//! Charges calls, time, storage reads and WAL to the statement that the client has sent.
//!
//! Functions, triggers and parallel workers count towards that statement, because they leave `debug_query_string` as it is. Nothing
//! here raises an error.

use std::cell::RefCell;
use std::ffi::c_char;

use load_sample::{Dialect, QueryCounts, STATEMENT_BYTES_MAX, Statement};

use crate::binding::pg_sys::{self, BackendType, TimestampTz, XactEvent};
use crate::configuration::settings;
use crate::memory::shared_memory;
use crate::server::process_local::ProcessLocal;
use crate::server::{c_string, process, unguarded};

struct Account {
    statement: Statement,
    /// When the client's latest message arrived, which identifies the message.
    message_at: TimestampTz,
    is_call_counted: bool,
    /// The WAL of this process that has been charged.
    wal_bytes: u64,
    /// Up to when its time has been charged.
    timed_until: TimestampTz,
    /// Whether a client's statement has run in this transaction. An idle session also commits, to read invalidations.
    has_run: bool,
}

static ACCOUNT: ProcessLocal<RefCell<Account>> = ProcessLocal(RefCell::new(Account {
    statement: Statement::none(Dialect::Postgresql),
    message_at: 0,
    is_call_counted: false,
    wal_bytes: 0,
    timed_until: 0,
    has_run: false,
}));

/// Publishes the names of this backend's user and database, because the sampler reads no catalogs.
///
/// # Safety
/// Both must be C strings, and the process must have its `PGPROC`.
pub unsafe fn note_login(user: *const c_char, database: *const c_char) {
    // SAFETY: see above.
    unsafe {
        if let Some(login) = shared_memory::logins().get(process::number(pg_sys::MyProc)) {
            login.user.set(c_string::prefix(user, pg_sys::NAMEDATALEN as usize));
            login
                .database
                .set(c_string::prefix(database, pg_sys::NAMEDATALEN as usize));
        }
    }
}

/// Counts a call, unless the statement that begins is a nested one.
///
/// # Safety
/// `source` must be null or a C string.
pub unsafe fn note_execution(source: *const c_char) {
    if !is_client() {
        return;
    }
    with_account(|account| {
        // SAFETY: see above.
        let is_clients = || unsafe {
            source == pg_sys::debug_query_string || c_string::prefix(source, STATEMENT_BYTES_MAX) == client_statement()
        };
        if !account.is_call_counted && is_clients() {
            account.is_call_counted = true;
            account.charge(QueryCounts {
                calls: 1,
                ..QueryCounts::ZERO
            });
        }
    });
}

/// Charges the time since the arrival of the client's message, after a statement or a part of it has run.
pub fn note_progress() {
    if is_client() && !client_statement().is_empty() {
        with_account(|account| {
            account.has_run = true;
            account.charge_time();
        });
    }
}

/// Counts pages that came from storage nodes.
pub fn note_reads(reads: u64) {
    with_account(|account| {
        account.charge(QueryCounts {
            reads,
            ..QueryCounts::ZERO
        })
    });
}

/// Charges the WAL and the time of a transaction's last statement, with those of its commit.
pub fn on_transaction_event(event: XactEvent::Type) {
    if matches!(
        event,
        XactEvent::XACT_EVENT_COMMIT | XactEvent::XACT_EVENT_ABORT | XactEvent::XACT_EVENT_PREPARE
    ) {
        ACCOUNT.with_borrow_mut(|account| {
            account.charge_wal();
            // A transaction can be aborted long after its last statement.
            if std::mem::take(&mut account.has_run) && event != XactEvent::XACT_EVENT_ABORT {
                account.charge_time();
            }
        });
    }
}

fn is_client() -> bool {
    process::backend_type() == BackendType::B_BACKEND
}

/// The result is valid until the caller returns to PostgreSQL.
fn client_statement<'a>() -> &'a [u8] {
    // SAFETY: PostgreSQL keeps the variable null or valid, because any log message may print it.
    unsafe { c_string::prefix(pg_sys::debug_query_string, STATEMENT_BYTES_MAX) }
}

/// Runs `work` with the account of the current statement. Deferred work at a Sync message belongs to the previous one.
fn with_account(work: impl FnOnce(&mut Account)) {
    if !settings::insights() || process::is_walsender() {
        return;
    }
    let message_at = unguarded::GetCurrentStatementStartTimestamp();
    ACCOUNT.with_borrow_mut(|account| {
        if account.message_at != message_at
            && let text @ [_, ..] = client_statement()
        {
            account.charge_wal();
            account.statement.set(text);
            account.message_at = message_at;
            account.is_call_counted = false;
        }
        work(account);
    });
}

impl Account {
    fn charge(&mut self, counts: QueryCounts) {
        shared_memory::queries().charge(&mut self.statement, counts);
    }

    fn charge_time(&mut self) {
        let now = unguarded::GetCurrentTimestamp();
        let began = std::mem::replace(&mut self.timed_until, now).max(self.message_at);
        self.charge(QueryCounts {
            elapsed_us: u64::try_from(now - began).unwrap_or(0),
            ..QueryCounts::ZERO
        });
    }

    /// A parallel worker charges none, because PostgreSQL adds its WAL to the leader's.
    fn charge_wal(&mut self) {
        // SAFETY: a plain variable of this process.
        let total = unsafe { pg_sys::pgWalUsage.wal_bytes };
        let wal_bytes = total.saturating_sub(std::mem::replace(&mut self.wal_bytes, total));
        if wal_bytes != 0 && is_client() {
            self.charge(QueryCounts {
                wal_bytes,
                ..QueryCounts::ZERO
            });
        }
    }
}
