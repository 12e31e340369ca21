//! What a volume keeps of a data directory that was shut down.
//!
//! Invariant: the directory is only read, and no relation's pages are held in memory.

pub mod listing;
mod paged_file;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::rc::Rc;
use std::{fs, io};

use bytes::Bytes;
use compute::catalog::Catalog;
use compute::database::FirstContents;
use compute::files::at;
use pg_datadir::blob::{self, Blob};
use pg_datadir::catalogs::{self, FIRST_NORMAL_OID, LARGE_OBJECTS, PG_CLASS};
use pg_datadir::control_file::CONTROL_FILE;
use pg_datadir::import::{GLOBAL_TABLESPACE, ImportedFile, classify, without_checksum};
use pg_datadir::{ControlFile, origins, status_files};
use pg_wal::{Marks, WAL_PAGE_BYTES, record_end};
use server_user::{ServerUser, impersonate};
use units::{ForkKey, Lsn, PAGE_BYTES, PageKey, RelationKey, fork};
use wire_format::SentPage;

use crate::last_page::ImportedPage;
use paged_file::Origin;
pub use paged_file::PagedFile;

/// Up to this size, `pg_largeobject` counts as a catalog, so that a template database is complete.
const SMALL_BLOCKS: u32 = 128;

/// The files of a data directory.
pub struct DataFiles {
    /// Its control file.
    pub control: ControlFile,
    /// The marks at the end of its log.
    pub marks: Marks,
    /// The small values for the volume's catalog.
    pub blobs: BTreeMap<String, Bytes>,
    /// The files whose pages the volume gets, by their first pages.
    pub paged: BTreeMap<PageKey, PagedFile>,
    /// The files with the rows of unlogged relations, which it does not get.
    pub unlogged: Vec<PagedFile>,
    /// The files among the data that PostgreSQL does not know.
    pub unknown: Vec<String>,
}

