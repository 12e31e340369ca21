//! Nothing leaves a server whose postmaster is dead, or before the early commits that it depends on are durable.
//!
//! A commit that waits for its quorum gives up when the postmaster dies (`SyncRepWaitForLSN` in syncrep.c), and is then visible to
//! other sessions until the kernel has killed them all, although the volume may lose it. So whatever a session has found out, it
//! checks before it sends it that the postmaster is alive. That check fails before any wait for a quorum ends by the postmaster's death,
//! so what was found out afterwards is never sent.
//!
//! Invariant: between the last check and any byte on the way to a client, nothing was added to what is sent.
//!
//! Source: libpq.h (`PQcommMethods`), pqcomm.c (`socket_putmessage`, `internal_putbytes`, `internal_flush`) of PostgreSQL 15.

use std::ffi::{c_char, c_int};
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::server::postmaster;
use crate::session::{drain, early_release};

/// `PQ_SEND_BUFFER_SIZE` (pqcomm.c): when so much is waiting, some of it is sent without a call of `flush`. That also covers
/// the messages that bypass the buffer from 17 on.
const BUFFER_BYTES: usize = 8192;
/// Its kind and its length, before what a message holds.
const MESSAGE_HEAD_BYTES: usize = 5;

/// `PQcommMethods` (libpq.h).
#[repr(C)]
#[derive(Clone, Copy)]
pub struct Methods {
    pub comm_reset: unsafe extern "C-unwind" fn(),
    pub flush: unsafe extern "C-unwind" fn() -> c_int,
    pub flush_if_writable: unsafe extern "C-unwind" fn() -> c_int,
    pub is_send_pending: unsafe extern "C-unwind" fn() -> bool,
    pub putmessage: unsafe extern "C-unwind" fn(c_char, *const c_char, usize) -> c_int,
    pub putmessage_noblock: unsafe extern "C-unwind" fn(c_char, *const c_char, usize),
}

unsafe extern "C" {
    #[link_name = "PqCommMethods"]
    pub static mut METHODS: *const Methods;
}

/// PostgreSQL's own way to its client.
static mut STOCK: *const Methods = std::ptr::null();
/// What was put into the buffer since the last look, at most.
static UNSENT: AtomicUsize = AtomicUsize::new(0);

static OURS: Methods = Methods {
    comm_reset,
    flush,
    flush_if_writable,
    is_send_pending,
    putmessage,
    putmessage_noblock,
};

/// Guards everything that this process sends to its client from now on. Runs once, after the authentication.
pub fn begin() {
    // SAFETY: plain variables of this process; the tables live as long as it does.
    unsafe {
        STOCK = METHODS;
        METHODS = &raw const OURS;
    }
}

fn stock() -> &'static Methods {
    // SAFETY: set in `begin`, before anybody has our table.
    unsafe { &*STOCK }
}

/// Precedes every send. Ends this process if the postmaster is dead. Nobody is left who would miss what an orderly end cleans up.
pub fn look() {
    early_release::before_output();
    drain::hold_answer();
    if !postmaster::is_alive() {
        // SAFETY: ends the process without running any more of its code.
        unsafe { libc::_exit(1) };
    }
    UNSENT.store(0, Ordering::Relaxed);
}

/// Before a message of this kind and length is put into the buffer.
fn look_before(kind: c_char, bytes: usize) {
    early_release::before_message(kind as u8);
    let bytes = MESSAGE_HEAD_BYTES + bytes;
    if BUFFER_BYTES <= UNSENT.load(Ordering::Relaxed) + bytes {
        look();
    }
    UNSENT.fetch_add(bytes, Ordering::Relaxed);
}

unsafe extern "C-unwind" fn comm_reset() {
    // SAFETY: PostgreSQL's own, called as it calls it.
    unsafe { (stock().comm_reset)() }
}

unsafe extern "C-unwind" fn flush() -> c_int {
    look();
    // SAFETY: as above.
    unsafe { (stock().flush)() }
}

unsafe extern "C-unwind" fn flush_if_writable() -> c_int {
    look();
    // SAFETY: as above.
    unsafe { (stock().flush_if_writable)() }
}

unsafe extern "C-unwind" fn is_send_pending() -> bool {
    // SAFETY: as above.
    unsafe { (stock().is_send_pending)() }
}

unsafe extern "C-unwind" fn putmessage(kind: c_char, content: *const c_char, bytes: usize) -> c_int {
    look_before(kind, bytes);
    // SAFETY: as above, with what we were given.
    unsafe { (stock().putmessage)(kind, content, bytes) }
}

unsafe extern "C-unwind" fn putmessage_noblock(kind: c_char, content: *const c_char, bytes: usize) {
    look_before(kind, bytes);
    // SAFETY: as above, with what we were given.
    unsafe { (stock().putmessage_noblock)(kind, content, bytes) }
}
