//! Converts compressed InnoDB tables to ordinary ones, with a warning. The volume compresses all pages itself.

use std::ffi::{CStr, c_char, c_int, c_uint, c_void};
use std::io;
use std::ptr::null;
use std::sync::LazyLock;

use innodb_library::patches::Stock;
use innodb_library::symbols::function;

use crate::thd::{Session, Text};

/// The numbers of two row formats.
const DYNAMIC: c_int = 2;
const COMPRESSED: c_int = 3;
/// `HA_CREATE_USED_COMPRESS`.
const NAMES_COMPRESSION: u64 = 1 << 26;
/// `SL_WARNING`, and `ER_ILLEGAL_HA_CREATE_OPTION`, with which InnoDB also reports the options that it ignores.
const WARNING: c_int = 1;
const IGNORED_OPTION: c_uint = 1478;

type Pointer = *mut c_void;

/// The beginning of `HA_CREATE_INFO`.
#[repr(C)]
struct Options {
    before: [usize; 9],
    compression: Text,
    between: [usize; 13],
    /// The options that the statement names. The others come from the table that it alters or copies.
    named: u64,
    key_block_size: u32,
    after: [u32; 9],
    engine: *const c_void,
    row_format: c_int,
}

/// The arguments that follow the sixth are on the stack, like this structure.
#[repr(C)]
struct FurtherArguments([usize; 11]);

type Prepare =
    unsafe extern "C" fn(Session, Pointer, Pointer, *mut Options, Pointer, Pointer, FurtherArguments) -> bool;

static PREPARE: Stock<Prepare> = Stock::new();
static SET_ALGORITHM: Stock<unsafe extern "C" fn(u32, *const c_char) -> c_int> = Stock::new();
static ENGINE_NAME: LazyLock<unsafe extern "C" fn(*const c_void) -> *const c_char> =
    // SAFETY: the name of the symbol encodes its arguments.
    LazyLock::new(|| unsafe { function(c"_Z30ha_resolve_storage_engine_namePK10handlerton") });
static WARN: LazyLock<unsafe extern "C" fn(Session, c_int, c_uint, *const c_char)> =
    // SAFETY: the same.
    LazyLock::new(|| unsafe { function(c"_Z12push_warningP3THDN13Sql_condition19enum_severity_levelEjPKc") });

/// Must run before MySQL's `main`.
pub(crate) fn install() -> io::Result<()> {
    LazyLock::force(&ENGINE_NAME);
    LazyLock::force(&WARN);
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        PREPARE.wrap(
            c"_Z26mysql_prepare_create_tableP3THDPKcS2_P14HA_CREATE_INFOP10Alter_infoP7handlerbPP3KEYPjPP11FOREIGN_KEYSC_SE_jPKN2dd5TableEjib",
            prepare,
        )?;
        SET_ALGORITHM.wrap(c"_Z19fil_set_compressionjPKc", set_algorithm)
    }
}

/// Every new definition of a table passes through this, once its engine is known.
unsafe extern "C" fn prepare(
    session: Session,
    database: Pointer,
    table: Pointer,
    options: *mut Options,
    columns: Pointer,
    handler: Pointer,
    further: FurtherArguments,
) -> bool {
    // SAFETY: the arguments are MySQL's. The options are a copy for this execution of the statement.
    unsafe {
        if CStr::from_ptr(ENGINE_NAME((*options).engine)) == c"InnoDB" {
            convert(session, &mut *options);
        }
        PREPARE.get()(session, database, table, options, columns, handler, further)
    }
}

/// # Safety
/// The session must be this thread's, and the options those of its statement.
unsafe fn convert(session: Session, options: &mut Options) {
    // SAFETY: see above. MySQL copies the message.
    let warn = |message: &CStr| unsafe { WARN(session, WARNING, IGNORED_OPTION, message.as_ptr()) };
    if options.row_format == COMPRESSED {
        options.row_format = DYNAMIC;
        warn(c"Borealis uses ROW_FORMAT=DYNAMIC instead of COMPRESSED, because the volume compresses all pages");
    }
    if std::mem::take(&mut options.key_block_size) != 0 {
        warn(c"Borealis ignores KEY_BLOCK_SIZE, because the volume compresses all pages");
    }
    // SAFETY: see above.
    let algorithm = unsafe { options.compression.bytes() };
    // InnoDB still reports an unknown algorithm.
    let compresses = algorithm.eq_ignore_ascii_case(b"zlib") || algorithm.eq_ignore_ascii_case(b"lz4");
    if compresses && options.named & NAMES_COMPRESSION != 0 {
        options.compression = Text(null(), 0);
        warn(c"Borealis ignores COMPRESSION, because the volume compresses all pages");
    }
}

/// A table that already has `COMPRESSION` keeps the option, without any effect on its tablespaces.
unsafe extern "C" fn set_algorithm(space: u32, _algorithm: *const c_char) -> c_int {
    // SAFETY: null means none.
    unsafe { SET_ALGORITHM.get()(space, null()) }
}
