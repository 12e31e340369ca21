//! PostgreSQL's way to a client that was attached: through the shared state.
//!
//! What it sends goes through a table of functions, which is replaced. What it reads has none, so the server's addresses of `recv`
//! and `SSL_read` are.
//!
//! Source: pqcomm.c (`internal_flush`, `pq_recvbuf`), be-secure.c (`secure_read`, `secure_write`), be-secure-openssl.c (`be_tls_read`)
//! of PostgreSQL 15.

use std::ffi::{c_char, c_int, c_void};
use std::io::{self, Read};
use std::sync::atomic::{AtomicI32, Ordering};

use pg_session::{Answer, Loss, Topic, message};

use super::{
    attachment, effects, idleness, login, multiplexing, prepared, random, resumption, scheduling, session, sharing,
    watch,
};
use crate::binding::{self, guarded, pg_guard_ffi_boundary, pg_sys};
use crate::server::self_check;
use crate::session::client_socket::FeBeWaitSet;
use crate::session::encryption::{Opaque, SSL_get_error, SSL_read};
use crate::session::send_guard::{self, METHODS, Methods};
use crate::session::{drain, early_release, introduction, pause};

/// What the functions answer when the client is gone.
const EOF: c_int = -1;
/// `FeBeWaitSetSocketPos` (libpq.h).
const SOCKET_EVENT: c_int = 0;
/// `WAIT_EVENT_CLIENT_WRITE`.
const CLIENT_WRITE: u32 = pg_sys::PG_WAIT_CLIENT + 1;
/// What `SSL_get_error` says (ssl.h).
const SSL_ERROR_NONE: c_int = 0;
const SSL_ERROR_WANT_READ: c_int = 2;
const SSL_ERROR_SYSCALL: c_int = 5;
const SSL_ERROR_ZERO_RETURN: c_int = 6;

unsafe extern "C" {
    /// 0 unless the postmaster is ending all processes at once.
    safe fn GetQuitSignalReason() -> c_int;
}

/// The client's; no file has this number in other processes.
static SOCKET: AtomicI32 = AtomicI32::new(-1);

/// Only a walsender sends without waiting, and no walsender's client is attached.
static OURS: Methods = Methods {
    comm_reset,
    flush,
    flush_if_writable: flush,
    is_send_pending,
    putmessage,
    putmessage_noblock,
};

pub(super) fn install() {
    self_check::replace_import("recv", libc::recv as _, recv as _);
    self_check::replace_import("SSL_read", SSL_read as _, read_decrypted as _);
    self_check::replace_import("SSL_get_error", SSL_get_error as _, explain as _);
}

pub(super) fn begin(socket: c_int) {
    // SAFETY: plain variables of this process. The last word of an authentication waits in PostgreSQL's own buffer; if the client
    // is gone, the next message finds that out.
    unsafe {
        pg_guard_ffi_boundary(|| ((*METHODS).flush)());
        METHODS = &raw const OURS;
    }
    SOCKET.store(socket, Ordering::Relaxed);
}

/// The signal to end at once is on its way, whose handler would tell the client that its connection ends.
fn end_if_told() {
    if GetQuitSignalReason() != 0 {
        // SAFETY: as that handler does (`quickdie`, postgres.c).
        unsafe { libc::_exit(2) };
    }
}

unsafe extern "C-unwind" fn recv(socket: c_int, into: *mut c_void, bytes: usize, flags: c_int) -> isize {
    // SAFETY: PostgreSQL's own arguments; it reads its client into an empty buffer of 8 KiB.
    unsafe {
        if socket != SOCKET.load(Ordering::Relaxed) {
            return libc::recv(socket, into, bytes, flags);
        }
        let into = std::slice::from_raw_parts_mut(into.cast(), bytes);
        // The shared state's own error is for a record of TLS that the client has not made.
        match guarded(|| read(into).map_err(|error| error.raw_os_error())) {
            Ok(count) => count as isize,
            Err(number) => {
                *libc::__errno_location() = number.unwrap_or(libc::EBADMSG);
                -1
            }
        }
    }
}

