//! Manual pages and completions, from the one definition of the command line.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use clap_complete::{Shell, generate};

/// Where Debian's shells look for completions of packages.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "usr/share/bash-completion/completions/borealis"),
    (Shell::Zsh, "usr/share/zsh/vendor-completions/_borealis"),
    (Shell::Fish, "usr/share/fish/vendor_completions.d/borealis.fish"),
];

/// Writes everything below the package's tree.
pub fn write_all(tree: &Path) -> Result<()> {
    for (shell, path) in COMPLETIONS {
        let mut script = Vec::new();
        generate(shell, &mut command_line::definition(), "borealis", &mut script);
        crate::write(&tree.join(path), &script)?;
    }
    let pages = tree.join("usr/share/man/man1");
    fs::create_dir_all(&pages).with_context(|| format!("make {}", pages.display()))?;
    clap_mangen::generate_to(command_line::definition(), &pages).context("write the manual pages")?;
    for page in fs::read_dir(&pages).with_context(|| format!("list {}", pages.display()))? {
        compress(&page?.path())?;
    }
    Ok(())
}

/// As Debian wants manual pages and changelogs; without a time stamp, so that the same sources give the same package.
pub fn compress(file: &Path) -> Result<()> {
    crate::run(Command::new("gzip").args(["--best", "--no-name"]).arg(file)).map(|_| ())
}
