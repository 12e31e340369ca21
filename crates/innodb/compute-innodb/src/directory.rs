//! The names and lengths of the data directory's files, as the volume keeps them: one value of its catalog for each.
//!
//! MariaDB logs what it is about to do to a tablespace's file, and recovery completes that. There is no recovery here, so the volume
//! follows the log, while the local disk follows the system calls: for a moment a tablespace has two names. With MySQL, both follow the calls.
//!
//! Invariants:
//! - A local path names one entry, and so does a path in the volume. A start can lay each out.
//! - The volume has a tablespace from the making of its file on, and up to the record that deletes it. Its first pages come before that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use compute::Ended;
use compute::catalog::Catalog;
use compute::database::LOG_START;
use innodb_messages::is_path;
use innodb_page::PAGE_BYTES;
use innodb_volume::FileId;

/// InnoDB makes a tablespace with so many pages, and cannot open a shorter one.
pub const FIRST_BLOCKS: u32 = 4;
/// The catalog's values with this prefix are no files.
pub const METADATA_PREFIX: &str = "metadata/";
/// Of one part of a path (`NAME_MAX`).
const NAME_BYTES_MAX: usize = 255;

/// A file or a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// On the local disk.
    pub path: Vec<u8>,
    /// Otherwise it is a file.
    pub is_folder: bool,
    /// In bytes.
    pub length: u64,
    /// What the volume has of it.
    pub kept: Kept,
}

/// Whether the volume has an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kept {
    /// Under its local path.
    Yes,
    /// Under the path that InnoDB is about to give it.
    As(Vec<u8>),
    /// InnoDB is about to remove it.
    NoMore,
}

impl Entry {
    /// One that the volume has under this path.
    pub fn new(path: &[u8], is_folder: bool, length: u64) -> Entry {
        Entry {
            path: path.to_vec(),
            is_folder,
            length,
            kept: Kept::Yes,
        }
    }

    /// Its value in the catalog, if it has one: whether it is a folder, its length, its path.
    pub fn value(&self) -> Option<Bytes> {
        let path = match &self.kept {
            Kept::Yes => &self.path,
            Kept::As(path) => path,
            Kept::NoMore => return None,
        };
        Some(
            [&[self.is_folder.into()][..], &self.length.to_le_bytes(), path]
                .concat()
                .into(),
        )
    }

    fn decode(value: &[u8]) -> Option<Entry> {
        let (is_folder, rest) = value.split_first().filter(|(is_folder, _)| **is_folder <= 1)?;
        let (length, path) = rest.split_first_chunk()?;
        is_path(path).then(|| Entry::new(path, *is_folder == 1, u64::from_le_bytes(*length)))
    }
}

/// The name of a file's value in the catalog.
pub fn value_name(file: FileId) -> String {
    match file {
        FileId::Tablespace(space) => format!("tablespace/{space}"),
        FileId::Plain(number) => format!("file/{number}"),
    }
}

fn file_of(value_name: &str) -> Option<FileId> {
    match value_name.split_once('/')? {
        ("tablespace", space) => Some(FileId::Tablespace(space.parse().ok()?)),
        ("file", number) => Some(FileId::Plain(number.parse().ok()?)),
        _ => None,
    }
}

/// The data directory, as of the last change that was looked at.
#[derive(Default, Debug)]
pub struct Directory {
    entries: BTreeMap<FileId, Entry>,
    paths: BTreeMap<Vec<u8>, FileId>,
    /// Tablespaces whose files InnoDB is about to make.
    announced: BTreeMap<Vec<u8>, u32>,
    /// Those of them whose pages no storage node could make.
    pub refused: BTreeSet<u32>,
    /// Where the search for a plain file's number goes on,
    next_number: u32,
    /// and those that the writer epoch began with. It gives none of them again: the server may have a file open that it has removed.
    inherited: BTreeSet<FileId>,
    /// Entries of which the catalog has an older value, or has one though they are gone.
    changed: BTreeSet<FileId>,
}

impl Directory {
    /// The directory in a volume.
    pub fn of_catalog(catalog: &Catalog) -> Result<Directory, Ended> {
        Directory::of(catalog.blobs())
            .map_err(|name| Ended::Unusable(format!("{name} in the volume's catalog is no file of a data directory")))
    }

    /// From the catalog's values. The error names one that is none of a directory.
    pub fn of(values: &BTreeMap<String, Bytes>) -> Result<Directory, &str> {
        let mut directory = Directory::default();
        for (name, value) in values
            .iter()
            .filter(|(name, _)| *name != LOG_START && !name.starts_with(METADATA_PREFIX))
        {
            let (file, entry) = file_of(name).zip(Entry::decode(value)).ok_or(name.as_str())?;
            if directory.paths.insert(entry.path.clone(), file).is_some() {
                return Err(name);
            }
            directory.entries.insert(file, entry);
            directory.inherited.insert(file);
        }
        Ok(directory)
    }

