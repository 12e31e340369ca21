//! A cluster's settings files and the files that they refer to, on their way into a clone, a backup or a restored cluster.
//!
//! Invariants:
//! - No private key enters a backup: backups are not encrypted, and snapshots can be shared.
//! - A bundle is written only inside the new cluster's directory, and never over one of Borealis's own files.
//! - Every file that does not travel is named to the user.

mod collection;
mod relocation;
pub mod syntax;
pub(crate) mod tls_files;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use cluster_records::files::make_folder;

pub(crate) use relocation::is_free;

/// In a backup, the entry of this name holds the path of the cluster's directory.
const ORIGIN_ENTRY: &str = "/";
/// In the file of the managed parameters, the lines after this one were the writer's own.
const OF_WRITER: &str = "# The source had these only on its writer.\n";

/// Files by their names: relative inside a cluster's directory, and absolute outside of it.
pub type Files = Vec<(String, Vec<u8>)>;

/// What a bundle is collected for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// A clone on the same host.
    Clone,
    /// A backup, which may be restored on another host.
    Backup,
}

/// The files of one cluster.
pub struct Bundle {
    purpose: Purpose,
    /// The cluster's directory. Backups of earlier releases do not record it.
    origin: Option<PathBuf>,
    /// Named as in [`Files`].
    files: BTreeMap<PathBuf, Vec<u8>>,
    /// The folders, and the files that have neither the certificate nor a private key.
    kinds: BTreeMap<PathBuf, syntax::Kind>,
    /// The files that were left out, each with the reason.
    pub omitted: BTreeMap<PathBuf, String>,
}

/// A bundle whose references have been adjusted to a new cluster's directory.
#[derive(Default)]
pub struct Relocated {
    /// By their names in that directory.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// Folders that have to exist even if they are empty.
    folders: Vec<PathBuf>,
    warnings: Vec<String>,
}

impl Bundle {
    /// The bundle in a backup. Its names are not trusted.
    pub fn from_backup(files: &Files) -> Bundle {
        let mut files: BTreeMap<PathBuf, _> = files.iter().map(|(name, text)| (name.into(), text.clone())).collect();
        let origin = files
            .remove(Path::new(ORIGIN_ENTRY))
            .map(|path| PathBuf::from(OsString::from_vec(path)));
        Bundle {
            purpose: Purpose::Backup,
            origin: origin.filter(|path| path.is_absolute()),
            files,
            kinds: BTreeMap::new(),
            omitted: BTreeMap::new(),
        }
    }

    /// Appends lines to the file of the managed parameters.
    pub(crate) fn add_parameters_of_writer(&mut self, file: &str, lines: &str) {
        if !lines.is_empty() {
            self.files
                .entry(file.into())
                .or_default()
                .extend([OF_WRITER, lines].concat().bytes());
        }
    }

    /// The names of its files, as in [`Files`].
    pub(crate) fn names(&self) -> impl Iterator<Item = &Path> {
        self.files.keys().map(PathBuf::as_path)
    }

    /// The files and folders that an isolated server opens itself. It gets copies of the others.
    pub(crate) fn opened_by_server(&self) -> impl Iterator<Item = (&Path, syntax::Kind)> {
        self.kinds.iter().map(|(name, kind)| (name.as_path(), *kind))
    }

    /// The entries that a backup stores.
    pub fn into_backup(self) -> Files {
        let origin = self
            .origin
            .map(|path| (ORIGIN_ENTRY.to_owned(), path.into_os_string().into_vec()));
        let files = self
            .files
            .into_iter()
            .map(|(name, text)| (name.display().to_string(), text));
        files.chain(origin).collect()
    }
}

impl Relocated {
    /// Writes the files for their owner only, and returns the warnings for the user. The caller syncs the directory.
    pub fn write(mut self, directory: &Path) -> Result<Vec<String>> {
        self.folders
            .iter()
            .try_for_each(|name| make_folder(&directory.join(name)))?;
        for (name, text) in &self.files {
            if let Some((_, lines)) = String::from_utf8_lossy(text).rsplit_once(OF_WRITER) {
                let names = Vec::from_iter(lines.lines().filter_map(|line| line.split(' ').next())).join(", ");
                self.warnings.push(format!(
                    "these parameters of the source's writer now apply to all instances: {names}"
                ));
            }
            let path = directory.join(name);
            path.parent().map_or(Ok(()), make_folder)?;
            let file = std::fs::File::options()
                .write(true)
                .create(true)
                .truncate(true)
                .mode(0o600)
                .open(&path);
            file.and_then(|mut file| file.write_all(text))
                .with_context(|| format!("write {}", path.display()))?;
        }
        Ok(self.warnings)
    }
}

/// The name of a file in the bundle of the cluster in `directory`.
fn name_in<'a>(directory: &Path, path: &'a Path) -> &'a Path {
    path.strip_prefix(directory).unwrap_or(path)
}
