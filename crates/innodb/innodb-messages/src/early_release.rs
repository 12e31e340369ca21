//! The system variables of early lock release, which the library adds to the server.

use std::ffi::CStr;

/// The plugin whose name precedes those of the variables.
pub const PLUGIN: &CStr = c"borealis";
/// What the server says about that plugin.
pub const PLUGIN_DESCRIPTION: &CStr = c"The system variables of Borealis";
/// The environment variable by which a test injects a bug.
pub const INJECTED_BUGS_VARIABLE: &str = "BOREALIS_TEST_INJECTED_BUGS";

/// A Boolean variable.
pub struct Switch {
    /// Its name without that of the plugin.
    pub name: &'static CStr,
    /// What the server and parameter groups say about it.
    pub description: &'static CStr,
    /// Its default.
    pub default: bool,
}

/// The global variable that permits early release.
pub const PERMISSION: Switch = Switch {
    name: c"early_lock_release",
    description:
        c"Lets a commit that another transaction waits for release its locks before it is durable. Replies still wait.",
    default: true,
};
/// The session variable with the opt-in for transactions of several statements.
pub const PROVISIONAL: Switch = Switch {
    name: c"provisional_replies",
    description: c"Lets replies inside a writing transaction depend on commits that are not durable yet. Its COMMIT waits for them.",
    default: false,
};

impl Switch {
    /// Its name in SQL and in option files.
    pub fn full_name(&self) -> String {
        format!("{}_{}", PLUGIN.to_string_lossy(), self.name.to_string_lossy())
    }
}
