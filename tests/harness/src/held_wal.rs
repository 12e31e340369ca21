//! Keeps a writer's new WAL from its instance process, while logins and page reads continue.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::{Cluster, SOON};

/// The instance process has no walsender, and is reconnecting to a socket that never answers. The hold also ends with the server.
pub struct HeldWal {
    socket: PathBuf,
    original: PathBuf,
    _silent: UnixListener,
}

impl Cluster {
    /// No WAL that the writer flushes from now on leaves its server, so its commits wait.
    pub fn hold_wal(&self) -> Result<HeldWal> {
        let socket = PathBuf::from(self.sql(
            "SELECT btrim(current_setting('unix_socket_directories'), '\"') || '/.s.PGSQL.' || current_setting('port')",
        )?);
        let writer = self.writer()?["name"].as_str().context("the writer's name")?.to_owned();
        let ends_count = || anyhow::Ok(self.log(&writer)?.matches("replication.end").count());
        let ends_before = ends_count()?;
        let original = socket.with_extension("held");
        fs::rename(&socket, &original)?;
        let silent = UnixListener::bind(&socket)?;
        fs::set_permissions(&socket, PermissionsExt::from_mode(0o777))?;
        let terminated = self.sql(&format!(
            "SELECT pg_terminate_backend(active_pid, {}) FROM pg_replication_slots WHERE active AND plugin IS NULL",
            SOON.as_millis()
        ))?;
        ensure!(terminated == "t", "the walsender was not terminated");
        // The instance process keeps reading the WAL files until it notices.
        self.wait_for("the end of the stream", SOON, |_| Ok(ends_before < ends_count()?))?;
        Ok(HeldWal {
            socket,
            original,
            _silent: silent,
        })
    }
}

impl HeldWal {
    /// Lets the instance process reconnect to the same server.
    pub fn release(self) -> Result<()> {
        Ok(fs::rename(&self.original, &self.socket)?)
    }
}
