//! Root's commands on a directory of another user.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::options::arguments_with_directory;

/// Repeats this command as the directory's owner if root runs it, and otherwise returns. Root must not follow links or load libraries
/// that the owner has placed in the directory, and the daemons must be able to read what the command writes.
pub fn continue_as_owner(directory: &Path) -> Result<()> {
    continue_in(directory, Some("/"))
}

/// The same, for a command whose arguments are relative to the working directory.
pub fn continue_here_as_owner(directory: &Path) -> Result<()> {
    continue_in(directory, None)
}

fn continue_in(directory: &Path, working_directory: Option<&str>) -> Result<()> {
    // If the directory cannot be examined, the operation reports why.
    let owner = std::fs::metadata(directory).ok();
    let Some(owner) = owner.filter(|owner| owner.uid() != 0 && rustix::process::geteuid().is_root()) else {
        return Ok(());
    };
    // This path works even if the owner may not enter the program's folder.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("borealis").args(arguments_with_directory(directory));
    command.env(control_api::hosts::STARTED_BY_ROOT, "1");
    if let Some(folder) = working_directory {
        command.current_dir(folder);
    }
    let error = command.uid(owner.uid()).gid(owner.gid()).exec();
    Err(error).with_context(|| format!("continue as the owner of {}", directory.display()))
}
