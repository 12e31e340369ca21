//! The endpoint cannot read the first message of a client with TLS, so this process tells it, before PostgreSQL acts on it.
//!
//! A startup message waits here until the endpoint has a pool slot for its role and database; the process takes none of `max_connections`
//! before that. The endpoint also carries out cancel requests, because the session may be on another backend or instance.
//!
//! Source: postmaster.c (`BackendInitialize`, `ProcessStartupPacket`) of PostgreSQL 15.

use std::cell::RefCell;
use std::ffi::c_int;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use wire_format::handover::{CANCEL_REQUEST, Call, STARTUP_BYTES_MAX};

use crate::binding;
use crate::server::timeouts::{self, AuthenticationTimeout, disable_timeout, enable_timeout_after};
use crate::session::encryption::{self, Opaque, SSL_shutdown, SSL_write};
use crate::session::{client_socket, endpoint};

thread_local! {
    /// What there is of the first message; `None` once that is whole.
    static FIRST: RefCell<Option<Vec<u8>>> = const { RefCell::new(Some(Vec::new())) };
}

/// PostgreSQL is about to get these bytes, which OpenSSL has decrypted on this `connection`.
#[inline(never)]
pub fn overhear(connection: Opaque, bytes: &[u8]) {
    let whole = FIRST.with_borrow_mut(|first| {
        first.as_mut()?.extend_from_slice(bytes);
        let length = u32::from_be_bytes(*first.as_ref()?.first_chunk()?) as usize;
        let mut message = first.take_if(|message| length.min(STARTUP_BYTES_MAX) <= message.len())?;
        message.truncate(length);
        // PostgreSQL refuses any other.
        (8..=STARTUP_BYTES_MAX).contains(&length).then_some(message)
    });
    let Some(message) = whole else { return };
    let is_cancel = message[4..].starts_with(&CANCEL_REQUEST.to_be_bytes());
    if (is_cancel || encryption::secrets().is_some())
        && let Err(error) = introduce(connection, &message, is_cancel)
    {
        binding::log!("borealis: could not report a TLS client to the proxy: {error}");
    }
}

/// As PostgreSQL ends a process that has not touched shared memory yet (`process_startup_packet_die`).
fn end(connection: Opaque) -> ! {
    // SAFETY: PostgreSQL's own connection, which nothing uses afterwards.
    unsafe {
        // Without `close_notify`, libpq reports a cancel request as failed.
        SSL_shutdown(connection);
        libc::_exit(1)
    }
}

/// The connection of a call that the endpoint has taken.
fn call(call: Call) -> io::Result<Option<UnixStream>> {
    let Some(stream) = endpoint::call(call, &[])? else {
        return Ok(None);
    };
    Ok(endpoint::answer(&stream)?.map(|_| stream))
}

fn introduce(connection: Opaque, startup: &[u8], is_cancel: bool) -> io::Result<()> {
    let Some((client, ends)) = client_socket::connection() else {
        return Ok(());
    };
    let Some(mut stream) = call(Call::Introduce(ends))? else {
        return Ok(());
    };
    stream.write_all(startup)?;
    if is_cancel {
        stream.read_to_end(&mut Vec::new())?;
        end(connection);
    }
    let mut waits = [
        PollFd::new(&stream, PollFlags::IN),
        PollFd::new(&*client, PollFlags::RDHUP),
    ];
    // SAFETY: PostgreSQL has registered it, and has set it just so. The endpoint has a limit of its own.
    unsafe {
        disable_timeout(timeouts::STARTUP, false);
        let waited = retry_on_intr(|| poll(&mut waits, None));
        enable_timeout_after(timeouts::STARTUP, AuthenticationTimeout * 1000);
        waited?;
    }
    if waits[0].revents().is_empty() {
        end(connection);
    }
    let mut refusal = Vec::new();
    if stream.read_to_end(&mut refusal)? != 0 {
        // SAFETY: PostgreSQL's own connection, whose socket takes a short message at once unless the client is gone.
        unsafe { SSL_write(connection, refusal.as_ptr().cast(), refusal.len() as c_int) };
        end(connection);
    }
    Ok(())
}
