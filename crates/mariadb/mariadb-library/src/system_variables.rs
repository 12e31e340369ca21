//! Reads the server's system variables without running a statement.
//!
//! Source: set_var.h and sql_string.h of MariaDB 10.11.

use std::ffi::{CStr, c_void};
use std::io;
use std::sync::LazyLock;

pub(crate) use innodb_library::server::Scope;

use crate::plugins::bytes;
use crate::symbols::function;
use crate::{calls, series, symbols};

const VALUE: &CStr = c"_ZNK7sys_var9value_ptrEP3THD13enum_var_typePK25st_mysql_const_lex_string";
const TEXT: &CStr = c"_ZN7sys_var7val_strEP6StringP3THD13enum_var_typePK25st_mysql_const_lex_string";

/// The address of a `sys_var`.
pub(crate) type Variable = usize;
type Thd = *mut u64;

/// `LEX_CSTRING`.
#[repr(C)]
pub(crate) struct Text(*const u8, usize);

/// MariaDB's `String`.
#[repr(C)]
struct Buffer {
    character_set: usize,
    start: *mut u8,
    length: u32,
    capacities: [u32; 2],
    is_allocated: bool,
    is_thread_specific: bool,
}

impl Text {
    const NONE: Text = Text(std::ptr::null(), 0);

    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: all other values are MariaDB's.
        unsafe { bytes(self.0, self.1 as u32) }
    }
}

struct Symbols {
    /// MariaDB 10.11 lacks the last argument, which is passed in a register.
    find: unsafe extern "C" fn(Thd, *const u8, usize, bool, bool) -> Variable,
    value: unsafe extern "C" fn(Variable, Thd, Scope, &Text) -> *mut c_void,
    text: unsafe extern "C" fn(Variable, *mut Buffer, Thd, Scope, &Text) -> *const Buffer,
    free: unsafe extern "C" fn(*mut u8),
}

// SAFETY: the symbols have these types.
static SYMBOLS: LazyLock<Symbols> = LazyLock::new(|| unsafe {
    Symbols {
        find: function(find_symbol()),
        value: function(VALUE),
        text: function(TEXT),
        free: function(c"my_free"),
    }
});

fn find_symbol() -> &'static CStr {
    series::choose(c"_Z12find_sys_varP3THDPKcmb", c"_Z12find_sys_varP3THDPKcmbb")
}

/// Fails if the server lacks a symbol that this module needs.
pub(crate) fn require() -> io::Result<()> {
    symbols::require(&[find_symbol(), VALUE, TEXT])
}

/// # Safety
/// The session must be this thread's. It may be null unless the variable belongs to a plugin.
unsafe fn find(name: &str, session: Thd) -> Option<Variable> {
    // SAFETY: the length is not zero, which would mean a C string. The flags suppress the error for an unknown name, and say that
    // the caller holds no lock.
    let find = || unsafe { (SYMBOLS.find)(session, name.as_ptr(), name.len(), true, false) };
    (!name.is_empty()).then(find).filter(|variable| *variable != 0)
}

/// A variable of the server itself. It exists only once MariaDB has started.
pub(crate) fn built_in(name: &str) -> Variable {
    // SAFETY: the variable belongs to no plugin.
    let found = unsafe { find(name, std::ptr::null_mut()) };
    found.unwrap_or_else(|| calls::end(format_args!("this MariaDB has no system variable {name}")))
}

/// Where a session has its value.
///
/// # Safety
/// `T` must be the type that the variable shows. It must not belong to a plugin, because then it needs a lock.
pub(crate) unsafe fn value<T>(variable: Variable, session: Thd) -> *mut T {
    // SAFETY: see above.
    unsafe { (SYMBOLS.value)(variable, session, Scope::Session, &Text::NONE).cast() }
}

/// The value as SQL shows it. `None` stands for `NULL`, and for an unknown name.
///
/// # Safety
/// The session must be this thread's. The global scope needs a variable that has it.
pub(crate) unsafe fn text(name: &str, session: Thd, scope: Scope) -> Option<Vec<u8>> {
    // SAFETY: zeros are an empty string, to which the function gives a character set and a copy of the value.
    unsafe {
        let mut buffer: Buffer = std::mem::zeroed();
        let text = (SYMBOLS.text)(find(name, session)?, &raw mut buffer, session, scope, &Text::NONE);
        let text = text.as_ref().map(|text| bytes(text.start, text.length).to_vec());
        if buffer.is_allocated {
            (SYMBOLS.free)(buffer.start);
        }
        text
    }
}
