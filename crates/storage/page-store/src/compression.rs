//! Decompresses the blocks of layers: a length of four bytes, followed by one LZ4 block.
//!
//! Table rows compress to hundreds of short sequences for each page, and decoding them is a third of a scan's cost in a node. For TPC-H's
//! pages, this decoder needs 40% less time than the safe one of `lz4_flex`. That library's unsafe decoder is almost as fast, but the choice is a
//! feature of the whole build: it would also decode the WAL images of untrusted servers, in the process that holds the data keys.
//!
//! The fuzz target `store-lz4` compares this decoder with the library's.

/// A block holds at least one version, and a record can be long.
const BLOCK_BYTES_MAX: usize = 1 << 30;
/// The most that LZ4 makes of a byte, about: no memory is taken for a length that cannot be.
const EXPANSION_MAX: usize = 256;
/// A length of this value in a token continues in further bytes.
const LENGTH_CONTINUES: usize = 15;
const MATCH_BYTES_MIN: usize = 4;
/// Short literals and matches are copied in whole chunks.
const CHUNK_BYTES: usize = 16;
/// The longest match whose length fits in the token.
const TOKEN_MATCH_BYTES: usize = MATCH_BYTES_MIN + LENGTH_CONTINUES - 1;
/// The longest match that is copied in chunks.
const SHORT_MATCH_BYTES: usize = 4 * CHUNK_BYTES;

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

    /// Returns how many bytes at the start of `buffer` are the block. They do not depend on what the buffer held before.
    pub(crate) fn decompress_into(&self, buffer: &mut [u8]) -> Result<usize, &'static str> {
        decode(self.sequences, &mut buffer[..self.length]).ok_or("a block is not valid LZ4")
    }
}

/// Each sequence is a token with two lengths, literals, and the distance back to a match. The last one ends after its literals.
fn decode(mut input: &[u8], output: &mut [u8]) -> Option<usize> {
    let mut end = 0;
    loop {
        (input, end) = decode_while_short(input, output, end);
        let token = usize::from(*input.split_off_first()?);
        let literal_bytes = read_length(token >> 4, &mut input)?;
        output
            .get_mut(end..end + literal_bytes)?
            .copy_from_slice(input.split_off(..literal_bytes)?);
        end += literal_bytes;
        if input.is_empty() {
            return Some(end);
        }
        let distance = usize::from(u16::from_le_bytes(input.split_off(..2)?.try_into().ok()?));
        let match_bytes = MATCH_BYTES_MIN + read_length(token & 0xF, &mut input)?;
        repeat(output.get_mut(end.checked_sub(distance)?..end + match_bytes)?, distance)?;
        end += match_bytes;
    }
}

/// This loop calls nothing, so in a function of its own all its variables stay in registers.
#[inline(never)]
fn decode_while_short<'a>(mut input: &'a [u8], output: &mut [u8], mut end: usize) -> (&'a [u8], usize) {
    while let Some(after) = decode_short(input, output, end) {
        (input, end) = after;
    }
    (input, end)
}

