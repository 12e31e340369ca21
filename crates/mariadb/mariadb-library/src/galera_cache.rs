//! In an encrypted cluster, keeps Galera's write sets off the disk.
//!
//! Galera maps its cache and each large write set from a file, which it never reads in another way. Here they get anonymous memory.
//!
//! Source: gu_mmap.cpp of Galera 4.

use std::ffi::{c_int, c_void};

use innodb_library::encrypted_files;
use innodb_messages::Role;

use crate::setup;

/// A memory allocator may call it before the library is initialized, so it makes the system call itself.
#[unsafe(no_mangle)]
unsafe extern "C" fn mmap(
    at: *mut c_void,
    length: usize,
    rights: c_int,
    flags: c_int,
    handle: c_int,
    offset: i64,
) -> *mut c_void {
    let is_write_set = flags & libc::MAP_ANONYMOUS == 0
        && setup::role() == Some(Role::OneOfSeveralWriters)
        && std::fs::read_link(format!("/proc/self/fd/{handle}")).is_ok_and(|path| encrypted_files::is_temporary(&path));
    let (flags, handle, offset) = match is_write_set {
        true => (flags | libc::MAP_ANONYMOUS, -1, 0),
        false => (flags, handle, offset),
    };
    let [rights, flags, handle] = [rights, flags, handle].map(i64::from);
    // SAFETY: the arguments are the caller's, or ask for zeroed memory of the same size.
    unsafe { libc::syscall(libc::SYS_mmap, at, length, rights, flags, handle, offset) as *mut c_void }
}
