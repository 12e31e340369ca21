//! The settings of early lock release.

use std::ffi::CStr;

/// The setting that permits it. The default is `on`.
pub const SWITCH: &CStr = c"borealis.early_lock_release";
/// What `pg_settings` and parameter groups say about it.
pub const SWITCH_DESCRIPTION: &CStr =
    c"Lets a commit that another transaction waits for release its locks before it is durable. Replies still wait.";
/// The opt-in for transaction blocks. The default is `off`.
pub const PROVISIONAL: &CStr = c"borealis.provisional_replies";
/// What `pg_settings` and parameter groups say about it.
pub const PROVISIONAL_DESCRIPTION: &CStr =
    c"Lets replies inside a writing transaction block depend on commits that are not durable yet. Its COMMIT waits for them.";
