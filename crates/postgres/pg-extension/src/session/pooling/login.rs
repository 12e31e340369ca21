//! A backend without a client lets a new one in, whose startup message is that of its own first client.
//!
//! That spares the server the end of a warm process and the start of a cold one. PostgreSQL's own code checks the password, by the
//! lines of `pg_hba.conf` that this process was born with, amid what it takes for one read of its socket.
//!
//! Invariant: the backend offers a login only if a new process would let the same client in, with the same session. In any doubt
//! it ends instead, and the client gets a new process.
//!
//! Source: postinit.c (`PerformAuthentication`, `CheckMyDatabase`), miscinit.c (`InitializeSessionUserId`), hba.h, pqcomm.c
//! (`pq_recvbuf`) of PostgreSQL 15.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, CString, OsStr, c_int};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::sync::OnceLock;

use pg_session::{Change, Session, Topic};
use wire_format::handover::CancelKey;

use super::settings::{self, APPLICATION};
use super::{attachment, credentials, password, pins, session};
use crate::binding::pg_sys::{self, FormData_pg_authid, FormData_pg_database, SysCacheIdentifier, UserAuth};
use crate::binding::{pg_guard, pg_guard_ffi_boundary};
use crate::server::catalog::row;
use crate::server::process_local::ProcessLocal;
use crate::server::timeouts::{self, AuthenticationTimeout, disable_timeout, enable_timeout_after};
use crate::server::{own_transaction, process, unguarded};
use crate::session::client_socket::{AuthenticationHook, CLIENT_AUTHENTICATION_HOOK, Port};
use crate::session::{audit, authentication};
use crate::version::{access, login};

/// The methods that leave nothing behind in a process but `credentials`.
const REPEATABLE_METHODS: [UserAuth::Type; 4] = [
    UserAuth::uaTrust,
    UserAuth::uaPassword,
    UserAuth::uaMD5,
    UserAuth::uaSCRAM,
];
/// The methods that rely on where a client is.
const LOCATION_METHODS: [UserAuth::Type; 2] = [UserAuth::uaTrust, UserAuth::uaIdent];
/// Every database has it, and `caches` resets all that it keeps.
const USUAL_LIBRARY: &[u8] = b"/plpgsql.so";
/// PostgreSQL counts its microseconds from 2000.
const EPOCH_SECONDS: i64 = 946_684_800;

unsafe extern "C-unwind" {
    fn ClientAuthentication(port: *mut Port);
    fn pq_startmsgread();
    fn pq_endmsgread();
    fn pq_peekbyte() -> c_int;
}

/// What this process was like when its first client came in.
struct First {
    /// The endpoint's, about which `pg_hba.conf` is asked.
    address: pg_sys::SockAddr,
    reloaded_at: pg_sys::TimestampTz,
    libraries_bytes: usize,
    application: CString,
}

/// Where a login stands.
#[derive(Clone, Copy)]
enum Stage {
    /// None is under way.
    Over,
    /// The session is being cleared, for a client that is to get this key.
    Prologue(CancelKey),
    /// PostgreSQL reads the client's proof.
    Proof,
    /// It finds nothing to read, and so goes back to the start of its buffer.
    Rewind,
}

/// Our dispatcher of the authentication hook.
static OWN_HOOK: OnceLock<AuthenticationHook> = OnceLock::new();

static FIRST: ProcessLocal<RefCell<Option<First>>> = ProcessLocal(RefCell::new(None));
static STAGE: ProcessLocal<Cell<Stage>> = ProcessLocal(Cell::new(Stage::Over));

/// Remembers the hook that has just been installed, so that a backend can tell whether another library has installed one since.
pub fn note_own_authentication_hook() {
    // SAFETY: a plain variable.
    OWN_HOOK.get_or_init(|| unsafe { CLIENT_AUTHENTICATION_HOOK });
}

fn port() -> *mut Port {
    // SAFETY: a plain variable of this process.
    unsafe { pg_sys::MyProcPort }
}

