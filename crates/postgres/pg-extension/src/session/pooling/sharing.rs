//! While clients wait, a backend gives its own back between two transactions, and goes on with the next one that is attached to it.
//!
//! To PostgreSQL that is one long read of its socket. Only clients of one fingerprint follow each other: they were let in as the same role
//! to the same database with the same settings, cipher suite and certificate, and have left the same [`Traits`].

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::OnceLock;
use std::time::Duration;

use pg_session::{Change, Outlook, PinReason, Session, SharedState, Topic};
use rustix::rand::{GetRandomFlags, getrandom};
use wire_format::handover::{TimeSlice, cancel_key};

use super::channel::SharedChannel;
use super::{
    attachment, caches, libraries, login, pins, random, reply, resumption, sequences, session, settings, watch,
};
use crate::binding::pg_sys;
use crate::server::{errors, process, timeouts, unguarded};
use crate::session::{client_socket, encryption};
use crate::version;

/// A change of clients costs as much as a short transaction. So a client that goes on at once keeps its backend for so many,
const TIME_SLICE_TRANSACTIONS_MAX: u32 = 16;
/// or so long after the first.
const TIME_SLICE: Duration = Duration::from_millis(40);

/// What the backend was started with.
static LOGIN: OnceLock<u64> = OnceLock::new();

/// What a session can do to its backend that no reset undoes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
struct Traits {
    /// A process never unloads a library, so the size of their list changes with each new one.
    libraries_bytes: usize,
    temp_buffers: i32,
    /// `temp_buffers` cannot be changed from then on.
    has_used_temp_buffers: bool,
    /// It stays in the search path when it is empty.
    has_temporary_schema: bool,
}

thread_local! {
    /// As they were when the backend last told its fingerprint.
    static TOLD_TRAITS: Cell<Traits> = Cell::default();
}

/// At the end of the greeting, before any session is restored.
#[inline(never)]
pub(super) fn note_login() {
    LOGIN.get_or_init(login_hash);
    libraries::note_preloaded();
    login::note_greeting();
}

/// While the settings are those of a login.
fn login_hash() -> u64 {
    let mut hasher = DefaultHasher::new();
    // A backend stays able to change its session's user for as long as it lives.
    let is_superuser = attachment::IS_SUPERUSER.get();
    // SAFETY: a plain variable of this process. A default may name a role, and the name may pass to another one.
    let role = unsafe { pg_sys::GetOuterUserId() }.to_u32();
    (session::identity(), is_superuser, role, settings::of_login()).hash(&mut hasher);
    // `SYSTEM_USER` moves with a session, but cannot become null again.
    version::login::has_system_user().hash(&mut hasher);
    // PostgreSQL goes on showing those of the backend's first client.
    (encryption::suite(), encryption::certificate()).hash(&mut hasher);
    hasher.finish()
}

/// The pool key.
fn fingerprint(session: &Session<'_>) -> u64 {
    let paths = session.get(Topic::Libraries, &[]).unwrap_or_default();
    let mut libraries: Vec<_> = paths.split(|byte| *byte == 0).collect();
    libraries.sort_unstable();
    let mut hasher = DefaultHasher::new();
    (LOGIN.get(), libraries, traits()).hash(&mut hasher);
    hasher.finish()
}

fn traits() -> Traits {
    // SAFETY: adds up the lengths of a few names; plain variables of this process.
    unsafe {
        Traits {
            libraries_bytes: unguarded::EstimateLibraryStateSpace(),
            temp_buffers: pg_sys::num_temp_buffers,
            has_used_temp_buffers: pg_sys::NLocBuffer != 0,
            has_temporary_schema: pins::temporary_schema().is_some(),
        }
    }
}

/// Whether the backend is still of the fingerprint that it has last told.
pub(super) fn keeps_fingerprint() -> bool {
    TOLD_TRAITS.get() == traits()
}

/// Between two transactions of a client that is recalled, and can move: whether it has had its time slice.
pub(super) fn is_time_slice_over(time_slice: TimeSlice) -> bool {
    let transactions_max = match time_slice {
        TimeSlice::Usual => TIME_SLICE_TRANSACTIONS_MAX,
        TimeSlice::Shortest => 1,
    };
    let is_over = attachment::with(|attachment| {
        let outlook = attachment.shared_state.conversation().outlook();
        let is_long = attachment
            .answered_at
            .is_some_and(|answered_at| TIME_SLICE <= answered_at.elapsed());
        transactions_max <= attachment.transactions_count
            || is_long
            || (outlook == Outlook::Idle && reply::is_silent(attachment))
    });
    is_over == Some(true)
}

