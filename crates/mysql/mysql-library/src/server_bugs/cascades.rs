//! Corrects the actions of foreign keys on tables with indexed virtual columns.
//!
//! An update numbers its virtual and its stored columns separately, but `ON UPDATE CASCADE` looks only at the numbers. So the parent's
//! virtual columns get a number that no stored column has while the action runs.
//!
//! `SET NULL` guesses the new values of the child's virtual columns. So each is computed together with the old value, while the child's
//! page is latched, and replaces the guess before the child is updated.

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::io;
use std::ptr::null;
use std::sync::LazyLock;

use innodb_library::patches::Stock;
use innodb_library::symbols::function;

/// `QUE_NODE_UPDATE`.
const UPDATE_OR_DELETE: usize = 4;
/// `DATA_VIRTUAL`.
const VIRTUAL: u32 = 0x2000;
/// A foreign key has the number of its columns and its actions in one word.
const COLUMNS_COUNT: u32 = (1 << 10) - 1;
const ON_DELETE_SET_NULL: u32 = 2 << 10;
const ON_UPDATE_SET_NULL: u32 = 8 << 10;

type Pointer = *const c_void;

/// The beginning of `que_thr_t`.
#[repr(C)]
struct Query {
    before: [usize; 11],
    node: *const Node,
}

/// The beginning of `upd_node_t`. Other kinds of nodes share only the first field.
#[repr(C)]
struct Node {
    kind: usize,
    common: [usize; 6],
    is_delete: bool,
    between: [usize; 6],
    update: *const Update,
}

/// The beginning of `upd_t`.
#[repr(C)]
struct Update {
    before: [usize; 6],
    columns_count: usize,
    columns: *mut Column,
}

/// `upd_field_t`.
#[repr(C)]
struct Column {
    number: u16,
    between: [usize; 4],
    new_value: Value,
    after: [usize; 9],
}

/// `dfield_t`.
#[repr(C)]
#[derive(Clone, Copy)]
struct Value {
    data: usize,
    flags: u32,
    length: u32,
    type_flags: u32,
    type_rest: u32,
}

/// The beginning of `dict_foreign_t`.
#[repr(C)]
struct ForeignKey {
    before: [usize; 2],
    count_and_actions: u32,
    between: [usize; 8],
    index_of_child: Pointer,
}

/// The arguments of a computation that follow the sixth. They are on the stack, like this structure.
#[repr(C)]
#[derive(Clone, Copy)]
struct FurtherArguments {
    before: [Pointer; 3],
    /// If it is not null, InnoDB asks for the new value of each column that it needs.
    update: Pointer,
    key: *const ForeignKey,
}

type Compute =
    unsafe extern "C" fn(Pointer, Pointer, Pointer, Pointer, Pointer, Pointer, FurtherArguments) -> *const Value;

static CHECK: Stock<unsafe extern "C" fn(bool, *const ForeignKey, Pointer, Pointer, *const Query) -> c_int> =
    Stock::new();
static COMPUTE: Stock<Compute> = Stock::new();
static NEW_VALUE: Stock<unsafe extern "C" fn(*const ForeignKey, Pointer, u32) -> *mut Value> = Stock::new();
static UPDATE: Stock<unsafe extern "C" fn(*const Query) -> Pointer> = Stock::new();
static COLUMN_OF_INDEX: LazyLock<unsafe extern "C" fn(Pointer, usize) -> usize> =
    // SAFETY: the name of the symbol encodes its arguments.
    LazyLock::new(|| unsafe { function(c"_ZNK12dict_index_t10get_col_noEm") });

thread_local! {
    /// The foreign key whose `SET NULL` is being prepared, or null.
    static SETTING_NULL: Cell<*const ForeignKey> = const { Cell::new(null()) };
    /// What was computed for it. The values for the next row of the child come last, in the order of its update.
    static COMPUTED: RefCell<Vec<Value>> = const { RefCell::new(Vec::new()) };
    /// InnoDB writes to it, but only to set it to NULL.
    static NULL: Cell<Value> = const {
        Cell::new(Value { data: 0, flags: 0, length: u32::MAX, type_flags: 0, type_rest: 0 })
    };
}

