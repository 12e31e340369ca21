//! The file of the disk tier.
//!
//! Its pages are always encrypted, with a key that exists only in the cache's memory. Their headers and authentication tags stay in
//! that memory too, so the pages are aligned in the file, and an older or misplaced page fails authentication.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use encryption::{DataKey, HEADER_BYTES, Purpose, Salt};
use units::PAGE_BYTES;

use crate::entry::Authenticator;
use crate::partition::{PageBytes, Pages};

/// A partition's pages in a file.
pub struct DiskPages<'a> {
    /// The file that all partitions share.
    pub file: &'a File,
    /// Where this partition's begin.
    pub offset: u64,
    /// See `Header::disk_key`.
    pub key: &'a DataKey,
    /// One for each page of the partition.
    pub authenticators: &'a mut [Authenticator],
}

impl DiskPages<'_> {
    fn offset_of(&self, at: usize) -> u64 {
        self.offset + (at * PAGE_BYTES) as u64
    }
}

impl Pages for DiskPages<'_> {
    const ARE_CHECKED: bool = true;

    fn read(&self, at: usize, page: &mut PageBytes) -> io::Result<()> {
        self.file.read_exact_at(page, self.offset_of(at))?;
        let (header, tag) = self.authenticators[at].split_at(HEADER_BYTES);
        let plaintext = self.key.decrypt(Purpose::LocalPage, &[], &[header, page, tag].concat());
        page.copy_from_slice(&plaintext.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?);
        Ok(())
    }

    fn write(&mut self, at: usize, page: &PageBytes) -> io::Result<()> {
        let ciphertext = self.key.encrypt(Salt::random(), Purpose::LocalPage, &[], page);
        let (header, rest) = ciphertext.split_at(HEADER_BYTES);
        let (body, tag) = rest.split_at(PAGE_BYTES);
        self.authenticators[at][..HEADER_BYTES].copy_from_slice(header);
        self.authenticators[at][HEADER_BYTES..].copy_from_slice(tag);
        self.file.write_all_at(body, self.offset_of(at))
    }
}