/// Gives the client back, waits for the next one, and restores its session. `false`: there is no endpoint, and the client stays.
#[inline(never)]
pub(super) fn change_client() -> bool {
    let Some(journal) = settle() else { return false };
    let previous = Session::read(&journal).expect("a session has written it");
    if !watch::give_back(fingerprint(&previous)) {
        attachment::with(|attachment| attachment.shared_state.note(Change::Clear(Topic::Sequences)));
        return false;
    }
    TOLD_TRAITS.set(traits());
    change(&previous, |channel| {
        let mut key = None;
        let offer_login = || {
            let secret = cancel_secret().ok()?;
            let offered = cancel_key(process::pid(), secret);
            key = login::is_repeatable(|| LOGIN.get() == Some(&login_hash())).then_some(offered);
            key
        };
        client_socket::let_go()?;
        let (client, shared_state) = (watch::next_client(offer_login), channel.place().clone());
        take_up(channel, client.as_fd(), key.is_some())?;
        watch::gather(client, shared_state);
        if let Some(key) = key {
            login::begin(&previous, key);
        }
        Ok(())
    });
    true
}

/// Leaves all of the session in its shared state, and gives its journal. `None`: it does not fit there.
pub(super) fn settle() -> Option<Vec<u8>> {
    sequences::take_from_backend();
    attachment::with(|attachment| {
        let sequences = attachment.sequences.encode();
        if !sequences.is_empty() {
            attachment
                .shared_state
                .note(Change::Set(Topic::Sequences, &[], &sequences));
        }
        attachment.shared_state.settle();
        let fits = !attachment.shared_state.conversation().is_pinned(PinReason::Size);
        fits.then(|| attachment.shared_state.journal().to_vec())
    })?
}

/// Goes from a session that has settled to the one that `take_next` takes up, which gets the last one's shared state. Gives whether
/// settings, statements or caches have to be rebuilt.
pub(super) fn change(previous: &Session<'_>, take_next: impl FnOnce(SharedChannel) -> io::Result<()>) -> bool {
    let channel = attachment::take().expect("it has settled").shared_state.into_channel();
    // SAFETY: a plain variable of this process. PostgreSQL is amid a read, so no error could be survived.
    unsafe { pg_sys::ExitOnAnyError = true };
    stop_idle_timer();
    random::leave_session();
    let mut is_costly = caches::leave_session();
    if let Err(error) = take_next(channel) {
        errors::die(format!("cannot attach another client to this backend: {error}"), "");
    }
    is_costly |= resumption::restore(previous);
    let last_settings = previous.get(Topic::Settings, &[]).unwrap_or_default();
    is_costly |=
        caches::enter_session(attachment::with(|attachment| attachment.settings == last_settings) == Some(true));
    // SAFETY: as above.
    unsafe { pg_sys::ExitOnAnyError = false };
    is_costly
}

/// One session's `idle_session_timeout` must not end the next session.
fn stop_idle_timer() {
    // SAFETY: in a backend, whose timeouts are set up; a plain variable, which no signal sets once the timer is stopped.
    unsafe {
        if timeouts::get_timeout_active(timeouts::IDLE_SESSION) {
            timeouts::disable_timeout(timeouts::IDLE_SESSION, false);
        }
        pg_sys::IdleSessionTimeoutPending = 0;
    }
}

/// The client of this shared state and socket is the backend's from now on.
pub(super) fn take_up(channel: SharedChannel, client: BorrowedFd<'_>, is_new: bool) -> io::Result<()> {
    channel.expect_input();
    let left = channel.left();
    if left.has_begun() == is_new {
        return Err(io::Error::other("it is not the one that was announced"));
    }
    client_socket::take_next(client)?;
    attachment::begin(SharedState::take_up(channel, left), true);
    Ok(())
}

fn cancel_secret() -> io::Result<i32> {
    let mut bytes = [0; 4];
    getrandom(&mut bytes, GetRandomFlags::empty())?;
    Ok(i32::from_ne_bytes(bytes))
}
