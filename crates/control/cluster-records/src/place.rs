//! Which directory this is, and whether its files are of one moment.
//!
//! A path says neither: a directory may be renamed, and another one may have its old name. What no copy has in common with its
//! original is the inode of a file, together with the time at which that was made.
//!
//! While the cluster runs, a mark stands in each folder that its daemons write to, and says which file it is itself. So it holds
//! where it was made, through crashes and renaming, and in a snapshot of the whole file system, which has everything as it was at
//! one moment. A program that copies file by file meanwhile copies the mark into another file, and that is noticed; also if the copying
//! began before the cluster was started, or ended after it was stopped, since each folder has a mark of its own.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::files::remove_file;

/// Name of the mark.
const RUNNING: &str = "running";
const MEANING: &str = "Written while the cluster runs. In a copy it says that the copy was made meanwhile.";

/// A file or directory, told from every other one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Place {
    /// Where its file system is mounted. Another number after each boot, perhaps.
    device: u64,
    inode: u64,
    /// When the inode was taken, in nanoseconds since 1970; an inode that is free again may be taken by anybody. Not every file
    /// system knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    made_at_ns: Option<u64>,
}

impl Place {
    /// That of a file or directory.
    pub fn of(path: &Path) -> Result<Place> {
        let metadata = fs::metadata(path).with_context(|| format!("look at {}", path.display()))?;
        Ok(Place::told_by(&metadata))
    }

    fn told_by(metadata: &fs::Metadata) -> Place {
        let made_at = metadata.created().ok();
        let since_1970 = made_at.and_then(|made_at| made_at.duration_since(UNIX_EPOCH).ok());
        Place {
            device: metadata.dev(),
            inode: metadata.ino(),
            made_at_ns: since_1970.and_then(|since| u64::try_from(since.as_nanos()).ok()),
        }
    }

    /// Whether both are one file or directory, which may have been mounted anew or be seen in a snapshot of its file system.
    pub fn is_same_file(&self, other: &Place) -> bool {
        let made_together = match (self.made_at_ns, other.made_at_ns) {
            (Some(one), Some(other)) => one == other,
            _ => true,
        };
        self.inode == other.inode && made_together
    }
}

/// Puts the mark into a folder, before anything in it is written to. It is another file each time: so it differs from that of an
/// earlier run, which may come back with a backup.
pub fn mark(folder: &Path) -> Result<()> {
    let next = folder.join("running.next");
    remove_file(&next)?;
    let write = || -> io::Result<()> {
        let mut file = fs::File::create_new(&next)?;
        let place = Place::told_by(&file.metadata()?);
        writeln!(file, "{}\n{MEANING}", serde_json::to_string(&place)?)?;
        fs::rename(&next, folder.join(RUNNING))
    };
    write().with_context(|| format!("write {}", next.display()))
}

/// Takes the mark away, after the last daemon has ended. One that came with a copy stays: nothing that ends here makes its files
/// whole.
pub fn unmark(folder: &Path) -> Result<()> {
    let mark = folder.join(RUNNING);
    match is_foreign(&mark)? {
        true => Ok(()),
        false => remove_file(&mark),
    }
}

/// Which of the folders were copied while their cluster ran.
pub fn copied_while_running(folders: &[PathBuf]) -> Result<Vec<&Path>> {
    let mut found = Vec::new();
    for folder in folders {
        if is_foreign(&folder.join(RUNNING))? {
            found.push(folder.as_path());
        }
    }
    Ok(found)
}

/// Whether there is a mark that was made as another file.
fn is_foreign(mark: &Path) -> Result<bool> {
    let look = || -> io::Result<Option<(fs::Metadata, String)>> {
        match fs::read_to_string(mark) {
            Ok(text) => Ok(Some((fs::metadata(mark)?, text))),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    };
    let Some((metadata, text)) = look().with_context(|| format!("read {}", mark.display()))? else {
        return Ok(false);
    };
    // One without text was made just before a power cut, and nobody has copied anything since it was whole.
    let Some(made_as) = text.lines().next() else {
        return Ok(false);
    };
    let made_as: Place =
        serde_json::from_str(made_as).with_context(|| format!("{} cannot be understood", mark.display()))?;
    Ok(!made_as.is_same_file(&Place::told_by(&metadata)))
}

/// A file that has another name, too: what is written to it is written in another directory as well.
pub fn shared(files: impl Iterator<Item = PathBuf>) -> Option<PathBuf> {
    let has_two_names = |file: &PathBuf| fs::metadata(file).is_ok_and(|metadata| 1 < metadata.nlink());
    files.into_iter().find(has_two_names)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(name: &str) -> PathBuf {
        let folder = std::env::temp_dir().join(format!("borealis-place-{name}-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a temporary folder");
        folder
    }

    fn is_copied(folder: &Path) -> bool {
        !copied_while_running(&[folder.to_owned()])
            .expect("a readable mark")
            .is_empty()
    }

    #[test]
    fn a_mark_holds_where_it_was_made_and_in_no_copy() {
        let folder = folder("marked");
        let (home, copy) = (folder.join("home"), folder.join("copy"));
        fs::create_dir_all(&home).expect("a folder");
        fs::create_dir_all(&copy).expect("a folder");
        assert!(!is_copied(&home), "nothing ever ran");
        mark(&home).expect("a mark");
        mark(&home).expect("the next run, after a crash");
        assert!(!is_copied(&home));
        fs::copy(home.join(RUNNING), copy.join(RUNNING)).expect("a copy");
        unmark(&copy).expect("nothing to do");
        assert!(is_copied(&copy), "what was torn stays torn");
        let renamed = folder.join("renamed");
        fs::rename(&home, &renamed).expect("another name");
        assert!(!is_copied(&renamed));
        fs::write(copy.join(RUNNING), "").expect("as a power cut leaves it");
        assert!(!is_copied(&copy));
        unmark(&renamed).expect("ours");
        unmark(&renamed).expect("it is gone already");
        assert!(!renamed.join(RUNNING).exists());
        fs::remove_dir_all(folder).expect("ours");
    }

    #[test]
    fn a_backup_of_an_earlier_run_is_told_from_this_one() {
        let folder = folder("restored");
        let file = folder.join(RUNNING);
        mark(&folder).expect("a mark");
        let backup = fs::read(&file).expect("a backup");
        mark(&folder).expect("the next run");
        fs::write(&file, backup).expect("written over what is there");
        assert!(is_copied(&folder));
        fs::remove_dir_all(folder).expect("ours");
    }

    #[test]
    fn a_file_with_two_names_is_shared() {
        let folder = folder("linked");
        let (file, other) = (folder.join("file"), folder.join("other"));
        fs::write(&file, "").expect("a file");
        assert_eq!(shared([file.clone()].into_iter()), None);
        fs::hard_link(&file, other).expect("a second name");
        assert_eq!(shared([file.clone()].into_iter()), Some(file));
        fs::remove_dir_all(folder).expect("ours");
    }

    #[test]
    fn a_device_may_change_and_an_inode_may_be_taken_again() {
        let place = Place {
            device: 1,
            inode: 2,
            made_at_ns: Some(3),
        };
        assert!(place.is_same_file(&Place { device: 9, ..place }));
        assert!(!place.is_same_file(&Place { inode: 9, ..place }));
        let later = Place {
            made_at_ns: Some(9),
            ..place
        };
        assert!(!place.is_same_file(&later));
        let unknown = Place {
            made_at_ns: None,
            ..place
        };
        assert!(place.is_same_file(&unknown));
    }
}
