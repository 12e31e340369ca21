//! Settings from the environment of `up`, kept for the next starts.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use cluster_records::layout::{Layout, write_atomically};

/// Writes the settings into the file that is named with them, if there are any. Root leaves that to the user whom the cluster belongs to, so that
/// no link planted in its directory leads root anywhere.
pub(super) fn keep(layout: &Layout, settings: Option<(&str, String)>) -> Result<()> {
    const SCRIPT: &str = r#"umask 077 && cat >"$1.next" && sync "$1.next" && mv -f "$1.next" "$1""#;
    let Some((name, settings)) = settings else {
        return Ok(());
    };
    let file = layout.directory().join(name);
    let owner = std::fs::metadata(layout.directory()).context("whose directory it is")?;
    if !rustix::process::geteuid().is_root() || owner.uid() == 0 {
        return write_atomically(&file, settings.as_bytes());
    }
    let mut shell = Command::new("/bin/sh")
        .args(["-c", SCRIPT, "keep"])
        .arg(&file)
        .current_dir("/")
        .stdin(Stdio::piped())
        .uid(owner.uid())
        .gid(owner.gid())
        .spawn()
        .context("start /bin/sh")?;
    let input = shell.stdin.take().context("standard input was asked for as a pipe")?;
    let written = { input }.write_all(settings.as_bytes());
    let ended = shell.wait()?;
    if !ended.success() {
        bail!("{} cannot be written ({ended})", file.display());
    }
    written.with_context(|| format!("write {}", file.display()))
}
