//! The settings files as of the last start after which PostgreSQL was available, to be compared with and to be put back.
//!
//! Files that are included from elsewhere are kept as well, and never put back: they are not the cluster's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use compute::files::{DirectoryError, at, replace};
use serde::{Deserialize, Serialize};

use crate::settings_files::{SettingsFiles, Source};

/// The file that they are kept in, in the cluster's directory.
const FILE: &str = "config/settings-that-worked.json";

/// Settings that PostgreSQL started with.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SettingsThatWorked {
    /// The files. Those of the cluster have no folder in front, so that its directory may be moved.
    files: BTreeMap<PathBuf, Content>,
    /// Libraries that users preload, as PostgreSQL names them.
    pub libraries: String,
}

/// What is in a file. Not everybody writes UTF-8.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Content {
    Text(String),
    Bytes(Vec<u8>),
}

impl Content {
    fn new(bytes: &[u8]) -> Content {
        match str::from_utf8(bytes) {
            Ok(text) => Content::Text(text.to_owned()),
            Err(_) => Content::Bytes(bytes.to_owned()),
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Content::Text(text) => text.as_bytes(),
            Content::Bytes(bytes) => bytes,
        }
    }
}

/// What was put back, or not.
#[derive(Default, Debug)]
pub struct Restored {
    /// Files that are as they were, each with the new name of what stood there before.
    pub files: Vec<(PathBuf, Option<PathBuf>)>,
    /// Files outside of the cluster's directory that differ from what worked, and were left alone.
    pub outside: Vec<PathBuf>,
}

impl SettingsThatWorked {
    /// The settings as they are read now.
    pub fn new(directory: &Path, files: &SettingsFiles, libraries: String) -> SettingsThatWorked {
        let named = files.files.iter().map(|(path, bytes)| {
            let name = path.strip_prefix(directory).unwrap_or(path);
            (name.to_owned(), Content::new(bytes))
        });
        SettingsThatWorked {
            files: named.collect(),
            libraries,
        }
    }

    /// What is kept; `None` if PostgreSQL never started, or with an earlier build only.
    pub fn read(directory: &Path) -> Result<Option<SettingsThatWorked>, DirectoryError> {
        let path = directory.join(FILE);
        match fs::read(&path) {
            Ok(text) => serde_json::from_slice(&text)
                .map(Some)
                .map_err(|error| at(&path)(error.into())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(at(&path)(error)),
        }
    }

    /// Keeps them in the place of the ones before, if those are others.
    pub fn keep(&self, directory: &Path) -> Result<(), DirectoryError> {
        if matches!(SettingsThatWorked::read(directory), Ok(Some(kept)) if kept == *self) {
            return Ok(());
        }
        let path = directory.join(FILE);
        let text = serde_json::to_vec_pretty(self).map_err(|error| at(&path)(error.into()))?;
        replace(&path, &text)
    }

    /// Whether the settings in these files are the same.
    pub fn are(&self, directory: &Path, files: &SettingsFiles) -> bool {
        self.files == SettingsThatWorked::new(directory, files, String::new()).files
    }

    /// What they set, as if they were in the directory.
    pub fn settings(&self, directory: &Path) -> SettingsFiles {
        let in_place = self.files.iter();
        let in_place = in_place.map(|(name, content)| (directory.join(name), content.bytes()));
        SettingsFiles::read_from(&Copies(in_place.collect()), directory)
    }

    /// Puts them back. What stands in their place keeps its content under another name, as does a file that PostgreSQL did not read
    /// then and reads now.
    pub fn restore(&self, directory: &Path, now: &SettingsFiles) -> Result<Restored, DirectoryError> {
        let mut restored = Restored::default();
        let read_now = SettingsThatWorked::new(directory, now, String::new()).files;
        let names: BTreeSet<&PathBuf> = self.files.keys().chain(read_now.keys()).collect();
        for name in names {
            // What is not included any more may still be there.
            let (then, now) = (self.files.get(name), fs::read(directory.join(name)).ok());
            if then.map(Content::bytes) == now.as_deref() {
                continue;
            }
            if name.is_absolute() {
                restored.outside.push(name.clone());
                continue;
            }
            let path = directory.join(name);
            let aside = now.map(|_| set_aside(&path)).transpose()?;
            if let Some(content) = then {
                // At once, in the place of what is there: PostgreSQL may look at any moment.
                replace(&path, content.bytes())?;
            } else {
                fs::remove_file(&path).map_err(at(&path))?;
            }
            restored.files.push((path, aside));
        }
        Ok(restored)
    }
}

/// Files that are not on disk under their names.
struct Copies<'a>(BTreeMap<PathBuf, &'a [u8]>);

