//! MySQL's part of [`innodb_library::replication`].

pub(crate) mod reader;
pub(crate) mod writer;

use std::io;

use innodb_messages::{Role, Setup};

/// Must run before MySQL's `main`.
pub(crate) fn install(setup: &Setup) -> io::Result<()> {
    match setup.role {
        Role::Reader => reader::install(&setup.folder),
        Role::WriterWithReaders => writer::install(),
        _ => Ok(()),
    }
}
