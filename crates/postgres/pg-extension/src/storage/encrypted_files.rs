//! In an encrypted cluster, encrypts the local files that hold rows. `pg_local_files` says which those are.
//!
//! Each function takes the arguments of the server's system call, and returns its result if the file is encrypted.

use std::ffi::{CStr, c_int, c_void};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::BorrowedFd;
use std::slice::{from_raw_parts, from_raw_parts_mut};
use std::sync::OnceLock;

use file_cipher::{Descriptors, EncryptedFile, OpenFile};
use libc::{iovec, off_t};
use pg_local_files::{LocalFile, LocalKeys, VARIABLE};
use rustix::io::Errno;

use crate::binding::pg_sys;
use crate::server::{errors, log_position};

/// The WAL that is encrypted and written at once. PostgreSQL continues after a short write.
const WAL_WRITE_BYTES_MAX: usize = 128 << 10;

/// Every process inherits them from the postmaster.
static KEYS: OnceLock<LocalKeys> = OnceLock::new();
static FILES: Descriptors = Descriptors::new();

/// Takes the keys out of the postmaster's environment, which the programs that it starts inherit.
pub fn install() {
    let Ok(value) = std::env::var(VARIABLE) else { return };
    let Some(keys) = LocalKeys::decode(&value) else {
        errors::die(format!("{VARIABLE} has no keys"), "");
    };
    KEYS.get_or_init(|| keys);
    // SAFETY: the postmaster has one thread.
    unsafe { std::env::remove_var(VARIABLE) };
}

/// Whether this server encrypts its files.
pub fn is_enabled() -> bool {
    KEYS.get().is_some()
}

/// Opens any file with `call`, which takes the flags.
pub fn open(path: &CStr, flags: c_int, call: impl FnOnce(c_int) -> c_int) -> c_int {
    let Some(LocalFile(id)) = KEYS.get().and_then(|_| LocalFile::at(path.to_str().ok()?)) else {
        return call(flags);
    };
    let (descriptor, appends) = (call(file_cipher::open_flags(flags)), flags & libc::O_APPEND != 0);
    if 0 <= descriptor
        && let Err(errno) = FILES.insert(descriptor, OpenFile { id, appends })
    {
        // SAFETY: nothing else has the descriptor yet.
        unsafe { libc::close(descriptor) };
        return returned(Err(errno)) as c_int;
    }
    descriptor
}

/// Precedes each `close` of the server.
pub fn forget(descriptor: c_int) {
    FILES.remove(descriptor);
}

/// Creates a file for the library itself.
pub fn create(path: &str, id: Option<LocalFile>) -> io::Result<Box<dyn Write>> {
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(true)
        .open(path)?;
    Ok(match KEYS.get().zip(id) {
        Some((keys, id)) => Box::new(keys.open(id, file)),
        None => Box::new(file),
    })
}

/// # Safety
/// As for `pread`.
#[inline]
pub unsafe fn pread(descriptor: c_int, into: *mut c_void, bytes: usize, offset: off_t) -> Option<isize> {
    let (keys, id, _) = find(descriptor)?;
    // SAFETY: the caller lends this many bytes.
    let (into, offset) = (
        unsafe { from_raw_parts_mut(into.cast(), bytes) },
        offset.cast_unsigned(),
    );
    Some(returned(match id.is_wal() {
        true => rustix::io::pread(borrowed(descriptor), &mut *into, offset)
            .inspect(|count| keys.apply_to_wal(id, offset, &mut into[..*count])),
        false => keys.open(id, borrowed(descriptor)).pread(into, offset),
    }))
}

/// # Safety
/// As for `pwrite`.
#[inline]
pub unsafe fn pwrite(descriptor: c_int, from: *const c_void, bytes: usize, offset: off_t) -> Option<isize> {
    let ((keys, id, _), offset) = (find(descriptor)?, offset.cast_unsigned());
    // SAFETY: the caller lends this many bytes. Only those of the WAL can change meanwhile.
    Some(returned(unsafe {
        match id.is_wal() {
            true => write_wal((keys, id), descriptor, (from.cast(), bytes), offset),
            false => keys
                .open(id, borrowed(descriptor))
                .pwrite(from_raw_parts(from.cast(), bytes), offset),
        }
    }))
}

