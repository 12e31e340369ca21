//! MariaDB's strings, and their conversion from and to UTF-8.
//!
//! Source: sql_string.h of MariaDB 10.11.

use std::ffi::{c_uint, c_void};

use service_messages::{Class, Failure};

use super::bindings::Bindings;
use crate::plugins;
use crate::symbols::{try_find, try_function};

/// The address of a `CHARSET_INFO`.
pub(super) type Charset = usize;

pub(super) struct Server {
    pub(super) binary: Charset,
    pub(super) utf8: Charset,
    copy: unsafe extern "C" fn(*mut Text, *const u8, usize, Charset, Charset, *mut c_uint) -> bool,
    free: unsafe extern "C" fn(*mut c_void),
}

// SAFETY: the symbols have these types in sql_string.h and my_sys.h.
pub(super) static SERVER: Bindings<Server> = Bindings::new(|| unsafe {
    Ok(Server {
        binary: try_find::<()>(c"my_charset_bin")? as Charset,
        utf8: try_find::<()>(c"my_charset_utf8mb4_general_ci")? as Charset,
        copy: try_function(c"_ZN6String4copyEPKcmPK15charset_info_stS4_Pj")?,
        free: try_function(c"my_free")?,
    })
});

/// `String`.
#[repr(C)]
pub(super) struct Text {
    charset: Charset,
    start: *mut u8,
    length: u32,
    capacities: [u32; 2],
    is_allocated: bool,
    is_thread_specific: bool,
}

impl Text {
    pub(super) fn new() -> Text {
        Text {
            charset: SERVER.binary,
            start: std::ptr::null_mut(),
            length: 0,
            capacities: [0; 2],
            is_allocated: false,
            is_thread_specific: false,
        }
    }

    /// Converts from the string's own character set. A binary string must already be UTF-8.
    pub(super) fn to_utf8(&self) -> Result<String, Failure> {
        let mut converted = Text::new();
        converted.convert(self.bytes(), self.charset)?;
        String::from_utf8(converted.bytes().to_vec()).map_err(|_| not_text())
    }

    /// Replaces the content.
    pub(super) fn set(&mut self, text: &str) -> Result<(), Failure> {
        self.convert(text.as_bytes(), SERVER.utf8)
    }

    fn convert(&mut self, bytes: &[u8], charset: Charset) -> Result<(), Failure> {
        let mut errors_count = 0;
        // SAFETY: the string and both character sets are valid, and the bytes are not the string's own.
        if unsafe {
            (SERVER.copy)(
                self,
                bytes.as_ptr(),
                bytes.len(),
                charset,
                SERVER.utf8,
                &mut errors_count,
            )
        } {
            return Err(Failure::new(Class::TooLarge, "the server has no memory for a value"));
        }
        if errors_count == 0 { Ok(()) } else { Err(not_text()) }
    }

    fn bytes(&self) -> &[u8] {
        // SAFETY: a string has this many bytes.
        unsafe { plugins::bytes(self.start, self.length) }
    }
}

impl Drop for Text {
    fn drop(&mut self) {
        if self.is_allocated {
            // SAFETY: the string owns this memory, which MariaDB has allocated.
            unsafe { (SERVER.free)(self.start.cast()) }
        }
    }
}

fn not_text() -> Failure {
    Failure::new(Class::InvalidInput, "an argument cannot be converted to UTF-8")
        .hint("Name its character set with CONVERT(... USING ...), or encode it with TO_BASE64().")
}
