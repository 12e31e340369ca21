//! The process's addresses: the server's constant tables are writable for a moment, and shared memory is mapped.

use std::ffi::{c_int, c_void};
use std::fs::File;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::{io, ptr};

use crate::server::errors;

/// The size of a memory page on x86-64, the only architecture that the library supports.
const SMALL_PAGE_BYTES: usize = 4 << 10;
/// On x86-64.
pub const HUGE_PAGE_BYTES: usize = 2 << 20;

/// The tables lie in memory that the loader made read-only after relocation. Before any child exists.
pub fn make_writable(table: *mut c_void, bytes: usize, writable: bool) {
    let start = table as usize & !(SMALL_PAGE_BYTES - 1);
    let bytes = (table as usize + bytes).next_multiple_of(SMALL_PAGE_BYTES) - start;
    let access: c_int = libc::PROT_READ | if writable { libc::PROT_WRITE } else { 0 };
    // SAFETY: whole pages of the server's own data, which stay mapped and readable.
    if unsafe { libc::mprotect(start as *mut c_void, bytes, access) } != 0 {
        errors::die(
            format!("cannot change a table of the server: {}", io::Error::last_os_error()),
            "",
        );
    }
}

/// Maps shared memory of a file, or of none, where a huge page can begin. Linux maps neighbours in the page cache together then, too.
pub fn map_shared(bytes: usize, flags: c_int, file: c_int) -> io::Result<*mut u8> {
    let checked = |start: *mut c_void| match start {
        libc::MAP_FAILED => Err(io::Error::last_os_error()),
        _ => Ok(start),
    };
    let reserving = libc::MAP_PRIVATE | libc::MAP_NORESERVE | libc::MAP_ANONYMOUS;
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: addresses that the kernel chooses, and then a mapping in the place of most of them.
    unsafe {
        let room = checked(libc::mmap(
            ptr::null_mut(),
            bytes + HUGE_PAGE_BYTES,
            libc::PROT_NONE,
            reserving,
            -1,
            0,
        ))?;
        let place = room.map_addr(|address| address.next_multiple_of(HUGE_PAGE_BYTES));
        Ok(checked(libc::mmap(place, bytes, access, flags | libc::MAP_FIXED, file, 0))?.cast())
    }
}

/// Maps the file that a variable of the environment names, if the instance process has set it. Ends the process on failure.
///
/// # Safety
/// As for [`map_read_only`].
pub unsafe fn map_named<T>(variable: &str) -> Option<&'static T> {
    let path = std::env::var_os(variable)?;
    let file = File::options().read(true).write(true).open(&path);
    let start = file
        .and_then(|file| map_shared(size_of::<T>(), libc::MAP_SHARED, file.as_raw_fd()))
        .unwrap_or_else(|error| errors::die(format!("cannot map {variable}={}: {error}", path.display()), ""));
    // SAFETY: the mapping is new, page-aligned and never removed.
    Some(unsafe { &*start.cast() })
}

/// Maps the start of a file that the instance process writes.
///
/// # Safety
/// The file must never be shorter than a `T`, which must consist of atomics for which any bytes are valid.
pub unsafe fn map_read_only<T>(file: &File) -> io::Result<&'static T> {
    let (bytes, file) = (size_of::<T>(), file.as_raw_fd());
    // SAFETY: the mapping is new, page-aligned and never removed.
    unsafe {
        match libc::mmap(ptr::null_mut(), bytes, libc::PROT_READ, libc::MAP_SHARED, file, 0) {
            libc::MAP_FAILED => Err(io::Error::last_os_error()),
            mapped => Ok(&*mapped.cast()),
        }
    }
}

/// Returns the whole memory pages within these addresses to the kernel. They read as zeros afterwards, unless it refuses.
///
/// # Safety
/// The addresses must be shared memory whose contents no process needs.
pub unsafe fn release(addresses: Range<usize>) -> bool {
    let pages = addresses.start.next_multiple_of(SMALL_PAGE_BYTES)..addresses.end & !(SMALL_PAGE_BYTES - 1);
    // SAFETY: see above.
    unsafe { libc::madvise(pages.start as *mut c_void, pages.len(), libc::MADV_REMOVE) == 0 }
}
