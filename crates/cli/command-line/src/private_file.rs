//! Passes a secret to another program without showing it in a list of processes.

use std::fs::{File, Permissions};
use std::io::{Seek, Write};
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result};
use rustix::fs::{MemfdFlags, memfd_create};

/// A file in memory that holds this line, and has no name.
pub fn create(line: &str) -> Result<File> {
    let mut file = File::from(memfd_create("secret", MemfdFlags::CLOEXEC).context("create a file for a secret")?);
    // Database clients refuse a password file that other users could read.
    file.set_permissions(Permissions::from_mode(0o600))?;
    writeln!(file, "{line}")?;
    file.rewind()?;
    Ok(file)
}
