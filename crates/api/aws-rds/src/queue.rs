//! Carries out the tasks that the actions have queued.

pub(crate) mod progress;
pub(crate) mod steps;
pub(crate) mod worker;
