//! A client that the endpoint has lent to this backend, and that outlives it.
//!
//! Everything between the two passes through the client's slate (`transport`), on which the backend also notes what statements do
//! (`statements`) and what the session has (`session`). A backend that gets a slate that was written on goes on from there
//! (`resumption`), also one that has had other clients before (`sharing`).
//!
//! Invariant: nothing of PostgreSQL is called while the slate is borrowed, since any call may send a message.

mod board;
mod contexts;
mod loan;
mod own_transaction;
mod prepared;
mod resumption;
mod sequences;
mod session;
mod settings;
mod sharing;
mod statements;
mod ties;
mod transport;
mod watch;

use std::ffi::c_int;
use std::os::unix::net::UnixStream;

pub use board::SharedBoard;
pub use loan::outlives_server;
use pgrx::{pg_guard, pg_sys};
use slate::Slate;
pub use statements::Utility;

use crate::{drain, last_words};

/// In the postmaster.
pub fn install() {
    transport::install();
    statements::install();
    session::install();
}

/// The client of this `board` is this backend's from now on. The end of the connection to its `endpoint` tells that the backend is gone.
pub fn begin(board: SharedBoard, endpoint: UnixStream, is_superuser: bool) {
    loan::IS_SUPERUSER.get_or_init(|| is_superuser);
    let left = board.left();
    transport::begin(board.socket());
    loan::begin(Slate::take_up(board, left), left.has_begun());
    watch::begin(endpoint);
    drain::leave_holding_to_reads();
    // SAFETY: the function lives as long as the library.
    unsafe { pg_sys::before_shmem_exit(Some(before_exit), pg_sys::Datum::null()) };
}

/// A session that ends in order is over, unless only its server's end is the reason.
#[pg_guard]
unsafe extern "C-unwind" fn before_exit(_code: c_int, _argument: pg_sys::Datum) {
    last_words::look();
    if !outlives_server() {
        loan::with(|loan| loan.slate.end());
    }
    loan::leave();
}
