//! The backend's connection to the endpoint, of whose words and whose end a signal tells.
//!
//! A client outlives its backend only while an endpoint has its socket, too. When the endpoint ends, the backend gives the next one
//! socket and slate, as soon as it waits for its client.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::ptr::null_mut;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use pgrx::pg_sys;
use rustix::io::Errno;
use rustix::net::SendFlags;
use wire_format::handover::{Call, CancelKey, OFFERS_LOGIN, Order, RETURNED, Turn};

use super::loan::{self, IS_WATCHED};
use crate::endpoint;
use crate::timeouts::{self, RegisterTimeout, enable_timeout_after, get_timeout_active};

/// Between two calls to an endpoint that is away.
const CALL_PAUSE_MS: c_int = 200;

// Without the guard of the binding, which is not for signal handlers.
unsafe extern "C-unwind" {
    fn SetLatch(latch: *mut pg_sys::Latch);
}

thread_local! {
    /// Open as long as this process lives.
    static ENDPOINT: RefCell<ManuallyDrop<Option<UnixStream>>> = const { RefCell::new(ManuallyDrop::new(None)) };
    /// What a backend without a client waits on, once it has had none. It names that connection.
    static WAIT_SET: Cell<*mut pg_sys::WaitEventSet> = const { Cell::new(null_mut()) };
}

/// Something has happened to the connection, or there is none.
static IS_DUE: AtomicBool = AtomicBool::new(false);

/// The byte of the endpoint's last order about this client; 0 without one.
static ORDER: AtomicU8 = AtomicU8::new(0);

pub(super) fn begin(endpoint: UnixStream) {
    // SAFETY: PostgreSQL has no use for this signal.
    unsafe { pg_sys::pqsignal(libc::SIGIO, Some(on_signal)) };
    keep(endpoint);
}

fn keep(endpoint: UnixStream) {
    // SAFETY: an open socket, and a set on which nobody waits. If the kernel refuses, the endpoint's end goes unnoticed, and the client
    // ends with this backend.
    unsafe {
        libc::fcntl(endpoint.as_raw_fd(), libc::F_SETFL, libc::O_ASYNC | libc::O_NONBLOCK);
        if let Some(set) = WAIT_SET.replace(null_mut()).as_mut() {
            pg_sys::FreeWaitEventSet(set);
        }
    }
    ENDPOINT.with_borrow_mut(|kept| **kept = Some(endpoint));
    IS_WATCHED.store(true, Ordering::Relaxed);
    ask_for_signals(true);
}

/// A backend without a client waits on the connection itself, which is cheaper.
fn ask_for_signals(is_wanted: bool) {
    // SAFETY: a plain variable of this process; the call takes any number for a socket.
    unsafe { libc::fcntl(socket(), libc::F_SETOWN, if is_wanted { pg_sys::MyProcPid } else { 0 }) };
    // Something may have happened before the kernel was asked to tell.
    IS_DUE.store(true, Ordering::Relaxed);
}

fn socket() -> c_int {
    ENDPOINT.with_borrow(|endpoint| endpoint.as_ref().map_or(pg_sys::PGINVALID_SOCKET, AsRawFd::as_raw_fd))
}

unsafe extern "C-unwind" fn on_signal(_number: c_int) {
    IS_DUE.store(true, Ordering::Relaxed);
    // SAFETY: what PostgreSQL's own handlers do; `errno` is put back.
    unsafe {
        let errno = *libc::__errno_location();
        SetLatch(pg_sys::MyLatch);
        *libc::__errno_location() = errno;
    }
}

/// PostgreSQL sets the latch after any timeout, and that is all it takes.
extern "C" fn on_timeout() {}

/// The endpoint's next word, without waiting.
fn hear() -> Result<(u8, Vec<OwnedFd>), Errno> {
    ENDPOINT.with_borrow(|endpoint| endpoint::hear(endpoint.as_ref().ok_or(Errno::NOTCONN)?))
}

/// After which turn the endpoint wants the client back, if it does.
pub(super) fn recall() -> Option<Turn> {
    match Order::decode(ORDER.load(Ordering::Relaxed))? {
        Order::Recall(turn) => Some(turn),
        Order::Next(turn) => turn,
        Order::Login => None,
    }
}

/// Tells the endpoint that it has the client back. `false`: it has ended, and the client stays.
pub(super) fn give_back(kin: u64) -> bool {
    ORDER.store(0, Ordering::Relaxed);
    ask_for_signals(false);
    let is_told = tell(RETURNED, kin);
    if !is_told {
        ask_for_signals(true);
    }
    is_told
}

