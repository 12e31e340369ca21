//! Restart rules, and the processes they apply to.
//!
//! [`RestartRule`] is pure; [`Process`] is a daemon that may outlive the agent that started it: it is known by its pid *and* the
//! time at which it was started, so that a reused pid is never taken for it. Its pid file counts in its [`Home`] only.
//! [`Listener`] tells whose a port is.

mod home;
mod listener;
mod process;
mod restart;

pub use home::Home;
pub use listener::Listener;
pub use process::{Process, descendants};
pub use restart::{PAUSE_MAX, PAUSE_MIN, RestartRule};
