//! What an operator asks of a running MySQL. Everything here blocks.

pub mod account;
pub(crate) mod activity;
pub mod live_settings;
pub(crate) mod procedures;
pub mod rotation;
pub(crate) mod upkeep;
