//! The compressed form of a batch: a marker, the length of the encoded batch, and that batch as one LZ4 block.
//!
//! The checksum of the encoded batch also covers the compression and the decompression.

use bytes::Bytes;

use crate::codec::CodecError;

/// The first byte of a compressed batch, in the place of its version.
const MARKER: u8 = 2;
/// A commit usually waits for a shorter batch, which takes only a few blocks of a journal anyway.
const BATCH_BYTES_MIN: usize = 32 << 10;
/// No longer batch fits into a frame.
const BATCH_BYTES_MAX: usize = 64 << 20;
/// LZ4 cannot make more than this of one byte, so no memory is taken for a length that cannot be true.
const EXPANSION_MAX: usize = 256;

/// The compressed form, if the batch is long and it saves an eighth.
pub(crate) fn compress(encoded: &[u8]) -> Option<Bytes> {
    if !(BATCH_BYTES_MIN..=BATCH_BYTES_MAX).contains(&encoded.len()) {
        return None;
    }
    let block = lz4_flex::block::compress_prepend_size(encoded);
    (block.len() <= encoded.len() - encoded.len() / 8).then(|| [&[MARKER], &block[..]].concat().into())
}

/// The encoded batch. One that is not compressed is returned as it is.
pub(crate) fn decompress(stored: Bytes) -> Result<Bytes, CodecError> {
    let [MARKER, rest @ ..] = &stored[..] else {
        return Ok(stored);
    };
    let malformed = || CodecError::Malformed("compressed batch");
    let (length, block) = rest.split_first_chunk().ok_or_else(malformed)?;
    let length = u32::from_le_bytes(*length) as usize;
    if BATCH_BYTES_MAX.min(EXPANSION_MAX * block.len()) < length {
        return Err(malformed());
    }
    let encoded = lz4_flex::block::decompress(block, length).ok();
    let encoded = encoded.filter(|encoded| encoded.len() == length);
    encoded.map(Bytes::from).ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use units::{Epoch, GroupId, Lsn, Position, VolumeId};

    use super::*;
    use crate::{Batch, EncodedBatch, Item};

    fn batch(record: Vec<u8>) -> Batch {
        let (end, bytes) = (Lsn::from_raw(1 << 20), record.into());
        Batch {
            volume: VolumeId::from_bytes([1; 16]),
            group: GroupId::LEAD,
            epoch: Epoch::from_raw(1),
            end,
            previous: Position::ZERO,
            header: None,
            items: vec![Item::Record { end, bytes }],
            elsewhere: Vec::new(),
        }
    }

    #[test]
    fn only_a_long_batch_that_shrinks_is_compressed() {
        let noise = (0..40_000_u32).map(|at| crc32c::crc32c(&at.to_le_bytes()).wrapping_mul(at) >> 13);
        let noise = Vec::from_iter(noise.map(|number| number as u8));
        for (record, shrinks) in [(vec![0; 1 << 20], true), (vec![0; 30_000], false), (noise, false)] {
            let (sent, plain) = (EncodedBatch::compressed(batch(record.clone())), batch(record).encode());
            assert_eq!(sent.bytes().len() < plain.len(), shrinks);
            let received = EncodedBatch::decode(sent.bytes().clone()).expect("it reads back");
            assert_eq!((sent.size(), received.size()), (plain.len(), plain.len()));
            assert!(received.bytes() == sent.bytes() && received.batch() == sent.batch());
            assert!(received.decompressed().bytes() == &plain);
        }
    }

    #[test]
    fn damage_never_gives_another_batch() {
        let batch = batch(Vec::from_iter((0..10_000_u32).flat_map(|at| (at / 100).to_le_bytes())));
        let stored = compress(&batch.encode()).expect("it shrinks");
        for at in 0..stored.len() {
            let mut damaged = stored.to_vec();
            damaged[at] ^= 1 << (at % 8);
            assert!(
                Batch::decode(damaged.into())
                    .ok()
                    .is_none_or(|decoded| decoded == batch)
            );
            assert!(Batch::decode(stored.slice(..at)).is_err());
        }
        let twice = [&[MARKER], &lz4_flex::block::compress_prepend_size(&stored)[..]].concat();
        assert!(Batch::decode(twice.clone().into()).is_err() && EncodedBatch::decode(twice.into()).is_err());
    }
}
