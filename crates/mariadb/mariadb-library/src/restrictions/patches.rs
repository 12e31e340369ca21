//! Replaces functions of the server itself, which it does not call through the dynamic linker.

use std::ffi::{CStr, c_int};
use std::io;

use crate::symbols::find;

/// The size of a memory page on x86-64.
const PAGE_BYTES: usize = 4 << 10;
/// `jmp *0(%rip)`, which the target's address follows.
const JUMP: [u8; 6] = [0xff, 0x25, 0, 0, 0, 0];
/// A storage engine's handler has fewer virtual methods than this.
const METHODS_MAX: usize = 256;

/// Makes a function jump to `ours`. The original can no longer be called.
///
/// # Safety
/// The process must have one thread. `ours` must have the function's type, and the function at least 14 bytes.
pub(super) unsafe fn replace_function(name: &CStr, ours: *const ()) -> io::Result<()> {
    let jump = [&JUMP[..], &ours.addr().to_ne_bytes()].concat();
    // SAFETY: see above.
    unsafe { overwrite(find(name), &jump, libc::PROT_READ | libc::PROT_EXEC) }
}

/// Replaces a virtual method in the table of its class.
///
/// # Safety
/// The process must have one thread, and `ours` the method's type.
pub(super) unsafe fn replace_method(table: &CStr, stock: *const (), ours: *const ()) -> io::Result<()> {
    let first = find::<*const ()>(table);
    // SAFETY: see above. The table lies amid data that the loader has made read-only.
    unsafe {
        let slot = (0..METHODS_MAX)
            .map(|index| first.add(index))
            .find(|slot| **slot == stock);
        let slot = slot.ok_or_else(|| io::Error::other(format!("a method is missing from {table:?}")))?;
        overwrite(slot.cast(), &ours.addr().to_ne_bytes(), libc::PROT_READ)
    }
}

/// # Safety
/// Nothing else may use these pages meanwhile, and `access` must be what they permit.
unsafe fn overwrite(place: *mut u8, bytes: &[u8], access: c_int) -> io::Result<()> {
    let offset = place.addr() % PAGE_BYTES;
    // SAFETY: see above.
    unsafe {
        let permit = |access| match libc::mprotect(place.sub(offset).cast(), offset + bytes.len(), access) {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        };
        permit(libc::PROT_READ | libc::PROT_WRITE)?;
        place.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
        permit(access)
    }
}
