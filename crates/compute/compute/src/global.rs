//! The instance's part in a global database (`docs/internals/global-database.md`).

mod duty;
mod reader_start;
mod receiver;
mod source;
mod stream;
pub(crate) mod switchover;
mod transfer;
