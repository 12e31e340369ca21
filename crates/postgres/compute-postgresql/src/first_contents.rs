//! What a new volume keeps of a directory that `initdb` made.

use std::io;
use std::path::Path;

use compute::catalog::Catalog;
use compute::database::FirstContents;

use crate::data_files::DataFiles;

/// Reads the data directory of a cluster that was shut down. All its pages belong to group 0.
pub(crate) fn read(data: &Path) -> io::Result<FirstContents> {
    let files = DataFiles::scan(data, &|_| true)?;
    if files.control.has_checksums() {
        return Err(io::Error::other(
            "the volume has no use for data checksums: omit --data-checksums",
        ));
    }
    match files.unknown.first() {
        Some(name) => Err(io::Error::other(format!(
            "{name} is not known as part of a data directory"
        ))),
        None => Ok(files.into_contents(&mut Catalog::default())),
    }
}
