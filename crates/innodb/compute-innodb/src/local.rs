//! The data directory on the local disk. A writer epoch begins with its folders; a file appears when the server first asks for its
//! name, and gets its bytes when the server opens it. So a start makes no file for a table that nobody uses.
//!
//! Invariants:
//! - A tablespace's file has its length and no bytes.
//! - In an encrypted cluster, the other files are encrypted with a key that only this process and the server have.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use compute::discarded::Discarded;
use compute::files;
use compute::pages::PageSource;
use file_cipher::{EncryptedFile, FileKey};
use innodb_messages::{Answer, DATA, Need, PAGES_MAX, Setup};
use innodb_page::PAGE_BYTES;
use innodb_volume::FileId;
use rustix::io::Errno;
use server_user::impersonate;
use tokio::sync::OnceCell;

pub use innodb_messages::TEMPORARY;

use crate::directory::Directory;
use crate::pages;

/// The sockets, in an instance's folder.
const SOCKETS: &str = "sockets";
/// All that a writer epoch makes there.
const FOLDERS: [&str; 3] = [DATA, TEMPORARY, SOCKETS];

/// Makes an empty file that only the server's user reads.
pub fn make_file(path: &Path) -> io::Result<File> {
    impersonate(|| {
        File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(path)
    })
}

/// Removes what writer epochs have made in the folder of an instance that has ended. Its files look as long as the volume's, and programs
/// that copy a stopped cluster would fill their holes.
pub fn remove_all(folder: &Path) {
    let removed = impersonate(|| -> io::Result<()> {
        FOLDERS.iter().try_for_each(|name| files::remove(&folder.join(name)))?;
        Ok(Discarded::remove_now(folder)?)
    });
    if let Err(error) = removed {
        tracing::warn!(%error, "directory.remove: the rest is removed at the next start");
    }
}

/// What a file lacks on the local disk.
#[derive(Default)]
struct Lack {
    has_name: bool,
    /// Where its filling goes on after the disk was full.
    filled_bytes: u64,
    /// Set once it has its bytes. Several threads may wait for them.
    filled: Rc<OnceCell<()>>,
}

/// The data directory of one server.
pub struct Local {
    data: PathBuf,
    key: Option<FileKey>,
    directory: Rc<RefCell<Directory>>,
    /// Of the files that the writer epoch began with. Nothing changes one before it is whole.
    lacking: RefCell<BTreeMap<FileId, Lack>>,
}

impl Local {
    /// Puts what an earlier writer epoch has left in the instance's `folder` out of the way, and makes what the server starts on.
    pub fn begin(folder: &Path, directory: Rc<RefCell<Directory>>, key: Option<FileKey>) -> io::Result<Local> {
        files::make(folder)?;
        let mut discarded = Discarded::of(folder)?;
        for path in FOLDERS.map(|name| folder.join(name)) {
            if path.try_exists()? {
                discarded.add(&path)?;
            }
        }
        discarded.remove()?;
        FOLDERS.iter().try_for_each(|name| files::make(&folder.join(name)))?;
        // The instance's folder decides who reaches the sockets.
        std::fs::set_permissions(folder.join(SOCKETS), PermissionsExt::from_mode(0o755))?;
        let (data, mut lacking) = (folder.join(DATA), BTreeMap::new());
        for (file, entry) in directory.borrow().entries() {
            match entry.is_folder {
                true => files::make(&data.join(OsStr::from_bytes(&entry.path)))?,
                false => drop(lacking.insert(*file, Lack::default())),
            }
        }
        Ok(Local {
            data,
            key,
            directory,
            lacking: RefCell::new(lacking),
        })
    }

    /// The variable that gives the server the key of its files, if there is one.
    pub fn key_variable(&self) -> Option<(&'static str, String)> {
        Some((Setup::KEY_VARIABLE, self.key.as_ref()?.encode()))
    }

