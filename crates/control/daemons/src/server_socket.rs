//! The sockets on which an instance process listens for its database server.

use std::os::unix::net::UnixListener;
use std::path::Path;

use anyhow::Result;

/// Binds a socket in the instance's folder. It does so with the server's rights, because the server controls that folder.
pub(crate) fn listen(folder: &Path, name: &str) -> Result<UnixListener> {
    let path = folder.join(name);
    compute::files::make(folder)?;
    server_user::impersonate(|| Ok(local_requests::blocking::listen(&path)?))
}
