//! What the next data directory has no use for: out of the way at once, and removed behind the scenes.
//!
//! A load leaves gigabytes of the server's own log in its data directory. Removing them takes seconds; renaming them takes none,
//! and so a writer that died after a load is back as soon as an idle one.
//!
//! Invariants:
//! - It lies in folders of the data directory itself: on the same disk, and with that directory wherever a user copies or moves
//!   it. The next reign finds there what a process that was killed had not removed yet.
//! - Where the disk is short, it is removed at once, and nothing is made first: it may be what has filled the disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Instant;

use ::io::DiskSpace;

use crate::files::{DirectoryError, at, make};

/// How the names of the folders begin. Builds that know nothing of them remove whatever begins with the product's name.
const PREFIX: &str = "borealis_discarded.";
/// With less room than this on the disk, the next reign waits for what it gets back.
const ROOM_BYTES_MIN: u64 = 1 << 30;
/// How much the removing thread yields to others (nice level): the server starts meanwhile.
const NICE: i32 = 10;

/// Whether the file or folder with this path, relative to the data directory, was discarded before.
pub fn is_discarded(path: &str) -> bool {
    path.starts_with(PREFIX)
}

/// What one reign discards.
pub struct Discarded {
    data: PathBuf,
    /// `None`: the disk is short.
    folder: Option<PathBuf>,
    count: usize,
}

impl Discarded {
    /// Nothing yet.
    pub fn of(data: &Path) -> Result<Discarded, DirectoryError> {
        Discarded::with_room(data, DiskSpace::of(data).map_err(at(data))?.free_bytes)
    }

    fn with_room(data: &Path, room_bytes: u64) -> Result<Discarded, DirectoryError> {
        // No other reign's, also not one whose thread still removes it.
        let mut name = [0; 8];
        getrandom::fill(&mut name).map_err(|error| at(data)(io::Error::other(error)))?;
        let folder = data.join(format!("{PREFIX}{:016x}", u64::from_le_bytes(name)));
        // A disk with free bytes may lack inodes, or quota. What else is wrong with it shows when files are removed.
        let folder = (ROOM_BYTES_MIN <= room_bytes && make(&folder).is_ok()).then_some(folder);
        Ok(Discarded {
            data: data.to_owned(),
            folder,
            count: 0,
        })
    }

    /// Discards a file, or a folder with all that is in it.
    pub fn add(&mut self, path: &Path) -> Result<(), DirectoryError> {
        self.count += 1;
        match self
            .folder
            .as_ref()
            .map(|folder| fs::rename(path, folder.join(self.count.to_string())))
        {
            None => remove_all(path, &|_| ()),
            // Folders that came with a container's image cannot be renamed. They are small.
            Some(Err(error)) if error.kind() == ErrorKind::CrossesDevices => remove_all(path, &|_| ()),
            Some(renamed) => renamed,
        }
        .map_err(at(path))
    }

    /// Removes at once whatever reigns have discarded there.
    pub fn remove_now(data: &Path) -> Result<(), DirectoryError> {
        remove_folders(&discarded_folders(data)?, &|_| ())
    }

    /// Removes it, and what is left of what was discarded before. Returns at once, unless the disk is short.
    pub fn remove(self) -> Result<(), DirectoryError> {
        // Here, not in the thread: by the time that runs, the next reign may be filling a folder of its own.
        let folders = discarded_folders(&self.data)?;
        if self.folder.is_none() {
            return remove_folders(&folders, &|_| ());
        }
        std::thread::spawn(move || {
            // On Linux this is the calling thread's alone.
            if let Err(error) = rustix::process::setpriority_process(None, NICE) {
                tracing::debug!(%error, "directory.discard: as urgent as everything else");
            }
            // Half of the time belongs to others: the disk does not know who is urgent.
            let rest = |began: Instant| std::thread::sleep(began.elapsed());
            if let Err(error) = remove_folders(&folders, &rest) {
                tracing::warn!(%error, "directory.discard: the rest is removed at the next start");
            }
        });
        Ok(())
    }
}