    /// Lays a path out as far as it is needed, and answers what it is.
    pub async fn prepare(&self, path: &[u8], need: Need, source: &PageSource) -> io::Result<Answer<'static>> {
        if need == Need::Listing {
            let is_within = |(name, file): (&[u8], FileId)| (!name.contains(&b'/')).then_some(file);
            let files: Vec<FileId> = self.directory.borrow().below(path).filter_map(is_within).collect();
            for file in files {
                if self.name(file)? {
                    // Commits go on meanwhile.
                    tokio::task::yield_now().await;
                }
            }
        }
        let (found, announced) = {
            let directory = self.directory.borrow();
            (directory.find(path), directory.announced(path))
        };
        let Some(file) = found else {
            return Ok(match announced {
                _ if impersonate(|| self.data.join(OsStr::from_bytes(path)).is_file()) => Answer::Foreign,
                Some(space) if self.directory.borrow().refused.contains(&space) => {
                    tracing::warn!(path = %path.escape_ascii(), "table.refuse: the volume keeps no compressed rows, and no older checksums");
                    Answer::Failed(Errno::PERM.raw_os_error())
                }
                Some(space) => Answer::Tablespace(space),
                None => Answer::Absent,
            });
        };
        self.name(file)?;
        if let FileId::Tablespace(space) = file {
            return Ok(Answer::Tablespace(space));
        }
        let filled = self.lacking.borrow().get(&file).map(|lack| lack.filled.clone());
        if let Some(filled) = filled.filter(|_| need == Need::Bytes) {
            filled.get_or_try_init(|| self.fill(file, source)).await?;
        }
        Ok(Answer::Plain)
    }

    /// Lays a plain file out, and opens it for reading.
    pub async fn open(&self, file: FileId, source: &PageSource) -> io::Result<Box<dyn Read>> {
        let path = self
            .directory
            .borrow()
            .entries()
            .get(&file)
            .ok_or(ErrorKind::NotFound)?
            .path
            .clone();
        self.prepare(&path, Need::Bytes, source).await?;
        let file = impersonate(|| File::open(self.data.join(OsStr::from_bytes(&path))))?;
        let id = file.metadata()?.ino();
        Ok(match self.key.clone() {
            Some(key) => Box::new(EncryptedFile { file, key, id }),
            None => Box::new(file),
        })
    }

    /// Where a file is, and its length; `None` if it was removed.
    fn place(&self, file: FileId) -> Option<(PathBuf, u64)> {
        let directory = self.directory.borrow();
        let entry = directory.entries().get(&file)?;
        Some((self.data.join(OsStr::from_bytes(&entry.path)), entry.length))
    }

    /// Whether the file was made just now.
    fn name(&self, file: FileId) -> io::Result<bool> {
        let mut lacking = self.lacking.borrow_mut();
        let lack = lacking.get_mut(&file).filter(|lack| !lack.has_name);
        let Some((lack, (path, length))) = lack.and_then(|lack| Some((lack, self.place(file)?))) else {
            return Ok(false);
        };
        make_file(&path)?.set_len(length)?;
        lack.has_name = true;
        Ok(true)
    }

    async fn fill(&self, file: FileId, source: &PageSource) -> io::Result<()> {
        let (path, length) = self.place(file).ok_or(ErrorKind::NotFound)?;
        let (local, page_bytes) = (
            impersonate(|| File::options().read(true).write(true).open(path))?,
            PAGE_BYTES as u64,
        );
        let id = local.metadata()?.ino();
        let encrypted = self.key.clone().map(|key| EncryptedFile { file: &local, key, id });
        let mut offset = self.lacking.borrow()[&file].filled_bytes;
        while offset < length {
            let count = (length - offset).div_ceil(page_bytes).min(PAGES_MAX.into()) as u32;
            let first = file.fork().page((offset / page_bytes) as u32);
            for page in pages::read(source, first, count).await.map_err(io::Error::other)? {
                let bytes = &page[..(length - offset).min(page_bytes) as usize];
                match &encrypted {
                    Some(encrypted) => encrypted.pwrite_all(bytes, offset)?,
                    None => local.write_all_at(bytes, offset)?,
                }
                offset += page_bytes;
            }
            self.lacking.borrow_mut().entry(file).or_default().filled_bytes = offset;
        }
        Ok(())
    }
}
