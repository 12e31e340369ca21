//! Whether a writer has rows that only its own disk holds.

use std::fs;
use std::path::{Path, PathBuf};

/// Whether a data directory has rows that a failover would lose. Only unlogged relations have local files with a number as their name.
pub fn has_unlogged_rows(data: &Path) -> bool {
    let below = |folder: PathBuf| {
        fs::read_dir(folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let tablespaces = below(data.join("pg_tblspc")).flat_map(below);
    let mut files = tablespaces.chain([data.join("base")]).flat_map(below).flat_map(below);
    files.any(|file| {
        let name = file.file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name.parse::<u32>().is_ok()) && file.metadata().is_ok_and(|file| 0 < file.len())
    })
}
