//! Keeps the binlog events of open transactions out of the volume.
//!
//! MariaDB 11.8 spills them into a folder beside the binlog, and commits a large transaction by renaming its file into a binlog file.
//! Storage would get those events twice, and readers could not follow that file. Here they go to temporary files, as in 10.11.
//!
//! Source: log_cache.cc and log.cc (`Binlog_commit_by_rotate`) of MariaDB 11.8.

use std::ffi::c_void;
use std::io;
use std::os::unix::ffi::OsStrExt;

use crate::patches::replace_function;
use crate::series::{self, Series};
use crate::symbols::try_find;

/// `FN_REFLEN`.
const PATH_BYTES: usize = 512;

/// Must run before MariaDB's `main`.
pub(crate) fn install() -> io::Result<()> {
    if series::current() == Series::V10_11 {
        return Ok(());
    }
    let folder = std::env::temp_dir();
    let mut path = [0; PATH_BYTES];
    let room = path[..PATH_BYTES - 1].get_mut(..folder.as_os_str().len());
    (room.ok_or(io::ErrorKind::InvalidFilename)?).copy_from_slice(folder.as_os_str().as_bytes());
    // SAFETY: the process has one thread. The variable is an array of this length, and both functions return `false` for success.
    unsafe {
        try_find::<[u8; PATH_BYTES]>(c"binlog_cache_dir")?.write(path);
        replace_function(c"_Z21init_binlog_cache_dirv", keep_folder as _)?;
        replace_function(
            c"_ZN17binlog_cache_data24init_file_reserved_bytesEv",
            reserve_nothing as _,
        )
    }
}

extern "C" fn keep_folder() -> bool {
    false
}

/// A file without room for a binlog's header is never renamed.
extern "C" fn reserve_nothing(_cache: *mut c_void) -> bool {
    false
}
