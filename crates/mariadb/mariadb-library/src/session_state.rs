//! MariaDB's part of [`innodb_library::sessions`]: what a session has, and when that changes.

mod hooks;
mod offsets;
mod state;

pub(crate) use hooks::install;
pub(crate) use state::{Current, are_supported};
