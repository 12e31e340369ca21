//! The blocks of the log. Each says where in the log it belongs, so no file header is needed to read it.

use innodb_page::Malformed;

/// The length of a block. LSNs count its header and its checksum too.
pub const BLOCK_BYTES: usize = 512;
pub(crate) const HEADER_BYTES: usize = 12;
const CHECKSUM: usize = BLOCK_BYTES - 4;
pub(crate) const PAYLOAD_BYTES: u64 = (CHECKSUM - HEADER_BYTES) as u64;
/// Block numbers count from 1 to this, and then the next epoch begins.
const EPOCH_BLOCKS: u64 = 1 << 30;
/// Beyond it an LSN would have more than 63 bits.
const EPOCH_MAX: u64 = 1 << 23;

/// A block whose checksum is right.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Block<'a> {
    /// The LSN of its first byte.
    pub lsn: u64,
    /// Its part of the stream of records.
    pub payload: &'a [u8],
}

impl<'a> Block<'a> {
    /// `None` for zeros, with which InnoDB fills new files and pads its writes.
    pub fn decode(bytes: &'a [u8; BLOCK_BYTES]) -> Result<Option<Block<'a>>, Malformed> {
        if *bytes == [0; BLOCK_BYTES] {
            return Ok(None);
        }
        if bytes[CHECKSUM..] != crc32c::crc32c(&bytes[..CHECKSUM]).to_be_bytes() {
            return Err(Malformed("the block has a wrong checksum"));
        }
        let field = |at: usize, length| {
            bytes[at..][..length]
                .iter()
                .fold(0, |sum, byte| sum << 8 | u64::from(*byte))
        };
        let (number @ 1..=EPOCH_BLOCKS, epoch @ 1..=EPOCH_MAX) = (field(0, 4), field(8, 4)) else {
            return Err(Malformed("the block has an impossible number"));
        };
        let end = match field(4, 2) as usize {
            BLOCK_BYTES => CHECKSUM,
            end @ HEADER_BYTES..CHECKSUM => end,
            _ => return Err(Malformed("the block is encrypted, or has an impossible length")),
        };
        Ok(Some(Block {
            lsn: ((epoch - 1) * EPOCH_BLOCKS + number - 1) * BLOCK_BYTES as u64,
            payload: &bytes[HEADER_BYTES..end],
        }))
    }

    /// The bytes of a block in which no mini-transaction is marked as the first.
    ///
    /// # Panics
    /// If the payload does not fit.
    pub fn encode(&self) -> [u8; BLOCK_BYTES] {
        let (index, mut bytes) = (self.lsn / BLOCK_BYTES as u64, [0; BLOCK_BYTES]);
        let end = if self.is_full() {
            BLOCK_BYTES
        } else {
            HEADER_BYTES + self.payload.len()
        };
        bytes[..4].copy_from_slice(&(1 + (index % EPOCH_BLOCKS) as u32).to_be_bytes());
        bytes[4..6].copy_from_slice(&(end as u16).to_be_bytes());
        bytes[8..12].copy_from_slice(&(1 + (index / EPOCH_BLOCKS) as u32).to_be_bytes());
        bytes[HEADER_BYTES..CHECKSUM][..self.payload.len()].copy_from_slice(self.payload);
        seal(&mut bytes);
        bytes
    }

    /// Whether the log may continue in the next block.
    pub(crate) fn is_full(&self) -> bool {
        self.payload.len() as u64 == PAYLOAD_BYTES
    }
}

/// Sets the checksum of a block.
pub(crate) fn seal(bytes: &mut [u8; BLOCK_BYTES]) {
    let checksum = crc32c::crc32c(&bytes[..CHECKSUM]);
    bytes[CHECKSUM..].copy_from_slice(&checksum.to_be_bytes());
}

/// How many bytes of payload precede an LSN.
pub(crate) fn payload_before(lsn: u64) -> u64 {
    let within = (lsn % BLOCK_BYTES as u64).saturating_sub(HEADER_BYTES as u64);
    lsn / BLOCK_BYTES as u64 * PAYLOAD_BYTES + within.min(PAYLOAD_BYTES)
}

/// The LSN of the byte that follows so many bytes of payload.
pub(crate) fn lsn_after(payload_bytes: u64) -> u64 {
    payload_bytes / PAYLOAD_BYTES * BLOCK_BYTES as u64 + HEADER_BYTES as u64 + payload_bytes % PAYLOAD_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_of_a_later_epoch_keeps_its_lsn_and_any_changed_bit_is_noticed() {
        let block = Block {
            lsn: (3 << 39) + 1024,
            payload: b"abc",
        };
        let mut bytes = block.encode();
        assert_eq!(bytes[..15], *b"\0\0\0\x03\0\x0f\0\0\0\0\0\x04abc");
        assert_eq!(Block::decode(&bytes), Ok(Some(block)));
        for at in 0..BLOCK_BYTES {
            bytes[at] ^= 4;
            assert!(Block::decode(&bytes).is_err());
            bytes[at] ^= 4;
        }
    }
}
