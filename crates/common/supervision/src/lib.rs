//! Restart rules, and the processes they apply to.
//!
//! [`RestartRule`] is pure; [`Process`] is a daemon that may outlive the agent that started it: it is known by its pid *and* the
//! time at which it was started, so that a reused pid is never taken for it. Its pid file counts in its [`Home`] only.
//! [`Listener`] tells whose a port is.

mod cpu;
mod home;
mod leftovers;
mod listener;
mod process;
mod restart;
mod scheduling;

pub use cpu::is_every_processor_taken;
pub use home::Home;
pub use leftovers::{kill_until_gone, working_for, working_in};
pub use listener::Listener;
pub use process::{Process, descendants};
pub use restart::{PAUSE_MAX, PAUSE_MIN, RestartRule};

/// A daemon's work, to its end. Behind the box its own crate compiles it once; without, the program and its tests each would, at
/// every commit.
pub type Daemon<Error> = std::pin::Pin<Box<dyn Future<Output = Result<(), Error>>>>;

/// The environment that sets up a daemon's memory allocator, glibc's. A daemon's memory has a limit, and each arena keeps what it
/// once had: so there are few, and pieces of megabytes go back to the system as soon as they are free.
pub const ALLOCATOR: [(&str, &str); 3] = [
    ("MALLOC_ARENA_MAX", "2"),
    ("MALLOC_MMAP_THRESHOLD_", "2097152"),
    // With the one above set, glibc no longer adapts this one, and every run of pages would take fresh memory.
    ("MALLOC_TRIM_THRESHOLD_", "4194304"),
];