/// Decodes a sequence if it is short and not near the end of a buffer. Returns the rest of the input and the new end
/// of the output. What a chunk writes beyond that end is overwritten before any match can refer to it.
#[inline(always)]
fn decode_short<'a>(input: &'a [u8], output: &mut [u8], end: usize) -> Option<(&'a [u8], usize)> {
    let [token, sequence @ ..] = input.first_chunk::<{ CHUNK_BYTES + 2 }>()?;
    let (literal_bytes, match_code) = (usize::from(token >> 4), usize::from(token & 0xF));
    if literal_bytes == LENGTH_CONTINUES {
        return None;
    }
    let (written, free) = output.split_at_mut_checked(end)?;
    let free = free.first_chunk_mut::<{ CHUNK_BYTES + SHORT_MATCH_BYTES }>()?;
    let distance = usize::from(u16::from_le_bytes([
        sequence[literal_bytes],
        sequence[literal_bytes + 1],
    ]));
    let end = end + literal_bytes;
    let from = end.wrapping_sub(distance);
    free[..CHUNK_BYTES].copy_from_slice(&sequence[..CHUNK_BYTES]);
    let (source, target) = (written.get(from..), &mut free[literal_bytes..]);
    let mut match_bytes = MATCH_BYTES_MIN + match_code;
    if match_code < LENGTH_CONTINUES {
        match source.and_then(<[u8]>::first_chunk::<TOKEN_MATCH_BYTES>) {
            Some(chunk) => *target.first_chunk_mut()? = *chunk,
            None => copy_near(output.get_mut(from..end + TOKEN_MATCH_BYTES)?, match_bytes)?,
        }
        return Some((&input[literal_bytes + 3..], end + match_bytes));
    }
    match_bytes += usize::from(sequence[literal_bytes + 2]);
    if SHORT_MATCH_BYTES < match_bytes {
        return None;
    }
    *target.first_chunk_mut()? = *source?.first_chunk::<SHORT_MATCH_BYTES>()?;
    Some((&input[literal_bytes + 4..], end + match_bytes))
}

/// Copies a match from the start of the window to its last [`TOKEN_MATCH_BYTES`], as for the narrow entries of an index.
#[inline(always)]
fn copy_near(window: &mut [u8], match_bytes: usize) -> Option<()> {
    let distance = window
        .len()
        .checked_sub(TOKEN_MATCH_BYTES)
        .filter(|distance| 0 < *distance)?;
    if match_bytes <= distance.min(CHUNK_BYTES) {
        window.copy_within(..CHUNK_BYTES, distance);
    } else {
        (0..match_bytes).for_each(|at| window[distance + at] = window[at]);
    }
    Some(())
}

#[inline]
fn read_length(mut length: usize, input: &mut &[u8]) -> Option<usize> {
    let mut continues = length == LENGTH_CONTINUES;
    while continues {
        let more = *input.split_off_first()?;
        length += usize::from(more);
        continues = more == u8::MAX;
    }
    Some(length)
}

/// Fills the window by repeating its first `filled` bytes.
#[inline]
fn repeat(window: &mut [u8], mut filled: usize) -> Option<()> {
    match filled {
        0 => return None,
        1 => window.fill(window[0]),
        _ => {
            while filled < window.len() {
                window.copy_within(..filled.min(window.len() - filled), filled);
                filled *= 2;
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    /// Literals and repetitions whose lengths and distances lie on both sides of each threshold.
    fn contents() -> impl Strategy<Value = Vec<u8>> {
        let length = || prop_oneof![6 => 1..22usize, 3 => 22..90usize, 1 => 90..600usize];
        let piece = (prop::collection::vec(any::<u8>(), 0..20), length(), length());
        prop::collection::vec(piece, 0..60).prop_map(|pieces| {
            let mut content = Vec::new();
            for (literals, distance, count) in pieces {
                content.extend(literals);
                if let Some(from) = content.len().checked_sub(distance) {
                    (from..from + count).for_each(|at| content.push(content[at]));
                }
            }
            content
        })
    }

    /// The buffer is not empty, as if another volume's block had been in it.
    fn decoded(sequences: &[u8], length: usize) -> Option<Vec<u8>> {
        let mut buffer = vec![0xA5; length];
        decode(sequences, &mut buffer).map(|length| buffer[..length].to_vec())
    }

    proptest! {
        #[test]
        fn whole_and_damaged_blocks_decode_as_with_the_library(content in contents(), changes: [(Index, u8); 16]) {
            let sequences = lz4_flex::block::compress(&content);
            prop_assert_eq!(decoded(&sequences, content.len()), Some(content.clone()));
            for (at, byte) in changes {
                let at = at.index(sequences.len());
                let changed = |byte| [&sequences[..at], &[byte], &sequences[at + 1..]].concat();
                for damaged in [changed(byte), changed(0), sequences[..at].to_vec()] {
                    prop_assert_eq!(decoded(&damaged, content.len()), lz4_flex::block::decompress(&damaged, content.len()).ok());
                }
            }
        }
    }
}