    /// All files and folders.
    pub fn entries(&self) -> &BTreeMap<FileId, Entry> {
        &self.entries
    }

    /// What has this path on the local disk.
    pub fn find(&self, path: &[u8]) -> Option<FileId> {
        self.paths.get(path).copied()
    }

    /// The tablespace that is about to get this path.
    pub fn announced(&self, path: &[u8]) -> Option<u32> {
        self.announced.get(path).copied()
    }

    /// Whether a tablespace is about to get its file.
    pub fn is_announced(&self, space: u32) -> bool {
        self.announced.values().any(|announced| *announced == space)
    }

    /// All that lies below a folder, each with its path from there.
    pub fn below(&self, folder: &[u8]) -> impl Iterator<Item = (&[u8], FileId)> {
        let start = if folder.is_empty() {
            Vec::new()
        } else {
            [folder, b"/"].concat()
        };
        let from_there = self.paths.range(start.clone()..);
        from_there.map_while(move |(path, file)| Some((path.strip_prefix(&start[..])?, *file)))
    }

    /// The entry of a path that is on the local disk; a new one if it was made just now.
    pub fn made(&mut self, path: &[u8], is_folder: bool) -> FileId {
        if let Some(file) = self.find(path) {
            return file;
        }
        let mut entry = Entry::new(path, is_folder, 0);
        let file = match self.announced.remove(path) {
            Some(space) => {
                entry.length = u64::from(FIRST_BLOCKS) * PAGE_BYTES as u64;
                FileId::Tablespace(space)
            }
            None => loop {
                self.next_number = self.next_number.wrapping_add(1);
                let file = FileId::Plain(self.next_number);
                if !self.inherited.contains(&file) && !self.entries.contains_key(&file) {
                    break file;
                }
            },
        };
        self.paths.insert(path.to_vec(), file);
        self.entries.insert(file, entry);
        self.changed.insert(file);
        file
    }

    /// Changes an entry, if it is there.
    fn change(&mut self, file: FileId, change: impl FnOnce(&mut Entry)) {
        if let Some(entry) = self.entries.get_mut(&file) {
            change(entry);
            self.changed.insert(file);
        }
    }

    /// Notes the length of a file.
    pub fn resize(&mut self, file: FileId, length: u64) {
        self.change(file, |entry| entry.length = length);
    }

    /// The next file with this path is this tablespace.
    pub fn announce(&mut self, space: u32, path: &[u8]) {
        self.announced.insert(path.to_vec(), space);
    }

    /// InnoDB is about to remove a tablespace.
    pub fn announce_removal(&mut self, space: u32) {
        self.change(FileId::Tablespace(space), |entry| entry.kept = Kept::NoMore);
    }

    /// InnoDB is about to give a tablespace this path.
    pub fn announce_rename(&mut self, space: u32, path: &[u8]) {
        // InnoDB also logs a rename that will fail, or replace a file. There the volume waits for the system call.
        let fits = path
            .split(|byte| *byte == b'/')
            .all(|name| name.len() <= NAME_BYTES_MAX);
        let is_free = fits && self.find(path).is_none();
        self.change(FileId::Tablespace(space), |entry| {
            if is_free && entry.value().is_some() {
                entry.kept = Kept::As(path.to_vec());
            }
        });
    }

    /// What had this path is gone.
    pub fn removed(&mut self, path: &[u8]) -> Option<FileId> {
        let file = self.paths.remove(path)?;
        self.entries.remove(&file);
        self.changed.insert(file);
        Some(file)
    }

    /// Answers with what had the path `to`, and is gone.
    pub fn renamed(&mut self, from: &[u8], to: &[u8]) -> Option<FileId> {
        let replaced = (from != to).then(|| self.removed(to)).flatten();
        let below = self.below(from).map(|(rest, file)| ([to, b"/", rest].concat(), file));
        let moved: Vec<_> = below.chain(self.find(from).map(|file| (to.to_vec(), file))).collect();
        for (path, file) in moved {
            let mut before = path.clone();
            self.change(file, |entry| {
                std::mem::swap(&mut entry.path, &mut before);
                if matches!(entry.kept, Kept::As(_)) {
                    entry.kept = Kept::Yes;
                }
            });
            self.paths.remove(&before);
            self.paths.insert(path, file);
        }
        replaced
    }

