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
use compute::catalog::SharedCatalog;
use compute::route::{Route, Shares, route};
use engine::Touch;
use innodb_log::page::PAGE_BYTES;
use innodb_log::{FileChange, Malformed, MiniTransaction, PageId};
use innodb_redo::{Cutter, FileId, Merger, VolumeRecord, can_make_tablespace};
use mariadb_messages::Change;
use units::Lsn;
use volume::FlushParts;
use wire_format::feed::StartingPoint;
use wire_format::{CatalogEntry, Item};

use crate::binlog_state::{self, BinlogState, Publisher};
use crate::comparison::Comparison;
use crate::directory::{Directory, FIRST_BLOCKS, Kept};

const PAGE: u64 = PAGE_BYTES as u64;

/// A change that is not what it should be: MariaDB and this build do not understand each other. Nothing behind it is acknowledged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FlushError {
    #[error("InnoDB's log cannot be read at LSN {0}: {1}")]
    Log(u64, Malformed),
    #[error("InnoDB's log goes on at LSN {start}, not at {end}")]
    Hole { start: u64, end: u64 },
    #[error("the tablespace {0} does not lie in the data directory")]
    Outside(String),
    #[error("InnoDB has changed page {} of tablespace {}, which is not in the volume", .0.block, .0.space)]
    UnknownPage(PageId),
    #[error("MariaDB has changed a file that the library has not opened for it")]
    UnknownHandle,
    #[error("a file is longer than the volume's 64 TiB for one")]
    TooLong,
}

/// The engine's marks: the end of InnoDB's log.
pub(crate) fn encode_marks(innodb_lsn: u64) -> Bytes {
    Bytes::copy_from_slice(&innodb_lsn.to_le_bytes())
}

pub(crate) fn decode_marks(marks: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(marks.try_into().ok()?))
}

fn starting_point((at, innodb_lsn): (Lsn, u64)) -> StartingPoint {
    StartingPoint {
        at,
        state: encode_marks(innodb_lsn),
    }
}