fn tell(word: u8, number: u64) -> bool {
    let words = [&[word], &number.to_le_bytes()[..]].concat();
    let say = |endpoint: &UnixStream| rustix::net::send(endpoint, &words, SendFlags::NOSIGNAL) == Ok(words.len());
    ENDPOINT.with_borrow(|endpoint| endpoint.as_ref().is_some_and(say))
}

/// Waits for the socket of the next client. Ends the backend if none will come, or if `offer_login` has no key
/// for a new client of which the endpoint tells.
pub(super) fn next_client(mut offer_login: impl FnMut() -> Option<CancelKey>) -> OwnedFd {
    loop {
        wait();
        match hear().map(|(word, files)| (word, <[OwnedFd; 1]>::try_from(files))) {
            Ok((word, Ok([client]))) if matches!(Order::decode(word), Some(Order::Next(_))) => {
                ORDER.store(word, Ordering::Relaxed);
                ask_for_signals(true);
                return client;
            }
            Ok((word, _))
                if word == Order::Login.encode() && offer_login().is_some_and(|key| tell(OFFERS_LOGIN, key)) => {}
            Err(Errno::AGAIN) => {}
            // SAFETY: as PostgreSQL ends without a client.
            Ok(_) | Err(_) => unsafe {
                pg_sys::on_proc_exit(Some(hang_up), pg_sys::Datum::null());
                pg_sys::proc_exit(0)
            },
        }
    }
}

/// For the endpoint's word, or an interrupt.
fn wait() {
    // SAFETY: as PostgreSQL waits for its client (`secure_read`, be-secure.c). The backend keeps its latch to its end.
    unsafe {
        if WAIT_SET.get().is_null() {
            let events = [
                (pg_sys::WL_LATCH_SET, pg_sys::PGINVALID_SOCKET, pg_sys::MyLatch),
                (pg_sys::WL_EXIT_ON_PM_DEATH, pg_sys::PGINVALID_SOCKET, null_mut()),
                (pg_sys::WL_SOCKET_READABLE, socket(), null_mut()),
            ];
            WAIT_SET.set(pg_sys::CreateWaitEventSet(
                pg_sys::TopMemoryContext,
                events.len() as c_int,
            ));
            for (event, socket, latch) in events {
                pg_sys::AddWaitEventToSet(WAIT_SET.get(), event, socket, latch, null_mut());
            }
        }
        let mut event: pg_sys::WaitEvent = std::mem::zeroed();
        pg_sys::WaitEventSetWait(WAIT_SET.get(), -1, &raw mut event, 1, pg_sys::PG_WAIT_CLIENT);
        if event.events & pg_sys::WL_LATCH_SET != 0 {
            pg_sys::ResetLatch(pg_sys::MyLatch);
            pg_sys::ProcessClientReadInterrupt(true);
        }
    }
}

/// The server has room for the next backend from here on, some milliseconds before the kernel is done with this one.
unsafe extern "C-unwind" fn hang_up(_code: c_int, _argument: pg_sys::Datum) {
    ENDPOINT.with_borrow_mut(|endpoint| **endpoint = None);
}

/// Before the backend reads from its client.
pub(super) fn look() {
    static TIMEOUT: OnceLock<c_int> = OnceLock::new();
    if !IS_DUE.load(Ordering::Relaxed) {
        return;
    }
    IS_DUE.store(false, Ordering::SeqCst);
    match hear() {
        Err(Errno::AGAIN) => return,
        Ok((word, _)) if matches!(Order::decode(word), Some(Order::Recall(_))) => {
            ORDER.store(word, Ordering::Relaxed);
            // Its end may follow.
            return IS_DUE.store(true, Ordering::Relaxed);
        }
        Ok(_) | Err(_) => ORDER.store(0, Ordering::Relaxed),
    }
    ENDPOINT.with_borrow_mut(|endpoint| **endpoint = None);
    IS_WATCHED.store(false, Ordering::Relaxed);
    IS_DUE.store(true, Ordering::Relaxed);
    // SAFETY: in a backend, whose timeouts are set up.
    unsafe {
        let timeout = *TIMEOUT.get_or_init(|| RegisterTimeout(timeouts::ANY, on_timeout));
        if get_timeout_active(timeout) {
            return;
        }
        enable_timeout_after(timeout, CALL_PAUSE_MS);
    }
    // An endpoint that cannot take the client yet closes the connection, so no answer is waited for.
    let called: Option<io::Result<_>> = loan::with(|loan| endpoint::call(Call::Rejoin, &loan.slate.board().files()));
    match called.transpose().map(Option::flatten) {
        Ok(endpoint) => endpoint.into_iter().for_each(keep),
        Err(error) => pgrx::debug1!("borealis: no endpoint watches this client: {error}"),
    }
}
