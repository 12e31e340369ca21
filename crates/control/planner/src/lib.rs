//! Decides where daemons run and which instance is the writer.
//!
//! The agent observes, asks the planner, and carries out the answer. The simulator does the same with the same code.
//!
//! - [`plan`] compares the desired, the assigned and the observed state of a cluster, and says what to start and when to fail over.
//! - [`Failover`] takes one failover from the choice of a reader to the new name in the metadata store.
//! - [`restart`] and [`storage`] admit planned steps, and [`QuorumSurvey`] confirms the quorums that they need.
//! - [`hosts`] places instances on hosts. From their [`reachability`], [`silence`] decides when the writer of a silent host is replaced.
//! - [`progress`] decides the same for a writer that is heard, but does not serve clients.
//! - [`relocation`] moves a serverless writer whose host has too little memory.
//! - [`upgrade`] orders the steps of a rolling upgrade and of its rollback.
//! - [`writers`] keeps every commit of a cluster with several writers.
//! - [`detector`] decides whether a daemon that is still alive has failed.
//!
//! The placement of segments is not decided here: only the holder of a volume's epoch may change it (`volume::placement`).
//!
//! Invariants:
//! - The planner has no clock, socket, file or thread. Time arrives as an argument, and every map is ordered.
//! - A [`Plan`] commits only on the generation that it was derived from.
//! - Unknown is not dead. A daemon that was not observed is left alone, and a silent storage node neither counts towards a quorum
//!   nor is assumed to be outside one.

mod state;

mod change;
mod supervision;

pub mod failover;
pub mod hosts;
pub mod progress;
pub mod reachability;
pub mod relocation;
pub mod restart;
pub mod silence;
pub mod storage;
pub mod upgrade;
pub mod writers;

pub mod detector;
mod refusal;
mod survey;

#[cfg(test)]
mod fixtures;

pub use change::{Change, Plan, Restart, StalePlan};
pub use failover::Failover;
pub use refusal::{Refusal, Unfitness};
pub use state::{Assigned, Daemon, DaemonKind, Desired, Generation, Mode, Observed, ProcessState};
pub use supervision::{follow_named_writer, plan};
pub use survey::QuorumSurvey;
