//! A client that came through the cluster endpoint is talked to directly.
//!
//! The endpoint has to stand between a client and the writer until it is known who both are. After that it would only carry
//! bytes, at the cost of two more wake-ups for every message. So once a client is authenticated this process asks the
//! endpoint for the client's socket and puts it in the place of its own. Whatever is in the way, a client that went on
//! talking before it was let in or an endpoint that does not answer, leaves everything as it was. A client that
//! comes with a shared state outlives this process (`pooling`).
//!
//! Source: auth.c (`ClientAuthentication`) of PostgreSQL 15.

use std::ffi::c_void;
use std::io;
use std::net::TcpStream;
use std::os::fd::{AsRawFd, IntoRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};

use wire_format::handover::{Call, FULL, Handover, YES, cancel_key};

use crate::binding::{self, PgSqlErrorCode, pg_sys};
use crate::configuration::settings;
use crate::server::{errors, process};
use crate::session::client_socket::{Port, connection};
use crate::session::pooling::{self, SharedChannel};
use crate::session::{client_address, client_socket, direct_clients, encryption, endpoint};
use crate::version::{access, login};

/// Where `tcpi_bytes_received`, `tcpi_bytes_sent` and `tcpi_bytes_retrans` stand in the kernel's `struct tcp_info`
/// (linux/tcp.h), which libc knows in part only.
const BYTES_RECEIVED_AT: usize = 128;
const BYTES_SENT_AT: usize = 200;
const BYTES_RETRANSMITTED_AT: usize = 208;
const TCP_INFO_BYTES: usize = 216;

/// The client was let in without a password, since the endpoint has brought it back.
static IS_RETURNING: AtomicBool = AtomicBool::new(false);

/// What the endpoint gives.
struct Given {
    client: OwnedFd,
    channel: Option<SharedChannel>,
    endpoint: UnixStream,
}

/// Whether a proxy hands its clients over to this server, which requires `borealis.endpoint_socket`.
pub fn is_enabled() -> bool {
    !settings::endpoint_socket().is_empty()
}

/// Before the authentication: whether the endpoint says that this client was let in before, and has lost its backend.
pub fn ask_whether_returning() -> bool {
    let asking = || {
        let (_, ends) = connection()?;
        let stream = endpoint::call(Call::IsReturning(ends), &[]).ok()??;
        endpoint::answer(&stream).ok()?
    };
    let is_returning = asking().is_some();
    IS_RETURNING.store(is_returning, Ordering::Relaxed);
    if is_returning {
        pooling::reserve_names();
    }
    is_returning
}

/// Whether the client is a session that has lost its backend, and so needs no authentication.
pub fn is_returning() -> bool {
    IS_RETURNING.load(Ordering::Relaxed)
}

/// Ends the login of a loopback client of another host that has shown no credentials. A rule for loopback trusts only this host.
pub fn refuse_foreign_trust() {
    if client_address::is_foreign_loopback() && pooling::was_admitted_by_location() {
        let code = PgSqlErrorCode::ERRCODE_INVALID_AUTHORIZATION_SPECIFICATION;
        binding::ereport!(
            FATAL,
            code,
            "borealis: trust and ident authentication do not apply to a loopback client of another host",
            "The instance runs on another host, so the matching line of pg_hba.conf must ask for a password."
        );
    }
}

/// Asks the proxy for the socket of the client that has just been authenticated.
///
/// # Safety
/// `port` must be this process's, and a transaction must have begun.
pub unsafe fn take_client(port: *mut Port) {
    // SAFETY: PostgreSQL's own `Port`, in the transaction in which it looks the role up next.
    let (is_superuser, may_use_reserve) = connection().map_or((false, false), |_| unsafe {
        let role = pg_sys::get_role_oid((*port).user_name, true);
        let is_superuser = pg_sys::superuser_arg(role);
        (is_superuser, is_superuser || direct_clients::may_use_reserved(role))
    });
    let given = ask(may_use_reserve).unwrap_or_else(|error| {
        binding::debug1!("borealis: the client's connection stays with the endpoint: {error}");
        None
    });
    let channel = given.as_ref().and_then(|given| given.channel.as_ref());
    if channel.is_some_and(|channel| channel.left().has_begun()) != is_returning() {
        errors::refuse_for_now("the proxy could not attach the session to this backend".to_owned());
    }
    if channel.is_none() {
        direct_clients::count_in();
        pooling::note_unattached_login();
    }
    let Some(given) = given else {
        return client_address::report_authenticated();
    };
    if given.channel.is_some() && !is_returning() {
        pooling::keep_rules();
    }
    client_socket::take_over(given.client);
    match given.channel {
        Some(channel) => pooling::begin(channel, given.endpoint, is_superuser),
        // Open as long as this process lives: its end tells the endpoint.
        None => drop(given.endpoint.into_raw_fd()),
    }
}

/// The client, if it came through the endpoint and nothing is on its way.
fn ask(may_use_reserve: bool) -> io::Result<Option<Given>> {
    let Some((client, ends)) = connection() else {
        return Ok(None);
    };
    let Some((received, sent)) = transferred(&client)? else {
        return Ok(None);
    };
    let is_quiet = matches!(client.peek(&mut [0]), Err(error) if error.kind() == io::ErrorKind::WouldBlock);
    if login::has_buffered_input() || !is_quiet || !encryption::is_settled() {
        return Ok(None);
    }
    let key = cancel_key(process::pid(), login::cancel_secret());
    let handover = Handover {
        ends,
        sent,
        received,
        key,
        room: direct_clients::room(),
        reserve: access::reserved_connections(),
        // The proxy has one reserve, and PostgreSQL decides which part of it a role gets.
        is_superuser: may_use_reserve,
    };
    let Some(endpoint) = endpoint::call(Call::Handover(handover), &[])? else {
        return Ok(None);
    };
    let mut files = match endpoint::any_answer(&endpoint)? {
        (YES, files) => files.into_iter(),
        (FULL, client) => {
            client.into_iter().for_each(client_socket::take_over);
            let code = PgSqlErrorCode::ERRCODE_TOO_MANY_CONNECTIONS;
            binding::ereport!(
                FATAL,
                code,
                "sorry, too many clients already",
                "Pooling is off, so every session needs its own backend."
            );
        }
        _ => return Ok(None),
    };
    let map = |shared_state| SharedChannel::map(shared_state, client.as_raw_fd());
    Ok(Some(Given {
        client: files
            .next()
            .ok_or_else(|| io::Error::other("the client's socket did not come with the answer"))?,
        channel: files.next().map(map).transpose()?,
        endpoint,
    }))
}

/// Bytes received and sent on a connection so far; `None` from a kernel that does not count them.
fn transferred(client: &TcpStream) -> io::Result<Option<(u64, u64)>> {
    let mut info = [0u8; 512];
    let mut length = info.len() as libc::socklen_t;
    // SAFETY: room for what the kernel writes, and its size.
    let known = unsafe {
        libc::getsockopt(
            client.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast::<c_void>(),
            &raw mut length,
        )
    };
    if known != 0 {
        return Err(io::Error::last_os_error());
    }
    if (length as usize) < TCP_INFO_BYTES {
        return Ok(None);
    }
    let count = |at: usize| u64::from_ne_bytes(info[at..at + 8].try_into().expect("eight bytes"));
    let sent = count(BYTES_SENT_AT).saturating_sub(count(BYTES_RETRANSMITTED_AT));
    Ok(Some((count(BYTES_RECEIVED_AT), sent)))
}
