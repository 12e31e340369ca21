//! The calls by which the server uses a client's socket. Each has the contract of the function that it replaces.
//!
//! Source: viosocket.c of MariaDB 10.11.

use std::ffi::{c_int, c_void};
use std::slice::{from_raw_parts, from_raw_parts_mut};
use std::time::Instant;

use libc::{POLLIN, nfds_t, pollfd, sigset_t, timespec};

use super::channel::{SLICE_MS, is_ready};
use super::client::Client;
use super::shutdown::is_shutting_down;
use super::tls;
use crate::calls::{self, checked, told};
use crate::{logins, read_only};

#[unsafe(no_mangle)]
unsafe extern "C" fn recv(socket: c_int, into: *mut c_void, count: usize, flags: c_int) -> isize {
    // SAFETY: the arguments are the caller's, which lends so many bytes.
    unsafe {
        let call = || calls::recv(socket, into, count, flags);
        let received = match Client::of(socket).filter(|_| count != 0) {
            None => return call(),
            Some(client) if client.is_followed() => client.read(from_raw_parts_mut(into.cast(), count)),
            Some(client) => checked(call()).map(isize::cast_unsigned).inspect(|count| {
                client.with_login(|login| {
                    login.handshake.note_input(from_raw_parts(into.cast(), *count));
                    login.positions[0] += *count as u64;
                });
            }),
        };
        told(received.map(usize::cast_signed), -1)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn send(socket: c_int, bytes: *const c_void, count: usize, flags: c_int) -> isize {
    // SAFETY: the arguments are the caller's.
    let call = || checked(unsafe { calls::send(socket, bytes, count, flags) }).map(isize::cast_unsigned);
    read_only::before_send(socket);
    let send = || {
        let Some(client) = Client::of(socket).filter(|_| count != 0) else {
            return logins::before_plaintext(socket).and_then(|()| call());
        };
        // SAFETY: the caller lends so many bytes.
        let bytes = unsafe { from_raw_parts(bytes.cast(), count) };
        if client.adopt() {
            tls::forget_handshake();
        }
        if !client.is_followed() {
            logins::before_plaintext(socket)?;
            client.begin_at(bytes, |_| {});
        }
        match client.is_followed() {
            true => client.write(bytes),
            false => call().inspect(|count| client.with_login(|login| login.positions[1] += *count as u64)),
        }
    };
    told(send().map(usize::cast_signed), -1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn poll(watched: *mut pollfd, count: nfds_t, timeout_ms: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    unsafe { poll_session(watched, count, timeout_ms).unwrap_or_else(|| calls::poll(watched, count, timeout_ms)) }
}

/// MySQL unblocks a signal here, with which it wakes a session after it has shut the socket down. That wakes a followed one, too.
#[unsafe(no_mangle)]
unsafe extern "C" fn ppoll(
    watched: *mut pollfd,
    count: nfds_t,
    timeout: *const timespec,
    mask: *const sigset_t,
) -> c_int {
    let milliseconds = |time: &timespec| {
        time.tv_sec
            .saturating_mul(1000)
            .saturating_add(time.tv_nsec / 1_000_000)
            .min(c_int::MAX.into())
    };
    // SAFETY: the arguments are the caller's.
    unsafe {
        let timeout_ms = timeout.as_ref().map_or(-1, milliseconds) as c_int;
        poll_session(watched, count, timeout_ms).unwrap_or_else(|| calls::ppoll(watched, count, timeout, mask))
    }
}

/// A session that waits for its client also wakes when it is to leave. The server then reads, and gets the end of the session.
///
/// # Safety
/// The caller must lend so many entries.
unsafe fn poll_session(watched: *mut pollfd, count: nfds_t, timeout_ms: c_int) -> Option<c_int> {
    // SAFETY: see above.
    let socket = (count == 1 && timeout_ms != 0).then(|| unsafe { &mut *watched })?;
    let client = Client::of(socket.fd).filter(|client| socket.events & POLLIN != 0 && client.is_followed())?;
    Some(told(wait_for_input(&client, socket, timeout_ms), -1))
}

fn wait_for_input(client: &Client, socket: &mut pollfd, timeout_ms: c_int) -> rustix::io::Result<c_int> {
    let (began, mut left_ms) = (Instant::now(), timeout_ms);
    loop {
        let mut both = [
            *socket,
            pollfd {
                fd: client.line,
                events: POLLIN,
                revents: 0,
            },
        ];
        // SAFETY: the pointer is to two entries, which outlive the call.
        checked(unsafe { calls::poll(both.as_mut_ptr(), 2, left_ms) })?;
        socket.revents = both[0].revents;
        if socket.revents != 0 || both[1].revents == 0 || left_ms == 0 {
            return Ok((socket.revents != 0).into());
        }
        // The line stays readable, so it cannot end another wait.
        let wants_to_leave = client.with_session(|session, server| session.wants_to_leave(server));
        if wants_to_leave != Some(false) || is_ready(socket.fd, POLLIN, SLICE_MS) {
            socket.revents = POLLIN;
            return Ok(1);
        }
        if let Ok(timeout_ms) = u128::try_from(timeout_ms) {
            left_ms = timeout_ms.saturating_sub(began.elapsed().as_millis()) as c_int;
        }
    }
}

/// A shutdown of the server must not end the connections that the proxy keeps. MySQL also calls this before it closes any socket.
#[unsafe(no_mangle)]
unsafe extern "C" fn shutdown(socket: c_int, directions: c_int) -> c_int {
    match Client::of(socket).filter(|client| client.is_followed() && (is_shutting_down() || client.is_leaving())) {
        Some(client) => {
            client.wake();
            0
        }
        // SAFETY: the arguments are the caller's.
        None => unsafe { calls::shutdown(socket, directions) },
    }
}
