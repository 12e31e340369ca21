//! Decompresses the blocks of layers: a length of four bytes, followed by one LZ4 block.

/// A block holds at least one version, and a record can be long.
const BLOCK_BYTES_MAX: usize = 1 << 30;
/// The most that LZ4 makes of a byte, about: no memory is taken for a length that cannot be.
const EXPANSION_MAX: usize = 256;

/// A compressed block that announces a possible length.
pub(crate) struct Compressed<'a> {
    pub(crate) length: usize,
    sequences: &'a [u8],
}

impl Compressed<'_> {
    pub(crate) fn new(packed: &[u8]) -> Result<Compressed<'_>, &'static str> {
        let block = packed.split_first_chunk().map(|(length, sequences)| Compressed {
            length: u32::from_le_bytes(*length) as usize,
            sequences,
        });
        let length_max = BLOCK_BYTES_MAX.min(EXPANSION_MAX * packed.len());
        block
            .filter(|block| block.length <= length_max)
            .ok_or("a block has an impossible length")
    }

    /// The size of the buffer that it needs.
    pub(crate) fn room_bytes(&self) -> usize {
        self.length
    }

    /// Returns how many bytes at the start of `buffer` are the block. They do not depend on what the buffer held before.
    pub(crate) fn decompress_into(&self, buffer: &mut [u8]) -> Result<usize, &'static str> {
        lz4_flex::decompress_into(self.sequences, &mut buffer[..self.length]).or(Err("a block is not valid LZ4"))
    }
}
