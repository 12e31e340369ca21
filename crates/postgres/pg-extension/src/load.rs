//! Performance Insights: backends count the work of their statements, and a background worker samples the sessions.

pub mod accounting;
mod sessions;
mod statistics;
pub mod worker;
