//! A block of a layer in memory.
//!
//! Invariant: every version was checked when the block was read, so that decoding it cannot fail.

use std::sync::Arc;

use bytes::Bytes;
use units::Position;
use wire_format::CodecError;
use wire_format::codec::Reader;

use crate::key::{Key, Version};

/// The versions of a block as they lie in the file, and where those of each key begin: a read looks for a few keys of which
/// most layers have none, and must not decode whole blocks to find that out.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    bytes: Bytes,
    /// Offset of the first version of each key.
    keys: Arc<[u32]>,
}

const CHECKED: &str = "every version of the block was checked before";

/// The memory that a block of this length gets: one of four sizes between two powers of two. So what one block gives back fits the
/// next, and the allocator need not search long lists of remnants for each block that is read.
pub(crate) fn buffer_bytes(length: usize) -> usize {
    length.next_multiple_of(length.next_power_of_two().div_ceil(8))
}

impl Block {
    /// A block from its bytes; an error if they do not hold versions in the order of their keys.
    pub(crate) fn read(bytes: Bytes) -> Result<Block, CodecError> {
        let mut keys = Vec::new();
        let mut last: Option<Key> = None;
        let mut input = Reader::new(bytes.clone());
        while 0 < input.remaining() {
            let at = bytes.len() - input.remaining();
            let key = Key::read(&mut input)?;
            let encoded_key = &bytes[at..bytes.len() - input.remaining()];
            Version::skip(&mut input)?;
            // A page has many versions, whose keys need no decoding.
            while input.skip_prefix(encoded_key) {
                Version::skip(&mut input)?;
            }
            match last.as_ref().map(|last| last.cmp(&key)) {
                Some(std::cmp::Ordering::Equal) => continue,
                Some(std::cmp::Ordering::Greater) => return Err(CodecError::Malformed("order of keys")),
                Some(std::cmp::Ordering::Less) | None => {
                    keys.push(u32::try_from(at).map_err(|_| CodecError::Malformed("length of a block"))?);
                    last = Some(key);
                }
            }
        }
        let keys = keys.into();
        Ok(Block { bytes, keys })
    }

    /// Bytes of memory it takes, about.
    pub(crate) fn memory_bytes(&self) -> usize {
        buffer_bytes(self.bytes.len()) + size_of_val(&*self.keys)
    }

    /// Where its first version stands.
    pub(crate) fn first_position(&self) -> Option<Position> {
        let first = entries(self.bytes.clone()).next().expect(CHECKED);
        first.map(|(_, version)| version.position)
    }

    /// The versions of `first` and of all later keys.
    pub(crate) fn entries_from(&self, first: &Key) -> Entries {
        let from = |start: &u32| entries(self.bytes.slice(*start as usize..));
        let is_before = |start: &u32| Key::read(&mut from(start).input).expect(CHECKED) < *first;
        let start = self.keys.get(self.keys.partition_point(is_before));
        start.map_or_else(|| entries(Bytes::new()), from)
    }

    /// Calls `add` with every version of the key.
    pub(crate) fn collect(&self, wanted: &Key, mut add: impl FnMut(Version)) {
        let mut entries = self.entries_from(wanted);
        while let Some((key, version)) = entries.next().expect(CHECKED)
            && key == *wanted
        {
            add(version);
        }
    }
}

/// Walks the versions that some bytes hold.
pub(crate) struct Entries {
    input: Reader,
}

/// The versions that these bytes hold, in order.
pub(crate) fn entries(bytes: Bytes) -> Entries {
    Entries {
        input: Reader::new(bytes),
    }
}

impl Entries {
    /// Whether every version was given.
    pub(crate) fn are_over(&self) -> bool {
        self.input.remaining() == 0
    }

    pub(crate) fn next(&mut self) -> Result<Option<(Key, Version)>, CodecError> {
        if self.are_over() {
            return Ok(None);
        }
        let key = Key::read(&mut self.input)?;
        Ok(Some((key, Version::read(&mut self.input)?)))
    }
}

#[cfg(test)]
mod tests {
    use units::{Epoch, Lsn, Position, RelationKey};
    use wire_format::codec::Writer;

    use super::*;
    use crate::key::Value;

    fn version(lsn: u64) -> Version {
        Version {
            position: Position::new(Epoch::from_raw(1), Lsn::from_raw(lsn)),
            value: Value::Truncation { from_block: lsn as u32 },
        }
    }

    fn truncations_of(relation: u32) -> Key {
        let relation = RelationKey {
            tablespace: 1663,
            database: 5,
            relation,
        };
        Key::Truncation(relation.fork(0))
    }

    fn block_of(versions: &[(Key, u64)]) -> Result<Block, CodecError> {
        let mut out = Writer::default();
        for (key, lsn) in versions {
            key.write(&mut out);
            version(*lsn).write(&mut out);
        }
        Block::read(out.finish())
    }

    #[test]
    fn versions_are_found_by_key() {
        let versions: Vec<(Key, u64)> = (0..300)
            .map(|at| (truncations_of(2 * (at / 3)), u64::from(at)))
            .collect();
        let block = block_of(&versions).expect("in order");
        for relation in 0..201 {
            let (key, mut found) = (truncations_of(relation), Vec::new());
            block.collect(&key, |version| found.push(version));
            let of_key = versions.iter().filter(|(of, _)| *of == key);
            let expected: Vec<Version> = of_key.map(|(_, lsn)| version(*lsn)).collect();
            assert_eq!(found, expected, "relation {relation}");
        }
    }

    #[test]
    fn what_is_out_of_order_or_cut_is_refused() {
        assert!(block_of(&[(truncations_of(2), 1), (truncations_of(1), 2)]).is_err());
        let whole = block_of(&[(truncations_of(1), 1), (truncations_of(2), 2)]).expect("in order");
        for length in 1..whole.bytes.len() {
            let read = Block::read(whole.bytes.slice(..length));
            assert!(
                read.is_err() || read.is_ok_and(|block| block.keys.len() == 1),
                "{length} bytes"
            );
        }
        assert_eq!(Block::read(Bytes::new()).expect("nothing").keys.len(), 0);
    }
}