impl Source for Copies<'_> {
    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        self.0.get(path).map(|bytes| bytes.to_vec())
    }

    fn list(&self, folder: &Path) -> Vec<PathBuf> {
        let within = self.0.keys().filter(|path| path.parent() == Some(folder));
        within.cloned().collect()
    }
}

/// Gives a file one more name, which says what becomes of it.
fn set_aside(path: &Path) -> Result<PathBuf, DirectoryError> {
    let named = |number: u32| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".replaced-{number}"));
        PathBuf::from(name)
    };
    let aside = (1..).map(named).find(|aside| !aside.exists() && !aside.is_symlink());
    let aside = aside.unwrap_or_else(|| named(0));
    fs::hard_link(path, &aside).map_err(at(&aside))?;
    Ok(aside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_worked_is_put_back_and_what_did_not_is_kept_beside() {
        let directory = std::env::temp_dir().join(format!("borealis-worked-{}", std::process::id()));
        fs::create_dir_all(directory.join("config")).expect("a temporary folder");
        fs::create_dir_all(directory.join("conf.d")).expect("a temporary folder");
        let write = |name: &str, text: &[u8]| fs::write(directory.join(name), text).expect("a file");
        let read = |name: &str| fs::read(directory.join(name)).ok();
        assert!(SettingsThatWorked::read(&directory).expect("nothing yet").is_none());
        write(
            "postgresql.conf",
            b"work_mem = 1MB # f\xFCr alle\ninclude_dir 'conf.d'\n",
        );
        write("conf.d/a.conf", b"port = 1");
        let files = SettingsFiles::read(&directory);
        let worked = SettingsThatWorked::new(&directory, &files, "auto_explain".to_owned());
        worked.keep(&directory).expect("kept");
        let worked = SettingsThatWorked::read(&directory).expect("readable").expect("kept");
        assert_eq!(worked.libraries, "auto_explain");
        assert!(worked.are(&directory, &files));

        write("postgresql.conf", b"work_mem = plenty\ninclude_dir 'conf.d'");
        write("postgresql.conf.replaced-1", b"older");
        write("conf.d/b.conf", b"port = 2");
        fs::remove_file(directory.join("conf.d/a.conf")).expect("it is there");
        let now = SettingsFiles::read(&directory);
        assert!(!worked.are(&directory, &now));
        assert_eq!(
            worked.settings(&directory).find("port").map(|port| port.value.as_str()),
            Some("1")
        );
        let restored = worked.restore(&directory, &now).expect("put back");
        assert_eq!(restored.files.len(), 3, "{restored:?}");
        assert!(worked.are(&directory, &SettingsFiles::read(&directory)));
        assert_eq!(read("conf.d/b.conf.replaced-1").as_deref(), Some(&b"port = 2"[..]));
        assert_eq!(read("postgresql.conf.replaced-1").as_deref(), Some(&b"older"[..]));
        assert!(read("postgresql.conf.replaced-2").is_some_and(|text| text.starts_with(b"work_mem = plenty")));
        fs::remove_dir_all(&directory).expect("it is ours");
    }
}
