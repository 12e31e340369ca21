//! Replaces functions of the server itself, which it does not call through the dynamic linker.

use std::ffi::{CStr, c_int};
use std::io;
use std::sync::OnceLock;

use crate::symbols::try_find;

/// The size of a memory page on x86-64.
const PAGE_BYTES: usize = 4 << 10;
/// `jmp *0(%rip)`, which the target's address follows.
const JUMP: [u8; 6] = [0xff, 0x25, 0, 0, 0, 0];
/// A storage engine's handler has fewer virtual methods than this.
const METHODS_MAX: usize = 256;

/// A function of the server that one of this library stands in for.
pub struct Stock<F>(OnceLock<F>);

impl<F: Copy> Stock<F> {
    /// One that is not wrapped yet.
    #[allow(clippy::new_without_default, reason = "all values are static")]
    pub const fn new() -> Stock<F> {
        Stock(OnceLock::new())
    }

    /// # Safety
    /// As for [`wrap_function`].
    pub unsafe fn wrap(&self, name: &CStr, ours: F) -> io::Result<()> {
        // SAFETY: see above.
        let stock = unsafe { wrap_function(name, ours)? };
        self.0.get_or_init(|| stock);
        Ok(())
    }

    /// # Safety
    /// As for [`replace_method`]. `F` must be the type of a pointer to the method.
    pub unsafe fn wrap_method(&self, table: &CStr, name: &CStr, ours: F) -> io::Result<()> {
        let stock = try_find::<()>(name)?;
        // SAFETY: see above.
        unsafe {
            self.0.get_or_init(|| std::mem::transmute_copy(&stock));
            replace_method(table, stock, std::mem::transmute_copy(&ours))
        }
    }

    /// The server's own function.
    pub fn get(&self) -> F {
        *self.0.get().expect("set before the server runs")
    }
}

/// Makes a function jump to `ours`. The original can no longer be called.
///
/// # Safety
/// The process must have one thread. `ours` must have the function's type, and the function at least 14 bytes.
pub unsafe fn replace_function(name: &CStr, ours: *const ()) -> io::Result<()> {
    let jump = [&JUMP[..], &ours.addr().to_ne_bytes()].concat();
    // SAFETY: see above.
    unsafe { overwrite(try_find(name)?, &jump, libc::PROT_READ | libc::PROT_EXEC) }
}

/// Makes a function jump to `ours`, and returns a function that does what the original did. After an error the original is unchanged.
///
/// # Safety
/// The process must have one thread, and `F` must be the type of a pointer to the function.
pub unsafe fn wrap_function<F: Copy>(name: &CStr, ours: F) -> io::Result<F> {
    let start = try_find::<[u8; 32]>(name)?;
    // SAFETY: see above. The function lies amid readable code, no jump leads into a prologue, and the new mapping is never removed.
    unsafe {
        let code = start.read();
        let moved = prologue(&code, start.addr());
        let (moved, count) = moved.ok_or_else(|| io::Error::other(format!("{name:?} begins with unknown code")))?;
        let original = [&moved[..], &JUMP, &(start.addr() + count).to_ne_bytes()].concat();
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
        let copy = libc::mmap(std::ptr::null_mut(), PAGE_BYTES, libc::PROT_NONE, flags, -1, 0);
        if copy == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        overwrite(copy.cast(), &original, libc::PROT_READ | libc::PROT_EXEC)?;
        replace_function(name, std::mem::transmute_copy(&ours))?;
        Ok(std::mem::transmute_copy(&copy))
    }
}

/// Code for any address that does the same as the instructions that a jump at `address` overwrites, and the length of those.
fn prologue(code: &[u8], address: usize) -> Option<(Vec<u8>, usize)> {
    let (mut moved, mut count) = (Vec::new(), 0);
    while count < JUMP.len() + size_of::<usize>() {
        match *code.get(count..)? {
            // `lea` from the instruction pointer becomes `movabs`.
            [prefix @ (0x48 | 0x4c), 0x8d, operands, a, b, c, d, ..] if operands & 0xc7 == 5 => {
                count += 7;
                let target = (address + count).checked_add_signed(i32::from_le_bytes([a, b, c, d]) as isize)?;
                moved.extend([0x48 | prefix >> 2 & 1, 0xb8 | operands >> 3]);
                moved.extend(target.to_ne_bytes());
            }
            ref rest => {
                let instruction = rest.get(..movable_bytes(rest)?)?;
                moved.extend(instruction);
                count += instruction.len();
            }
        }
    }
    Some((moved, count))
}

/// The length of the first instruction, if it works at any address.
fn movable_bytes(code: &[u8]) -> Option<usize> {
    Some(match code {
        // The function is wrapped already.
        jump if jump.starts_with(&JUMP) => JUMP.len() + size_of::<usize>(),
        // `push` of a register.
        [0x50..=0x57, ..] => 1,
        [0x41, 0x50..=0x57, ..] => 2,
        // `mov` of a constant.
        [0xb8..=0xbf, ..] => 5,
        [0x41, 0xb8..=0xbf, ..] => 6,
        // `mov` and `xor` between registers.
        [0x89 | 0x31, 0xc0..=0xff, ..] => 2,
        [0x40..=0x4f, 0x89 | 0x31, 0xc0..=0xff, ..] => 3,
        // `movzbl` between registers.
        [0x40..=0x4f, 0x0f, 0xb6, 0xc0..=0xff, ..] => 4,
        // `movq`, `punpcklqdq` and `pxor` between registers.
        [0x66, 0x48..=0x4f, 0x0f, 0x6e, 0xc0..=0xff, ..] => 5,
        [0x66, 0x0f, 0x6c | 0xef, 0xc0..=0xff, ..] => 4,
        // `lea` from a register with a short or a long offset.
        [0x48..=0x4f, 0x8d, operands @ 0x40..=0x7f, ..] if operands & 7 != 4 => 4,
        [0x48..=0x4f, 0x8d, operands @ 0x80..=0xbf, ..] if operands & 7 != 4 => 7,
        // `endbr64`, and `sub` from the stack pointer.
        [0xf3, 0x0f, 0x1e, 0xfa, ..] | [0x48, 0x83, 0xec, ..] => 4,
        [0x48, 0x81, 0xec, ..] => 7,
        _ => return None,
    })
}

/// Replaces a virtual method in the table of its class.
///
/// # Safety
/// The process must have one thread, and `ours` the method's type.
pub unsafe fn replace_method(table: &CStr, stock: *const (), ours: *const ()) -> io::Result<()> {
    let first = try_find::<*const ()>(table)?;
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
