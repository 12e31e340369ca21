//! From changes of the data directory to flushes.
//!
//! Invariants:
//! - A flush ends between two changes, so the volume never has half of a mini-transaction.
//! - Its marks and catalog entries are as of its end. Pages are consistent only there, because its redo is merged by page.
//! - No byte leaves of a mini-transaction that a storage node could not read.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use compute::Ended;
use compute::catalog::SharedCatalog;
use compute::route::{Route, Shares, route};
use innodb_messages::Change;
use innodb_page::{PAGE_BYTES, PageId};
use innodb_volume::{FileId, Merger, VolumeRecord};
use units::Lsn;
use volume::FlushParts;
use wire_format::{CatalogEntry, Item};

use crate::directory::{Directory, FIRST_BLOCKS, Kept};

const PAGE: u64 = PAGE_BYTES as u64;

/// A change that is not what it should be: the server and this build do not understand each other. Nothing behind it is acknowledged.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each has its message")]
pub enum FlushError {
    #[error("InnoDB's log cannot be read at LSN {0}: {1}")]
    Log(u64, String),
    #[error("InnoDB's log goes on at LSN {start}, not at {end}")]
    Hole { start: u64, end: u64 },
    #[error("the tablespace {0} does not lie in the data directory")]
    Outside(String),
    #[error("InnoDB has changed page {} of tablespace {}, which is not in the volume", .0.block, .0.space)]
    UnknownPage(PageId),
    #[error("the server has changed a file that the library has not opened for it")]
    UnknownHandle,
    #[error("a file is longer than the volume's 64 TiB for one")]
    TooLong,
    #[error("the library has sent a change that this server cannot make")]
    Unexpected,
}

/// The engine's marks: the end of InnoDB's log.
pub fn encode_marks(innodb_lsn: u64) -> Bytes {
    Bytes::copy_from_slice(&innodb_lsn.to_le_bytes())
}

/// The LSN in such marks.
pub fn decode_marks(marks: &[u8]) -> Result<u64, Ended> {
    let lsn = marks.try_into().map(u64::from_le_bytes);
    lsn.map_err(|_| Ended::Unusable("the volume does not say where InnoDB's log ends".to_owned()))
}

/// The pages of a file of this length.
pub fn blocks_of(length: u64) -> Result<u32, FlushError> {
    u32::try_from(length.div_ceil(PAGE)).map_err(|_| FlushError::TooLong)
}

/// The records of the next flush.
struct Records {
    catalog: SharedCatalog,
    /// Redo that is not in `bytes` yet.
    redo: Merger,
    bytes: Vec<u8>,
    /// Where each is in those, and where it goes.
    places: Vec<(Range<usize>, Route)>,
    entries: Vec<CatalogEntry>,
}

impl Records {
    fn add(&mut self, record: VolumeRecord<'_>) {
        match record {
            VolumeRecord::Redo(redo) => self.redo.push(redo),
            VolumeRecord::Cut(..) | VolumeRecord::Image(..) => {
                // Earlier redo must not apply to the pages that are removed or replaced.
                self.append_redo();
                self.append(record);
            }
            // A write may overtake redo: its record always names a plain file, and redo always names a tablespace.
            VolumeRecord::Write { .. } | VolumeRecord::Nothing => self.append(record),
        }
    }

    fn append_redo(&mut self) {
        let mut redo = std::mem::take(&mut self.redo);
        redo.drain(|redo| self.append(VolumeRecord::Redo(redo)));
        self.redo = redo;
    }

    fn bytes_count(&self) -> usize {
        self.bytes.len() + self.redo.bytes_count()
    }

    fn append(&mut self, record: VolumeRecord<'_>) {
        let (start, catalog) = (self.bytes.len(), self.catalog.read());
        record.encode(&mut self.bytes);
        let route = match catalog.stripes.is_one_group() {
            true => Route::Lead,
            false => {
                let (touch, mut groups) = (record.touch(), BTreeSet::new());
                catalog.groups_that_lose(touch.as_slice(), &mut groups);
                route(touch.as_slice(), groups, &catalog)
            }
        };
        self.places.push((start..self.bytes.len(), route));
    }

    /// Gives a file so many pages in the volume; `None`: it is not there any more.
    fn resize(&mut self, file: FileId, blocks: Option<u32>) {
        let before = self.catalog.read().forks().get(&file.fork()).copied();
        if blocks.unwrap_or(0) < before.unwrap_or(0) {
            self.add(VolumeRecord::Cut(file, blocks.unwrap_or(0)));
        }
        (self.catalog.write()).set_fork(file.fork(), blocks, Lsn::ZERO, &mut self.entries);
    }

