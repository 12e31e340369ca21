//! The names and lengths of the data directory's files, as the volume keeps them: one value of its catalog for each.
//!
//! InnoDB logs what it is about to do to a tablespace's file, and recovery completes that. There is no recovery here, so the volume
//! follows the log, while the local disk follows the system calls: for a moment a tablespace has two names.
//!
//! Invariants:
//! - A local path names one entry, and so does a path in the volume. A start can lay each out.
//! - The volume has a tablespace from the making of its file on, and up to the record that deletes it. Its first pages come before that.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use compute::database::LOG_START;
use innodb_log::FileChange;
use innodb_log::page::PAGE_BYTES;
use innodb_redo::FileId;
use mariadb_messages::is_path;

/// InnoDB makes a tablespace with so many pages, and cannot open a shorter one.
pub(crate) const FIRST_BLOCKS: u32 = 4;
/// Of one part of a path (`NAME_MAX`).
const NAME_BYTES_MAX: usize = 255;

/// A file or a folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    /// On the local disk.
    pub(crate) path: Vec<u8>,
    pub(crate) is_folder: bool,
    pub(crate) length: u64,
    pub(crate) kept: Kept,
}

/// Whether the volume has an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Kept {
    /// Under its local path.
    Yes,
    /// Under the path that InnoDB is about to give it.
    As(Vec<u8>),
    /// InnoDB is about to remove it.
    NoMore,
}

impl Entry {
    pub(crate) fn new(path: &[u8], is_folder: bool, length: u64) -> Entry {
        Entry {
            path: path.to_vec(),
            is_folder,
            length,
            kept: Kept::Yes,
        }
    }

