//! What the instance has told this server.

use std::sync::OnceLock;

use innodb_messages::{Role, Setup};

use crate::{calls, encrypted_files, instance};

static SETUP: OnceLock<Setup> = OnceLock::new();

/// Connects to the instance.
///
/// # Safety
/// The process must have only one thread.
pub unsafe fn begin(setup: Setup) {
    // SAFETY: the caller guarantees it.
    if let Err(error) = unsafe { encrypted_files::install(&setup.folder) } {
        calls::end(format_args!("the local files cannot be encrypted: {error}"));
    }
    instance::connect(SETUP.get_or_init(|| setup).folder.clone());
}

/// For code that runs only in a server with an instance.
pub fn setup() -> &'static Setup {
    SETUP.get().expect("it is set before the instance")
}

/// `None` without an instance.
pub fn role() -> Option<Role> {
    SETUP.get().map(|setup| setup.role)
}
