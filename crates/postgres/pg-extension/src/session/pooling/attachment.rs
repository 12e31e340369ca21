//! What this process knows of the client that was attached to it.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use pg_session::{Completion, Outlook, Resumption, SharedState};
use rustix::fs::{Mode, OFlags};
use units::{Lsn, VolumeId};
use wire_format::writer_epoch::{WRITER_EPOCH_FILE, WriterEpoch};

use super::channel::SharedChannel;
use super::sequences::Known;
use crate::binding;
use crate::configuration::settings;
use crate::server::errors;
use crate::server::process_local::ProcessLocal;

/// The line of `postmaster.pid` that tells what the postmaster does (`LOCK_FILE_LINE_PM_STATUS`, pidfile.h).
const STATUS_LINE: usize = 8;

pub(super) struct Attachment {
    pub(super) shared_state: SharedState<SharedChannel>,
    /// Until the backend has caught up with a client that had another one.
    pub(super) prologue: Option<Prologue>,
    /// The client is in a transaction block that began on another backend.
    pub(super) is_doomed: bool,
    /// Its transaction has had an effect that no rollback undoes.
    pub(super) has_lasting_effect: bool,
    /// Its session has begun on a reader, or at a read-only endpoint.
    pub(super) is_read_only: bool,
    /// The end of its last asynchronous commit, until that is known to be durable.
    pub(super) last_async_commit: Option<Lsn>,
    /// How the message's last statement ended, until the client is told.
    pub(super) completion: Option<Completion>,
    /// A statement may have changed the session since it was last idle.
    pub(super) may_have_changed: bool,
    /// What the shared state has as the session's settings, and the size of its list of libraries.
    pub(super) settings: Vec<u8>,
    pub(super) libraries_bytes: usize,
    pub(super) sequences: Known,
    /// When this backend first answered a request of it, or greeted it.
    pub(super) answered_at: Option<Instant>,
    /// How many of its transactions have ended here.
    pub(super) transactions_count: u32,
}

/// What a backend does that the client must not see.
#[derive(Default)]
pub(super) struct Prologue {
    /// Known once the session is restored.
    pub(super) resumption: Option<Resumption>,
    /// Messages that it reads before the client's.
    pub(super) input: VecDeque<u8>,
    /// The last `ParameterStatus` of each name that it has sent meanwhile, or to its last client where this one was told otherwise.
    pub(super) parameters: Parameters,
}

/// Bodies of `ParameterStatus`, by name.
pub(super) type Parameters = BTreeMap<Vec<u8>, Vec<u8>>;

static ATTACHMENT: ProcessLocal<RefCell<Option<Attachment>>> = ProcessLocal(RefCell::new(None));

/// Whether the backend's role was one when it was let in.
pub(super) static IS_SUPERUSER: OnceLock<bool> = OnceLock::new();
/// An endpoint has the client's socket, too.
pub(super) static IS_WATCHED: AtomicBool = AtomicBool::new(false);

pub(super) fn begin(shared_state: SharedState<SharedChannel>, is_returning: bool) {
    ATTACHMENT.replace(Some(Attachment {
        shared_state,
        prologue: is_returning.then(Prologue::default),
        is_doomed: false,
        has_lasting_effect: false,
        is_read_only: false,
        last_async_commit: None,
        completion: None,
        may_have_changed: false,
        settings: Vec::new(),
        libraries_bytes: 0,
        sequences: Known::default(),
        answered_at: None,
        transactions_count: 0,
    }));
}

/// `None` if this process has no such client any more, or never had one; also in a signal handler that has interrupted a step.
#[inline]
pub(super) fn with<R>(step: impl FnOnce(&mut Attachment) -> R) -> Option<R> {
    Some(step(ATTACHMENT.try_borrow_mut().ok()?.as_mut()?))
}

/// The same while the backend works for its client.
pub(super) fn in_request<R>(step: impl FnOnce(&mut Attachment) -> R) -> Option<R> {
    // SAFETY: a plain variable of this process.
    let is_ending = unsafe { binding::pg_sys::proc_exit_inprogress };
    with(|attachment| (attachment.prologue.is_none() && !is_ending).then(|| step(attachment)))?
}

pub(super) fn outlook() -> Option<Outlook> {
    with(|attachment| attachment.shared_state.conversation().outlook())
}

pub(super) fn is_between_transactions() -> bool {
    with(|attachment| attachment.shared_state.conversation().is_between_transactions()) == Some(true)
}

/// Whether the client has ended its session between two transactions, so that the backend can go on with another.
pub(super) fn has_left() -> bool {
    outlook() == Some(Outlook::Over) && is_between_transactions() && in_request(|_| ()).is_some()
}

/// Ends the session, and sends `close_notify` to a TLS client.
pub(super) fn close() {
    with(|attachment| attachment.shared_state.end());
    if let Some(Err(error)) = with(|attachment| attachment.shared_state.say_goodbye()) {
        binding::debug1!("borealis: could not send close_notify to the client: {error}");
    }
}

/// The shared state stays as it is, and the client hears nothing more from this process.
pub(super) fn leave() {
    take();
}

/// The same, in a backend that goes on with the shared state.
pub(super) fn take() -> Option<Attachment> {
    ATTACHMENT.try_borrow_mut().ok()?.take()
}

/// Whether this process has a client that an endpoint keeps, and its server was told to stop. Safe in a signal handler.
pub fn outlives_server() -> bool {
    let is_stopping = || -> rustix::io::Result<bool> {
        // The postmaster writes it before it signals any backend (`pmdie`, postmaster.c).
        let file = rustix::fs::open(c"postmaster.pid", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
        let mut text = [0; 4096];
        let count = rustix::io::read(file, &mut text)?;
        Ok(text[..count].split(|byte| *byte == b'\n').nth(STATUS_LINE - 1) == Some(b"stopping"))
    };
    IS_WATCHED.load(Ordering::Relaxed) && is_stopping() == Ok(true)
}

/// That of this server, as a shared state names it.
pub(super) fn volume() -> [u8; 16] {
    settings::volume().map(VolumeId::bytes).unwrap_or_default()
}

/// That of this server, if it is part of a global database. It can change while the server runs.
pub(super) fn lineage() -> Option<Vec<u8>> {
    match std::fs::read(pg_session::lineage::FILE) {
        Ok(lineage) => Some(lineage),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
        Err(error) => errors::die(format!("could not read {}: {error}", pg_session::lineage::FILE), ""),
    }
}

/// Whether this server's volume is an upgrade of that one. In doubt it is not, which is the safe answer.
pub(super) fn is_upgraded_from(volume: [u8; 16]) -> bool {
    std::fs::read(pg_session::lineage::UPGRADED_FROM_FILE).is_ok_and(|previous| previous == volume)
}

/// Whether this server's global database has an RPO. In doubt it has, which is the safe answer.
pub(super) fn has_rpo() -> bool {
    std::fs::exists(pg_session::lineage::RPO_FILE).unwrap_or(true)
}

/// That of this server, if it is a writer.
pub(super) fn writer_epoch() -> Option<WriterEpoch> {
    static WRITER_EPOCH: OnceLock<WriterEpoch> = OnceLock::new();
    WRITER_EPOCH.get().copied().or_else(|| {
        let read = WriterEpoch::parse(&std::fs::read_to_string(WRITER_EPOCH_FILE).ok()?)?;
        Some(*WRITER_EPOCH.get_or_init(|| read))
    })
}