    /// Its value in the catalog, if it has one: whether it is a folder, its length, its path.
    pub(crate) fn value(&self) -> Option<Bytes> {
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
pub(crate) fn value_name(file: FileId) -> String {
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
pub(crate) struct Directory {
    entries: BTreeMap<FileId, Entry>,
    paths: BTreeMap<Vec<u8>, FileId>,
    /// Tablespaces whose files InnoDB is about to make.
    announced: BTreeMap<Vec<u8>, u32>,
    /// Those of them whose pages no storage node could make.
    pub(crate) refused: BTreeSet<u32>,
    /// Where the search for a plain file's number goes on,
    next_number: u32,
    /// and those that the writer epoch began with. It gives none of them again: MariaDB may have a file open that it has removed.
    inherited: BTreeSet<FileId>,
    /// Entries of which the catalog has an older value, or has one though they are gone.
    changed: BTreeSet<FileId>,
}

impl Directory {
    /// From the catalog's values. The error names one that is none of a directory.
    pub(crate) fn of(values: &BTreeMap<String, Bytes>) -> Result<Directory, &str> {
        let mut directory = Directory::default();
        for (name, value) in values.iter().filter(|(name, _)| *name != LOG_START) {
            let (file, entry) = file_of(name).zip(Entry::decode(value)).ok_or(name.as_str())?;
            if directory.paths.insert(entry.path.clone(), file).is_some() {
                return Err(name);
            }
            directory.entries.insert(file, entry);
            directory.inherited.insert(file);
        }
        Ok(directory)
    }

    pub(crate) fn entries(&self) -> &BTreeMap<FileId, Entry> {
        &self.entries
    }

    pub(crate) fn find(&self, path: &[u8]) -> Option<FileId> {
        self.paths.get(path).copied()
    }

    /// The tablespace that is about to get this path.
    pub(crate) fn announced(&self, path: &[u8]) -> Option<u32> {
        self.announced.get(path).copied()
    }

    /// Whether a tablespace is about to get its file.
    pub(crate) fn is_announced(&self, space: u32) -> bool {
        self.announced.values().any(|announced| *announced == space)
    }

    /// All that lies below a folder, each with its path from there.
    pub(crate) fn below(&self, folder: &[u8]) -> impl Iterator<Item = (&[u8], FileId)> {
        let start = if folder.is_empty() {
            Vec::new()
        } else {
            [folder, b"/"].concat()
        };
        let from_there = self.paths.range(start.clone()..);
        from_there.map_while(move |(path, file)| Some((path.strip_prefix(&start[..])?, *file)))
    }

    /// The entry of a path that is on the local disk; a new one if it was made just now.
    pub(crate) fn made(&mut self, path: &[u8], is_folder: bool) -> FileId {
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

    pub(crate) fn resize(&mut self, file: FileId, length: u64) {
        self.change(file, |entry| entry.length = length);
    }

    /// Follows InnoDB's log. The error is a path that does not lie in the data directory.
    pub(crate) fn logged<'a>(&mut self, space: u32, change: FileChange<'a>) -> Result<(), &'a [u8]> {
        let within = |path: &'a [u8]| path.strip_prefix(b"./").filter(|path| is_path(path)).ok_or(path);
        let file = FileId::Tablespace(space);
        match change {
            FileChange::Create(path) => drop(self.announced.insert(within(path)?.to_vec(), space)),
            FileChange::Delete => self.change(file, |entry| entry.kept = Kept::NoMore),
            FileChange::Rename(path) => {
                let path = within(path)?.to_vec();
                // InnoDB also logs a rename that will fail, or replace a file. There the volume waits for the system call.
                let fits = path
                    .split(|byte| *byte == b'/')
                    .all(|name| name.len() <= NAME_BYTES_MAX);
                let is_free = fits && self.find(&path).is_none();
                self.change(file, |entry| {
                    if is_free && entry.value().is_some() {
                        entry.kept = Kept::As(path);
                    }
                });
            }
            FileChange::Nothing => {}
        }
        Ok(())
    }

    /// What had this path is gone.
    pub(crate) fn removed(&mut self, path: &[u8]) -> Option<FileId> {
        let file = self.paths.remove(path)?;
        self.entries.remove(&file);
        self.changed.insert(file);
        Some(file)
    }

    /// Answers with what had the path `to`, and is gone.
    pub(crate) fn renamed(&mut self, from: &[u8], to: &[u8]) -> Option<FileId> {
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
    pub(crate) fn take_changed(&mut self) -> Vec<(String, Option<Bytes>)> {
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
        directory.logged(7, FileChange::Create(b"./shop/t.ibd")).unwrap();
        assert!(stored(directory, catalog).is_empty());
        let file = directory.made(b"shop/t.ibd", false);
        assert_eq!(file, FileId::Tablespace(7));
        assert_eq!(stored(directory, catalog), ["shop/t.ibd"]);
        directory.logged(7, FileChange::Rename(b"./shop/u.ibd")).unwrap();
        assert_eq!(stored(directory, catalog), ["shop/u.ibd"]);
        assert_eq!(directory.find(b"shop/t.ibd"), Some(file), "InnoDB may still open it");
        assert_eq!(directory.renamed(b"shop/t.ibd", b"shop/u.ibd"), None);
        assert_eq!(stored(directory, catalog), ["shop/u.ibd"]);
        directory.logged(7, FileChange::Delete).unwrap();
        assert!(stored(directory, catalog).is_empty());
        assert!(directory.logged(8, FileChange::Create(b"/srv/t.ibd")).is_err());
    }

    #[test]
    fn a_tablespace_keeps_a_name_that_a_start_can_lay_out() {
        let (directory, catalog) = (&mut Directory::default(), &mut BTreeMap::new());
        directory.logged(7, FileChange::Create(b"./shop/t.ibd")).unwrap();
        let [_, other] = [b"shop/t.ibd", b"shop/u.ibd"].map(|path| directory.made(path, false));
        let [longest, too_long] = [255, 256].map(|length| format!("shop/{}", "n".repeat(length)));
        for (wanted, meanwhile) in [
            (&*longest, &*longest),
            (&too_long, "shop/t.ibd"),
            ("shop/u.ibd", "shop/t.ibd"),
        ] {
            let wanted = format!("./{wanted}");
            directory.logged(7, FileChange::Rename(wanted.as_bytes())).unwrap();
            assert_eq!(stored(directory, catalog), [meanwhile, "shop/u.ibd"]);
            assert_eq!(directory.renamed(b"shop/t.ibd", b"shop/t.ibd"), None, "it has failed");
            assert_eq!(stored(directory, catalog), ["shop/t.ibd", "shop/u.ibd"]);
        }
        directory.logged(7, FileChange::Rename(b"./shop/u.ibd")).unwrap();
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
