//! The files that a restore has among the directory's secrets while it reads from its store. Each holds a `BackupSource`.

use std::path::PathBuf;

use anyhow::Result;

use cluster_records::layout::Layout;

/// Each is named by the number by which layers know the archive.
#[derive(Clone, Copy)]
pub(super) enum RestoreFile {
    /// For the storage nodes, until they have everything.
    Source,
    /// Until the lease is given up.
    Lease,
}

impl RestoreFile {
    fn prefix(self) -> &'static str {
        match self {
            RestoreFile::Source => "restore-",
            RestoreFile::Lease => "lease-",
        }
    }

    pub(super) fn path(self, home: &Layout, archive: u64) -> PathBuf {
        home.secret_file(&format!("{}{archive:016x}.json", self.prefix()))
    }

    /// All that there are, with what a killed process has left half written.
    pub(super) fn paths(self, home: &Layout) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(home.secret_file(""))? {
            let entry = entry?;
            if entry.file_name().to_string_lossy().starts_with(self.prefix()) {
                paths.push(entry.path());
            }
        }
        Ok(paths)
    }

    /// The archives that have one.
    pub(super) fn archives(self, home: &Layout) -> Result<Vec<u64>> {
        let number = |path: &PathBuf| {
            let name = path.file_name()?.to_str()?.strip_suffix(".json")?;
            u64::from_str_radix(name.strip_prefix(self.prefix())?, 16).ok()
        };
        Ok(self.paths(home)?.iter().filter_map(number).collect())
    }
}
