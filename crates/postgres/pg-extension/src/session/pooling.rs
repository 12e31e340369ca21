//! A client that the endpoint has lent to this backend, and that outlives it.
//!
//! Everything between the two passes through the client's slate (`transport`), on which the backend also notes what statements do
//! (`statements`) and what the session has (`session`). A backend that gets a slate that was written on goes on from there
//! (`resumption`), also one that has had other clients before (`sharing`). That may also let a new client in (`login`), or have several
//! at once (`party`), which take `turns`.
//!
//! Sessions share only the state of a backend that is known to be safe (`caches`, `libraries`, `random`, `ties`). docs/operate/connection-pooling.md lists it.
//!
//! Invariant: nothing of PostgreSQL is called while the slate is borrowed, since any call may send a message.

mod board;
mod caches;
mod catalog;
pub mod connected;
mod contexts;
mod libraries;
mod library_names;
mod loan;
mod login;
mod own_transaction;
mod party;
mod placeholders;
mod prepared;
mod random;
mod readmission;
mod reply;
mod resumption;
mod routines;
mod sequences;
mod session;
mod settings;
mod sharing;
mod socket_options;
mod statements;
mod ties;
mod transport;
mod turn_timer;
mod turns;
mod wait_set;
mod watch;

use std::ffi::c_int;
use std::os::unix::net::UnixStream;

pub use board::SharedBoard;
pub use libraries::warn_of_unknown_libraries;
pub use loan::outlives_server;
pub use login::keep_rules;
use pg_session::{Change, Slate, Topic};
use pgrx::{pg_guard, pg_sys};
pub use readmission::reserve_names;
pub use statements::{Utility, before_execution};

use crate::{drain, encryption, last_words};

/// The name under which a session has its client's certificate.
const CERTIFICATE: &[u8] = b"certificate";

/// In the postmaster.
pub fn install() {
    transport::install();
    statements::install();
    session::install();
    caches::install();
    routines::install();
    random::install();
    login::install();
}

/// The client of this `board` is this backend's from now on. The end of the connection to its `endpoint` tells that the backend is gone.
pub fn begin(board: SharedBoard, endpoint: UnixStream, is_superuser: bool) {
    let left = board.left();
    transport::begin(board.socket());
    let mut slate = Slate::take_up(board, left);
    if !left.has_begun() {
        slate.note_volume(loan::volume());
    }
    if let Some((secrets, [receiving, sending])) = encryption::take() {
        slate.encrypt(&secrets, receiving, sending);
        slate.note(Change::Set(Topic::Identity, CERTIFICATE, &encryption::certificate()));
    }
    let shown = slate.suite().filter(|_| left.has_begun()).map(|suite| {
        let certificate = slate.session().get(Topic::Identity, CERTIFICATE);
        (suite, certificate.expect("the first backend has noted it").to_vec())
    });
    loan::begin(slate, left.has_begun());
    if let Some((suite, certificate)) = shown {
        encryption::show(suite, &certificate);
    }
    watch::begin(endpoint);
    drain::leave_holding_to_reads();
    loan::IS_SUPERUSER.get_or_init(|| match left.has_begun() {
        true => readmission::begin(left.identity),
        false => is_superuser,
    });
    // SAFETY: the function lives as long as the library.
    unsafe { pg_sys::before_shmem_exit(Some(before_exit), pg_sys::Datum::null()) };
}

/// A session that ends in order is over, unless only its server's end is the reason.
#[pg_guard]
unsafe extern "C-unwind" fn before_exit(_code: c_int, _argument: pg_sys::Datum) {
    last_words::look();
    if !outlives_server() {
        loan::close();
    }
    loan::leave();
}
