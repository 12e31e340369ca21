//! Puts the library's functions into PostgreSQL's table of storage manager functions.
//!
//! The table (`smgrsw` in smgr.c) is static, so it is found by its contents, which are the exported `md*` functions. A compiler may
//! have turned calls through the table into direct ones, so the machine code of its callers is checked first. `hooks/file_io.rs`
//! catches what that check cannot see.

use crate::server::{memory_access, self_check};
use crate::version::smgr::{CALLERS, ENTRIES, Entry};

/// Runs in the postmaster. Ends the server if replacing the table would not be enough.
pub fn install() {
    let replaced = Vec::from_iter(ENTRIES.iter().filter_map(|entry| match entry {
        Entry::Replaced(name, _) => Some(*name),
        Entry::Null | Entry::Kept(_) | Entry::Sync(..) => None,
    }));
    for caller in CALLERS {
        self_check::refuse_direct_calls(caller, &replaced);
    }
    let stock = Vec::from_iter(ENTRIES.iter().map(|entry| match entry {
        Entry::Null => 0,
        Entry::Kept(name) | Entry::Replaced(name, _) | Entry::Sync(name, _) => self_check::address_of(name),
    }));
    let table = self_check::find_words("tables of storage manager functions", &stock);
    let table_bytes = size_of_val(stock.as_slice());
    memory_access::make_writable(table.cast(), table_bytes, true);
    for (index, entry) in ENTRIES.iter().enumerate() {
        if let Entry::Replaced(_, ours) | Entry::Sync(_, ours) = entry {
            // SAFETY: the table has this entry and is writable, and this process has one thread.
            unsafe { table.add(index).write(*ours as usize) };
        }
    }
    memory_access::make_writable(table.cast(), table_bytes, false);
}
