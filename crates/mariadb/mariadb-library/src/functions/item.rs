//! The node that stands for a call in MariaDB's expression tree.
//!
//! The C interface of user-defined functions (UDFs) knows no character sets, and needs a row in `mysql.func` and a file in `plugin_dir`.
//! A function plugin therefore lets MariaDB build the node of a UDF, which also switches a `MIXED` binlog to rows and bypasses the query
//! cache. The node then gets a copy of its virtual table, with other methods in place of those that would use the C interface.
//!
//! Source: item.h, item_func.h (`Item_udf_func`), item_create.cc, sql_udf.h, plugin_function.h of MariaDB 10.11.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::io;
use std::ptr::null_mut;

use innodb_library::functions::{Function, Returns};
use service_messages::config::FRAME_BYTES_MAX;
use service_messages::{Class, Failure, frame};

use super::bindings::Bindings;
use super::session::{Session, Thd};
use super::text::{self, Charset, Text};
use crate::plugins::{self, Plugin};
use crate::series;
use crate::symbols::{try_find, try_function};

/// `MariaDB_FUNCTION_PLUGIN`.
const FUNCTION_PLUGIN: c_int = 11;
/// `UDFTYPE_FUNCTION`.
const SCALAR: c_int = 1;
/// `item_base_t::MAYBE_NULL`.
const NULLABLE: u8 = 1;
/// `DERIVATION_SYSCONST` and `MY_REPERTOIRE_ASCII`: the value can be compared with a string of any collation.
const ASCII_CONSTANT: [c_int; 2] = [3, 1];
/// `DERIVATION_IMPLICIT` and `MY_REPERTOIRE_UNICODE30`: the value behaves like a column.
const UNICODE_COLUMN: [c_int; 2] = [2, 3];
/// Eight characters of `utf8mb4`.
const LABEL_BYTES: u32 = 32;
/// The display width of a `DOUBLE`, and `NOT_FIXED_DEC`.
const DOUBLE_DIGITS: (u32, u16) = (23, 39);
/// A virtual table has the offset to the top and the type information before its first method.
const TABLE_HEADER_SLOTS: usize = 2;
/// The virtual table of a function's node is shorter than this.
const TABLE_SLOTS_MAX: usize = 256;

const TEXT_TABLE: &CStr = c"_ZTV17Item_func_udf_str";
const TEXT_VALUE: &CStr = c"_ZN17Item_func_udf_str7val_strEP6String";
const SLEEP_TABLE: &CStr = c"_ZTV15Item_func_sleep";
/// Methods of other nodes, with a table that has them. Arguments are resolved and printed as for any function. The node is never a
/// constant that the optimizer may evaluate, and is refused in a table's definition.
const BORROWED_METHODS: [(&CStr, &CStr); 6] = [
    (SLEEP_TABLE, c"_ZN9Item_func10fix_fieldsEP3THDPP4Item"),
    (SLEEP_TABLE, c"_ZN9Item_func5printEP6String15enum_query_type"),
    (SLEEP_TABLE, c"_ZNK15Item_func_sleep10const_itemEv"),
    (SLEEP_TABLE, c"_ZNK15Item_func_sleep11used_tablesEv"),
    (SLEEP_TABLE, c"_ZN15Item_func_sleep25check_vcol_func_processorEPv"),
    (c"_ZTV14Item_func_rand", c"_ZN14Item_func_rand18update_used_tablesEv"),
];

/// `Plugin_function`.
#[repr(C)]
struct Descriptor {
    interface_version: c_int,
    builder: &'static Builder,
}

/// A `Create_func`, of which MariaDB calls only the first virtual method.
#[repr(C)]
struct Builder {
    methods: &'static Create,
    definition: Definition,
}

