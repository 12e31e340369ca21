//! Pauses an idle cluster, and resumes it (`docs/internals/decisions/0017-a-pause-stays-in-its-epoch.md`).
//!
//! The writer's instance process decides for the whole cluster. It inspects all servers, has them hold new work, and stops them only
//! if all are still idle under that hold.
//!
//! Invariants:
//! - A pause aborts no transaction and closes no session.
//! - Every hold, and the pause of a reader, ends with a connection or a file lock. None outlives the process that asked for it.

mod coordinator;
mod local;
pub mod protocol;
mod reader;
mod schedule;
mod state;

pub(crate) use coordinator::{Holds, until_idle};
pub(crate) use reader::until_ordered;
pub(crate) use state::Pausing;