/// Whether the `pg_hba.conf` line that has admitted the client asks for no credentials.
pub fn was_admitted_by_location() -> bool {
    // SAFETY: this process's own `Port`, whose line is null or lives until the end of the login.
    let line = unsafe { (*port()).hba.as_ref() };
    line.is_none_or(|line| LOCATION_METHODS.contains(&line.auth_method))
}

/// The first client has passed `pg_hba.conf`, and its socket is still the endpoint's.
pub fn keep_rules() {
    // SAFETY: this process's own `Port`. PostgreSQL deletes the postmaster's memory, with the lines in it, unless it has lost its address.
    unsafe {
        FIRST.replace(Some(First {
            address: (*port()).raddr,
            reloaded_at: pg_sys::PgReloadTime,
            libraries_bytes: 0,
            application: CString::default(),
        }));
        pg_sys::PostmasterContext = std::ptr::null_mut();
    }
}

/// At the end of its greeting.
pub(super) fn note_greeting() {
    FIRST.with_borrow_mut(|first| {
        if let Some(first) = first {
            first.libraries_bytes = unguarded::EstimateLibraryStateSpace();
            first.application = settings::default_of(APPLICATION);
        }
    });
}

/// Whether a new process would do for the client what this one can. `has_same_session` is asked when
/// the settings are those of a login. Unless the answer is yes, the process has to end.
pub(super) fn is_repeatable(has_same_session: impl FnOnce() -> bool) -> bool {
    let is_repeatable = |first: &First| {
        let libraries = super::libraries::serialized();
        // The list only grows, and ends with an empty name.
        let mut added = libraries[first.libraries_bytes - 1..].split(|byte| *byte == 0);
        added.all(|path| path.is_empty() || path.ends_with(USUAL_LIBRARY))
            && pins::temporary_schema().is_none()
            && has_same_rules(first)
            && own_transaction::run(|| {
                settings::reset(&first.application, &[]);
                may_connect() && has_repeatable_method(first) && settings::take_defaults_anew() && has_same_session()
            })
    };
    FIRST.with_borrow(|first| first.as_ref().is_some_and(is_repeatable))
}

/// Whether the postmaster has read nothing anew, and no log or library expects to see each login.
fn has_same_rules(first: &First) -> bool {
    // SAFETY: plain variables of this process; the setting is a text.
    unsafe {
        // The postmaster may have read a changed file, and not have told this process yet.
        let file = std::fs::metadata(OsStr::from_bytes(CStr::from_ptr(pg_sys::HbaFileName).to_bytes()));
        let changed_at = file.map(|file| (file.ctime() - EPOCH_SECONDS) * 1_000_000 + file.ctime_nsec() / 1000);
        let [own, last] = [OWN_HOOK.get().copied().flatten(), CLIENT_AUTHENTICATION_HOOK];
        changed_at.is_ok_and(|changed_at| changed_at < first.reloaded_at)
            && (pg_sys::PgReloadTime, pg_sys::ConfigReloadPending) == (first.reloaded_at, 0)
            && !login::is_logged()
            && own.map(|hook| hook as usize) == last.map(|hook| hook as usize)
    }
}

/// Whether the login's name still means the same role, which may connect to this database. Only a new process runs login triggers.
fn may_connect() -> bool {
    // SAFETY: in a transaction; each cache has such rows.
    unsafe {
        let role = row::<FormData_pg_authid>(SysCacheIdentifier::AUTHNAME, (*port()).user_name.into());
        let database = row::<FormData_pg_database>(SysCacheIdentifier::DATABASEOID, process::database().into());
        let Some((role, database)) = role.zip(database) else {
            return false;
        };
        let has_room = || {
            (role.rolconnlimit < 0 || pg_sys::CountUserBackends(role.oid) <= role.rolconnlimit)
                && (database.datconnlimit == -1 || pg_sys::CountDBConnections(database.oid) <= database.datconnlimit)
        };
        role.oid == pg_sys::GetAuthenticatedUserId()
            && role.rolcanlogin
            && attachment::IS_SUPERUSER.get() == Some(&role.rolsuper)
            && database.datallowconn
            && !login::triggers::exist_in(&database)
            && access::may_connect(database.oid, role.oid)
            && (role.rolsuper || has_room())
    }
}