type Create = unsafe extern "C" fn(&'static Builder, Thd, *const c_void, Option<&List>) -> *mut Item;

/// `udf_func`, followed by a field of ours.
#[repr(C)]
struct Definition {
    name: *const c_char,
    name_bytes: usize,
    /// `STRING_RESULT` is 0, and `REAL_RESULT` is 1.
    result_type: c_int,
    kind: c_int,
    library_and_symbols: [usize; 9],
    function: &'static Function,
}

/// `List<Item>`.
#[repr(C)]
struct List {
    ends: [usize; 2],
    count: u32,
}

/// The beginning of `Item_udf_func`. An argument is another kind of node, of which only `methods` and [`Rest::is_null`] are read.
#[repr(C)]
struct Item {
    methods: *const usize,
    length_max: u32,
    decimals: u16,
    charset: Charset,
    derivation_and_repertoire: [c_int; 2],
}

/// What follows the node's value and names.
#[repr(C)]
struct Rest {
    flags: u8,
    _other_flags: [u8; 3],
    is_null: bool,
    _next: usize,
    arguments: *const *mut Item,
    _inline_arguments: [usize; 2],
    arguments_count: u32,
    _table_maps: [u64; 3],
    definition: *const Definition,
}

/// # Safety
/// `item` must be a node.
unsafe fn rest(item: *mut Item) -> *mut Rest {
    // SAFETY: see above. In MariaDB 11.8 the original name has a length, too.
    unsafe { item.add(1).cast::<usize>().add(series::choose(8, 9)).cast() }
}

type TextValue = unsafe extern "C" fn(*mut Item, *mut Text) -> *mut Text;

pub(super) struct Server {
    create_udf: unsafe extern "C" fn(&'static Builder, Thd, &Definition, Option<&List>) -> *mut Item,
    create_rand: Create,
    allow_null_arguments: unsafe extern "C" fn(*mut Item, *mut c_void) -> bool,
    text_value_slot: usize,
    text_table: Vec<usize>,
    double_table: Vec<usize>,
}

// SAFETY: the names of the symbols encode these types. Neither of the two builders uses its `this`.
pub(super) static SERVER: Bindings<Server> = Bindings::new(|| unsafe {
    Ok(Server {
        create_udf: try_function(c"_ZN15Create_udf_func6createEP3THDP11st_udf_funcP4ListI4ItemE")?,
        create_rand: try_function(
            c"_ZN16Create_func_rand13create_nativeEP3THDPK25st_mysql_const_lex_stringP4ListI4ItemE",
        )?,
        allow_null_arguments: try_function(c"_ZN13Item_udf_func20eval_not_null_tablesEPv")?,
        text_value_slot: slot(TEXT_TABLE, TEXT_VALUE)? - TABLE_HEADER_SLOTS,
        text_table: derive_table(TEXT_TABLE, TEXT_VALUE, text_value as _)?,
        double_table: derive_table(
            c"_ZTV19Item_func_udf_float",
            c"_ZN19Item_func_udf_float8val_realEv",
            double_value as _,
        )?,
    })
});

/// The plugin that provides a function.
pub(super) fn plugin(function: &'static Function) -> Plugin {
    let builder = Box::leak(Box::new(Builder {
        methods: &(create as Create),
        definition: Definition {
            name: function.name.as_ptr(),
            name_bytes: function.name.count_bytes(),
            result_type: (function.returns == Returns::Double).into(),
            kind: SCALAR,
            library_and_symbols: [0; 9],
            function,
        },
    }));
    let descriptor: &Descriptor = Box::leak(Box::new(Descriptor {
        interface_version: *plugins::server_version(),
        builder,
    }));
    Plugin::new(
        FUNCTION_PLUGIN,
        descriptor,
        function.name,
        c"Calls the model gateway of Borealis",
    )
}

/// Copies a virtual table, with `ours` in place of the method `value`.
fn derive_table(stock: &CStr, value: &CStr, ours: *const ()) -> io::Result<Vec<usize>> {
    let mut table = slots(stock)?.to_vec();
    for (lender, method) in BORROWED_METHODS {
        table[slot(lender, method)?] = try_find::<()>(method)? as usize;
    }
    table[slot(stock, value)?] = ours as usize;
    table[slot(SLEEP_TABLE, c"_ZN15Item_func_sleep18fix_length_and_decEP3THD")?] = describe as *const () as usize;
    table[slot(SLEEP_TABLE, c"_ZNK15Item_func_sleep12shallow_copyEP3THD")?] = refuse_copy as *const () as usize;
    Ok(table)
}

fn slots(table: &CStr) -> io::Result<&'static [usize]> {
    // SAFETY: a virtual table lies amid other data that the loader has made read-only.
    Ok(unsafe { std::slice::from_raw_parts(try_find(table)?, TABLE_SLOTS_MAX) })
}

fn slot(table: &CStr, method: &CStr) -> io::Result<usize> {
    let address = try_find::<()>(method)? as usize;
    let found = slots(table)?.iter().position(|slot| *slot == address);
    found.ok_or_else(|| io::Error::other(format!("{method:?} is missing from {table:?}")))
}

/// `Create_func::create_func`.
unsafe extern "C" fn create(
    builder: &'static Builder,
    thd: Thd,
    name: *const c_void,
    list: Option<&List>,
) -> *mut Item {
    let (function, count) = (builder.definition.function, list.map_or(0, |list| list.count));
    // SAFETY: the parser passes this thread's session. A new node is null or an `Item_udf_func`, whose layout is checked before any write.
    unsafe {
        let refuse = |class, message: &str| {
            Session::current().raise(function.name, &Failure::new(class, message));
            null_mut()
        };
        if !function.arguments_count.contains(&count) {
            return refuse(Class::InvalidInput, "the number of arguments is wrong");
        }
        if function.has_side_effects {
            // An unused RAND() keeps a subquery from being cached, and a derived table from being merged, which would repeat calls.
            (SERVER.create_rand)(builder, thd, name, None);
        }
        let item = (SERVER.create_udf)(builder, thd, &builder.definition, list);
        if item.is_null() {
            return null_mut();
        }
        if !std::ptr::eq((*rest(item)).definition, &builder.definition)
            || (*rest(item)).arguments_count != count
            || (*item).charset != text::SERVER.binary
        {
            return refuse(Class::Unsupported, "this release of MariaDB is not supported");
        }
        let table = match function.returns {
            Returns::Label | Returns::Text => &SERVER.text_table,
            Returns::Double => &SERVER.double_table,
        };
        (*item).methods = table.as_ptr().add(TABLE_HEADER_SLOTS);
        item
    }
}

/// `Item_func::fix_length_and_dec`.
unsafe extern "C" fn describe(node: *mut Item, _: Thd) -> bool {
    // SAFETY: `create` has built the node.
    let (item, rest) = unsafe { (&mut *node, &mut *rest(node)) };
    rest.flags |= NULLABLE;
    // SAFETY: a definition is never freed.
    let returns = unsafe { (*rest.definition).function.returns };
    match returns {
        Returns::Label => (item.length_max, item.derivation_and_repertoire) = (LABEL_BYTES, ASCII_CONSTANT),
        Returns::Text => (item.length_max, item.derivation_and_repertoire) = (FRAME_BYTES_MAX as u32, UNICODE_COLUMN),
        Returns::Double => (item.length_max, item.decimals) = DOUBLE_DIGITS,
    }
    if returns != Returns::Double {
        item.charset = text::SERVER.utf8;
    }
    // SAFETY: it is a method of this node. Without it, a call in WHERE would turn an outer join into an inner one.
    unsafe { (SERVER.allow_null_arguments)(node, null_mut()) }
}

/// `Item::shallow_copy`. The optimizer leaves a condition in place if it cannot copy it.
extern "C" fn refuse_copy(_: *const Item, _: Thd) -> *mut Item {
    null_mut()
}

/// `Item::val_str`.
unsafe extern "C" fn text_value(item: *mut Item, buffer: *mut Text) -> *mut Text {
    // SAFETY: MariaDB passes a node of `create`, and a string for the result.
    unsafe { evaluate(item, |result| (*buffer).set(result)) }.map_or(null_mut(), |()| buffer)
}

/// `Item::val_real`.
unsafe extern "C" fn double_value(item: *mut Item) -> f64 {
    // SAFETY: MariaDB passes a node of `create`.
    unsafe { evaluate(item, |result| result.parse().map_err(|_| frame::malformed())) }.unwrap_or(0.0)
}

/// Returns `None` for NULL, and after an error.
///
/// # Safety
/// The node must be one of `create`, in this thread's statement.
unsafe fn evaluate<T>(item: *mut Item, convert: impl FnOnce(&str) -> Result<T, Failure>) -> Option<T> {
    // SAFETY: see above.
    let (session, function) = unsafe { (Session::current(), (*(*rest(item)).definition).function) };
    let result = session.authorize(function.role).and_then(|()| {
        // SAFETY: see above.
        let arguments = unsafe { arguments(item) }?;
        // MariaDB continues to evaluate a row's expressions after one of them has failed.
        if session.has_failed() {
            return Ok(None);
        }
        (function.call)(&arguments)?.as_deref().map(convert).transpose()
    });
    let value = result.unwrap_or_else(|failure| {
        session.raise(function.name, &failure);
        None
    });
    // SAFETY: see above.
    unsafe { (*rest(item)).is_null = value.is_none() };
    value
}

/// # Safety
/// As for `evaluate`.
unsafe fn arguments(item: *mut Item) -> Result<Vec<Option<String>>, Failure> {
    // SAFETY: every node has `val_str` in the same slot. It returns null, the buffer, or a string that lasts until its next call.
    unsafe {
        let text = |&argument: &*mut Item| {
            let mut buffer = Text::new();
            let method = *(*argument).methods.add(SERVER.text_value_slot).cast::<TextValue>();
            let value = method(argument, &mut buffer).as_ref();
            value
                .filter(|_| !(*rest(argument)).is_null)
                .map(Text::to_utf8)
                .transpose()
        };
        let arguments = std::slice::from_raw_parts((*rest(item)).arguments, (*rest(item)).arguments_count as usize);
        arguments.iter().map(text).collect()
    }
}
