//! A local Unix socket that stands for a socket of another host.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use tokio::net::UnixListener;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, spawn_local};

use crate::config::FORWARDS_MAX;
use crate::metrics::FORWARDS_FAILED;
use crate::peer::Peer;
use crate::routes::Target;

/// Dropping it removes the socket. Open connections continue.
pub(crate) struct Forward {
    path: PathBuf,
    inode: u64,
    task: JoinHandle<()>,
}

impl Forward {
    pub(crate) fn bind(path: &Path, peer: Rc<Peer>, target: Target) -> io::Result<Forward> {
        let listener = local_requests::listen(path)?;
        Ok(Forward {
            path: path.to_owned(),
            inode: path.metadata()?.ino(),
            task: spawn_local(serve(listener, peer, target)),
        })
    }

    /// Whether the path still leads here. A daemon that moves to or from this host replaces or removes it.
    pub(crate) fn is_bound(&self) -> bool {
        self.path.metadata().is_ok_and(|file| file.ino() == self.inode)
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        if self.is_bound()
            && let Err(error) = std::fs::remove_file(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "forward.remove");
        }
        self.task.abort();
    }
}

async fn serve(listener: UnixListener, peer: Rc<Peer>, target: Target) {
    let permits = Arc::new(Semaphore::new(FORWARDS_MAX));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        let (socket, _) = local_requests::accept(|| listener.accept()).await;
        let (peer, target) = (peer.clone(), target.clone());
        spawn_local(async move {
            if let Err(error) = peer.forward(socket, &target).await {
                FORWARDS_FAILED.increment();
                tracing::debug!(socket = target.socket, %error, "forward.fail");
            }
            drop(permit);
        });
    }
}