/// Runs `step` on this process's `Port`, with the address that its first client had then.
fn at_first_address<R>(first: &First, step: impl FnOnce(*mut Port) -> R) -> R {
    // SAFETY: nobody else looks at the `Port` meanwhile; after an error the process ends.
    unsafe {
        let own = std::mem::replace(&mut (*port()).raddr, first.address);
        let result = step(port());
        (*port()).raddr = own;
        result
    }
}

/// Another line may count by now, if the role has joined or left a group. Whether `SYSTEM_USER` is null must not change.
fn has_repeatable_method(first: &First) -> bool {
    // SAFETY: in a transaction, with the lines that `keep_rules` has kept.
    at_first_address(first, |port| unsafe {
        let method = (*authentication::matching_line(port)).auth_method;
        REPEATABLE_METHODS.contains(&method) && login::has_system_user() != Some(method == UserAuth::uaTrust)
    })
}

/// The new client's shared state gets an empty session, which the backend restores like any other.
pub(super) fn begin(previous: &Session<'_>, key: CancelKey) {
    let application = FIRST.with_borrow(|first| first.as_ref().map(|first| first.application.clone()));
    session::note_identity(&application.expect("it has offered the login"));
    let libraries = previous.get(Topic::Libraries, &[]).unwrap_or_default();
    attachment::with(|attachment| {
        attachment
            .shared_state
            .note(Change::Set(Topic::Libraries, &[], libraries));
        attachment.shared_state.settle();
    });
    STAGE.set(Stage::Prologue(key));
}

/// At the end of a prologue: has a new client prove who it is, or ends the process. Gives its key; `None`: the client is not new.
pub(super) fn authenticate() -> Option<CancelKey> {
    let Stage::Prologue(key) = STAGE.get() else { return None };
    STAGE.set(Stage::Proof);
    audit::begin_login();
    credentials::clear();
    // SAFETY: as `PerformAuthentication` does it, without our dispatcher, which has done its work for this process. PostgreSQL has begun
    // to read a message, and has nothing of it yet: so it stands again in the end. Every error ends the process.
    let prove = |port: *mut Port| unsafe {
        (pg_sys::ExitOnAnyError, pg_sys::ClientAuthInProgress) = (true, true);
        CLIENT_AUTHENTICATION_HOOK = Some(conclude);
        enable_timeout_after(timeouts::STATEMENT, AuthenticationTimeout * 1000);
        pq_endmsgread();
        authentication::begin(port);
        pg_guard_ffi_boundary(|| ClientAuthentication(port));
        disable_timeout(timeouts::STATEMENT, false);
        CLIENT_AUTHENTICATION_HOOK = OWN_HOOK.get().copied().flatten();
        STAGE.set(Stage::Rewind);
        pg_guard_ffi_boundary(|| {
            pq_startmsgread();
            pq_peekbyte()
        });
        (pg_sys::ExitOnAnyError, pg_sys::ClientAuthInProgress) = (false, false);
    };
    FIRST.with_borrow(|first| {
        let first = first.as_ref().expect("it has offered the login");
        own_transaction::run(|| {
            at_first_address(first, prove);
            password::note_login();
        });
    });
    credentials::save();
    audit::report_login(None);
    STAGE.set(Stage::Over);
    Some(key)
}

#[pg_guard]
unsafe extern "C-unwind" fn conclude(port: *mut pg_sys::Port, status: c_int) {
    // SAFETY: PostgreSQL calls its authentication hook with this process's `Port`.
    unsafe { authentication::conclude(port, status, None) }
}

/// What PostgreSQL reads within [`authenticate`]; `None` at any other time.
pub(super) fn read(into: &mut [u8]) -> Option<io::Result<usize>> {
    match STAGE.get() {
        Stage::Over | Stage::Prologue(_) => None,
        Stage::Proof => Some(attachment::with(|attachment| attachment.shared_state.read(into)).unwrap_or(Ok(0))),
        Stage::Rewind => Some(Ok(0)),
    }
}
