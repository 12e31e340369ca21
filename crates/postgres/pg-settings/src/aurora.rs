//! The settings that clients of Aurora know: one that requires TLS, and one by which drivers detect it.

use std::ffi::CStr;

/// The setting that refuses TCP clients without TLS.
pub const FORCE_SSL: &CStr = c"rds.force_ssl";
/// The description of that setting.
pub const FORCE_SSL_DESCRIPTION: &CStr = c"Refuses TCP connections without TLS.";
/// The setting in which AWS's drivers look for `aurora_stat_utils`.
pub const EXTENSIONS: &CStr = c"rds.extensions";
/// The line that makes them detect Aurora. They then connect to the instances by host names, so it is written only if those exist.
pub const ANNOUNCEMENT: &str = "rds.extensions = 'aurora_stat_utils'\n";
