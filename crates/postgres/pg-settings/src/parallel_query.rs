//! The settings of parallel query.

use std::ffi::CStr;

use crate::library::Range;

/// The setting that enables it. Aurora's name has no dot, so a server without the library rejects it.
pub const SWITCH: &CStr = c"aurora_parallel_query";
/// The description of that setting.
pub const DESCRIPTION: &CStr =
    c"Enables the planner's use of parallel query, which evaluates scans where their pages are.";
/// `borealis.parallel_query_min_table_size`, in blocks.
pub const MIN_TABLE_BLOCKS: Range = Range {
    default: 1024,
    min: 0,
    max: i32::MAX,
};
/// A server with this variable in its environment has the setting `borealis.parallel_query_injected_bug`.
pub const INJECTED_BUGS_VARIABLE: &str = "BOREALIS_TEST_INJECTED_BUGS";

/// Whether this name, in lowercase, is that of [`SWITCH`].
pub fn is_switch(name: &str) -> bool {
    name.as_bytes() == SWITCH.to_bytes()
}