    /// Bytes of a plain file, within its length.
    fn write(&mut self, file: FileId, mut offset: u64, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (page, at) = (file.fork().page((offset / PAGE) as u32), (offset % PAGE) as usize);
            let (first, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES - at));
            self.add(VolumeRecord::Write { page, at, bytes: first });
            (offset, bytes) = (offset + first.len() as u64, rest);
        }
    }
}

/// Turns the changes of one server into flushes. It reads that server's log, and leaves the files to a [`FlushBuilder`].
pub trait Flushes {
    /// Takes the next change. After an error no flush may be taken.
    fn push(&mut self, change: Change<'_>) -> Result<(), FlushError>;

    /// What has changed since the last flush; `None` if the volume keeps nothing of that.
    fn take(&mut self, written_at_us: u64) -> Option<FlushParts>;

    /// The next flush so far.
    fn builder(&self) -> &FlushBuilder;
}

/// Follows the changes of files, and collects the records of the next flush.
pub struct FlushBuilder {
    directory: Rc<RefCell<Directory>>,
    /// The files that the server has open for writing, or had last under each number.
    handles: BTreeMap<u32, FileId>,
    /// Tablespaces that this writer epoch has deleted: a mini-transaction on one may end later.
    deleted: BTreeSet<u32>,
    records: Records,
    /// Of the flushes so far.
    end: Lsn,
    /// The end of InnoDB's log.
    pub innodb_lsn: u64,
    /// A reader follows only the names and lengths of its files.
    pub keeps_contents: bool,
}

impl FlushBuilder {
    /// Goes on at `end` of the volume's log, and `innodb_lsn` of InnoDB's.
    pub fn new(
        (directory, catalog): (Rc<RefCell<Directory>>, SharedCatalog),
        (end, innodb_lsn): (Lsn, u64),
    ) -> FlushBuilder {
        FlushBuilder {
            directory,
            handles: BTreeMap::new(),
            deleted: BTreeSet::new(),
            records: Records {
                catalog,
                redo: Merger::default(),
                bytes: Vec::new(),
                places: Vec::new(),
                entries: Vec::new(),
            },
            end,
            innodb_lsn,
            keeps_contents: true,
        }
    }

    /// The data directory, as of the last change.
    pub fn directory(&self) -> &RefCell<Directory> {
        &self.directory
    }

    /// The volume's catalog, as of the next flush so far.
    pub fn catalog(&self) -> &SharedCatalog {
        &self.records.catalog
    }

    /// The end of the flushes so far.
    pub fn end(&self) -> Lsn {
        self.end
    }

    /// How long the next flush is so far.
    pub fn bytes_count(&self) -> usize {
        self.records.bytes_count()
    }

    /// The file that the server has open under this number.
    pub fn file_of(&self, handle: u32) -> Result<FileId, FlushError> {
        self.handles.get(&handle).copied().ok_or(FlushError::UnknownHandle)
    }

    /// Takes a change of a file or a folder, and returns the file that it has removed.
    pub fn push_file_change(&mut self, change: Change<'_>) -> Result<Option<FileId>, FlushError> {
        let gone = match change {
            Change::Hello { .. } => None,
            Change::Written { handle, offset, bytes } => {
                self.write(self.file_of(handle)?, offset, bytes).map(|()| None)?
            }
            Change::Resized { handle, length } => self.resize(self.file_of(handle)?, length).map(|()| None)?,
            Change::Opened { handle, path } => {
                self.handles
                    .insert(handle, self.directory.borrow_mut().made(path, false));
                None
            }
            Change::FolderMade { path } => {
                self.directory.borrow_mut().made(path, true);
                None
            }
            Change::Renamed { from, to } => self.directory.borrow_mut().renamed(from, to),
            Change::Removed { path } => self.directory.borrow_mut().removed(path),
            _ => return Err(FlushError::Unexpected),
        };
        match gone {
            Some(FileId::Tablespace(space)) => self.delete_tablespace(space),
            Some(file) => self.set_blocks(file, None),
            None => {}
        }
        Ok(gone)
    }

    /// The length of a file; `None`: it was removed, and stays open.
    pub fn length(&self, file: FileId) -> Option<u64> {
        Some(self.directory.borrow().entries().get(&file)?.length)
    }

    /// Gives a file so many pages in the volume, whatever the directory says; `None`: it is not there any more.
    pub fn set_blocks(&mut self, file: FileId, blocks: Option<u32>) {
        self.records.resize(file, blocks);
    }

    /// Writes to the pages that a plain file has in the volume.
    pub fn write_pages(&mut self, file: FileId, offset: u64, bytes: &[u8]) {
        self.records.write(file, offset, bytes);
    }

    /// Sets or removes a value of the catalog.
    pub fn set_value(&mut self, name: String, value: Option<Bytes>) {
        let mut catalog = self.records.catalog.write();
        if catalog.blobs().get(&name) != value.as_ref() {
            catalog.set_blob(name, value, Lsn::ZERO, &mut self.records.entries);
        }
    }

