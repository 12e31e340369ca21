//! In an encrypted cluster, encrypts what the server writes to the local disk: the plain files of the data directory, and temporary files.
//!
//! The functions with the names of those of the C library have their contracts, and pass the calls for other files on.

use std::collections::BTreeSet;
use std::ffi::{OsString, c_char, c_int, c_void};
use std::fs::{self, File};
use std::io::{self, Seek};
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::slice::{from_raw_parts, from_raw_parts_mut};
use std::sync::OnceLock;

use file_cipher::{Descriptors, EncryptedFile, FileKey, OpenFile};
use innodb_messages::maintenance::POSITION_FILE;
use innodb_messages::{Setup, TEMPORARY};
use rustix::fs::{FileType, MemfdFlags, fstat, memfd_create};
use rustix::io::{Errno, Result};

use crate::calls::{self, checked, errno_of, told};

/// How the names of temporary tables and of a replica's `LOAD DATA` files begin, which a setting can put into any folder.
const TEMPORARY_PREFIXES: [&[u8]; 2] = [b"#sql", b"SQL_LOAD"];

struct State {
    key: FileKey,
    /// The instance's folder for temporary files, as the kernel names it and as the server is told.
    temporary: [PathBuf; 2],
    /// The files in that folder which the instance process writes or reads.
    shared: BTreeSet<OsString>,
}

static STATE: OnceLock<State> = OnceLock::new();
static FILES: Descriptors = Descriptors::new();

/// Takes the key out of the environment, if there is one. `folder` is the instance's.
///
/// # Safety
/// The process must have only one thread.
pub(crate) unsafe fn install(folder: &Path) -> io::Result<()> {
    let Ok(key) = std::env::var(Setup::KEY_VARIABLE) else {
        return Ok(());
    };
    // SAFETY: no other thread reads the environment.
    unsafe { std::env::remove_var(Setup::KEY_VARIABLE) };
    let temporary = folder.join(TEMPORARY);
    let names = fs::read_dir(&temporary)?.map(|entry| Ok(entry?.file_name()));
    let mut shared = names.collect::<io::Result<BTreeSet<_>>>()?;
    shared.extend(Path::new(POSITION_FILE).file_name().map(ToOwned::to_owned));
    let state = State {
        key: FileKey::decode(&key).ok_or(io::ErrorKind::InvalidInput)?,
        temporary: [temporary.canonicalize()?, temporary],
        shared,
    };
    STATE.get_or_init(|| state);
    Ok(())
}

/// Whether this server encrypts its files.
pub fn is_enabled() -> bool {
    STATE.get().is_some()
}

