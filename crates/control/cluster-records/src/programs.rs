//! The programs in `DIR/bin`: the installed one, and during a rolling upgrade the staged one and the previous one.
//!
//! Invariants:
//! - The installed program is complete at every moment, because it is only replaced by renaming a synced file.
//! - The previous program is a hard link. After a rollback, a daemon that was never restarted therefore runs the installed file.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::files::remove_file;
use crate::layout::Layout;

/// The paths of one directory's programs.
pub struct Programs {
    /// The program from which daemons start.
    pub installed: PathBuf,
    /// The program that is to be installed next.
    pub staged: PathBuf,
    /// The program from before an upgrade that has not finished.
    pub previous: PathBuf,
}

impl Programs {
    /// The programs of a host's directory.
    pub fn of(home: &Layout) -> Programs {
        let installed = home.directory().join("bin/borealis");
        Programs {
            staged: installed.with_extension("staged"),
            previous: installed.with_extension("previous"),
            installed,
        }
    }

    /// Stages a copy of `source`, if `verify` accepts the copy.
    pub fn stage(&self, source: &Path, verify: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
        let copy = self.installed.with_extension("next");
        let copied = fs::copy(source, &copy).and_then(|_| File::open(&copy)?.sync_all());
        match copied
            .with_context(|| format!("copy {}", source.display()))
            .and_then(|()| verify(&copy))
        {
            Ok(()) => Ok(fs::rename(&copy, &self.staged)?),
            Err(error) => remove_file(&copy).and(Err(error)),
        }
    }

    /// Stages the previous program, or nothing if that is the installed one.
    pub fn stage_previous(&self) -> Result<()> {
        remove_file(&self.staged)?;
        if self.previous.try_exists()? && !self.is_installed(&self.previous)? {
            fs::hard_link(&self.previous, &self.staged).context("stage the previous program")?;
        }
        Ok(())
    }

    /// Installs the staged program, if there is one.
    pub fn install_staged(&self) -> Result<()> {
        if !self.previous.try_exists()? {
            fs::hard_link(&self.installed, &self.previous).context("keep the previous program")?;
        }
        if self.staged.try_exists()? {
            fs::rename(&self.staged, &self.installed).context("install the staged program")?;
        }
        Ok(())
    }

    /// Keeps only the installed program.
    pub fn finish(&self) -> Result<()> {
        remove_file(&self.staged)?;
        remove_file(&self.previous)
    }

    /// Whether `path` leads to the very file that is installed.
    pub fn is_installed(&self, path: &Path) -> std::io::Result<bool> {
        let identity = |path: &Path| fs::metadata(path).map(|file| (file.dev(), file.ino()));
        Ok(identity(path)? == identity(&self.installed)?)
    }
}
