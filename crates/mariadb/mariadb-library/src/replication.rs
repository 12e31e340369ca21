//! Keeps readers equal to the writer, whatever privileges an account has.
//!
//! On the writer, every change reaches the binlog as rows or is reported to the instance. On a reader, only the replication thread
//! changes data, and no statement changes replication. One of several writers refuses what Galera would not replicate.
//!
//! Invariant: in a cluster with one instance none of these hooks is installed.
//!
//! Source: sql_parse.cc (`mysql_execute_command`), handler.cc (`ha_external_lock`) of MariaDB 10.11.

mod reader;
mod server;
mod several_writers;
mod tables;
mod variables;
mod writer;

use mariadb_messages::Role;

use crate::calls;

/// Must run before MariaDB's `main`.
pub(crate) fn install(role: Role) {
    let installed = match role {
        Role::Writer => return,
        Role::WriterWithReaders => writer::install(),
        Role::OneOfSeveralWriters => several_writers::install(),
        Role::Reader => reader::install(),
    };
    if let Err(error) = installed {
        calls::end(format_args!(
            "this MariaDB cannot have readers or several writers: {error}"
        ));
    }
}
