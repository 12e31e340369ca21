//! A store in a folder. The folder itself is never made here: where it is missing, a disk may not be mounted.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use ::io::DiskSpace;
use bytes::Bytes;

use crate::store::{Creation, OBJECT_BYTES_MAX, Store, StoreError, Trouble};

/// Smaller objects may use the space that a disk keeps free, because a backup has to write in order to delete.
const SMALL_OBJECT_BYTES: u64 = 1 << 20;

/// Objects are files, which only their owner reads.
pub struct Folder(PathBuf);

impl Folder {
    /// The store in this folder.
    pub fn new(folder: &Path) -> Folder {
        Folder(folder.to_owned())
    }

    /// `absent`, if the file is not there but the store is.
    fn unless_absent<T>(&self, done: io::Result<T>, absent: T) -> io::Result<T> {
        match done {
            Err(error) if error.kind() == ErrorKind::NotFound => fs::metadata(&self.0).map(|_| absent),
            done => done,
        }
    }

    fn failed(&self, verb: &str, name: &str, error: &io::Error) -> StoreError {
        let trouble = match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => Trouble::NoPlace,
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Trouble::Denied,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Trouble::Full,
            _ => Trouble::Away,
        };
        StoreError::new(trouble, format!("{verb} {}: {error}", self.0.join(name).display()))
    }

    /// Leaves the space free that a cluster on the same disk needs for drops and restarts.
    fn require_room(&self, bytes: u64) -> io::Result<()> {
        let disk = DiskSpace::of(&self.0)?;
        match SMALL_OBJECT_BYTES <= bytes && 0 < disk.total_bytes && disk.free_bytes < disk.reserve_bytes() + bytes {
            true => Err(ErrorKind::StorageFull.into()),
            false => Ok(()),
        }
    }

    /// The content gets its name by a hard link, which fails if the name is taken. What a killed process leaves of it has a name
    /// that begins like the object's, and goes with other objects that nobody names.
    fn write(&self, path: &Path, content: &[u8]) -> io::Result<Creation> {
        self.require_room(content.len() as u64)?;
        let folder = path.parent().unwrap_or(&self.0);
        match DirBuilder::new().mode(0o700).create(folder) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => File::open(&self.0)?.sync_all()?,
        }
        let random = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))?;
        let unfinished = path.with_extension(format!("{random:016x}"));
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create_new(true).mode(0o600).open(&unfinished)?;
        let written = file.write_all(content).and_then(|()| file.sync_all());
        let named = written.and_then(|()| fs::hard_link(&unfinished, path));
        let removed = fs::remove_file(&unfinished);
        let creation = match named {
            Ok(()) => Creation::Made,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Creation::Exists,
            Err(error) => return Err(error),
        };
        removed?;
        File::open(folder)?.sync_all()?;
        Ok(creation)
    }
}

impl Store for Folder {
    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        let path = self.0.join(name);
        let read = fs::metadata(&path).and_then(|file| match file.len() <= OBJECT_BYTES_MAX {
            true => fs::read(&path),
            false => Err(ErrorKind::FileTooLarge.into()),
        });
        let read = self.unless_absent(read.map(|content| Some(content.into())), None);
        read.map_err(|error| self.failed("read", name, &error))
    }

    fn get_range(&self, name: &str, range: Range<u64>) -> Result<Option<Bytes>, StoreError> {
        let read = File::open(self.0.join(name)).and_then(|mut file| {
            let bytes = (range.end - range.start).min(OBJECT_BYTES_MAX);
            let mut content = Vec::with_capacity(bytes.min(file.metadata()?.len()) as usize);
            file.seek(SeekFrom::Start(range.start))?;
            file.take(bytes).read_to_end(&mut content)?;
            Ok(Some(content.into()))
        });
        let read = self.unless_absent(read, None);
        read.map_err(|error| self.failed("read", name, &error))
    }

    fn create(&self, name: &str, content: &Bytes) -> Result<Creation, StoreError> {
        let written = self.write(&self.0.join(name), content);
        written.map_err(|error| self.failed("write", name, &error))
    }

    fn list(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        let name = |entry: io::Result<fs::DirEntry>| Ok(format!("{folder}/{}", entry?.file_name().display()));
        let names = fs::read_dir(self.0.join(folder)).and_then(|entries| entries.map(name).collect());
        let names = self.unless_absent(names, Vec::new());
        names.map_err(|error| self.failed("list", folder, &error))
    }

    fn folders(&self) -> Result<Vec<String>, StoreError> {
        let names = self.list("")?.into_iter().map(|name| name[1..].to_owned());
        Ok(names
            .filter(|name| name != "lost+found" && self.0.join(name).is_dir())
            .collect())
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let removed = self.unless_absent(fs::remove_file(self.0.join(name)), ());
        removed.map_err(|error| self.failed("remove", name, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_made_once_and_a_missing_folder_is_no_empty_store() {
        let path = std::env::temp_dir().join(format!("borealis-folder-{}", std::process::id()));
        let (store, first) = (Folder::new(&path), Bytes::from("first"));
        let troubles = [
            store.get("lists/1").map(drop),
            store.list("lists").map(drop),
            store.create("lists/1", &first).map(drop),
        ];
        for trouble in troubles {
            assert_eq!(trouble.unwrap_err().trouble, Trouble::NoPlace);
        }
        fs::create_dir(&path).unwrap();
        assert_eq!(store.get("lists/1"), Ok(None));
        assert_eq!(store.create("lists/1", &first), Ok(Creation::Made));
        assert_eq!(store.create("lists/1", &Bytes::from("second")), Ok(Creation::Exists));
        assert_eq!(store.get("lists/1"), Ok(Some(first)));
        assert_eq!(store.get_range("lists/1", 1..3), Ok(Some("ir".into())));
        assert_eq!(store.get_range("lists/1", 3..9), Ok(Some("st".into())));
        assert_eq!(store.get_range("lists/2", 0..1), Ok(None));
        assert_eq!(store.list("lists").unwrap(), ["lists/1"]);
        assert_eq!((store.remove("lists/1"), store.remove("lists/1")), (Ok(()), Ok(())));
        assert_eq!(store.list("lists"), Ok(Vec::new()));
        fs::remove_dir_all(path).unwrap();
    }
}
