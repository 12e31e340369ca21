//! The server's end of the [`commit_channel`]. Every process inherits it from the postmaster.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::OnceLock;

use commit_channel::{ACKNOWLEDGED_VARIABLE, Acknowledged, NOTICES_VARIABLE, WAKE_UPS_VARIABLE};

use crate::server::errors;
use crate::server::memory_access::map_read_only;

/// The channel's files. Neither pipe blocks.
pub struct Channel {
    pub notices: File,
    pub acknowledged: &'static Acknowledged,
    pub wake_ups: File,
}

static CHANNEL: OnceLock<Channel> = OnceLock::new();

/// Opens the channel, if an instance process has started this server. Runs in the postmaster.
pub fn install() {
    if std::env::var_os(NOTICES_VARIABLE).is_some() {
        let fail = |error| errors::die(format!("cannot open the commit channel: {error}"), "");
        CHANNEL.get_or_init(|| open().unwrap_or_else(fail));
    }
}

/// The channel, if there is one. Without it, WAL and acknowledgments pass through the walsender.
#[inline]
pub fn get() -> Option<&'static Channel> {
    CHANNEL.get()
}

fn open() -> io::Result<Channel> {
    // A pipe that is open in both directions does not fail when the instance process dies.
    let mut options = File::options();
    options.read(true).write(true).custom_flags(libc::O_NONBLOCK);
    let open = |variable| options.open(std::env::var_os(variable).unwrap_or_default());
    Ok(Channel {
        notices: open(NOTICES_VARIABLE)?,
        // SAFETY: the file's length is sealed, and the type consists of atomics.
        acknowledged: unsafe { map_read_only(&open(ACKNOWLEDGED_VARIABLE)?) }?,
        wake_ups: open(WAKE_UPS_VARIABLE)?,
    })
}
