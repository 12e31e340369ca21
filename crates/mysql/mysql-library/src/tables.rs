//! The kind of an open table, by the class of its handler, and its name.

use std::ffi::{CStr, c_char, c_void};
use std::ptr::null_mut;
use std::sync::{LazyLock, OnceLock};

use innodb_library::calls;
use innodb_library::symbols::{find, function, try_find};

use crate::thd::{Session, Text};

const INNODB: [&CStr; 2] = [c"_ZTV11ha_innobase", c"_ZTV11ha_innopart"];
const ARCHIVE: &CStr = c"_ZTV10ha_archive";
/// The engines without transactions. MySQL does not lock their temporary tables.
const WRITER_ONLY: [&CStr; 6] = [
    c"_ZTV9ha_myisam",
    c"_ZTV12ha_myisammrg",
    c"_ZTV7ha_heap",
    c"_ZTV7ha_tina",
    ARCHIVE,
    c"_ZTV12ha_federated",
];
/// An object points behind the first two words of its class's table.
const METHODS_AT: usize = 2 * size_of::<usize>();
/// A `TABLE_SHARE` has fewer words than this.
const SHARE_WORDS_MAX: usize = 2048;

static WRITER_ONLY_CLASSES: LazyLock<Vec<usize>> =
    LazyLock::new(|| WRITER_ONLY.into_iter().filter_map(class).collect());
static INNODB_CLASSES: LazyLock<[usize; 2]> = LazyLock::new(|| INNODB.map(|name| find::<()>(name).addr() + METHODS_AT));
static ARCHIVE_CLASS: LazyLock<Option<usize>> = LazyLock::new(|| class(ARCHIVE));

/// The object through which a statement uses a table.
pub(crate) type Handler = *mut c_void;

/// The beginning of a `handler`.
#[repr(C)]
struct Header {
    class: usize,
    share: *const usize,
}

/// A build may lack an engine.
fn class(name: &CStr) -> Option<usize> {
    Some(try_find::<()>(name).ok()?.addr() + METHODS_AT)
}

/// # Safety
/// The handler must be in use.
pub(crate) unsafe fn is_writer_only(handler: Handler) -> bool {
    // SAFETY: see above.
    WRITER_ONLY_CLASSES.contains(&unsafe { (*handler.cast::<Header>()).class })
}

/// # Safety
/// The handler must be in use.
pub(crate) unsafe fn is_archive(handler: Handler) -> bool {
    // SAFETY: see above.
    *ARCHIVE_CLASS == Some(unsafe { (*handler.cast::<Header>()).class })
}

/// The names of the database and of the table, if that is a permanent table of InnoDB.
///
/// # Safety
/// The handler must be in use for as long as the result, and the session must be this thread's.
pub(crate) unsafe fn names_in_innodb<'a>(handler: Handler, session: Session) -> Option<[&'a [u8]; 2]> {
    static KEY_WORD: OnceLock<usize> = OnceLock::new();
    // SAFETY: see above.
    let key = unsafe {
        let header = Some(&*handler.cast::<Header>()).filter(|header| INNODB_CLASSES.contains(&header.class))?;
        let at = *KEY_WORD.get_or_init(|| find_key(session));
        header.share.add(at).cast::<Text>().read().bytes()
    };
    // The key consists of both names as C strings. That of a temporary table also identifies its session.
    let mut parts = key.splitn(3, |byte| *byte == 0);
    let names = [parts.next()?, parts.next()?];
    parts.next()?.is_empty().then_some(names)
}

/// Lets the server initialize a share, to see which words have its key and the length of that.
unsafe fn find_key(session: Session) -> usize {
    let (mut share, key, empty) = (vec![0_usize; SHARE_WORDS_MAX], b"d\0table\0", c"".as_ptr());
    // SAFETY: the names of the symbols encode these types. The server treats the shares on its own stack in the same way.
    unsafe {
        type Initialize =
            unsafe extern "C" fn(Session, *mut usize, *const u8, usize, *const c_char, *const c_char, *mut c_void);
        let initialize: Initialize = function(c"_Z20init_tmp_table_shareP3THDP11TABLE_SHAREPKcmS4_S4_P8MEM_ROOT");
        let free: unsafe extern "C" fn(*mut usize) = function(c"_Z16free_table_shareP11TABLE_SHARE");
        initialize(
            session,
            share.as_mut_ptr(),
            key.as_ptr(),
            key.len(),
            empty,
            empty,
            null_mut(),
        );
        let found = share
            .array_windows()
            .position(|pair| *pair == [key.as_ptr().addr(), key.len()]);
        free(share.as_mut_ptr());
        found.unwrap_or_else(|| calls::end("this MySQL describes its tables in an unknown way"))
    }
}
