//! `PG_MODULE_MAGIC` (fmgr.h), by which a server of another major version refuses the library.

use super::guard;
use super::pg_sys::{self, Pg_magic_struct};

const EXTRA_BYTES: usize = 32;

/// `Pg_magic_struct`, which PostgreSQL 18 has regrouped and extended.
#[repr(C)]
pub struct Magic {
    numbers: [u32; 6],
    extra: [u8; EXTRA_BYTES],
    name_and_version: [usize; 2],
}

static MAGIC: Magic = {
    assert!(size_of::<Pg_magic_struct>() <= size_of::<Magic>());
    let mut extra = [0; EXTRA_BYTES];
    *extra.first_chunk_mut().unwrap() = *pg_sys::FMGR_ABI_EXTRA;
    Magic {
        numbers: [
            size_of::<Pg_magic_struct>() as u32,
            pg_sys::PG_MAJORVERSION_NUM * 100,
            pg_sys::FUNC_MAX_ARGS,
            pg_sys::INDEX_MAX_KEYS,
            pg_sys::NAMEDATALEN,
            pg_sys::USE_FLOAT8_BYVAL,
        ],
        extra,
        name_and_version: [0; 2],
    }
};

/// PostgreSQL calls this once, when it loads the library.
#[unsafe(no_mangle)]
pub extern "C" fn Pg_magic_func() -> &'static Magic {
    guard::note_panics();
    &MAGIC
}
