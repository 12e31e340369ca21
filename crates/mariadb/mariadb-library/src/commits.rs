//! Decides when a commit becomes visible, and holds everything that depends on it until it is durable.
//!
//! A transaction is prepared before it is committed, also without a binlog (`innodb`). So it keeps its locks, and stays invisible, during
//! the one sync that decides it: that of the binlog, or without one that of the prepare (`syncs`). If another transaction waits for those
//! locks, the sync returns early. Every session therefore notes the tables that it uses (`tracking`), and holds its output until their early
//! commits are durable (`dependencies`). `docs/internals/early-lock-release.md` has the design.
//!
//! Invariants:
//! - A commit returns only when it is durable.
//! - Readers and Galera's writers commit like a stock server.

mod dependencies;
mod foreign_keys;
mod handlerton;
mod innodb;
mod obstacles;
mod settings;
mod syncs;
mod tracking;
mod xid;

pub(crate) use dependencies::{before_output, suspend as suspend_early_release};
use innodb_messages::Role;
pub(crate) use settings::define_variables;
pub(crate) use syncs::{sync_log, sync_plain_file};

use crate::calls;

/// Must run before MariaDB's `main`.
pub(crate) fn install(role: Role) {
    define_variables();
    let is_only_writer = matches!(role, Role::Writer | Role::WriterWithReaders);
    let mut installed = innodb::install(is_only_writer);
    if is_only_writer {
        installed = installed.and_then(|()| tracking::install(role));
    }
    if let Err(error) = installed {
        calls::end(format_args!("the commits of this MariaDB cannot be followed: {error}"));
    }
}

/// How many commits were released early, and how often sessions have waited for them.
pub(crate) fn early_counts() -> [u64; 2] {
    [syncs::released_count(), dependencies::waits_count()]
}
