//! Makes `mysqld --help --verbose` also describe its options and the library's as JSON, because no table of the server does.

use std::ffi::{CStr, c_char, c_int, c_ulong, c_void};
use std::io::{self, Write};

use innodb_library::calls;
use innodb_library::patches::Stock;
use serde_json::{Value, json};

use crate::{commits, refusals, system_variables};

/// The bits of an option's type that say what its value is.
const TYPE_MASK: c_ulong = 127;

/// An option of the server. Their list ends with one without a name.
#[repr(C)]
struct ServerOption {
    name: *const c_char,
    id: c_int,
    comment: *const c_char,
    value: *const c_void,
    maximum_value: *const c_void,
    choices: *const Choices,
    kind: c_ulong,
    argument: c_int,
    default: i64,
    minimum: i64,
    maximum: u64,
    rest: [usize; 3],
}

/// The values of an enumeration, or the members of a set.
#[repr(C)]
struct Choices {
    count: usize,
    name: *const c_char,
    names: *const *const c_char,
}

static REGISTER_PLUGINS: Stock<unsafe extern "C" fn(*mut c_int, *mut c_void) -> bool> = Stock::new();
static PRINT: Stock<unsafe extern "C" fn(*const ServerOption, *mut c_void)> = Stock::new();

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        REGISTER_PLUGINS.wrap(c"_Z40plugin_register_builtin_and_init_core_sePiPPc", register_plugins)?;
        PRINT.wrap(c"_Z21my_print_variables_exPK9my_optionP8_IO_FILE", print)
    }
}

unsafe extern "C" fn register_plugins(arguments_count: *mut c_int, arguments: *mut c_void) -> bool {
    commits::define_variables();
    // SAFETY: the arguments are MySQL's.
    unsafe { REGISTER_PLUGINS.get()(arguments_count, arguments) }
}

/// Writes the descriptions as one line to the standard error.
unsafe extern "C" fn print(first: *const ServerOption, file: *mut c_void) {
    refusals::protect_settings();
    // SAFETY: the arguments are MySQL's.
    unsafe {
        let options = (0..)
            .map(|index| &*first.add(index))
            .take_while(|option| !option.name.is_null());
        let described = Value::from_iter(options.filter_map(|option| describe(option)));
        if let Err(error) = writeln!(io::stderr(), "{described}") {
            calls::end(error);
        }
        PRINT.get()(first, file);
    }
}

/// # Safety
/// The option must be one of the server's.
unsafe fn describe(option: &ServerOption) -> Option<Value> {
    // SAFETY: see above.
    let text = |text: *const c_char| (!text.is_null()).then(|| unsafe { CStr::from_ptr(text) }.to_string_lossy());
    // SAFETY: the same.
    let choices = unsafe {
        option
            .choices
            .as_ref()
            .map(|choices| std::slice::from_raw_parts(choices.names, choices.count))
    };
    let choices = choices.map(|names| Vec::from_iter(names.iter().filter_map(|name| text(*name))).join(","));
    let range = |minimum: &dyn std::fmt::Display, maximum: &dyn std::fmt::Display| {
        (option.maximum != 0).then(|| format!("{minimum}-{maximum}"))
    };
    let (data_type, allowed_values) = match option.kind & TYPE_MASK {
        2 => ("boolean", Some("OFF,ON".to_owned())),
        3..=8 => ("integer", range(&option.minimum, &option.maximum)),
        14 => (
            "float",
            range(
                &f64::from_bits(option.minimum.cast_unsigned()),
                &f64::from_bits(option.maximum),
            ),
        ),
        9 | 10 | 12 | 13 | 15 => ("string", choices),
        _ => return None,
    };
    let name = text(option.name)?.replace('-', "_");
    (!option.value.is_null()).then_some(())?;
    Some(json!({
        "is_static": !system_variables::is_dynamic(&name),
        "name": name,
        "description": text(option.comment)?,
        "data_type": data_type,
        "allowed_values": allowed_values,
    }))
}
