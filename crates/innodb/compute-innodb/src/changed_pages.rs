//! The pages of a reader: those that its server has written, and the volume's for all others.
//!
//! Invariant: no page reaches the local disk unencrypted. The file has no name, and its key exists only in this process.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use compute::pages::PageSource;
use encryption::{DataKey, OVERHEAD_BYTES, Purpose, Salt};
use innodb_page::{PAGE_BYTES, PageId};
use innodb_volume::FileId;

use crate::directory::Directory;
use crate::pages;

const SLOT_BYTES: usize = PAGE_BYTES + OVERHEAD_BYTES;

/// The pages, in a file of the local disk.
pub struct ChangedPages {
    file: File,
    key: DataKey,
    /// Its lock also covers the file.
    offsets: RwLock<BTreeMap<PageId, u64>>,
    /// The number of pages of each file at the reader's position. A page beyond them that was never written consists of zeros.
    stored_counts: BTreeMap<FileId, u64>,
}

impl ChangedPages {
    /// `directory` is as of the reader's position.
    pub fn within(folder: &Path, directory: &Directory) -> io::Result<ChangedPages> {
        let path = folder.join("changed-pages");
        let file = server_user::impersonate(|| {
            let file = File::create_new(&path)?;
            std::fs::remove_file(&path).map(|()| file)
        })?;
        let entries = directory.entries().iter();
        Ok(ChangedPages {
            file,
            key: DataKey::generate(),
            offsets: RwLock::default(),
            stored_counts: entries
                .map(|(file, entry)| (*file, entry.length / PAGE_BYTES as u64))
                .collect(),
        })
    }

    fn offsets(&self) -> RwLockReadGuard<'_, BTreeMap<PageId, u64>> {
        self.offsets.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// The size of the local file.
    pub fn bytes_count(&self) -> u64 {
        (self.offsets().len() * SLOT_BYTES) as u64
    }

    /// InnoDB writes less than a page for a table with `PAGE_COMPRESSED`.
    pub fn write(&self, id: PageId, bytes: &[u8]) -> io::Result<()> {
        let mut page = [0; PAGE_BYTES];
        page.get_mut(..bytes.len())
            .ok_or(io::ErrorKind::InvalidInput)?
            .copy_from_slice(bytes);
        let mut offsets = self.offsets.write().unwrap_or_else(PoisonError::into_inner);
        let end = (offsets.len() * SLOT_BYTES) as u64;
        let offset = *offsets.entry(id).or_insert(end);
        let ciphertext = self
            .key
            .encrypt(Salt::random(), Purpose::LocalPage, &offset.to_le_bytes(), &page);
        self.file.write_all_at(&ciphertext, offset)
    }

    /// Reads pages from there, or else from the volume.
    pub async fn read(&self, source: &PageSource, first: PageId, count: u32) -> io::Result<Vec<u8>> {
        let ids = (0..count).map(|index| PageId {
            block: first.block + index,
            ..first
        });
        let stored_count = self
            .stored_counts
            .get(&FileId::Tablespace(first.space))
            .copied()
            .unwrap_or(0);
        let is_stored = |id: PageId| u64::from(id.block) < stored_count && !self.offsets().contains_key(&id);
        let stored = match ids.clone().rposition(is_stored) {
            Some(last) => pages::read(source, FileId::page_of(first), last as u32 + 1)
                .await
                .map_err(io::Error::other)?,
            None => Vec::new(),
        };
        let mut bytes = Vec::with_capacity(count as usize * PAGE_BYTES);
        for (index, id) in ids.enumerate() {
            match (self.offsets().get(&id), stored.get(index)) {
                (Some(offset), _) => bytes.extend(self.read_local(*offset)?),
                (None, Some(page)) => bytes.extend_from_slice(page.bytes()),
                (None, None) => bytes.extend_from_slice(&[0; PAGE_BYTES]),
            }
        }
        Ok(bytes)
    }

    fn read_local(&self, offset: u64) -> io::Result<Vec<u8>> {
        let mut ciphertext = [0; SLOT_BYTES];
        self.file.read_exact_at(&mut ciphertext, offset)?;
        self.key
            .decrypt(Purpose::LocalPage, &offset.to_le_bytes(), &ciphertext)
            .map_err(io::Error::other)
    }
}