/// Whether an absolute path outside the data directory is that of a temporary file.
pub fn is_temporary(path: &Path) -> bool {
    let Some(state) = STATE.get() else { return false };
    let name = path.file_name().unwrap_or_default().as_bytes();
    let below = state.temporary.iter().find_map(|folder| path.strip_prefix(folder).ok());
    below.is_some_and(|below| !state.shared.contains(below.as_os_str()))
        || TEMPORARY_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// Opens a file that is encrypted if the cluster is. `call` takes the flags.
pub fn open(flags: c_int, call: impl FnOnce(c_int) -> Result<c_int>) -> Result<c_int> {
    match is_enabled() {
        true => note(call(file_cipher::open_flags(flags))?, flags & libc::O_APPEND != 0),
        false => call(flags),
    }
}

/// The inode number identifies the file, also after a rename and in the instance process.
fn note(handle: c_int, appends: bool) -> Result<c_int> {
    let noted = fstat(borrowed(handle)).and_then(|status| match FileType::from_raw_mode(status.st_mode) {
        FileType::RegularFile => FILES.insert(
            handle,
            OpenFile {
                id: status.st_ino,
                appends,
            },
        ),
        _ => Ok(()),
    });
    if noted.is_err() {
        // SAFETY: nothing else has the descriptor yet.
        let _ = unsafe { calls::close(handle) };
    }
    noted.map(|()| handle)
}

/// Precedes the closing of any descriptor.
pub(crate) fn forget(handle: c_int) {
    FILES.remove(handle);
}

/// Whether a descriptor is that of an encrypted file.
pub(crate) fn is_encrypted(handle: c_int) -> bool {
    find(handle).is_some()
}

/// Points the descriptor of an encrypted file to a decrypted copy in memory, because a stream's system calls bypass the library. The
/// servers use streams only for small files, and those that they write are temporary.
pub(crate) fn move_into_memory(handle: c_int) -> Result<()> {
    let Some((mut file, _)) = find(handle) else {
        return Ok(());
    };
    let mut copy = File::from(memfd_create("decrypted", MemfdFlags::CLOEXEC)?);
    io::copy(&mut file, &mut copy)
        .and_then(|_| copy.rewind())
        .map_err(|error| errno_of(&error))?;
    forget(handle);
    // SAFETY: both descriptors are open, and the caller owns the second one.
    checked(unsafe { libc::dup3(copy.as_raw_fd(), handle, libc::O_CLOEXEC) }).map(drop)
}

/// Gives an encrypted file this length, or returns `None` for another file.
pub fn set_length(handle: c_int, length: i64) -> Option<Result<()>> {
    let (file, _) = find(handle)?;
    Some(offset_of(length).and_then(|length| file.ftruncate(length)))
}

/// # Safety
/// As for the function of the C library.
pub unsafe fn pread64(handle: c_int, into: *mut c_void, count: usize, offset: i64) -> isize {
    // SAFETY: the caller lends this many bytes.
    unsafe {
        match find(handle).filter(|_| count != 0) {
            Some((file, _)) => {
                returned(offset_of(offset).and_then(|at| file.pread(from_raw_parts_mut(into.cast(), count), at)))
            }
            None => calls::pread64(handle, into, count, offset),
        }
    }
}

/// # Safety
/// As for the function of the C library.
pub unsafe fn pwrite64(handle: c_int, bytes: *const c_void, count: usize, offset: i64) -> isize {
    // SAFETY: the caller lends this many bytes.
    unsafe {
        match find(handle).filter(|_| count != 0) {
            Some((file, _)) => {
                returned(offset_of(offset).and_then(|at| file.pwrite(from_raw_parts(bytes.cast(), count), at)))
            }
            None => calls::pwrite64(handle, bytes, count, offset),
        }
    }
}

/// # Safety
/// As for the function of the C library.
pub unsafe fn write(handle: c_int, bytes: *const c_void, count: usize) -> isize {
    // SAFETY: the caller lends this many bytes.
    unsafe {
        match find(handle).filter(|_| count != 0) {
            Some((file, appends)) => returned(file.write(from_raw_parts(bytes.cast(), count), appends)),
            None => calls::write(handle, bytes, count),
        }
    }
}

/// # Safety
/// As for the function of the C library.
pub unsafe fn ftruncate64(handle: c_int, length: i64) -> c_int {
    match set_length(handle, length) {
        Some(result) => told(result.map(|()| 0), -1),
        // SAFETY: the arguments are the caller's.
        None => unsafe { calls::ftruncate64(handle, length) },
    }
}

/// # Safety
/// As for the function of the C library.
pub unsafe fn fallocate64(handle: c_int, mode: c_int, offset: i64, length: i64) -> c_int {
    let end = offset.saturating_add(length);
    // Only whole blocks read as zeros after the call. The servers allocate whole pages.
    let is_aligned = |size: i64| [offset, end, size].iter().all(|position| position % 512 == 0);
    if is_encrypted(handle) && !fstat(borrowed(handle)).is_ok_and(|status| is_aligned(status.st_size)) {
        return told(Err(Errno::OPNOTSUPP), -1);
    }
    // SAFETY: the arguments are the caller's.
    unsafe { calls::fallocate64(handle, mode, offset, length) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn read(handle: c_int, into: *mut c_void, count: usize) -> isize {
    // SAFETY: the caller lends this many bytes.
    unsafe {
        match find(handle).filter(|_| count != 0) {
            Some((file, _)) => returned(file.read(from_raw_parts_mut(into.cast(), count))),
            None => calls::read(handle, into, count),
        }
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn __read_chk(handle: c_int, into: *mut c_void, count: usize, room: usize) -> isize {
    // SAFETY: the arguments are the caller's.
    unsafe { read(handle, into, count.min(room)) }
}

/// MySQL duplicates the descriptor of each sort file.
#[unsafe(no_mangle)]
unsafe extern "C" fn dup(handle: c_int) -> c_int {
    // SAFETY: the argument is the caller's.
    let copy = checked(unsafe { calls::dup(handle) });
    match find(handle) {
        Some((_, appends)) => told(copy.and_then(|copy| note(copy, appends)), -1),
        None => told(copy, -1),
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkostemp64(template: *mut c_char, flags: c_int) -> c_int {
    // SAFETY: the arguments are the caller's.
    told(
        open(flags, |flags| checked(unsafe { calls::mkostemp64(template, flags) })),
        -1,
    )
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkstemp64(template: *mut c_char) -> c_int {
    // SAFETY: the argument is the caller's.
    unsafe { mkostemp64(template, 0) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn mkstemp(template: *mut c_char) -> c_int {
    // SAFETY: the argument is the caller's.
    unsafe { mkostemp64(template, 0) }
}

/// The file, and whether it was opened with `O_APPEND`.
fn find<'a>(handle: c_int) -> Option<(EncryptedFile<BorrowedFd<'a>>, bool)> {
    let (state, OpenFile { id, appends }) = (STATE.get()?, FILES.get(handle)?);
    let (file, key) = (borrowed(handle), state.key.clone());
    Some((EncryptedFile { file, key, id }, appends))
}

fn borrowed<'a>(handle: c_int) -> BorrowedFd<'a> {
    // SAFETY: only open descriptors come here, and the caller of the replaced function keeps them open.
    unsafe { BorrowedFd::borrow_raw(handle) }
}

fn offset_of(offset: i64) -> Result<u64> {
    u64::try_from(offset).map_err(|_| Errno::INVAL)
}

fn returned(count: Result<usize>) -> isize {
    told(count.map(usize::cast_signed), -1)
}
