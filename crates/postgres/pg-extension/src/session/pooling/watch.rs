//! The backend's connection to the endpoint, of whose words and whose end a signal tells.
//!
//! A client outlives its backend only while an endpoint has its socket, too. When the endpoint ends, the backend gives the next one
//! socket and shared state, as soon as it waits for its client.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use rustix::io::Errno;
use rustix::net::SendFlags;
use wire_format::handover::{Call, CancelKey, OFFERS_LOGIN, PoolRequest, RETURNED, TimeSlice};

use super::attachment::{self, IS_WATCHED};
use super::channel::Place;
use super::multiplexing::{self, MultiplexedGroup};
use crate::binding::{self, pg_sys};
use crate::server::process;
use crate::server::timeouts::{self, RegisterTimeout, enable_timeout_after, get_timeout_active};
use crate::server::wait_set::WaitSet;
use crate::session::endpoint;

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
    static WAIT_SET: Cell<Option<ManuallyDrop<WaitSet>>> = const { Cell::new(None) };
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
    // SAFETY: an open socket. If the kernel refuses, the endpoint's end goes unnoticed, and the client ends with this backend.
    unsafe { libc::fcntl(endpoint.as_raw_fd(), libc::F_SETFL, libc::O_ASYNC | libc::O_NONBLOCK) };
    drop(WAIT_SET.take().map(ManuallyDrop::into_inner));
    ENDPOINT.with_borrow_mut(|kept| **kept = Some(endpoint));
    IS_WATCHED.store(true, Ordering::Relaxed);
    ask_for_signals(true);
}

/// A backend without a client waits on the connection itself, which is cheaper.
fn ask_for_signals(is_wanted: bool) {
    // SAFETY: the call takes any number for a socket.
    unsafe { libc::fcntl(socket(), libc::F_SETOWN, if is_wanted { process::pid() } else { 0 }) };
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

/// After which time slice the endpoint wants the client back, if it does.
pub(super) fn recall() -> Option<TimeSlice> {
    let order = Some(ORDER.load(Ordering::Relaxed)).filter(|order| *order != 0)?;
    match PoolRequest::decode(order)? {
        PoolRequest::Recall(time_slice) => Some(time_slice),
        PoolRequest::Next(time_slice) => time_slice,
        PoolRequest::Login | PoolRequest::Gather | PoolRequest::Join => None,
    }
}

/// Tells the endpoint that it has the client back. `false`: it has ended, and the client stays.
pub(super) fn give_back(fingerprint: u64) -> bool {
    ORDER.store(0, Ordering::Relaxed);
    ask_for_signals(false);
    let is_told = tell(RETURNED, fingerprint);
    if !is_told {
        ask_for_signals(true);
    }
    is_told
}

fn tell(word: u8, number: u64) -> bool {
    let words = endpoint::with_number(word, number);
    let say = |endpoint: &UnixStream| rustix::net::send(endpoint, &words, SendFlags::NOSIGNAL) == Ok(words.len());
    ENDPOINT.with_borrow(|endpoint| endpoint.as_ref().is_some_and(say))
}

/// Waits for the socket of the next client. Ends the backend if none will come, or if `offer_login` has no key
/// for a new client of which the endpoint tells.
pub(super) fn next_client(mut offer_login: impl FnMut() -> Option<CancelKey>) -> OwnedFd {
    loop {
        wait();
        match hear().map(|(word, files)| (word, <[OwnedFd; 1]>::try_from(files))) {
            Ok((word, Ok([client])))
                if matches!(
                    PoolRequest::decode(word),
                    Some(PoolRequest::Next(_) | PoolRequest::Gather)
                ) =>
            {
                ORDER.store(word, Ordering::Relaxed);
                ask_for_signals(true);
                return client;
            }
            Ok((word, _))
                if word == PoolRequest::Login.encode() && offer_login().is_some_and(|key| tell(OFFERS_LOGIN, key)) => {}
            // It was on its way when a multiplexed group ended.
            Ok((word, _)) if word == PoolRequest::Join.encode() => {}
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
    let set = WAIT_SET
        .take()
        .unwrap_or_else(|| ManuallyDrop::new(WaitSet::on(socket())));
    set.wait(None);
    WAIT_SET.set(Some(set));
}

/// Begins a multiplexed group, if the client that has just come with this socket and shared state is its first member.
pub(super) fn gather(client: OwnedFd, shared_state: Place) {
    if ORDER.load(Ordering::Relaxed) == PoolRequest::Gather.encode() {
        multiplexing::begin(client, shared_state, socket());
    }
}

/// The server has room for the next backend from here on, some milliseconds before the kernel is done with this one.
unsafe extern "C-unwind" fn hang_up(_code: c_int, _argument: pg_sys::Datum) {
    ENDPOINT.with_borrow_mut(|endpoint| **endpoint = None);
}

/// Before the backend reads from its client.
pub(super) fn look() {
    if IS_DUE.load(Ordering::Relaxed) {
        attend();
    }
}

/// Takes the endpoint's messages, and calls the next endpoint if this one has ended.
#[inline(never)]
fn attend() {
    static TIMEOUT: OnceLock<c_int> = OnceLock::new();
    IS_DUE.store(false, Ordering::SeqCst);
    let mut heard = hear();
    while let Ok((word, files)) = &mut heard
        && *word == PoolRequest::Join.encode()
    {
        multiplexing::with(|group| group.add(files.pop()));
        heard = hear();
    }
    if matches!(heard, Err(Errno::AGAIN)) {
        return;
    }
    multiplexing::with(MultiplexedGroup::end);
    match heard {
        Ok((word, _)) if matches!(PoolRequest::decode(word), Some(PoolRequest::Recall(_))) => {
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
    let called: Option<io::Result<_>> = attachment::with(|attachment| {
        let channel = attachment.shared_state.channel();
        endpoint::call(Call::Rejoin(channel.place().number), &channel.files())
    });
    match called.transpose().map(Option::flatten) {
        Ok(endpoint) => endpoint.into_iter().for_each(keep),
        Err(error) => binding::debug1!("borealis: could not register this client with the proxy: {error}"),
    }
}
