//! Shortens the start after a crash, in which InnoDB validates the first page of every tablespace.

use std::cell::Cell;
use std::ffi::{c_int, c_void};
use std::io;

use innodb_library::patches::{Stock, replace_function};

/// MySQL itself takes a thread for every 8,000 files, which suits a local disk.
const FILES_PER_THREAD: usize = 64;
const THREADS_MAX: usize = 16;

static READ_FIRST_PAGE: Stock<unsafe extern "C" fn(*mut c_void) -> c_int> = Stock::new();

thread_local! {
    static NEEDS_ONE_PAGE: Cell<bool> = const { Cell::new(false) };
}

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        replace_function(c"_Z20fil_get_scan_threadsm", threads_count as *const ())?;
        READ_FIRST_PAGE.wrap(c"_ZN8Datafile15read_first_pageEv", read_first_page)
    }
}

/// Whether this thread reads as much as the largest page size, although it uses only the first page.
pub(crate) fn needs_one_page() -> bool {
    NEEDS_ONE_PAGE.get()
}

extern "C" fn threads_count(files_count: usize) -> usize {
    (files_count / FILES_PER_THREAD).min(THREADS_MAX)
}

unsafe extern "C" fn read_first_page(file: *mut c_void) -> c_int {
    NEEDS_ONE_PAGE.set(true);
    // SAFETY: the argument is MySQL's.
    let error = unsafe { READ_FIRST_PAGE.get()(file) };
    NEEDS_ONE_PAGE.set(false);
    error
}