/// Reads the control file of a data directory.
pub fn read_control(data: &Path) -> io::Result<ControlFile> {
    let path = data.join(CONTROL_FILE);
    let parsed = ControlFile::parse(&fs::read(&path).map_err(at(&path))?);
    parsed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

fn damaged(name: &str, what: impl Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{name} is damaged: {what}"))
}

impl DataFiles {
    /// Lists the files, with only those relations that `keep` selects. Damage is [`io::ErrorKind::InvalidData`].
    pub fn scan(data: &Path, keep: &dyn Fn(RelationKey) -> bool) -> io::Result<DataFiles> {
        let is_of_server = ServerUser::from_id(data.symlink_metadata().map_err(at(data))?.uid()).is_some();
        let scan = || DataFiles::read(data, keep, is_of_server);
        if is_of_server { impersonate(scan) } else { scan() }
    }

    fn read(data: &Path, keep: &dyn Fn(RelationKey) -> bool, is_of_server: bool) -> io::Result<DataFiles> {
        let control = read_control(data)?;
        if !control.is_shut_down() {
            return Err(io::Error::other(format!("{} was not shut down", data.display())));
        }
        let (start, checkpoint) = (control.checkpoint_start(), control.checkpoint());
        let log_end = record_end(
            start,
            checkpoint.shutdown_record(Lsn::ZERO).len() as u64,
            control.wal_file_bytes(),
        );
        let origin = Rc::new(Origin {
            data: data.into(),
            has_checksums: control.has_checksums(),
            log_end,
            is_of_server,
        });
        let locations = listing::tablespaces(data)?.into_iter();
        let mut files = DataFiles {
            marks: Marks::from_checkpoint(&checkpoint, control.parameters(), start, log_end),
            control,
            blobs: locations
                .map(|(oid, location)| (blob::tablespace(oid), location.into()))
                .collect(),
            paged: BTreeMap::new(),
            unlogged: Vec::new(),
            unknown: Vec::new(),
        };
        for (name, bytes) in listing::files(data, files.control.major())? {
            let first = match classify(&name) {
                Ok(ImportedFile::Fork { fork, first_block }) if keep(fork.relation) => fork.page(first_block),
                Ok(ImportedFile::Status { array, first_page }) => array.fork(fork::MAIN).page(first_page),
                other => {
                    files.add_other(data, name, other.ok())?;
                    continue;
                }
            };
            let blocks = u32::try_from(bytes / PAGE_BYTES as u64)
                .ok()
                .filter(|blocks| first.block.checked_add(*blocks).is_some());
            let blocks = blocks.filter(|_| bytes.is_multiple_of(PAGE_BYTES as u64));
            let blocks = blocks.ok_or_else(|| damaged(&name, format!("its {bytes} bytes are not whole pages")))?;
            // A truncation leaves the later files of a relation empty.
            if first.block == 0 || 0 < blocks {
                files.paged.insert(
                    first,
                    PagedFile {
                        origin: origin.clone(),
                        name,
                        first,
                        blocks,
                    },
                );
            }
        }
        files.require_whole_forks()?;
        files.separate_unlogged();
        files.keep_last_page(data)?;
        Ok(files)
    }

    fn add_other(&mut self, data: &Path, name: String, what: Option<ImportedFile>) -> io::Result<()> {
        let path = data.join(&name);
        let read = || fs::read(&path).map_err(at(&path));
        let mismatch = || damaged(&name, "its checksum does not match");
        match what {
            _ if name == origins::PATH => {
                for (origin, position) in origins::parse(&read()?).ok_or_else(mismatch)? {
                    self.blobs.insert(
                        blob::origin(origin),
                        Bytes::copy_from_slice(&position.raw().to_le_bytes()),
                    );
                }
            }
            Some(ImportedFile::Blob(key)) => {
                let value = match Blob::parse(&key) {
                    Some(Blob::ControlFile) => self.control.without_checksums(),
                    Some(Blob::TwoPhase { .. }) => without_checksum(&read()?).ok_or_else(mismatch)?.to_vec(),
                    _ => read()?,
                };
                self.blobs.insert(key, value.into());
            }
            Some(_) => {}
            None => self.unknown.push(name),
        }
        Ok(())
    }

    fn require_whole_forks(&self) -> io::Result<()> {
        let mut next = None;
        for (first, file) in &self.paged {
            if first.block != 0 && next != Some(*first) && !first.fork.relation.is_status_array() {
                let relation = format!("the relation of {}", file.name);
                return Err(damaged(&relation, "the preceding file is missing or too short"));
            }
            next = Some(first.fork.page(first.block + file.blocks));
        }
        Ok(())
    }

    fn separate_unlogged(&mut self) {
        let has_init = |first: &&PageKey| self.paged.contains_key(&first.fork.relation.fork(fork::INIT).page(0));
        let rows = self
            .paged
            .keys()
            .filter(|first| first.fork.fork != fork::INIT)
            .filter(has_init);
        let rows = Vec::from_iter(rows.copied());
        self.unlogged = rows.iter().filter_map(|first| self.paged.remove(first)).collect();
    }

    /// The volume has none of the records of the log so far, but PostgreSQL continues within their last page.
    fn keep_last_page(&mut self, data: &Path) -> io::Result<()> {
        let (end, file_bytes) = (self.marks.end, self.control.wal_file_bytes());
        let mut bytes = vec![0; (end.raw() % WAL_PAGE_BYTES) as usize];
        if !bytes.is_empty() {
            let start = Lsn::from_raw(end.raw() - bytes.len() as u64);
            let path = data.join(pg_datadir::wal_file(self.marks.state.timeline, start, file_bytes));
            let read = fs::File::open(&path).and_then(|file| file.read_exact_at(&mut bytes, start.raw() % file_bytes));
            read.map_err(at(&path))?;
            let page = ImportedPage {
                end,
                bytes: bytes.into(),
            };
            self.blobs.insert(blob::IMPORTED_LOG_END.to_owned(), page.encode());
        }
        Ok(())
    }

    /// Lets the log continue in the next WAL file and on timeline 1, as `pg_resetwal` can. No server then needs a history file.
    pub fn begin_new_log(&mut self) {
        self.blobs.remove(blob::IMPORTED_LOG_END);
        self.marks.end = Lsn::from_raw(self.marks.end.raw().next_multiple_of(self.control.wal_file_bytes()));
        (self.marks.state.timeline, self.marks.state.previous_timeline) = (1, 1);
    }

    /// Refuses a lost file of `pg_xact` or `pg_multixact/offsets`. In the volume, its transactions would silently count as aborted.
    pub fn require_transaction_status(&self) -> io::Result<()> {
        let ranges = status_files::needed(&self.marks).into_iter();
        for range in ranges.filter(|range| range.array != RelationKey::COMMIT_TIMESTAMPS) {
            let blocks = range.runs().into_iter().flat_map(|(first, count)| first..first + count);
            // The page of the next transaction need not exist yet.
            for page in blocks
                .filter(|block| *block != range.last)
                .map(|block| range.array.fork(fork::MAIN).page(block))
            {
                let file = self.paged.range(page.fork.page(0)..=page).next_back();
                if file.is_none_or(|(first, file)| first.block + file.blocks <= page.block) {
                    return Err(damaged("pg_xact or pg_multixact", "a file is missing or too short"));
                }
            }
        }
        Ok(())
    }

    /// The size of each fork, in blocks.
    pub fn forks(&self) -> BTreeMap<ForkKey, u32> {
        let mut forks = BTreeMap::new();
        for (first, file) in self
            .paged
            .iter()
            .filter(|(first, _)| !first.fork.relation.is_status_array())
        {
            forks.insert(first.fork, first.block + file.blocks);
        }
        forks
    }

    /// The number of pages that the volume gets.
    pub fn pages_count(&self) -> u64 {
        self.paged.values().map(|file| u64::from(file.blocks)).sum()
    }

    /// The relations that a server needs for its system catalogs. It may name a few more.
    pub fn catalogs(&self) -> io::Result<BTreeSet<RelationKey>> {
        let (forks, mut found) = (self.forks(), BTreeSet::new());
        found.extend(
            forks
                .keys()
                .map(|fork| fork.relation)
                .filter(|relation| relation.tablespace == GLOBAL_TABLESPACE),
        );
        for (name, map) in &self.blobs {
            let Some(Blob::RelationMap { tablespace, database }) = Blob::parse(name) else {
                continue;
            };
            let key = |relation| RelationKey {
                tablespace,
                database,
                relation,
            };
            let mut classes = Vec::from_iter(catalogs::mapped_files(map));
            let Some(pg_class) = classes.iter().find(|class| class.oid == PG_CLASS) else {
                continue;
            };
            let main = key(pg_class.file).fork(fork::MAIN);
            let files = self.paged.range(main.page(0)..=main.page(u32::MAX));
            for piece in files.flat_map(|(_, file)| file.clone().pieces(true)) {
                let (_, pages) = piece?;
                classes.extend(
                    pages
                        .chunks(PAGE_BYTES)
                        .flat_map(catalogs::classes)
                        .filter(|class| class.oid < FIRST_NORMAL_OID),
                );
            }
            let is_small = |file| forks.get(&key(file).fork(fork::MAIN)) <= Some(&SMALL_BLOCKS);
            classes.retain(|class| !LARGE_OBJECTS.contains(&class.oid) || is_small(class.file));
            found.extend(classes.iter().map(|class| key(class.file)));
        }
        Ok(found)
    }

    /// Adds the forks and the small values to a catalog, which assigns their stripes.
    pub fn into_contents(self, catalog: &mut Catalog) -> FirstContents {
        let (end, mut entries, mut marks) = (self.marks.end, Vec::new(), Vec::new());
        self.marks.encode(&mut marks);
        for (fork, blocks) in self.forks() {
            let mut changes = Vec::new();
            catalog.set_fork(fork, Some(blocks), end, &mut changes);
            // The size changes once for each stripe.
            entries.extend(
                changes
                    .chunk_by(|one, next| one.key == next.key)
                    .filter_map(<[_]>::last)
                    .cloned(),
            );
        }
        for (name, value) in self.blobs {
            catalog.set_blob(name, Some(value), end, &mut entries);
        }
        let pages = self
            .paged
            .into_iter()
            .flat_map(|(first, file)| file.pieces(true).flat_map(move |piece| split(first.fork, piece)));
        FirstContents {
            pages: Box::new(pages),
            catalog: entries,
            marks: marks.into(),
            end,
        }
    }
}

fn split(fork: ForkKey, piece: io::Result<(u32, Bytes)>) -> Vec<io::Result<(PageKey, SentPage)>> {
    match piece {
        Ok((first, bytes)) => {
            let page = |(page, block)| {
                Ok((
                    fork.page(block),
                    SentPage::new(bytes.slice_ref(page)).expect("a whole page"),
                ))
            };
            bytes.chunks(PAGE_BYTES).zip(first..).map(page).collect()
        }
        Err(error) => vec![Err(error)],
    }
}
