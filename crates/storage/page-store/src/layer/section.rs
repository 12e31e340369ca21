//! The sections behind a layer's blocks: its page filters, its index, and the pieces of a sparse layer. Each ends with a footer.

use bytes::Bytes;
use io::Disk;

use super::read_at;
use crate::error::ReadError;

/// The section's offset, length and checksum, and its magic.
pub(super) const FOOTER_BYTES: usize = 8 + 8 + 4 + 8;

pub(super) type Footer = [u8; FOOTER_BYTES];

pub(super) struct Section {
    pub(super) at: u64,
    pub(super) content: Bytes,
    pub(super) footer: Footer,
}

impl Section {
    /// The footer behind `content`, which begins at `at`.
    pub(super) fn footer(at: u64, content: &[u8], magic: &[u8; 8]) -> Vec<u8> {
        let (bytes, checksum) = (content.len() as u64, crc32c::crc32c(content));
        [
            &at.to_le_bytes()[..],
            &bytes.to_le_bytes(),
            &checksum.to_le_bytes(),
            magic,
        ]
        .concat()
    }

    /// The one whose footer ends at `end`.
    pub(super) fn read(disk: &dyn Disk, name: &str, end: u64) -> Result<Section, ReadError> {
        Section::read_with(name, end, |at, buffer| read_at(disk, name, at, buffer))
    }

    /// The same with another way to read the file.
    pub(super) fn read_with(
        name: &str,
        end: u64,
        read: impl Fn(u64, &mut [u8]) -> Result<(), ReadError>,
    ) -> Result<Section, ReadError> {
        let corrupt = |what: &str| ReadError::corrupt(name, what);
        let footer_at = end
            .checked_sub(FOOTER_BYTES as u64)
            .ok_or_else(|| corrupt("shorter than its footer"))?;
        let mut footer = [0; FOOTER_BYTES];
        read(footer_at, &mut footer)?;
        let number_at = |at: usize| {
            let bytes = footer[at..at + 8].try_into().expect("eight bytes");
            u64::from_le_bytes(bytes)
        };
        let (at, bytes) = (number_at(0), number_at(8));
        if at.checked_add(bytes) != Some(footer_at) {
            return Err(corrupt("its footer is not one"));
        }
        let mut content = vec![0; bytes as usize];
        read(at, &mut content)?;
        if crc32c::crc32c(&content).to_le_bytes() != footer[16..20] {
            return Err(corrupt("its index has another checksum"));
        }
        let content = content.into();
        Ok(Section { at, content, footer })
    }
}
