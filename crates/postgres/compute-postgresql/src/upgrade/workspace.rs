//! The temporary folder of an upgrade, and the programs that run in it.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use compute::files::{make, remove};
use server_user::impersonate;
use supervision::{kill_until_gone, working_in};

use crate::config::InstanceConfig;
use crate::launched::KILL_LIMIT;
use crate::shared_memory;
use crate::standalone::command_with_user_name;

/// Ends the programs and removes the folder when it is dropped.
pub(super) struct Workspace(InstanceConfig);

impl Workspace {
    pub(super) fn create(config: &InstanceConfig) -> io::Result<Workspace> {
        clear(config)?;
        impersonate(|| make(&folder(config)))?;
        Ok(Workspace(config.clone()))
    }
}

impl Drop for Workspace {
    fn drop(&mut self) {
        if let Err(error) = clear(&self.0) {
            tracing::warn!(%error, "upgrade.clear: the next start of this instance removes the files");
        }
    }
}

/// It also holds the servers' sockets, so its name is no longer than that of the instance's folder for sockets.
pub(super) fn folder(config: &InstanceConfig) -> PathBuf {
    config.instance_directory().join("upgrade")
}

/// The data directories of the old and the new version.
pub(super) fn directories(config: &InstanceConfig) -> [PathBuf; 2] {
    ["old", "new"].map(|name| folder(config).join(name))
}

/// Ends what an upgrade has left running, and removes its folder.
pub(crate) fn clear(config: &InstanceConfig) -> io::Result<()> {
    let (folder, [old, new]) = (folder(config), directories(config));
    if !folder.try_exists()? {
        return Ok(());
    }
    kill_until_gone("pg_upgrade", KILL_LIMIT, || {
        Ok([working_in(&folder)?, working_in(&old)?, working_in(&new)?].concat())
    })?;
    for data in [old, new] {
        if let Err(error) = shared_memory::remove_leftover(&data) {
            tracing::warn!(%error, "upgrade.clear: a segment of shared memory stays behind");
        }
    }
    Ok(remove(&folder)?)
}

/// Runs a program in the folder, as the server's user and without libpq's environment variables.
pub(super) fn command(config: &InstanceConfig, program: &Path) -> Command {
    let mut command = command_with_user_name(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG")) {
        command.env_remove(name);
    }
    command
        .env("LC_ALL", "C")
        .current_dir(folder(config))
        .stdin(Stdio::null());
    command
}