pub(super) fn install() -> io::Result<()> {
    LazyLock::force(&COLUMN_OF_INDEX);
    // SAFETY: the process has one thread, and the names of the symbols encode their arguments.
    unsafe {
        CHECK.wrap(
            c"_Z32row_ins_check_foreign_constraintbP14dict_foreign_tP12dict_table_tP8dtuple_tP9que_thr_t",
            check,
        )?;
        COMPUTE.wrap(
            c"_Z27innobase_get_computed_valuePK8dtuple_tPK12dict_v_col_tPK12dict_index_tPP16mem_block_info_tS9_PK12dict_field_tP3THDP5TABLEPK12dict_table_tP5upd_tP14dict_foreign_t",
            compute,
        )?;
        NEW_VALUE.wrap(
            c"_Z37innobase_get_field_from_update_vectorP14dict_foreign_tP5upd_tj",
            new_value,
        )?;
        UPDATE.wrap(c"_Z12row_upd_stepP9que_thr_t", update)
    }
}

/// # Safety
/// The node must be an update of this thread's statement.
unsafe fn virtual_columns(node: *const Node) -> Vec<*mut Column> {
    // SAFETY: see above.
    unsafe {
        let update = (*node).update;
        let columns = (0..(*update).columns_count).map(|index| (*update).columns.add(index));
        Vec::from_iter(columns.filter(|column| (**column).new_value.type_flags & VIRTUAL != 0))
    }
}

/// Checks a foreign key for a row of its child or its parent, and carries out its action for the latter.
unsafe extern "C" fn check(
    is_child: bool,
    key: *const ForeignKey,
    table: Pointer,
    entry: Pointer,
    query: *const Query,
) -> c_int {
    // SAFETY: the arguments are InnoDB's. The update belongs to this thread's statement, and the action only reads its numbers.
    unsafe {
        let node = (*query).node;
        if is_child || (*node).kind != UPDATE_OR_DELETE {
            return CHECK.get()(is_child, key, table, entry, query);
        }
        let (set_null, columns) = match (*node).is_delete {
            true => (ON_DELETE_SET_NULL, Vec::new()),
            false => (ON_UPDATE_SET_NULL, virtual_columns(node)),
        };
        let hide = |column: &*mut Column| std::mem::replace(&mut (**column).number, u16::MAX);
        let numbers = Vec::from_iter(columns.iter().map(hide));
        if (*key).count_and_actions & set_null != 0 {
            SETTING_NULL.set(key);
        }
        let error = CHECK.get()(is_child, key, table, entry, query);
        SETTING_NULL.set(null());
        COMPUTED.take();
        for (column, number) in columns.into_iter().zip(numbers) {
            (*column).number = number;
        }
        error
    }
}

/// Computes a virtual column into its place in the row. The result is null after an error.
unsafe extern "C" fn compute(
    row: Pointer,
    column: Pointer,
    index: Pointer,
    scratch: Pointer,
    heap: Pointer,
    prefix: Pointer,
    further: FurtherArguments,
) -> *const Value {
    // SAFETY: the arguments are InnoDB's. It passes the update on only to `new_value`, which does not read it for this key.
    let run = |further| unsafe { COMPUTE.get()(row, column, index, scratch, heap, prefix, further) };
    let key = SETTING_NULL.get();
    if !key.is_null() && further.update.is_null() {
        let update = std::ptr::dangling();
        // SAFETY: the result is part of the row, and its data is in the heap of the child's update.
        let Some(value) = (unsafe { run(FurtherArguments { update, key, ..further }).as_ref() }) else {
            return null();
        };
        COMPUTED.with_borrow_mut(|values| values.push(*value));
    }
    run(further)
}

/// The value that an action gives to a column of the child, or null if the column does not change.
unsafe extern "C" fn new_value(key: *const ForeignKey, update: Pointer, column: u32) -> *mut Value {
    // SAFETY: the arguments are InnoDB's, and the child's index begins with the columns of the key.
    unsafe {
        if key != SETTING_NULL.get() {
            return NEW_VALUE.get()(key, update, column);
        }
        let mut positions = 0..((*key).count_and_actions & COLUMNS_COUNT) as usize;
        match positions.any(|position| COLUMN_OF_INDEX((*key).index_of_child, position) == column as usize) {
            true => NULL.with(Cell::as_ptr),
            false => std::ptr::null_mut(),
        }
    }
}

/// Updates or deletes one row, which may run the actions of further foreign keys.
unsafe extern "C" fn update(query: *const Query) -> Pointer {
    let key = SETTING_NULL.replace(null());
    // SAFETY: the argument is InnoDB's. During `SET NULL` its node is the update of the child.
    let next = unsafe {
        if !key.is_null() {
            let columns = virtual_columns((*query).node).into_iter().rev();
            for (column, value) in columns.zip(COMPUTED.take().into_iter().rev()) {
                (*column).new_value = value;
            }
        }
        UPDATE.get()(query)
    };
    SETTING_NULL.set(key);
    next
}
