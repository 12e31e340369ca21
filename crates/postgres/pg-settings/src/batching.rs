//! The setting for the batching of calls of models.

use std::ffi::CStr;

/// The setting that enables it. Aurora's name has no dot, so a server without the library rejects it.
pub const SWITCH: &CStr = c"apg_enable_function_migration";
/// The description of that setting.
pub const DESCRIPTION: &CStr = c"Enables the planner's use of batches for the functions of aws_ml.";