fn discarded_folders(data: &Path) -> Result<Vec<PathBuf>, DirectoryError> {
    let mut folders = Vec::new();
    for entry in fs::read_dir(data).map_err(at(data))? {
        let entry = entry.map_err(at(data))?;
        if is_discarded(&entry.file_name().to_string_lossy()) {
            folders.push(entry.path());
        }
    }
    Ok(folders)
}

fn remove_folders(folders: &[PathBuf], rest: &dyn Fn(Instant)) -> Result<(), DirectoryError> {
    folders
        .iter()
        .try_for_each(|folder| remove_all(folder, rest).map_err(at(folder)))
}

/// Removes a file, or a folder with all that is in it, and calls `rest` after each file with when its removal began. The thread of
/// an earlier reign may be at the same.
fn remove_all(path: &Path, rest: &dyn Fn(Instant)) -> io::Result<()> {
    let removed = || -> io::Result<()> {
        if !fs::symlink_metadata(path)?.is_dir() {
            let began = Instant::now();
            fs::remove_file(path)?;
            rest(began);
            return Ok(());
        }
        for entry in fs::read_dir(path)? {
            remove_all(&entry?.path(), rest)?;
        }
        fs::remove_dir(path)
    };
    match removed() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::time::Duration;

    use super::*;

    /// For a machine that is busy with something else.
    const LIMIT: Duration = Duration::from_secs(60);

    /// A data directory with two files of PostgreSQL's log; removed when it is dropped.
    struct Data(PathBuf);

    impl Drop for Data {
        fn drop(&mut self) {
            fs::remove_dir_all(&self.0).expect("it is ours");
        }
    }

    impl Data {
        fn new(name: &str) -> Data {
            let data = Data(std::env::temp_dir().join(format!("borealis-{name}-{}", std::process::id())));
            fs::create_dir_all(data.0.join("pg_wal/archive_status")).expect("a temporary folder");
            for file in ["pg_wal/1", "pg_wal/archive_status/1.done", "kept"] {
                fs::write(data.0.join(file), "log").expect("a file");
            }
            data
        }

        fn names(&self) -> Vec<String> {
            let entries = fs::read_dir(&self.0).expect("a folder");
            let name = |entry: io::Result<fs::DirEntry>| entry.expect("an entry").file_name();
            let mut names: Vec<_> = entries
                .map(|entry| name(entry).to_string_lossy().into_owned())
                .collect();
            names.sort();
            names
        }

        fn discard(&self, room_bytes: u64) -> Discarded {
            let mut discarded = Discarded::with_room(&self.0, room_bytes).expect("a folder");
            discarded.add(&self.0.join("pg_wal")).expect("a rename");
            discarded
        }
    }

    #[test]
    fn discarding_moves_and_the_next_reign_removes_what_a_killed_one_left() {
        let data = Data::new("discarded");
        let file = |path: &Path| fs::metadata(path).expect("a file").ino();
        let before = file(&data.0.join("pg_wal/1"));
        let killed = data.discard(u64::MAX);
        assert_eq!(
            file(&killed.folder.as_ref().unwrap().join("1/1")),
            before,
            "no byte of it was touched"
        );
        assert!(!data.0.join("pg_wal").exists());
        drop(killed);
        let next = Discarded::with_room(&data.0, u64::MAX).expect("a folder");
        next.remove().expect("a thread");
        let began = Instant::now();
        while data.names() != ["kept"] {
            assert!(began.elapsed() < LIMIT, "it stays: {:?}", data.names());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn where_the_disk_is_short_it_is_gone_at_once() {
        let data = Data::new("short");
        drop(data.discard(u64::MAX));
        fs::create_dir(data.0.join("pg_wal")).expect("a folder");
        let short = data.discard(0);
        assert_eq!(data.names().len(), 2, "no folder was made for it");
        short.remove().expect("they can be removed");
        assert_eq!(data.names(), ["kept"]);
    }

    #[test]
    fn the_thread_of_one_reign_leaves_the_folder_of_the_next_alone() {
        let data = Data::new("next");
        for _ in 0..50 {
            Discarded::with_room(&data.0, u64::MAX).unwrap().remove().unwrap();
            let next = Discarded::with_room(&data.0, u64::MAX).unwrap();
            std::thread::sleep(Duration::from_millis(2));
            assert!(next.folder.unwrap().exists());
        }
    }
}
