//! Looks up the tables that foreign keys connect.

use std::ffi::{CStr, CString, c_char, c_uint};
use std::io;

use early_release::Tables;
use innodb_library::commits::foreign_keys::number_of;

use crate::maintenance;
use crate::symbols::function;

const SETTINGS: &str = "SET sql_log_off = 1, slow_query_log = 0, sql_select_limit = 100000000, max_statement_time = 0";
/// The names have the form `database/table`, in the encoding of file names.
const KEYS: &str = "SELECT for_name, ref_name FROM information_schema.innodb_sys_foreign";
/// Room for a decoded name.
const NAME_BYTES_MAX: usize = 512;

pub(crate) fn linked_tables() -> io::Result<Tables> {
    let mut linked = Tables::NONE;
    for path in maintenance::rows([SETTINGS, KEYS].map(str::as_bytes))?.concat() {
        let (database, table) = path.split_once('/').ok_or(io::ErrorKind::InvalidData)?;
        linked.add(number_of([decode(database)?.as_bytes(), decode(table)?.as_bytes()]));
    }
    Ok(linked)
}

fn decode(file_name: &str) -> io::Result<CString> {
    let (file_name, mut name) = (CString::new(file_name)?, [0; NAME_BYTES_MAX]);
    // SAFETY: the name of the symbol encodes its type. It writes a C string of less than the given length.
    unsafe {
        let convert: unsafe extern "C" fn(*const c_char, *mut c_char, usize, bool) -> c_uint =
            function(c"_Z21filename_to_tablenamePKcPcmb");
        convert(file_name.as_ptr(), name.as_mut_ptr(), name.len(), true);
        Ok(CStr::from_ptr(name.as_ptr()).to_owned())
    }
}
