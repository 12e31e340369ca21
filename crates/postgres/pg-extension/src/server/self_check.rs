//! Finds what the library replaces inside the server: tables of functions, and the addresses of imported functions.
//!
//! Invariant: unless everything is as expected, the server refuses to start.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;

use crate::server::{errors, memory_access};

unsafe extern "C" {
    fn dladdr1(address: *const c_void, info: *mut libc::Dl_info, extra: *mut *mut c_void, flags: c_int) -> c_int;
}

/// Symbol table entry of a 64-bit ELF file.
#[repr(C)]
struct ElfSymbol {
    name: u32,
    info: u8,
    other: u8,
    section: u16,
    value: u64,
    bytes: u64,
}

const RTLD_DL_SYMENT: c_int = 1;
/// The largest exported function is a few hundred bytes; more than this is not what we know.
const FUNCTION_BYTES_MAX: usize = 16 << 10;

const REFUSED: &str = "Borealis does not support this build of PostgreSQL. Use a current minor release for x86-64 from Debian or conda-forge.";

/// The address of a function that the server exports. Ends the server if there is none.
pub fn address_of(name: &CStr) -> usize {
    // SAFETY: the name ends with zero.
    let address = unsafe { libc::dlsym(libc::RTLD_DEFAULT, name.as_ptr()) };
    if address.is_null() {
        errors::die(
            format!("the server has no function {}", name.to_string_lossy()),
            REFUSED,
        );
    }
    address as usize
}

/// Ends the server if the machine code of `caller` calls one of these functions directly.
pub fn refuse_direct_calls(caller: &CStr, functions: &[&CStr]) {
    let name = caller.to_string_lossy();
    let targets = direct_calls(&name, address_of(caller));
    if let Some(called) = functions
        .iter()
        .find(|function| targets.contains(&address_of(function)))
    {
        let called = called.to_string_lossy();
        errors::die(
            format!("{name} calls {called} directly, past the storage manager's table"),
            REFUSED,
        );
    }
}

/// Has this process and its children call `ours` for a function that the server imports. Ends it if it keeps no address of that.
pub fn replace_import(name: &str, stock: *const (), ours: *const ()) {
    let slot = find_words(&format!("addresses of {name}"), &[stock as usize]);
    memory_access::make_writable(slot.cast(), size_of::<usize>(), true);
    // SAFETY: the slot has the address of a function of this type, is writable, and the process has one thread.
    unsafe { *slot = ours as usize };
    memory_access::make_writable(slot.cast(), size_of::<usize>(), false);
}

/// The one place in the main program's data where these words stand.
pub fn find_words(what: &str, words: &[usize]) -> *mut usize {
    let found = search(words);
    if found.count != 1 {
        errors::die(format!("found {} {what} instead of one", found.count), REFUSED);
    }
    found.place
}

/// Whether the server imports the function at this address.
pub fn has_import(stock: *const ()) -> bool {
    search(&[stock as usize]).count != 0
}

fn search(words: &[usize]) -> Found<'_> {
    let mut found = Found {
        words,
        place: ptr::null_mut(),
        count: 0,
    };
    // SAFETY: `look_into` has the type asked for and gets a pointer to `found`, which outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(look_into), (&raw mut found).cast()) };
    found
}

struct Found<'a> {
    words: &'a [usize],
    place: *mut usize,
    count: usize,
}

/// Looks through the data of the main program for the words.
unsafe extern "C" fn look_into(info: *mut libc::dl_phdr_info, _size: usize, found: *mut c_void) -> c_int {
    // SAFETY: `dl_iterate_phdr` gives a valid description, and `found` is what `find_words` gave. A segment of the program
    // headers is mapped and readable; read-only-after-relocation memory lies inside a writable segment.
    unsafe {
        let (info, found) = (&*info, &mut *found.cast::<Found<'_>>());
        if *info.dlpi_name.cast::<c_char>() != 0 {
            return 0;
        }
        for index in 0..usize::from(info.dlpi_phnum) {
            let segment = &*info.dlpi_phdr.add(index);
            if segment.p_type != libc::PT_LOAD || segment.p_flags & libc::PF_W == 0 {
                continue;
            }
            let start = (info.dlpi_addr + segment.p_vaddr).next_multiple_of(8) as *mut usize;
            let count = (segment.p_memsz as usize / 8).saturating_sub(found.words.len());
            for at in 0..count {
                let candidate = start.add(at);
                if (0..found.words.len()).all(|index| *candidate.add(index) == found.words[index]) {
                    found.place = candidate;
                    found.count += 1;
                }
            }
        }
        1
    }
}

/// The addresses that the function at `start` calls or jumps to directly (`e8`, `e9`, and
/// `0f 80` to `0f 8f`, each with a 32-bit distance).
fn direct_calls(name: &str, start: usize) -> Vec<usize> {
    // SAFETY: all-zero is a value of this plain C structure.
    let mut info: libc::Dl_info = unsafe { std::mem::zeroed() };
    let mut symbol: *mut c_void = ptr::null_mut();
    // SAFETY: both results point to live variables; with this flag the second receives a symbol table entry.
    let resolved = unsafe { dladdr1(start as *const c_void, &raw mut info, &raw mut symbol, RTLD_DL_SYMENT) };
    if resolved == 0 || symbol.is_null() || info.dli_saddr as usize != start {
        errors::die(format!("cannot find the size of {name}"), REFUSED);
    }
    // SAFETY: `dladdr1` succeeded, so this is an entry of the loaded program's symbol table.
    let bytes_count = unsafe { (*symbol.cast::<ElfSymbol>()).bytes } as usize;
    if bytes_count == 0 || bytes_count > FUNCTION_BYTES_MAX {
        errors::die(format!("{name} is {bytes_count} bytes long"), REFUSED);
    }
    // SAFETY: the symbol says that this many bytes of readable code stand there.
    let code = unsafe { std::slice::from_raw_parts(start as *const u8, bytes_count) };
    let mut called = Vec::new();
    for (at, window) in code.windows(5).enumerate() {
        let is_conditional = at != 0 && code[at - 1] == 0x0f && matches!(window[0], 0x80..=0x8f);
        if !is_conditional && !matches!(window[0], 0xe8 | 0xe9) {
            continue;
        }
        let distance = i32::from_le_bytes([window[1], window[2], window[3], window[4]]);
        called.push((start + at + 5).wrapping_add_signed(distance as isize));
    }
    called
}
