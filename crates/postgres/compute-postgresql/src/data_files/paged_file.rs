//! One file of a relation or of a status array, read and verified in pieces.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use compute::files::at;
use pg_datadir::page_check;
use server_user::impersonate;
use units::{Lsn, PAGE_BYTES, PageKey, fork};

const PAGES_AT_ONCE: u32 = 128;

/// A data directory, and what its pages are verified against.
pub(super) struct Origin {
    pub(super) data: Box<Path>,
    pub(super) has_checksums: bool,
    pub(super) log_end: Lsn,
    /// A server owns it, so its files are opened with that server's rights.
    pub(super) is_of_server: bool,
}

/// A file that consists of pages.
#[derive(Clone)]
pub struct PagedFile {
    pub(super) origin: Rc<Origin>,
    /// Its path in the data directory.
    pub name: String,
    /// Its first page.
    pub first: PageKey,
    /// The number of its pages.
    pub blocks: u32,
}

impl Origin {
    pub(super) fn open(&self, name: &str) -> io::Result<File> {
        let path = self.data.join(name);
        let open = || File::open(&path);
        Ok(if self.is_of_server { impersonate(open) } else { open() }.map_err(at(&path))?)
    }
}

impl PagedFile {
    /// Its verified contents, in pieces of whole pages, each with its first block. The LSNs of an unlogged relation are its own.
    pub fn pieces(self, is_logged: bool) -> impl Iterator<Item = io::Result<(u32, Bytes)>> {
        let mut opened = None;
        (0..self.blocks).step_by(PAGES_AT_ONCE as usize).map(move |done| {
            let file = match &opened {
                Some(file) => file,
                None => opened.insert(self.origin.open(&self.name)?),
            };
            let mut piece = vec![0; (self.blocks - done).min(PAGES_AT_ONCE) as usize * PAGE_BYTES];
            file.read_exact_at(&mut piece, u64::from(done) * PAGE_BYTES as u64)
                .map_err(at(self.name.as_ref()))?;
            let first = self.first.block + done;
            if !self.first.fork.relation.is_status_array() {
                for (page, block) in piece.as_chunks_mut().0.iter_mut().zip(first..) {
                    self.prepare(page, block, is_logged)?;
                }
            }
            Ok((first, piece.into()))
        })
    }

    fn prepare(&self, page: &mut [u8; PAGE_BYTES], block: u32, is_logged: bool) -> io::Result<()> {
        let end = if is_logged { self.origin.log_end } else { Lsn::MAX };
        match (
            page_check::verify(page, block, self.origin.has_checksums, end),
            self.first.fork.fork,
        ) {
            (Ok(()), fork::MAIN) if is_logged => page_check::mark_as_logged(page),
            (Ok(()), _) => {}
            // A crash can tear such a page, and PostgreSQL reads it as zeros, too.
            (Err(_), fork::FREE_SPACE) => page.fill(0),
            (Err(damage), _) => {
                let message = format!(
                    "block {} of {} is damaged: {damage}",
                    block - self.first.block,
                    self.name
                );
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
        }
        Ok(())
    }
}
