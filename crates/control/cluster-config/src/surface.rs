//! The control surface: what the commands and the agent say to each other, and what `status --json` says to scripts.

pub mod backup;
pub mod daemon;
pub mod order;
pub mod status;
pub mod storage;

pub use control_api::word;
