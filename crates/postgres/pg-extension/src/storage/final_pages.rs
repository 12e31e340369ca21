//! Pages that redo would not give back as they are, although nothing crashed.
//!
//! A sequence's log is ahead of it by up to 32 values, and a page of a free space map is logged only when it is written out, which
//! the last checkpoint of a server must not do. In stock PostgreSQL the files have both after an orderly end. Here the postmaster
//! writes such pages down when everybody else has ended, and the instance process logs them behind that checkpoint.
//!
//! Invariant: the overlay has the latest version of such a page, or none. So what is written while the server shuts down is
//! stored there, or takes what was there away.

use std::ffi::c_int;
use std::fs;
use std::io::{self, BufWriter, Write};

use pg_local_files::LocalFile;
use units::{PAGE_BYTES, PageKey, fork};
use wire_format::final_pages::{FILE, encode};

use crate::binding::pg_guard;
use crate::binding::pg_sys::{self, Datum};
use crate::memory::shared_memory;
use crate::server::errors;
use crate::storage::overlay_partition::Keep;
use crate::storage::page::{self, PageBytes};
use crate::storage::{encrypted_files, overlay};

/// The file while it is written.
const NEXT: &str = "borealis_final_pages.next";

/// Has the postmaster write them down. Children forget what is to be done at the end of the process that forked them.
pub fn install() {
    // SAFETY: the callback lives as long as the library, which is never unloaded.
    unsafe { pg_sys::before_shmem_exit(Some(write), Datum::null()) };
}

/// Stores a page that is written while the server shuts down, if the next writer would not get it as it is.
pub fn keep(key: PageKey, page: &PageBytes, keep: Keep) {
    if is_one(&key, &keep, page) {
        overlay::insist(key, page, keep);
    } else {
        overlay::remove(&key);
    }
}

fn may_be_one(key: &PageKey, keep: &Keep) -> bool {
    match key.fork.fork {
        fork::FREE_SPACE => keep.map,
        fork::MAIN => keep.forever,
        _ => false,
    }
}

fn is_one(key: &PageKey, keep: &Keep, page: &PageBytes) -> bool {
    may_be_one(key, keep) && (key.fork.fork == fork::FREE_SPACE || page::has_logged_values_left(page))
}

/// Runs in the postmaster at its very end. After a crash of any process its exit code is not zero.
#[pg_guard]
unsafe extern "C-unwind" fn write(exit_code: c_int, _argument: Datum) {
    if exit_code == 0
        && shared_memory::exists()
        && let Err(error) = write_file()
    {
        errors::warn(format!(
            "cannot write {FILE}: {error}; sequences will skip up to 32 values"
        ));
    }
}

fn write_file() -> io::Result<()> {
    let mut file = BufWriter::new(encrypted_files::create(NEXT, Some(LocalFile::disposable(FILE)))?);
    let mut page: PageBytes = [0; PAGE_BYTES];
    for (key, keep) in overlay::list(may_be_one) {
        if overlay::read(&key, &mut page) && is_one(&key, &keep, &page) {
            file.write_all(&encode(key, &page))?;
        }
    }
    file.into_inner().map_err(io::IntoInnerError::into_error)?;
    fs::rename(NEXT, FILE)
}
