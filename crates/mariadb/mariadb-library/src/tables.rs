//! The kind and the name of an open table.
//!
//! Source: handler.h, table.h (`TABLE_SHARE`, `enum_table_category`) of MariaDB 10.11, and the Itanium C++ ABI for class names.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::sync::OnceLock;

use crate::symbols::function;
use crate::{calls, series};

/// `TABLE_CATEGORY_TEMPORARY`.
const TEMPORARY: c_int = 1;
/// A `TABLE_SHARE` has fewer words than this.
const SHARE_WORDS_MAX: usize = 2048;
const INNODB: &CStr = c"11ha_innobase";
/// Partitions have handlers of their own, a sequence's events replace its only row, and the SEQUENCE engine stores nothing.
const WITHOUT_OWN_ROWS: [&CStr; 3] = [c"12ha_partition", c"11ha_sequence", c"6ha_seq"];

/// The beginning of a `handler`.
#[repr(C)]
pub(crate) struct Handler {
    methods: *const *const [*const c_char; 2],
    pub(crate) share: *const Share,
}

/// The beginning of a `TABLE_SHARE`.
#[repr(C)]
pub(crate) struct Share {
    category: c_int,
}

impl Share {
    pub(crate) fn is_temporary(&self) -> bool {
        self.category == TEMPORARY
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It commits together with the binlog.
    Transactional,
    /// A table of `mysql` or `sys` in another engine.
    System,
    /// `mysql.transaction_registry`. A commit writes it after changes that may be missing from the binlog.
    Registry,
    /// Any other table outside InnoDB. Its files need not match any position of the binlog, or its rows are on another server.
    WriterOnly,
    /// Each server has its own: temporary tables, logs, `information_schema` and `performance_schema`.
    Local,
}

/// # Safety
/// The handler must be open, and the session must be this thread's.
pub(crate) unsafe fn kind(handler: *const Handler, session: *mut c_void) -> Kind {
    // SAFETY: see above.
    unsafe {
        let class = class(handler);
        let category = (*(*handler).share).category;
        // Of the tables of users and of the system, MariaDB 11.8 sets those of statistics and the rest of `mysql` apart.
        let is_ordinary = series::choose(&[2, 3][..], &[2, 3, 4, 6]).contains(&category);
        match is_ordinary {
            true if class == INNODB || WITHOUT_OWN_ROWS.contains(&class) => Kind::Transactional,
            true if [c"mysql", c"sys"].contains(&names(handler, session)[0]) => Kind::System,
            true => Kind::WriterOnly,
            // This is `TABLE_CATEGORY_LOG`.
            false if class == INNODB && category == series::choose(4, 5) => Kind::Registry,
            _ => Kind::Local,
        }
    }
}

/// The mangled name of the handler's class.
///
/// # Safety
/// The handler must be open.
pub(crate) unsafe fn class(handler: *const Handler) -> &'static CStr {
    // SAFETY: see above. A class's `type_info` precedes its methods, and has its name in the second word.
    unsafe { CStr::from_ptr((**(*handler).methods.sub(1))[1]) }
}

/// The names of the database and of the table.
///
/// # Safety
/// As for [`kind`]. The table must not be temporary.
pub(crate) unsafe fn names<'a>(handler: *const Handler, session: *mut c_void) -> [&'a CStr; 2] {
    // SAFETY: see above.
    unsafe { names_of_share((*handler).share, session) }
}

/// # Safety
/// As for [`names`].
pub(crate) unsafe fn names_of_share<'a>(share: *const Share, session: *mut c_void) -> [&'a CStr; 2] {
    static KEY_WORD: OnceLock<usize> = OnceLock::new();
    // SAFETY: see above. The key consists of both names as C strings.
    unsafe {
        let key = *share
            .cast::<*const c_char>()
            .add(*KEY_WORD.get_or_init(|| find_key(session)));
        let database = CStr::from_ptr(key);
        [database, CStr::from_ptr(key.add(database.count_bytes() + 1))]
    }
}

/// Lets the server initialize a share, to see which word points to its key. That differs between releases.
unsafe fn find_key(session: *mut c_void) -> usize {
    let (mut share, key, empty) = (vec![0_usize; SHARE_WORDS_MAX], c"key".as_ptr(), c"".as_ptr());
    // SAFETY: the names of the symbols encode these types. The server treats the shares on its own stack in the same way.
    unsafe {
        // MariaDB 10.11 lacks the last argument, which the caller pushes and pops.
        type Initialize =
            unsafe extern "C" fn(*mut c_void, *mut usize, *const c_char, c_uint, *const c_char, *const c_char, bool);
        let initialize: Initialize = function(series::choose(
            c"_Z20init_tmp_table_shareP3THDP11TABLE_SHAREPKcjS4_S4_",
            c"_Z20init_tmp_table_shareP3THDP11TABLE_SHAREPKcjS4_S4_b",
        ));
        let free: unsafe extern "C" fn(*mut usize) = function(c"_Z16free_table_shareP11TABLE_SHARE");
        initialize(session, share.as_mut_ptr(), key, 0, empty, empty, false);
        let found = share
            .iter()
            .position(|word| *word == key.addr())
            .filter(|_| share[0] as c_int == TEMPORARY);
        free(share.as_mut_ptr());
        found.unwrap_or_else(|| calls::end("this MariaDB describes its tables in an unknown way"))
    }
}
