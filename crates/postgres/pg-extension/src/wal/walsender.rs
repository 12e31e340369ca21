//! The instance's walsender reports how far the WAL is flushed, but neither reads nor sends it.
//!
//! The instance process reads the files itself. The walsender still advances the slot, applies feedback, and delays a shutdown until
//! the last checkpoint is durable. It wakes only for a message from the instance process, or for a signal.
//!
//! Source: walsender.c (`XLogSendPhysical`, `WalSndKeepalive`), xlogreader.c (`WALRead`) of PostgreSQL 15.

use std::ffi::c_char;
use std::sync::OnceLock;

use bytes::Buf;

use crate::binding::pg_sys::WaitEventIO::WAIT_EVENT_WAL_READ;
use crate::server::{process, wait_events};
use crate::session::builtin_hba;
use crate::session::send_guard::{METHODS, Methods};
use crate::wal::{channel, flush_notices};

const COPY_DATA: c_char = b'd' as c_char;
const XLOG_DATA: u8 = b'w';
const KEEPALIVE: u8 = b'k';
/// The type of an `XLogData` message, where its WAL begins, how far the server has flushed, and the time.
const HEADER_BYTES: usize = 25;

static PREVIOUS: OnceLock<Methods> = OnceLock::new();
static OURS: OnceLock<Methods> = OnceLock::new();

/// Patches this process if it is a walsender of the instance process. Runs once, after the authentication.
pub fn begin() {
    if channel::get().is_none() || !builtin_hba::is_shipper() || !process::is_walsender() {
        return;
    }
    // SAFETY: a plain variable of this process, and both tables live as long as it does.
    unsafe {
        let previous = *PREVIOUS.get_or_init(|| *METHODS);
        METHODS = OURS.get_or_init(|| Methods {
            putmessage_noblock,
            ..previous
        });
    }
}

/// Whether the server's current `pread` is for WAL that is never sent.
#[inline]
pub fn skips_read() -> bool {
    OURS.get().is_some() && wait_events::current() == WAIT_EVENT_WAL_READ
}

/// Drops each message with WAL, and sends a keepalive in place of the one that reaches the flushed position.
unsafe extern "C-unwind" fn putmessage_noblock(kind: c_char, content: *const c_char, bytes: usize) {
    let send = PREVIOUS.get().expect("set before the table is used").putmessage_noblock;
    // SAFETY: the server's own message, of which only the header is read. Only a streaming walsender sends WAL. This frame has nothing
    // to drop if the previous method raises an error.
    unsafe {
        if kind != COPY_DATA || bytes < HEADER_BYTES || *content.cast::<u8>() != XLOG_DATA {
            return send(kind, content, bytes);
        }
        if let Some(keepalive) = keepalive_for(&*content.cast(), bytes - HEADER_BYTES) {
            flush_notices::redirect();
            send(COPY_DATA, keepalive.as_ptr().cast(), keepalive.len());
        }
    }
}

/// A keepalive has the same flushed position and time, and then a flag that requests a reply.
fn keepalive_for(header: &[u8; HEADER_BYTES], wal_bytes: usize) -> Option<[u8; 18]> {
    let mut fields = &header[1..];
    let end = fields.get_u64() + wal_bytes as u64;
    let mut keepalive = [0; 18];
    keepalive[0] = KEEPALIVE;
    keepalive[1..17].copy_from_slice(fields);
    (end == fields.get_u64()).then_some(keepalive)
}
