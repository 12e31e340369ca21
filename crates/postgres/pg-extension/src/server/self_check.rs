//! Finds what we replace inside the server: the storage manager's table of functions, of which it makes sure that replacing
//! it is enough, and addresses of imported functions.
//!
//! The table (`smgrsw` in PostgreSQL's smgr.c) is static, so it is found by what stands in it: the exported `md*`
//! functions. A compiler may also have turned calls through the table into direct ones; those would bypass us. The
//! machine code of every exported `smgr*` is therefore scanned for calls of `md*`, and only the known ones are accepted:
//! `smgrinit` and `smgropen` prepare md's own state, which we want, and `mdimmedsync` finds an empty file to sync.
//!
//! Invariant: unless everything is as expected, the server refuses to start.

use std::ffi::{c_char, c_int, c_void};
use std::ptr;

use crate::server::{errors, memory_access};
use crate::storage::function_table::Table;

// The functions are never called by these declarations: they only name addresses.
#[rustfmt::skip]
unsafe extern "C" {
    fn mdinit(); fn mdopen(); fn mdclose(); fn mdcreate(); fn mdexists(); fn mdunlink(); fn mdextend(); fn mdprefetch();
    fn mdread(); fn mdwrite(); fn mdwriteback(); fn mdnblocks(); fn mdtruncate(); fn mdimmedsync();
    fn smgrinit(); fn smgropen(); fn smgrsetowner(); fn smgrclearowner(); fn smgrexists(); fn smgrclose();
    fn smgrrelease(); fn smgrreleaseall(); fn smgrcloseall(); fn smgrclosenode(); fn smgrcreate(); fn smgrdosyncall();
    fn smgrdounlinkall(); fn smgrextend(); fn smgrprefetch(); fn smgrread(); fn smgrwrite(); fn smgrwriteback();
    fn smgrnblocks(); fn smgrnblocks_cached(); fn smgrtruncate(); fn smgrtruncate2(); fn smgrimmedsync();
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
/// `smgr_shutdown` of md is null, so that entry names nobody.
const SHUTDOWN: usize = 1;

type Named = (&'static str, unsafe extern "C" fn());

/// The entries of the table, in its order.
const MD: [Named; 15] = [
    ("mdinit", mdinit),
    ("", mdinit),
    ("mdopen", mdopen),
    ("mdclose", mdclose),
    ("mdcreate", mdcreate),
    ("mdexists", mdexists),
    ("mdunlink", mdunlink),
    ("mdextend", mdextend),
    ("mdprefetch", mdprefetch),
    ("mdread", mdread),
    ("mdwrite", mdwrite),
    ("mdwriteback", mdwriteback),
    ("mdnblocks", mdnblocks),
    ("mdtruncate", mdtruncate),
    ("mdimmedsync", mdimmedsync),
];

const SMGR: [Named; 23] = [
    ("smgrinit", smgrinit),
    ("smgropen", smgropen),
    ("smgrsetowner", smgrsetowner),
    ("smgrclearowner", smgrclearowner),
    ("smgrexists", smgrexists),
    ("smgrclose", smgrclose),
    ("smgrrelease", smgrrelease),
    ("smgrreleaseall", smgrreleaseall),
    ("smgrcloseall", smgrcloseall),
    ("smgrclosenode", smgrclosenode),
    ("smgrcreate", smgrcreate),
    ("smgrdosyncall", smgrdosyncall),
    ("smgrdounlinkall", smgrdounlinkall),
    ("smgrextend", smgrextend),
    ("smgrprefetch", smgrprefetch),
    ("smgrread", smgrread),
    ("smgrwrite", smgrwrite),
    ("smgrwriteback", smgrwriteback),
    ("smgrnblocks", smgrnblocks),
    ("smgrnblocks_cached", smgrnblocks_cached),
    ("smgrtruncate", smgrtruncate),
    ("smgrtruncate2", smgrtruncate2),
    ("smgrimmedsync", smgrimmedsync),
];

/// Direct calls that do no harm.
const KNOWN_DIRECT_CALLS: [(&str, &str); 4] = [
    ("smgrinit", "mdinit"),
    ("smgropen", "mdopen"),
    ("smgrdosyncall", "mdimmedsync"),
    ("smgrimmedsync", "mdimmedsync"),
];

const REFUSED: &str = "This build of PostgreSQL is not one that Borealis knows. Use PostgreSQL 15 (15.16 or later) for x86-64 as packaged by Debian.";

/// The server's table of storage manager functions. Ends the server if it is not what we know.
pub fn find_storage_manager() -> *mut Table {
    for (name, function) in SMGR {
        for called in direct_calls(name, function) {
            if !KNOWN_DIRECT_CALLS.contains(&(name, called)) {
                errors::die(
                    format!("{name} calls {called} directly, past the storage manager's table"),
                    REFUSED,
                );
            }
        }
    }
    let functions: [usize; 15] = std::array::from_fn(|entry| match entry {
        SHUTDOWN => 0,
        entry => MD[entry].1 as usize,
    });
    find_words("tables of storage manager functions", &functions).cast()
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
fn find_words(what: &str, words: &[usize]) -> *mut usize {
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

/// Which `md*` functions the machine code of `function` calls or jumps to directly (`e8`, `e9`, and
/// `0f 80` to `0f 8f`, each with a 32-bit distance).
fn direct_calls(name: &str, function: unsafe extern "C" fn()) -> Vec<&'static str> {
    let start = function as usize;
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
        let target = (start + at + 5).wrapping_add_signed(distance as isize);
        called.extend(
            MD.iter()
                .filter(|(name, md)| !name.is_empty() && *md as usize == target)
                .map(|(name, _)| *name),
        );
    }
    called
}