unsafe extern "C-unwind" fn read_decrypted(connection: Opaque, into: *mut c_void, bytes: c_int) -> c_int {
    // SAFETY: PostgreSQL's own arguments; OpenSSL has written as many bytes as it says.
    unsafe {
        if let socket @ 0.. = SOCKET.load(Ordering::Relaxed) {
            return recv(socket, into, bytes as usize, 0) as c_int;
        }
        let count = SSL_read(connection, into, bytes);
        if 0 < count {
            guarded(|| introduction::overhear(connection, std::slice::from_raw_parts(into.cast(), count as usize)));
        }
        count
    }
}

/// Says what the `result` of the last read means.
unsafe extern "C-unwind" fn explain(connection: Opaque, result: c_int) -> c_int {
    match result {
        // SAFETY: PostgreSQL's own arguments.
        _ if SOCKET.load(Ordering::Relaxed) < 0 => unsafe { SSL_get_error(connection, result) },
        1.. => SSL_ERROR_NONE,
        0 => SSL_ERROR_ZERO_RETURN,
        _ if io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock => SSL_ERROR_WANT_READ,
        _ => SSL_ERROR_SYSCALL,
    }
}

fn read(into: &mut [u8]) -> io::Result<usize> {
    idleness::before_read();
    if let Some(read) = login::read(into) {
        return read;
    }
    loop {
        match attachment::with(|attachment| Some(attachment.prologue.as_mut()?.input.read(into))).flatten() {
            // PostgreSQL's answer to this ends the greeting.
            Some(Ok(0)) if end_prologue() == Client::New => return message::SYNC.as_slice().read(into),
            Some(Ok(0)) | None => {}
            Some(read) => return read,
        }
        watch::look();
        if attachment::is_between_transactions() {
            drain::hold_before_read();
        }
        let can_move =
            || attachment::with(|attachment| attachment.shared_state.conversation().can_detach()) == Some(true);
        if multiplexing::with(|_| ()).is_some() && can_move() {
            match scheduling::read(into) {
                Some(read) => return read,
                None => continue,
            }
        }
        let recall = watch::recall().filter(|_| can_move());
        if !recall.is_some_and(sharing::is_time_slice_over) {
            let read = attachment::with(|attachment| attachment.shared_state.read(into)).unwrap_or(Ok(0));
            let would_block = read
                .as_ref()
                .is_err_and(|error| error.raw_os_error() == Some(libc::EAGAIN));
            // While others wait, PostgreSQL must neither exit with a client that leaves, nor sleep: nothing repeats the recall.
            match recall {
                Some(_) if attachment::has_left() => attachment::close(),
                Some(_) if would_block && can_move() => {}
                _ if would_block => {
                    idleness::before_wait();
                    return read;
                }
                _ => return read,
            }
        }
        if !sharing::change_client() && attachment::has_left() {
            return Ok(0);
        }
    }
}

/// For whom a prologue was.
#[derive(PartialEq, Eq)]
enum Client {
    Returning,
    New,
}

/// Tells the client what it waits for, and each parameter that is not what it was last told. A new one is authenticated first.
#[cold]
#[inline(never)]
fn end_prologue() -> Client {
    let Some((resumption, mut parameters)) = resumption::end_prologue() else {
        return Client::Returning;
    };
    let key = login::authenticate();
    match resumption.answer {
        Answer::Nothing => {}
        Answer::Completion(completion) => resumption::complete(completion),
        Answer::Error(loss) => {
            if loss != Loss::Transaction {
                random::forget_seed();
            }
            write(message::ERROR, &effects::qualify(loss).error());
        }
    }
    if !parameters.is_empty() {
        attachment::with(|attachment| {
            let session = attachment.shared_state.session();
            parameters.retain(|name, body| session.get(Topic::Parameter, name) != Some(body));
        });
    }
    for body in parameters.values() {
        write(message::PARAMETER, body);
    }
    if let Some(key) = key {
        write(message::KEY, &key.to_be_bytes());
        return Client::New;
    }
    if attachment::with(|attachment| attachment.shared_state.has_unsent()) == Some(true) {
        send();
    }
    Client::Returning
}

unsafe extern "C-unwind" fn comm_reset() {}

unsafe extern "C-unwind" fn is_send_pending() -> bool {
    attachment::with(|attachment| attachment.shared_state.has_unsent()) == Some(true)
}

