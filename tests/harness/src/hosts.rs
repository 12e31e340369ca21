//! Several hosts on one machine.
//!
//! A [`Host`] is a set of namespaces with its own network, mounts, process IDs and boot ID. The hosts are connected by a bridge in a
//! private network namespace, where the scenario and its clients run too.
//!
//! Invariants:
//! - No packet can leave the private network.
//! - No process and no disk outlives the scenario, even if the test is killed. Only the logs are kept.
//! - A host is disconnected before it is killed, because a dead machine sends no TCP resets.

mod clients;
mod delay_line;
mod faults;
mod host;
mod isolation;
mod lan;
mod ledger;
mod lists;
mod membership;
mod network;
mod roaming;
mod wan;

pub use clients::{Account, Connection, PORT};
pub use host::{DIRECTORY, DISK, Host};
pub use isolation::{isolated, isolated_program, isolated_program_with_logs};
pub use ledger::Ledger;
pub use lists::Lists;
pub use membership::Invitation;
pub use network::Network;
pub(crate) use wan::Link;