/// PostgreSQL writes whole pages, with zeros where later records will be. Those are left out, because two versions of the same bytes
/// in counter mode would reveal the second one.
///
/// # Safety
/// `from` has this many bytes.
unsafe fn write_wal(
    (keys, id): (&LocalKeys, LocalFile),
    descriptor: c_int,
    (from, bytes): (*const u8, usize),
    offset: u64,
) -> Result<usize, Errno> {
    // SAFETY: a plain variable, set before the first fork, and a flag in shared memory.
    let (file_bytes, is_reader) = unsafe { (pg_sys::wal_segment_size as u64, pg_sys::RecoveryInProgress()) };
    let start = id.wal_start(file_bytes) + offset;
    let used_bytes = match is_reader {
        true => bytes,
        false => bytes.min(log_position::inserted().raw().saturating_sub(start) as usize),
    };
    let count = used_bytes.min(WAL_WRITE_BYTES_MAX);
    let mut ciphertext = Vec::with_capacity(count);
    // SAFETY: both have room for the bytes. Backends may be inserting records into the last page, whose bytes are not relied on.
    unsafe {
        from.copy_to_nonoverlapping(ciphertext.as_mut_ptr(), count);
        ciphertext.set_len(count);
    }
    keys.apply_to_wal(id, offset, &mut ciphertext);
    let written = rustix::io::pwrite(borrowed(descriptor), &ciphertext, offset)?;
    Ok(if written == used_bytes { bytes } else { written })
}

/// Makes a vectored call with [`pread`] or [`pwrite`].
///
/// # Safety
/// As for `preadv`.
pub unsafe fn vectored(
    descriptor: c_int,
    (vector, count): (*const iovec, c_int),
    offset: off_t,
    call: impl Fn(&iovec, off_t) -> Option<isize>,
) -> Option<isize> {
    FILES.get(descriptor)?;
    let mut total = 0;
    // SAFETY: the caller lends this many elements.
    for part in unsafe { from_raw_parts(vector, count as usize) } {
        match call(part, offset + total as off_t)? {
            ..0 if total == 0 => return Some(-1),
            done if done < part.iov_len.cast_signed() => return Some(total + done.max(0)),
            done => total += done,
        }
    }
    Some(total)
}

/// # Safety
/// As for `read`.
#[inline]
pub unsafe fn read(descriptor: c_int, into: *mut c_void, bytes: usize) -> Option<isize> {
    let (file, _) = other_than_wal(descriptor)?;
    // SAFETY: the caller lends this many bytes.
    Some(returned(file.read(unsafe { from_raw_parts_mut(into.cast(), bytes) })))
}

/// # Safety
/// As for `write`.
#[inline]
pub unsafe fn write(descriptor: c_int, from: *const c_void, bytes: usize) -> Option<isize> {
    let (file, appends) = other_than_wal(descriptor)?;
    // SAFETY: the caller lends this many bytes.
    Some(returned(
        file.write(unsafe { from_raw_parts(from.cast(), bytes) }, appends),
    ))
}

pub fn ftruncate(descriptor: c_int, length: off_t) -> Option<c_int> {
    let (file, _) = other_than_wal(descriptor)?;
    Some(returned(file.ftruncate(length.cast_unsigned()).map(|()| 0)) as c_int)
}

/// PostgreSQL reads the WAL without an offset only to copy a file to the same LSNs, so it may as well copy the ciphertext.
#[inline]
fn other_than_wal<'a>(descriptor: c_int) -> Option<(EncryptedFile<BorrowedFd<'a>>, bool)> {
    let (keys, id, appends) = find(descriptor).filter(|(_, id, _)| !id.is_wal())?;
    Some((keys.open(id, borrowed(descriptor)), appends))
}

#[inline]
fn find(descriptor: c_int) -> Option<(&'static LocalKeys, LocalFile, bool)> {
    let (keys, file) = (KEYS.get()?, FILES.get(descriptor)?);
    Some((keys, LocalFile(file.id), file.appends))
}

fn borrowed<'a>(descriptor: c_int) -> BorrowedFd<'a> {
    // SAFETY: the descriptor is in `FILES`, so it is open, and the server keeps it open during its call.
    unsafe { BorrowedFd::borrow_raw(descriptor) }
}

fn returned(result: Result<usize, Errno>) -> isize {
    result.map(usize::cast_signed).unwrap_or_else(|errno| {
        // SAFETY: a variable of this thread.
        unsafe { *libc::__errno_location() = errno.raw_os_error() };
        -1
    })
}
