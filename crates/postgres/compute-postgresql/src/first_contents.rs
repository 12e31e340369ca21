//! What a new volume keeps of a directory that `initdb` made.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use compute::database::FirstContents;
use pg_datadir::import::{ImportedFile, classify};
use pg_datadir::{ControlFile, blob};
use pg_wal::{Marks, WAL_PAGE_BYTES, record_end};
use units::{ForkKey, Lsn, Page, PageKey, fork};
use wire_format::{CatalogEntry, CatalogKey};

use crate::import::{self, ImportError};
use crate::last_page::ImportedPage;

/// Reads the data directory of a cluster that was shut down.
pub(crate) fn read(data: &Path) -> Result<FirstContents, ImportError> {
    let contents = Contents::read(data)?;
    let (marks, mut encoded) = (contents.marks(), Vec::new());
    marks.encode(&mut encoded);
    Ok(FirstContents {
        catalog: contents.catalog(marks.end),
        pages: contents
            .pages
            .into_iter()
            .map(|(key, page)| (key, page.into()))
            .collect(),
        marks: encoded.into(),
        end: marks.end,
    })
}

/// What of a cluster's directory the volume keeps.
struct Contents {
    pages: Vec<(PageKey, Page)>,
    forks: BTreeMap<ForkKey, u32>,
    blobs: BTreeMap<String, Bytes>,
    control: ControlFile,
}

impl Contents {
    fn read(data: &Path) -> Result<Contents, ImportError> {
        let mut pages = Vec::new();
        let mut forks = BTreeMap::new();
        let mut blobs = BTreeMap::new();
        for path in import::files(data)? {
            let what = classify(&path).map_err(|error| ImportError::File {
                path: path.clone(),
                what: error.to_string(),
            })?;
            if what == ImportedFile::Ignored {
                continue;
            }
            let bytes = std::fs::read(data.join(&path)).map_err(|source| ImportError::Io {
                what: format!("read {path}"),
                source,
            })?;
            match what {
                ImportedFile::Fork { fork, first_block } => {
                    let blocks = first_block + (bytes.len() / units::PAGE_BYTES) as u32;
                    let known = forks.entry(fork).or_insert(0);
                    *known = blocks.max(*known);
                    pages.extend(import::pages(fork.page(first_block), &path, &bytes)?);
                }
                ImportedFile::Status { array, first_page } => {
                    pages.extend(import::pages(array.fork(fork::MAIN).page(first_page), &path, &bytes)?);
                }
                ImportedFile::Blob(name) => drop(blobs.insert(name, Bytes::from(bytes))),
                ImportedFile::Ignored => {}
            }
        }
        let malformed = |what: String| ImportError::File {
            path: "global/pg_control".to_owned(),
            what,
        };
        let control = blobs
            .get(blob::CONTROL_FILE)
            .ok_or_else(|| malformed("it is missing".to_owned()))?;
        let control = ControlFile::parse(control).map_err(|error| malformed(error.to_string()))?;
        if !control.is_shut_down() {
            return Err(malformed("the cluster was not shut down".to_owned()));
        }
        let mut contents = Contents {
            pages,
            forks,
            blobs,
            control,
        };
        contents.keep_last_page(data)?;
        Ok(contents)
    }

    /// The volume has none of the records of the log so far, but PostgreSQL goes on within their last page.
    fn keep_last_page(&mut self, data: &Path) -> Result<(), ImportError> {
        let marks = self.marks();
        let (file_bytes, on_page) = (self.control.wal_file_bytes(), marks.end.raw() % WAL_PAGE_BYTES);
        if on_page == 0 {
            return Ok(());
        }
        let start = Lsn::from_raw(marks.end.raw() - on_page);
        let path = pg_datadir::wal_file(marks.state.timeline, start, file_bytes);
        let mut bytes = vec![0; usize::try_from(on_page).expect("less than a page")];
        let read =
            File::open(data.join(&path)).and_then(|file| file.read_exact_at(&mut bytes, start.raw() % file_bytes));
        read.map_err(|source| ImportError::Io {
            what: format!("read the end of the log from {path}"),
            source,
        })?;
        let page = ImportedPage {
            end: marks.end,
            bytes: bytes.into(),
        };
        self.blobs.insert(blob::IMPORTED_LOG_END.to_owned(), page.encode());
        Ok(())
    }

    /// The marks at the end of the cluster's log: its shutdown checkpoint.
    fn marks(&self) -> Marks {
        let (start, checkpoint) = (self.control.checkpoint_start(), self.control.checkpoint());
        let bytes = checkpoint.shutdown_record(Lsn::ZERO).len() as u64;
        let end = record_end(start, bytes, self.control.wal_file_bytes());
        Marks::from_checkpoint(&checkpoint, self.control.parameters(), start, end)
    }

    fn catalog(&self, lsn: Lsn) -> Vec<CatalogEntry> {
        let forks = self.forks.iter().map(|(fork, blocks)| {
            let value = Bytes::copy_from_slice(&blocks.to_le_bytes());
            (CatalogKey::ForkBlocks(*fork), value)
        });
        let blobs = self
            .blobs
            .iter()
            .map(|(name, value)| (CatalogKey::Blob(name.clone()), value.clone()));
        let entry = |(key, value)| CatalogEntry {
            key,
            lsn,
            value: Some(value),
        };
        forks.chain(blobs).map(entry).collect()
    }
}
