//! What both servers do to keep readers and further writers equal to the server that runs a statement.
//!
//! Other servers apply a change only if that is known to give the same rows. Otherwise they stop before it, and restart on its origin's
//! volume. The [`comparison`] finds what these rules miss.

pub mod commit_pause;
pub mod comparison;
pub mod definitions;
pub mod settings;
pub mod writer;

/// A name as SQL, in any `sql_mode`.
pub fn identifier(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