/// The pages of a file of this length.
pub(crate) fn blocks_of(length: u64) -> Result<u32, FlushError> {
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
            VolumeRecord::Redo { lsn, id, records } => self.redo.push(lsn, id, records),
            VolumeRecord::Cut(..) => {
                // Earlier redo must not bring back the pages that are removed.
                self.append_redo();
                self.append(record);
            }
            // A write may overtake redo: its record always names a plain file, and redo always names a tablespace.
            VolumeRecord::Write { .. } | VolumeRecord::Nothing => self.append(record),
        }
    }

    fn append_redo(&mut self) {
        let mut redo = std::mem::take(&mut self.redo);
        redo.drain(|record| self.append(record));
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

/// Turns changes into flushes.
pub(crate) struct FlushBuilder {
    directory: Rc<RefCell<Directory>>,
    /// The files that MariaDB has open for writing, or had last under each number.
    handles: BTreeMap<u32, FileId>,
    /// Tablespaces that this writer epoch has deleted: a mini-transaction on one may end later.
    deleted: BTreeSet<u32>,
    cutter: Cutter,
    records: Records,
    /// Of the flushes so far.
    end: Lsn,
    /// The end of InnoDB's log.
    innodb_lsn: u64,
    has_logged: bool,
    /// Set on a writer with readers.
    publisher: Option<Publisher>,
    /// The last end of a flush at which no non-atomic statement was open, with InnoDB's LSN there.
    consistent: Option<(Lsn, u64)>,
    /// A reader follows only the names and lengths of its files.
    keeps_contents: bool,
    comparison: Option<Rc<RefCell<Comparison>>>,
}

impl FlushBuilder {
    /// Goes on at `end` of the volume's log, and `innodb_lsn` of InnoDB's.
    pub(crate) fn new(
        (directory, catalog): (Rc<RefCell<Directory>>, SharedCatalog),
        (end, innodb_lsn): (Lsn, u64),
        comparison: Option<Rc<RefCell<Comparison>>>,
    ) -> FlushBuilder {
        FlushBuilder {
            directory,
            handles: BTreeMap::new(),
            deleted: BTreeSet::new(),
            cutter: Cutter::default(),
            records: Records {
                catalog,
                redo: Merger::default(),
                bytes: Vec::new(),
                places: Vec::new(),
                entries: Vec::new(),
            },
            end,
            innodb_lsn,
            has_logged: false,
            publisher: None,
            consistent: None,
            keeps_contents: true,
            comparison,
        }
    }

    /// For a reader, whose flushes go nowhere.
    pub(crate) fn without_contents(directory: Rc<RefCell<Directory>>, innodb_lsn: u64) -> FlushBuilder {
        FlushBuilder {
            keeps_contents: false,
            ..FlushBuilder::new((directory, SharedCatalog::default()), (Lsn::ZERO, innodb_lsn), None)
        }
    }

    /// Has the next flush tell readers whether this run has a binlog for them.
    pub(crate) fn begin_run(&mut self, publisher: Option<Publisher>) {
        self.records.resize(binlog_state::FILE, publisher.as_ref().map(|_| 1));
        self.publisher = publisher;
        self.publish(|_| ());
    }

    pub(crate) fn is_publishing(&self) -> bool {
        self.publisher.is_some()
    }

    pub(crate) fn last_point(&self) -> StartingPoint {
        starting_point((self.end, self.innodb_lsn))
    }

    pub(crate) fn last_consistent_point(&self) -> Option<StartingPoint> {
        self.consistent.map(starting_point)
    }

    fn publish(&mut self, change: impl FnOnce(&mut BinlogState)) {
        if let Some(Publisher { state, .. }) = &mut self.publisher {
            change(state);
            self.records.write(binlog_state::FILE, 0, &state.encode());
        }
    }

    /// Has the next flush remove the first pages of tablespaces that never got their files.
    pub(crate) fn remove_unborn(&mut self) {
        let forks: Vec<_> = self.records.catalog.read().forks().keys().copied().collect();
        let spaces = forks
            .iter()
            .map(|fork| (FileId::Tablespace(fork.relation.relation), fork));
        for (file, _) in spaces.filter(|(file, fork)| file.fork() == **fork) {
            if !self.directory.borrow().entries().contains_key(&file) {
                self.records.resize(file, None);
            }
        }
    }

    /// The end of the flushes so far.
    pub(crate) fn end(&self) -> Lsn {
        self.end
    }

    /// How long the next flush is so far.
    pub(crate) fn bytes_count(&self) -> usize {
        self.records.bytes_count()
    }

    /// Takes the next change. After an error no flush may be taken.
    pub(crate) fn push(&mut self, change: Change<'_>) -> Result<(), FlushError> {
        let file_of = |handle| self.handles.get(&handle).copied().ok_or(FlushError::UnknownHandle);
        let gone = match change {
            Change::Hello { .. } => None,
            Change::Statement(statement) => {
                self.publish(|state| state.note(statement));
                None
            }
            Change::Comparison { message } => {
                if let Some(Publisher { state, .. }) = &self.publisher {
                    self.records
                        .write(binlog_state::FILE, 0, &[&state.encode(), message].concat());
                }
                None
            }
            Change::Log { start, log } => return self.log(start, log),
            Change::Written { handle, offset, bytes } => return self.write(file_of(handle)?, offset, bytes),
            Change::Resized { handle, length } => return self.resize(file_of(handle)?, length),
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
        };
        if let Some(file) = gone {
            if self
                .publisher
                .as_ref()
                .is_some_and(|publisher| publisher.state.binlog == gone)
            {
                self.publish(|state| state.binlog = None);
            }
            self.records.resize(file, None);
        }
        Ok(())
    }

    /// `None`: it was removed, and stays open.
    fn length(&self, file: FileId) -> Option<u64> {
        Some(self.directory.borrow().entries().get(&file)?.length)
    }

    fn write(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), FlushError> {
        let Some(length) = self.length(file) else { return Ok(()) };
        let end = offset.saturating_add(bytes.len() as u64);
        if length < end {
            self.resize(file, end)?;
            let is_next =
                |publisher: &Publisher| publisher.is_next_binlog(file, &self.directory.borrow().entries()[&file].path);
            if self.publisher.as_ref().is_some_and(is_next) {
                self.publish(|state| state.binlog = Some(file));
            }
        }
        if self.keeps_contents {
            self.records.write(file, offset, bytes);
        }
        Ok(())
    }

    fn resize(&mut self, file: FileId, length: u64) -> Result<(), FlushError> {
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

    fn log(&mut self, start: u64, mut log: &[u8]) -> Result<(), FlushError> {
        // The fresh log's own record comes before the first.
        if !std::mem::replace(&mut self.has_logged, true) {
            self.innodb_lsn = self.innodb_lsn.max(start);
        }
        if start != self.innodb_lsn {
            let end = self.innodb_lsn;
            return Err(FlushError::Hole { start, end });
        }
        while !log.is_empty() {
            let unreadable = FlushError::Log(self.innodb_lsn, Malformed("it is no mini-transaction"));
            let next = MiniTransaction::first_of(log).ok_or(unreadable)?;
            log = &log[next.bytes_count()..];
            self.mini_transaction(next)?;
        }
        Ok(())
    }

    fn mini_transaction(&mut self, next: MiniTransaction<'_>) -> Result<(), FlushError> {
        let (mut directory, mut files) = (self.directory.borrow_mut(), Vec::new());
        let read = self
            .cutter
            .read(next.records(), |space, change| files.push((space, change)));
        read.map_err(|error| FlushError::Log(self.innodb_lsn, error))?;
        self.innodb_lsn += next.bytes_count() as u64;
        for (space, change) in files {
            let logged = directory.logged(space, change);
            logged.map_err(|path| FlushError::Outside(path.escape_ascii().to_string()))?;
            match change {
                FileChange::Create(_) => self.records.resize(FileId::Tablespace(space), Some(FIRST_BLOCKS)),
                FileChange::Delete => {
                    self.deleted.insert(space);
                    self.comparison
                        .iter()
                        .for_each(|comparison| comparison.borrow_mut().note_deleted(space));
                    self.records.resize(FileId::Tablespace(space), None);
                }
                FileChange::Rename(_) | FileChange::Nothing => {}
            }
        }
        if !self.keeps_contents {
            return Ok(());
        }
        self.cutter.cut(next.records(), self.innodb_lsn, |id, record| {
            // InnoDB makes a file longer before it uses the new pages.
            let is_within = match directory.entries().get(&FileId::Tablespace(id.space)) {
                Some(entry) if entry.kept != Kept::NoMore => u64::from(id.block) * PAGE < entry.length,
                _ if self.deleted.contains(&id.space) => return Ok(()),
                _ => directory.is_announced(id.space) && id.block < FIRST_BLOCKS,
            };
            if !is_within {
                return Err(FlushError::UnknownPage(id));
            }
            if let (0, VolumeRecord::Redo { records, .. }) = (id.block, record)
                && matches!(record.touch(), Some(Touch::Page { from_nothing: true, .. }))
                && directory.is_announced(id.space)
                && !can_make_tablespace(records)
            {
                directory.refused.insert(id.space);
            }
            self.comparison
                .iter()
                .for_each(|comparison| comparison.borrow_mut().note(&record));
            self.records.add(record);
            Ok(())
        })
    }

    /// What has changed since the last flush; `None` if the volume keeps nothing of that.
    pub(crate) fn take(&mut self, written_at_us: u64) -> Option<FlushParts> {
        let records = &mut self.records;
        for (name, value) in self.directory.borrow_mut().take_changed() {
            let mut catalog = records.catalog.write();
            if catalog.blobs().get(&name) != value.as_ref() {
                catalog.set_blob(name, value, Lsn::ZERO, &mut records.entries);
            }
        }
        if records.bytes_count() == 0 && records.entries.is_empty() {
            return None;
        }
        Some(self.take_even_if_empty(written_at_us))
    }

    /// The same, and always a flush. The volume's LSN counts the bytes of records.
    pub(crate) fn take_even_if_empty(&mut self, written_at_us: u64) -> FlushParts {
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
        if self
            .publisher
            .as_ref()
            .is_none_or(|publisher| publisher.state.open_count == 0)
        {
            self.consistent = Some((lsn, self.innodb_lsn));
        }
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

#[cfg(test)]
mod tests;
