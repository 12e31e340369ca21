//! The instance's part in a global database (`docs/internals/global-database.md`).

pub(crate) mod source;
mod stream;
mod transfer;
