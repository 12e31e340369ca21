//! Settings from the environment of `up`, kept for the next starts.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail};

use cluster_records::layout::write_atomically;

use crate::context::Context;

/// Writes the settings into the file that is named with them, if there are any. Root leaves that to the user whom the cluster belongs to, so that
/// no link planted in its directory leads root anywhere.
pub(super) fn keep(context: &Context<'_>, settings: Option<(&str, String)>) -> Result<()> {
    const SCRIPT: &str = r#"umask 077 && cat >"$1.next" && sync "$1.next" && mv -f "$1.next" "$1""#;
    let Some((name, settings)) = settings else {
        return Ok(());
    };
    let file = context.home.directory().join(name);
    // There may be none, and one that cannot be read has had no effect.
    let stored = std::fs::read_to_string(&file).unwrap_or_default();
    let dropped = dropped_names(&stored, &settings).join(", ");
    if !dropped.is_empty() {
        context.warn(format!("these settings from the environment of an earlier `up` no longer apply, because this one has others: {dropped}"));
    }
    let owner = std::fs::metadata(context.home.directory()).context("whose directory it is")?;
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

/// After a restore, or in a new region, the stored settings are the source's.
fn dropped_names<'a>(stored: &'a str, new: &'a str) -> Vec<&'a str> {
    let names = |text: &'a str| text.lines().filter_map(|line| Some(line.split_once(" = ")?.0));
    Vec::from_iter(names(stored).filter(|old| names(new).all(|name| name != *old)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_setting_is_not_dropped() {
        let stored = "# A heading.\nssl = 'on'\nwork_mem = '1MB'\n";
        assert_eq!(dropped_names(stored, "work_mem = '2MB'\n"), ["ssl"]);
    }
}