unsafe extern "C-unwind" fn flush() -> c_int {
    end_if_told();
    // SAFETY: called from PostgreSQL.
    unsafe {
        guarded(|| {
            match attachment::with(|attachment| attachment.prologue.is_none() && attachment.shared_state.has_unsent()) {
                Some(true) => send(),
                _ => 0,
            }
        })
    }
}

unsafe extern "C-unwind" fn putmessage(kind: c_char, body: *const c_char, bytes: usize) -> c_int {
    end_if_told();
    // SAFETY: called from PostgreSQL, which gives null only for an empty body.
    unsafe {
        let body = if bytes == 0 {
            &[]
        } else {
            std::slice::from_raw_parts(body.cast(), bytes)
        };
        guarded(|| put(kind as u8, body))
    }
}

unsafe extern "C-unwind" fn putmessage_noblock(kind: c_char, body: *const c_char, bytes: usize) {
    // SAFETY: as there.
    unsafe { putmessage(kind, body, bytes) };
}

fn put(kind: u8, body: &[u8]) -> c_int {
    let Some((in_prologue, is_doomed)) =
        attachment::with(|attachment| (attachment.prologue.is_some(), attachment.is_doomed))
    else {
        return 0;
    };
    early_release::before_message(kind);
    if kind == message::KEY {
        sharing::note_login();
    }
    match kind {
        message::ERROR if message::is_fatal(body) => {
            // The endpoint has just learnt how much room there is, and tries again.
            let may_retry = || {
                attachment::with(|attachment| attachment.shared_state.conversation().has_attempts_left()) == Some(true)
            };
            if attachment::outlives_server() || (in_prologue && message::is_about_too_many(body) && may_retry()) {
                attachment::leave();
            } else if in_prologue {
                resumption::give_up();
            }
        }
        _ if in_prologue => {
            resumption::overhear(kind, body);
            return 0;
        }
        // Whatever the statement lacks here, the reason is the same.
        message::ERROR if is_doomed => return write(kind, &effects::qualify(Loss::Transaction).error()),
        message::COMPLETE => drop(attachment::with(|attachment| attachment.completion = None)),
        message::READY => {
            pause::note_activity();
            session::note_ready(body == b"I");
        }
        message::PARSED if !prepared::note_parsed() => return 0,
        _ => {}
    }
    write(kind, body)
}

fn write(kind: u8, body: &[u8]) -> c_int {
    let mut at = 0;
    while attachment::with(|attachment| attachment.shared_state.put(kind, body, &mut at)) == Some(false) {
        if send() == EOF {
            return EOF;
        }
    }
    0
}

/// Returns when the client's socket has taken all that was put.
fn send() -> c_int {
    send_guard::look();
    attachment::with(|attachment| attachment.shared_state.release());
    while let Some(Err(error)) = attachment::with(|attachment| attachment.shared_state.send()) {
        if !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) {
            lose_client(&error);
            return EOF;
        }
        wait_for_room();
    }
    0
}

#[cold]
#[inline(never)]
fn wait_for_room() {
    // SAFETY: as `secure_write` waits. A postmaster that is dead ends the wait, and then this process.
    unsafe {
        let mut event: pg_sys::WaitEvent = std::mem::zeroed();
        pg_sys::ModifyWaitEvent(
            FeBeWaitSet,
            SOCKET_EVENT,
            pg_sys::WL_SOCKET_WRITEABLE,
            std::ptr::null_mut(),
        );
        pg_sys::WaitEventSetWait(FeBeWaitSet, -1, &raw mut event, 1, CLIENT_WRITE);
        if event.events & pg_sys::WL_POSTMASTER_DEATH != 0 {
            send_guard::look();
        }
        if event.events & pg_sys::WL_LATCH_SET != 0 {
            pg_sys::ResetLatch(pg_sys::MyLatch);
            pg_sys::ProcessClientWriteInterrupt(true);
        }
    }
}

/// The next check for interrupts ends the backend.
#[cold]
#[inline(never)]
fn lose_client(error: &io::Error) {
    attachment::with(|attachment| attachment.shared_state.give_up());
    attachment::leave();
    // SAFETY: plain variables of this process.
    unsafe { (pg_sys::ClientConnectionLost, pg_sys::InterruptPending) = (1, 1) };
    binding::log!("could not send data to client: {error}");
}
