//! Connection pooling in the backend: the proxy attaches a client to this backend, and the client's session outlives it.
//!
//! All traffic passes through the client's shared session state (`transport`), in which the backend also records what statements do
//! (`statements`) and what the session has (`session`). A backend that receives the state of an existing session continues that session
//! (`resumption`), even if it has served other clients before (`sharing`). A backend may also authenticate a new client (`login`), or
//! serve several clients at once (`multiplexing`) in time slices (`scheduling`).
//!
//! Sessions share only the state of a backend that is known to be safe (`caches`, `libraries`, `random`, `pins`).
//! docs/reference/pooled-session-state.md lists it.
//!
//! Invariant: nothing of PostgreSQL is called while the shared state is borrowed, since any call may send a message.

mod activity;
mod attachment;
mod caches;
mod channel;
pub mod connected;
mod crash;
mod credentials;
mod effects;
mod idleness;
mod last_async_commit;
mod libraries;
mod login;
mod major_upgrade;
mod multiplexing;
mod password;
mod pins;
mod placeholders;
mod prepared;
mod random;
mod read_only;
mod readmission;
mod reply;
mod resumption;
mod routines;
mod scheduling;
mod sequences;
mod session;
mod settings;
mod sharing;
mod socket_options;
mod statements;
mod time_slice_timer;
mod transport;
mod watch;

use std::ffi::c_int;
use std::os::unix::net::UnixStream;

pub use attachment::outlives_server;
pub use channel::SharedChannel;
pub use last_async_commit::note_async_commit;
pub use libraries::{has_only_known_libraries, loaded_libraries, note_interrupt, warn_of_unknown_libraries};
pub use login::{keep_rules, note_own_authentication_hook, was_admitted_by_location};
use pg_session::{Change, SharedState, Topic};
pub use read_only::note_unattached_login;
pub use readmission::reserve_names;
pub use routines::note_function_use;
pub use statements::{
    Utility, before_execution, before_external_effect, before_planning, note_completion, on_transaction_event,
};

use crate::binding::{pg_guard, pg_sys};
use crate::session::{drain, encryption, send_guard};
use crate::version;

/// The name under which a session has its client's certificate.
const CERTIFICATE: &[u8] = b"certificate";

/// In the postmaster.
pub fn install() {
    transport::install();
    session::install();
    caches::install();
    routines::install();
    random::install();
    activity::install();
    effects::install();
}

/// The client of this `channel` is this backend's from now on. The end of the connection to its `endpoint` tells that the backend is gone.
pub fn begin(channel: SharedChannel, endpoint: UnixStream, is_superuser: bool) {
    let left = channel.left();
    transport::begin(channel.socket());
    let mut shared_state = SharedState::take_up(channel, left);
    if !left.has_begun() {
        shared_state.note_volume(attachment::volume());
    }
    if let Some((secrets, [receiving, sending])) = encryption::take() {
        shared_state.encrypt(&secrets, receiving, sending);
        shared_state.note(Change::Set(Topic::Identity, CERTIFICATE, &encryption::certificate()));
    }
    let shown = shared_state.suite().filter(|_| left.has_begun()).map(|suite| {
        let certificate = shared_state.session().get(Topic::Identity, CERTIFICATE);
        (suite, certificate.expect("the first backend has noted it").to_vec())
    });
    let kept = shared_state.session();
    // A session of a later version is about to be closed, and may name a method that this one lacks.
    let is_later = major_upgrade::other_version(&kept).is_some_and(|other| version::current::MAJOR.number() < other);
    let saved = credentials::of(&kept).filter(|_| !is_later).map(<[u8]>::to_vec);
    attachment::begin(shared_state, left.has_begun());
    match saved {
        Some(saved) => credentials::restore(&saved),
        None if left.has_begun() => {}
        None => {
            credentials::save();
            password::note_login();
        }
    }
    version::backends::exempt_own_transactions_from_timeout();
    if let Some((suite, certificate)) = shown {
        encryption::show(suite, &certificate);
    }
    crash::watch();
    watch::begin(endpoint);
    drain::leave_holding_to_reads();
    attachment::IS_SUPERUSER.get_or_init(|| match left.has_begun() {
        true => readmission::begin(left.identity),
        false => is_superuser,
    });
    // SAFETY: the function lives as long as the library.
    unsafe { pg_sys::before_shmem_exit(Some(before_exit), pg_sys::Datum::null()) };
}

/// A session that ends in order is over, unless only its server's end is the reason.
#[pg_guard]
unsafe extern "C-unwind" fn before_exit(_code: c_int, _argument: pg_sys::Datum) {
    send_guard::look();
    if !outlives_server() {
        attachment::close();
    }
    attachment::leave();
}
