//! The settings of parallel query. Unlike the library's other settings, they can differ between sessions.

use std::ffi::{CStr, c_int, c_void};
use std::ptr;
use std::sync::Once;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};

use pg_settings::parallel_query::{DESCRIPTION, INJECTED_BUGS_VARIABLE, MIN_TABLE_BLOCKS, SWITCH};

use crate::binding::pg_sys::{self, GucContext, config_enum_entry};
use crate::configuration::settings;

static IS_ENABLED: AtomicBool = AtomicBool::new(true);
static TABLE_BLOCKS_MIN: AtomicI32 = AtomicI32::new(MIN_TABLE_BLOCKS.default);
static LOCATION: Choice<Location> = Choice::of(&[
    (c"auto", Location::Auto),
    (c"local", Location::Local),
    (c"storage", Location::Storage),
]);
static INJECTED_BUG: Choice<InjectedBug> = Choice::of(&[
    (c"none", InjectedBug::None),
    (c"own_wal", InjectedBug::OwnWal),
    (c"subtransactions", InjectedBug::Subtransactions),
    (c"commit_status", InjectedBug::CommitStatus),
    (c"old_lsn", InjectedBug::OldLsn),
]);

/// Where pages are evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Location {
    /// Cached pages in the backend, and the others in the storage nodes.
    Auto,
    /// All pages in the backend.
    Local,
    /// Even cached pages in the storage nodes, where that is correct.
    Storage,
}

/// A visibility rule that a test breaks, to show that it would notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InjectedBug {
    /// Every rule holds.
    None,
    /// A scan does not wait for its transaction's WAL.
    OwnWal,
    /// `pg_subtrans` is ignored.
    Subtransactions,
    /// The commit status is ignored.
    CommitStatus,
    /// A scan accepts pages that are older than its snapshot.
    OldLsn,
}

/// A setting with named values, of which the first is the default.
struct Choice<T: 'static> {
    values: &'static [(&'static CStr, T)],
    index: AtomicI32,
}

/// `aurora_parallel_query`.
pub fn is_enabled() -> bool {
    IS_ENABLED.load(Relaxed)
}

/// `borealis.parallel_query_min_table_size`. With zero, parallel query replaces every eligible sequential scan, whatever the gain.
pub fn min_table_blocks() -> u32 {
    TABLE_BLOCKS_MIN.load(Relaxed).cast_unsigned()
}

/// `borealis.parallel_query_location`. A change invalidates no plan.
pub fn location() -> Location {
    match LOCATION.get() {
        // Compare mode can check only the pages that this server reads.
        Location::Auto if settings::compare() => Location::Local,
        location => location,
    }
}

/// `borealis.parallel_query_injected_bug`, which exists only in a server that was started for tests.
pub fn injected_bug() -> InjectedBug {
    INJECTED_BUG.get()
}

/// Defines the settings. Runs in the postmaster, before the library's prefix is reserved.
pub fn define() {
    define_switch();
    // SAFETY: PostgreSQL's settings are initialized, and the texts and the variable are static.
    unsafe {
        pg_sys::DefineCustomIntVariable(
            c"borealis.parallel_query_min_table_size".as_ptr(),
            c"Sets the minimum size of a table for parallel query.".as_ptr(),
            c"With 0, parallel query replaces every sequential scan that it can, regardless of cost.".as_ptr(),
            TABLE_BLOCKS_MIN.as_ptr(),
            MIN_TABLE_BLOCKS.default,
            MIN_TABLE_BLOCKS.min,
            MIN_TABLE_BLOCKS.max,
            GucContext::PGC_USERSET,
            (pg_sys::GUC_UNIT_BLOCKS | pg_sys::GUC_EXPLAIN) as c_int,
            None,
            Some(assign_min_table_size),
            None,
        );
    }
    LOCATION.define(
        c"borealis.parallel_query_location",
        c"Sets where parallel query evaluates pages.",
        GucContext::PGC_USERSET,
        pg_sys::GUC_EXPLAIN,
    );
    if std::env::var_os(INJECTED_BUGS_VARIABLE).is_some() {
        INJECTED_BUG.define(
            c"borealis.parallel_query_injected_bug",
            c"For tests: breaks a visibility rule of parallel query.",
            GucContext::PGC_SUSET,
            pg_sys::GUC_NO_SHOW_ALL,
        );
    }
}

/// Defines `aurora_parallel_query`, unless it is defined already. PostgreSQL must have initialized its own settings.
pub fn define_switch() {
    static DEFINED: Once = Once::new();
    // SAFETY: the texts and the variable are static. A setting of this context may be defined at any time.
    DEFINED.call_once(|| unsafe {
        pg_sys::DefineCustomBoolVariable(
            SWITCH.as_ptr(),
            DESCRIPTION.as_ptr(),
            ptr::null(),
            IS_ENABLED.as_ptr(),
            true,
            GucContext::PGC_USERSET,
            pg_sys::GUC_EXPLAIN as c_int,
            None,
            Some(assign_switch),
            None,
        );
    });
}

extern "C-unwind" fn assign_switch(value: bool, _extra: *mut c_void) {
    replan_if(value != is_enabled());
}

extern "C-unwind" fn assign_min_table_size(blocks: c_int, _extra: *mut c_void) {
    replan_if(blocks.cast_unsigned() != min_table_blocks());
}

/// Makes a change affect prepared statements, as `assign_session_replication_role` does in PostgreSQL 15's guc.c.
pub fn replan_if(is_changing: bool) {
    if is_changing {
        // SAFETY: it only marks this process's cached plans, and raises no error, so the hooks need no guard.
        unsafe { pg_sys::ResetPlanCache() };
    }
}

impl<T: Copy> Choice<T> {
    const fn of(values: &'static [(&'static CStr, T)]) -> Choice<T> {
        Choice {
            values,
            index: AtomicI32::new(0),
        }
    }

    fn get(&self) -> T {
        self.values[self.index.load(Relaxed) as usize].1
    }

    fn define(&'static self, name: &'static CStr, description: &'static CStr, context: GucContext::Type, flags: u32) {
        let names = self.values.iter().map(|(name, _)| name.as_ptr()).chain([ptr::null()]);
        let entries = names.zip(0..).map(|(name, val)| config_enum_entry {
            name,
            val,
            hidden: false,
        });
        // SAFETY: the texts, the variable and the entries are static, and the last entry has no name.
        unsafe {
            pg_sys::DefineCustomEnumVariable(
                name.as_ptr(),
                description.as_ptr(),
                ptr::null(),
                self.index.as_ptr(),
                0,
                Vec::from_iter(entries).leak().as_ptr(),
                context,
                flags as c_int,
                None,
                None,
                None,
            );
        }
    }
}
