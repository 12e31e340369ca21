//! The sockets on which an instance process listens for its database server.

use std::os::unix::net::UnixListener;
use std::path::Path;

use anyhow::{Context, Result};
use cluster_config::files::remove_file;

/// Binds a socket in the instance's folder. It does so with the server's rights, because the server controls that folder.
pub(crate) fn listen(folder: &Path, name: &str) -> Result<UnixListener> {
    let path = folder.join(name);
    compute::files::make(folder)?;
    server_user::impersonate(|| {
        remove_file(&path)?;
        UnixListener::bind(&path).with_context(|| format!("listen on {}", path.display()))
    })
}