    /// Adds a tablespace whose file the server has open under this number.
    pub fn make_tablespace(&mut self, space: u32, (handle, path): (u32, &[u8]), length: u64) -> Result<(), FlushError> {
        let file = FileId::Tablespace(space);
        if self.length(file).is_some() || self.directory.borrow().find(path).is_some() {
            return Err(FlushError::Unexpected);
        }
        self.directory.borrow_mut().announce(space, path);
        self.push_file_change(Change::Opened { handle, path })?;
        self.resize(file, length)
    }

    /// Removes the pages of a tablespace. Later records for it are dropped.
    pub fn delete_tablespace(&mut self, space: u32) {
        self.deleted.insert(space);
        self.set_blocks(FileId::Tablespace(space), None);
    }

    /// Adds a record for this page of a tablespace. Returns whether the volume keeps it.
    #[inline]
    pub fn change_page(&mut self, id: PageId, record: VolumeRecord<'_>) -> Result<bool, FlushError> {
        let directory = self.directory.borrow();
        // InnoDB makes a file longer before it uses the new pages.
        let is_within = match directory.entries().get(&FileId::Tablespace(id.space)) {
            Some(entry) if entry.kept != Kept::NoMore => u64::from(id.block) * PAGE < entry.length,
            _ if self.deleted.contains(&id.space) => return Ok(false),
            _ => directory.is_announced(id.space) && id.block < FIRST_BLOCKS,
        };
        if !is_within {
            return Err(FlushError::UnknownPage(id));
        }
        self.records.add(record);
        Ok(true)
    }

    fn write(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), FlushError> {
        let Some(length) = self.length(file) else { return Ok(()) };
        let end = offset.saturating_add(bytes.len() as u64);
        if length < end {
            self.resize(file, end)?;
        }
        if self.keeps_contents {
            self.records.write(file, offset, bytes);
        }
        Ok(())
    }

    /// Gives a file another length.
    pub fn resize(&mut self, file: FileId, length: u64) -> Result<(), FlushError> {
        let Some(before) = self.length(file) else { return Ok(()) };
        let (blocks, mut directory) = (blocks_of(length)?, self.directory.borrow_mut());
        if matches!(file, FileId::Plain(_)) && length < before {
            // The rest of its last page reads as zeros when the file grows again.
            let rest = before.min(u64::from(blocks) * PAGE) - length;
            self.records.write(file, length, &[0; PAGE_BYTES][..rest as usize]);
        }
        directory.resize(file, length);
        if directory.entries()[&file].kept != Kept::NoMore {
            self.records.resize(file, Some(blocks));
        }
        Ok(())
    }

    /// See [`Flushes::take`].
    pub fn take(&mut self, written_at_us: u64) -> Option<FlushParts> {
        let changed = self.directory.borrow_mut().take_changed();
        changed
            .into_iter()
            .for_each(|(name, value)| self.set_value(name, value));
        (self.records.bytes_count() != 0 || !self.records.entries.is_empty())
            .then(|| self.take_even_if_empty(written_at_us))
    }

    /// The same, and always a flush. The volume's LSN counts the bytes of records.
    pub fn take_even_if_empty(&mut self, written_at_us: u64) -> FlushParts {
        let records = &mut self.records;
        records.append_redo();
        if records.places.is_empty() {
            records.add(VolumeRecord::Nothing);
        }
        let (bytes, mut shares) = (Bytes::copy_from_slice(&records.bytes), Shares::default());
        records.bytes.clear();
        for (place, route) in records.places.drain(..) {
            let (end, bytes) = (self.end.advanced_by(place.end as u64), bytes.slice(place));
            shares.keep(end, Item::Record { end, bytes }, &route);
        }
        self.end = self.end.advanced_by(bytes.len() as u64);
        // Nobody reads within a flush, so the last value of each key is enough.
        let last: BTreeMap<_, _> = records
            .entries
            .drain(..)
            .map(|entry| (entry.key, entry.value))
            .collect();
        let lsn = self.end;
        FlushParts {
            end: lsn,
            boundary: lsn,
            marks: encode_marks(self.innodb_lsn),
            catalog: last
                .into_iter()
                .map(|(key, value)| CatalogEntry { key, lsn, value })
                .collect(),
            written_at_us,
            ..shares.into_flush()
        }
    }
}

/// The first flush of a writer epoch, which begins at these ends of the volume's log and of InnoDB's.
pub fn first_flush(ends: (Lsn, u64), written_at_us: u64) -> FlushParts {
    FlushBuilder::new(Default::default(), ends).take_even_if_empty(written_at_us)
}
