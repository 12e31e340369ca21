//! Reads the tablespaces of a running server. A read can overlap a write, which the checksums reveal.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use innodb_page::bytes::{BLOCK, HEADER_END, TRAILER, lsn, space};
use innodb_page::{PAGE_BYTES, Page, PageId};
use mysql_tests::files::{list, open};

/// In the header of the first page of `ibdata1`: the LSN of the last shutdown. No checksum covers it.
pub const SHUTDOWN_LSN: std::ops::Range<usize> = 26..34;

/// A page as the server has written it.
pub struct Version {
    pub id: PageId,
    pub lsn: u64,
    pub page: Box<Page>,
}

pub struct Files {
    pub directory: PathBuf,
    /// The first four bytes of a page are its checksum.
    seen: HashMap<PageId, [u8; 4]>,
}

impl Files {
    pub fn of(directory: PathBuf) -> Files {
        Files {
            directory,
            seen: HashMap::new(),
        }
    }

    pub fn shutdown_lsn(&self) -> Result<u64> {
        let mut bytes = [0; 8];
        File::open(self.directory.join("ibdata1"))?.read_exact_at(&mut bytes, SHUTDOWN_LSN.start as u64)?;
        Ok(u64::from_be_bytes(bytes))
    }

    /// The pages that have changed since the last call.
    pub fn new_versions(&mut self) -> Result<Vec<Version>> {
        let (mut versions, mut page) = (Vec::new(), [0; PAGE_BYTES]);
        for path in tablespaces(&self.directory)? {
            let Some(file) = open(&path)? else { continue };
            let mut offset = 0;
            while file.read_at(&mut page, offset)? == PAGE_BYTES {
                offset += PAGE_BYTES as u64;
                let (lsn, checksum) = (
                    lsn(&page).context("an LSN")?,
                    *page.first_chunk().context("a checksum")?,
                );
                let id = PageId {
                    space: space(&page).context("a tablespace")?,
                    block: u32::from_be_bytes(*page[BLOCK..].first_chunk().context("a page number")?),
                };
                // The first page of a new file is written before InnoDB logs its content, and has no LSN then.
                if lsn != 0 && self.seen.get(&id) != Some(&checksum) && checksum == checksum_of(&page) {
                    self.seen.insert(id, checksum);
                    versions.push(Version {
                        id,
                        lsn,
                        page: Box::new(page),
                    });
                }
            }
        }
        Ok(versions)
    }
}

fn checksum_of(page: &Page) -> [u8; 4] {
    (crc32c::crc32c(&page[BLOCK..SHUTDOWN_LSN.start]) ^ crc32c::crc32c(&page[HEADER_END..TRAILER])).to_be_bytes()
}

/// All but the temporary ones, which have no redo.
fn tablespaces(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for path in list(directory)? {
        let name = path.file_name().context("a name")?.to_string_lossy();
        if name.ends_with(".ibd") || name == "ibdata1" || name.starts_with("undo_00") {
            found.push(path);
        } else if path.is_dir() {
            found.extend(tablespaces(&path)?);
        }
    }
    Ok(found)
}
