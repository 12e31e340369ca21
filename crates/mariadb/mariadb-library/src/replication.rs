//! Keeps readers and further writers equal to the server that runs a statement, whatever privileges an account has.
//!
//! A change for which [`innodb_library::replication`] restarts the other servers is `unrepeatable`.
//!
//! Invariant: a cluster with one instance has only the hooks of `read_only`.
//!
//! Source: sql_parse.cc (`mysql_execute_command`), handler.cc (`ha_external_lock`) of MariaDB 10.11.

mod definitions;
mod generated_columns;
pub(crate) mod growth;
mod positions;
mod read_only;
mod reader;
mod server;
mod several_writers;
mod unrepeatable;
mod variables;
mod writer;

use std::io;

use innodb_library::replication::comparison;
use innodb_messages::Role;
pub(crate) use several_writers::{departure_reason, lead};

use crate::{calls, threads};

/// Must run before MariaDB's `main`.
pub(crate) fn install(role: Role) {
    let installed = match role {
        Role::Writer | Role::Upgrader => server::wrap(read_only::execute, read_only::lock),
        Role::WriterWithReaders => writer::install(),
        Role::OneOfSeveralWriters => several_writers::install().and_then(|()| generated_columns::install()),
        Role::Reader => reader::install()
            .and_then(|()| positions::install())
            .and_then(|()| generated_columns::install()),
    };
    if let Err(error) = installed {
        let problem = format!("this MariaDB cannot have readers or several writers: {error}");
        match role {
            Role::Writer | Role::Upgrader => calls::complain(problem),
            _ => calls::end(problem),
        }
    }
}

/// Starts the comparison on a server that may lead it.
pub(crate) fn begin(role: Role) -> io::Result<()> {
    let send = match role {
        Role::Writer | Role::Upgrader | Role::Reader => return Ok(()),
        Role::WriterWithReaders => innodb_library::replication::writer::send,
        Role::OneOfSeveralWriters => several_writers::send,
    };
    threads::without_signals(move || comparison::lead(send)).map(drop)
}
