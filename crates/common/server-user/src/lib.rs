//! The operating system user of a database server, which is not the user of the daemons. See
//! `docs/internals/decisions/0015-servers-run-as-their-own-users.md`.
//!
//! | Module | Purpose |
//! |---|---|
//! | `ids` | The user ID of each cluster. |
//! | `namespace` | The user namespace in which the daemons may act as those users. |
//! | `current` | Programs and file operations with the server's rights. |
//! | `acl`, `ownership` | The files that a server may read, and those that it owns. |
//! | `requests`, `library` | What the library inside a server asks of its instance process. |
//!
//! Invariants:
//! - No daemon has a capability over root, or over any user but the daemons' and the servers'.
//! - A daemon follows a path that a server controls only with that server's rights, or checks what it has opened.
//! - In a process whose server is not isolated, the functions of `current` leave users and permissions alone.

pub mod acl;
mod current;
mod ids;
pub mod library;
pub mod namespace;
pub mod ownership;
pub mod requests;

pub use current::{
    InheritedFile, Isolation, allow, command, command_with_preload, hand_over, impersonate, isolation, set_isolation,
    share_settings, user, verify_peer,
};
pub use ids::{CLUSTERS_PER_DIRECTORY, GROUP_ID, ServerUser};
