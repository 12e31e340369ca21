//! When sessions leave a server that ends.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::server::server;

/// The instance is about to kill the server.
pub static IS_RETIRING: AtomicBool = AtomicBool::new(false);

/// Whether all sessions are to leave at the end of their transactions.
pub fn is_shutting_down() -> bool {
    IS_RETIRING.load(Ordering::Relaxed) || server().is_shutting_down()
}

/// Whether a shutdown has killed this thread's session.
pub fn is_stopping() -> bool {
    is_shutting_down() && server().is_killed()
}
