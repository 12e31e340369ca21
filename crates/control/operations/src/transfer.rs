//! Physical imports and exports of PostgreSQL data directories.
//!
//! | Module | Purpose |
//! |---|---|
//! | `import` | The steps of an import. |
//! | `source`, `server` | The checks of a directory, and the base backup of a running server. |
//! | `staging` | The private copy that stock PostgreSQL recovers, inspects and changes. |
//! | `inspection` | What the catalogs need of this host, and what they get from Borealis. |
//! | `destination`, `conversion` | The directory of an export, and the removal of Borealis's objects from it. |
//! | `settings`, `findings` | The settings that move with the data, and what the user is told. |
//!
//! Invariant: no server runs on the source of an import, and nothing opens one of its files for writing.

pub(crate) mod conversion;
pub(crate) mod destination;
mod findings;
pub(crate) mod import;
mod inspection;
mod login_rules;
mod server;
mod settings;
mod source;
mod staging;
