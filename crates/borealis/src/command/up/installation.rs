//! What a cluster runs: this program and its libraries for the engines, as copies in the cluster's directory. They stay as they are when
//! another version is installed, so that daemons that start again meet their like, until the next `up`.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use clap::ValueEnum;

use crate::engine_name::EngineName;
use crate::engines;
use crate::layout::{Layout, write_atomically};

/// The program that a cluster's daemons are.
pub(super) fn program(layout: &Layout) -> PathBuf {
    layout.directory().join("bin/borealis")
}

fn libraries() -> impl Iterator<Item = (&'static str, &'static [u8])> {
    EngineName::value_variants()
        .iter()
        .map(|name| engines::of(*name).library())
}

/// Puts them into the cluster's directory. Its further clusters may have any engine.
pub(super) fn install(layout: &Layout) -> Result<()> {
    for (path, library) in libraries() {
        write_atomically(&layout.directory().join(path), library)?;
    }
    let running = std::env::current_exe().context("the program's own path")?;
    let program = program(layout);
    if running == program {
        return Ok(());
    }
    let folder = program.parent().context("a program is in a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
    let next = program.with_extension("next");
    fs::copy(&running, &next).with_context(|| format!("copy {} to {}", running.display(), next.display()))?;
    fs::rename(&next, &program).with_context(|| format!("rename {}", next.display()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_program_has_shared_libraries_inside() {
        assert!(super::libraries().all(|(_, library)| library.starts_with(b"\x7fELF")));
    }
}