    /// The values that have changed since the last call, by their names.
    pub fn take_changed(&mut self) -> Vec<(String, Option<Bytes>)> {
        self.check();
        let changed = std::mem::take(&mut self.changed).into_iter();
        let value = |file| self.entries.get(&file).and_then(Entry::value);
        changed.map(|file| (value_name(file), value(file))).collect()
    }

    fn check(&self) {
        assert_eq!(self.entries.len(), self.paths.len(), "each entry has one path");
        for (file, entry) in self.changed.iter().filter_map(|file| self.entries.get_key_value(file)) {
            assert_eq!(self.find(&entry.path), Some(*file), "an entry is found by its path");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paths that a start would find now.
    fn stored(directory: &mut Directory, catalog: &mut BTreeMap<String, Bytes>) -> Vec<String> {
        for (name, value) in directory.take_changed() {
            match value {
                Some(value) => catalog.insert(name, value),
                None => catalog.remove(&name),
            };
        }
        let paths = Directory::of(catalog).unwrap().paths;
        paths.into_keys().map(|path| String::from_utf8(path).unwrap()).collect()
    }

    #[test]
    fn the_volume_has_a_tablespace_as_recovery_would_leave_it() {
        let (directory, catalog) = (&mut Directory::default(), &mut BTreeMap::new());
        directory.announce(7, b"shop/t.ibd");
        assert!(stored(directory, catalog).is_empty());
        let file = directory.made(b"shop/t.ibd", false);
        assert_eq!(file, FileId::Tablespace(7));
        assert_eq!(stored(directory, catalog), ["shop/t.ibd"]);
        directory.announce_rename(7, b"shop/u.ibd");
        assert_eq!(stored(directory, catalog), ["shop/u.ibd"]);
        assert_eq!(directory.find(b"shop/t.ibd"), Some(file), "InnoDB may still open it");
        assert_eq!(directory.renamed(b"shop/t.ibd", b"shop/u.ibd"), None);
        assert_eq!(stored(directory, catalog), ["shop/u.ibd"]);
        directory.announce_removal(7);
        assert!(stored(directory, catalog).is_empty());
    }

    #[test]
    fn a_tablespace_keeps_a_name_that_a_start_can_lay_out() {
        let (directory, catalog) = (&mut Directory::default(), &mut BTreeMap::new());
        directory.announce(7, b"shop/t.ibd");
        let [_, other] = [b"shop/t.ibd", b"shop/u.ibd"].map(|path| directory.made(path, false));
        let [longest, too_long] = [255, 256].map(|length| format!("shop/{}", "n".repeat(length)));
        for (wanted, meanwhile) in [
            (&*longest, &*longest),
            (&too_long, "shop/t.ibd"),
            ("shop/u.ibd", "shop/t.ibd"),
        ] {
            directory.announce_rename(7, wanted.as_bytes());
            assert_eq!(stored(directory, catalog), [meanwhile, "shop/u.ibd"]);
            assert_eq!(directory.renamed(b"shop/t.ibd", b"shop/t.ibd"), None, "it has failed");
            assert_eq!(stored(directory, catalog), ["shop/t.ibd", "shop/u.ibd"]);
        }
        directory.announce_rename(7, b"shop/u.ibd");
        assert_eq!(directory.renamed(b"shop/t.ibd", b"shop/u.ibd"), Some(other));
        assert_eq!(stored(directory, catalog), ["shop/u.ibd"]);
    }

    #[test]
    fn no_file_gets_the_number_of_one_that_the_epoch_began_with() {
        let (before, catalog) = (&mut Directory::default(), &mut BTreeMap::new());
        let first = before.made(b"first", false);
        stored(before, catalog);
        let mut directory = Directory::of(catalog).unwrap();
        assert_eq!(directory.removed(b"first"), Some(first));
        assert_ne!(directory.made(b"second", false), first);
    }

    #[test]
    fn a_rename_replaces_its_target_and_takes_a_folder_along() {
        let (directory, catalog) = (&mut Directory::default(), &mut BTreeMap::new());
        let made = ["a", "a/t.TRG", "a/t.TRG~", "ab"].map(|path| directory.made(path.as_bytes(), path == "a"));
        assert_eq!(directory.renamed(b"a/t.TRG~", b"a/t.TRG"), Some(made[1]));
        assert_eq!(directory.renamed(b"ab", b"ab"), None);
        assert_eq!(directory.renamed(b"a", b"c"), None);
        assert_eq!(stored(directory, catalog), ["ab", "c", "c/t.TRG"]);
        assert_eq!(directory.find(b"c/t.TRG"), Some(made[2]));
    }
}
