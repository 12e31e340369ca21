//! Whether the postmaster is alive, without a system call.
//!
//! The postmaster owns a robust futex in shared memory. When a process exits, the kernel marks its robust futexes before it closes its
//! files. So the mark precedes the end of the pipe by which PostgreSQL's processes learn of the postmaster's death.
//!
//! Source: `do_exit` (kernel/exit.c) and robust-futex-ABI.rst of Linux; pmsignal.c (`PostmasterIsAliveInternal`) of PostgreSQL 15.

use std::ffi::{c_int, c_void};
use std::mem::offset_of;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};
use std::{io, ptr};

unsafe extern "C" {
    /// Children read the first one (`POSTMASTER_FD_WATCH`).
    #[link_name = "postmaster_alive_fds"]
    static PIPE: [c_int; 2];
}

/// The kernel's `robust_list_head`, followed by the only entry of the circular list. A robust mutex of the C library would have the
/// head in private memory, which the OOM killer may take away before the kernel has read it.
#[repr(C)]
struct RobustList {
    first: *mut c_void,
    futex_offset: usize,
    pending: *mut c_void,
    entry: *mut c_void,
    futex: AtomicU32,
}

static FUTEX: OnceLock<&AtomicU32> = OnceLock::new();

/// Runs in the postmaster, which holds no robust mutex. Each child gets the C library's list back from `fork`.
/// After an error, [`is_alive`] reads the pipe.
pub fn install() -> io::Result<()> {
    own_futex().map(|futex| _ = FUTEX.get_or_init(|| futex))
}

fn own_futex() -> io::Result<&'static AtomicU32> {
    let (access, flags) = (
        libc::PROT_READ | libc::PROT_WRITE,
        libc::MAP_SHARED | libc::MAP_ANONYMOUS,
    );
    // SAFETY: the mapping is new, page-aligned and never removed.
    unsafe {
        let list = match libc::mmap(ptr::null_mut(), size_of::<RobustList>(), access, flags, -1, 0) {
            libc::MAP_FAILED => return Err(io::Error::last_os_error()),
            mapped => mapped.cast::<RobustList>(),
        };
        list.write(RobustList {
            first: (&raw mut (*list).entry).cast(),
            futex_offset: offset_of!(RobustList, futex) - offset_of!(RobustList, entry),
            pending: ptr::null_mut(),
            entry: list.cast(),
            futex: AtomicU32::new(libc::gettid().cast_unsigned()),
        });
        match libc::syscall(libc::SYS_set_robust_list, list, offset_of!(RobustList, entry)) {
            0 => Ok(&(*list).futex),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// If this is `true`, no process had seen the postmaster's death before the call. It is safe in a signal handler.
#[inline]
pub fn is_alive() -> bool {
    FUTEX.get().map_or_else(is_pipe_open, |futex| {
        futex.load(Ordering::SeqCst) & libc::FUTEX_OWNER_DIED == 0
    })
}

#[cold]
fn is_pipe_open() -> bool {
    // SAFETY: a read of one byte from a pipe that is open, does not block and never holds any; `errno` is put back.
    unsafe {
        let errno = libc::__errno_location();
        let (saved, mut byte) = (*errno, 0_u8);
        libc::read(PIPE[0], (&raw mut byte).cast(), 1) == -1
            && matches!(errno.replace(saved), libc::EAGAIN | libc::EINTR)
    }
}
