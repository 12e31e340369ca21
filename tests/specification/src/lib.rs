//! Opening, fencing, membership change and fork of a volume, as a specification that a machine checks.
//!
//! Small state machines follow the opening and the change of a membership in `docs/internals/protocol.md` step by step: segments,
//! recoveries, writers, the volume's descriptor, a network that loses, delays, reorders and repeats. They are abstract on purpose
//! and share no code with what ships: a rule that is wrong in both would hold in both. [`explore`] visits **every** state of
//! a small configuration and asks eight sentences of each; [`InjectedBug`]s break one rule each, and have to be found. What it
//! takes for granted and what it leaves out stands in `docs/internals/specification.md`.
//!
//! Read [`names`], [`descriptor`], [`segment`], [`recovery`], [`writer`], [`membership`], [`forks`] in this order; then [`properties`].
//! The read [`lease`], the [`global`] database and [`early_release`] of locks have separate models.
//!
//! Invariants:
//! - A state is all the memory there is; a step depends on nothing else. No clock, no chance.
//! - Nobody dies: recoveries and writers that were overtaken go on as zombies, for ever.

mod action;
mod bug_scenarios;
mod catalogue;
mod configuration;
pub mod descriptor;
pub mod early_release;
mod explorer;
mod fingerprint;
pub mod global;
mod injected_bug;
pub mod lease;
pub mod membership;
mod model;
pub mod names;
pub mod properties;
pub mod sights;
mod tails;

pub use action::Action;
pub use catalogue::{EVERYDAY, LARGE};
pub use configuration::{Configuration, PLAIN};
pub use explorer::{Exploration, Limits, explore};
pub use injected_bug::InjectedBug;
pub use model::{Model, State, forks, recovery, segment, writer};
