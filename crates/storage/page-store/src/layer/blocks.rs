//! Where the blocks of a layer lie.
//!
//! The index is read once, when the layer is opened. Of each part of it the first key stays in memory, and a checksum; its
//! entries are read again when they are needed, into a cache that all layers share. So what is in memory of the indexes is bounded,
//! but for some 80 bytes for each two megabytes of versions. The blocks' page filters are read and cached with their entries.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use encryption::{KeyId, OVERHEAD_BYTES};
use io::Disk;
use wire_format::codec::Reader;
use wire_format::versions::Extent;
use wire_format::{CodecError, Element};

use super::section::Section;
use super::{file_name, read_at};
use crate::cache::Cache;
use crate::cipher::read_key_ids;
use crate::error::ReadError;
use crate::key::Key;

/// Blocks whose entries are read together. Few in tests, so that small layers have many parts.
const PART_BLOCKS: usize = if cfg!(test) { 3 } else { 128 };

/// Parts of indexes, by layer and number.
pub(crate) type IndexCache = Cache<(u64, u32), Arc<IndexPart>>;

/// A part of an index in memory.
#[derive(Default)]
pub(crate) struct IndexPart {
    entries: Vec<BlockEntry>,
    /// A byte string for each entry, unless the layer has no filters.
    filters: Bytes,
    /// Where each of those strings begins.
    filter_offsets: Vec<u32>,
}

/// A block, as the index names it.
#[derive(Clone)]
pub(crate) struct BlockEntry {
    pub(crate) first_key: Key,
    pub(crate) offset: u64,
    pub(crate) bytes: u32,
    pub(crate) checksum: u32,
}

impl BlockEntry {
    fn read(input: &mut Reader) -> Result<BlockEntry, CodecError> {
        Ok(BlockEntry {
            first_key: Key::read(input)?,
            offset: input.varint("block offset")?,
            bytes: input.u32("block length")?,
            checksum: input.u32("block checksum")?,
        })
    }

    pub(crate) fn end(&self) -> u64 {
        self.offset + u64::from(self.bytes)
    }

    /// Whether these are its bytes.
    pub(crate) fn is_of(&self, packed: &[u8]) -> bool {
        crc32c::crc32c(packed) == self.checksum
    }
}

/// A part of an index, as it lies in the file.
struct Part {
    first_key: Key,
    entries: Place,
    filters: Place,
}

/// Bytes of the file.
#[derive(Default)]
struct Place {
    offset: u64,
    bytes: u32,
    checksum: u32,
}

impl Place {
    /// What `input` has read of a section since it had `remaining` bytes left.
    fn since(remaining: usize, input: &Reader, section: &Section) -> Place {
        let range = section.content.len() - remaining..section.content.len() - input.remaining();
        Place {
            offset: section.at + range.start as u64,
            bytes: range.len() as u32,
            checksum: crc32c::crc32c(&section.content[range]),
        }
    }

    fn read(&self, disk: &dyn Disk, name: &str) -> Result<Bytes, ReadError> {
        let mut bytes = vec![0; self.bytes as usize];
        if !bytes.is_empty() {
            read_at(disk, name, self.offset, &mut bytes)?;
        }
        match crc32c::crc32c(&bytes) == self.checksum {
            true => Ok(bytes.into()),
            false => Err(ReadError::corrupt(name, "its index is another than it was")),
        }
    }
}

/// What a layer's index says.
pub(super) struct Index {
    /// Of the layer: it gives away a file that was written in the place of another.
    pub(super) number: u64,
    pub(super) blocks: Blocks,
    pub(super) last_key: Key,
    pub(super) extent: Extent,
    pub(super) key_ids: Vec<KeyId>,
    /// Where the last block of the file ends.
    pub(super) blocks_end: u64,
}

/// The blocks of a layer, in the order of their keys, which need not be the order in the file.
pub(crate) struct Blocks {
    layer: u64,
    disk: Arc<dyn Disk>,
    cache: Arc<IndexCache>,
    count: usize,
    parts: Vec<Part>,
}

impl Index {
    /// The index that this section of the layer's file holds.
    pub(super) fn read(
        disk: Arc<dyn Disk>,
        cache: Arc<IndexCache>,
        section: &Section,
        is_encrypted: bool,
    ) -> Result<Index, CodecError> {
        let mut input = Reader::new(section.content.clone());
        let number = input.varint("layer")?;
        let count = input.count(4, "blocks")?;
        let (mut parts, mut blocks_end) = (Vec::with_capacity(count.div_ceil(PART_BLOCKS)), 0);
        for first in (0..count).step_by(PART_BLOCKS) {
            let (remaining, mut first_key) = (input.remaining(), None);
            for _ in first..count.min(first + PART_BLOCKS) {
                let block = BlockEntry::read(&mut input)?;
                let end = block.offset.checked_add(u64::from(block.bytes));
                let end = end.filter(|end| *end <= section.at);
                blocks_end = blocks_end.max(end.ok_or(CodecError::Malformed("place of a block"))?);
                first_key.get_or_insert(block.first_key);
            }
            parts.extend(first_key.map(|first_key| Part {
                first_key,
                entries: Place::since(remaining, &input, section),
                filters: Place::default(),
            }));
        }
        let last_key = Key::read(&mut input)?;
        let extent = Extent::read(&mut input, "extent")?;
        let mut key_ids = Vec::new();
        if is_encrypted {
            key_ids = read_key_ids(&mut input)?;
            key_ids.first().ok_or(CodecError::Malformed("key IDs"))?;
            input.take(OVERHEAD_BYTES, "authentication tag")?;
        }
        input.finish()?;
        Ok(Index {
            number,
            blocks: Blocks {
                layer: number,
                disk,
                cache,
                count,
                parts,
            },
            last_key,
            extent,
            key_ids,
            blocks_end,
        })
    }

    /// Finds the filters of each part in their section.
    pub(super) fn add_filters(&mut self, section: &Section) -> Result<(), CodecError> {
        let (mut input, count) = (Reader::new(section.content.clone()), self.blocks.count);
        for (part, first) in self.blocks.parts.iter_mut().zip((0..count).step_by(PART_BLOCKS)) {
            let remaining = input.remaining();
            for _ in first..count.min(first + PART_BLOCKS) {
                input.skip_bytes("filter")?;
            }
            part.filters = Place::since(remaining, &input, section);
        }
        if !self.key_ids.is_empty() {
            input.take(OVERHEAD_BYTES, "authentication tag")?;
        }
        input.finish()
    }
}

impl Blocks {
    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Where the first one begins.
    pub(crate) fn first_key(&self) -> Option<&Key> {
        Some(&self.parts.first()?.first_key)
    }

    /// How many begin before `key`.
    pub(crate) fn before(&self, key: &Key) -> Result<usize, ReadError> {
        Ok(self.locate(key)?.0)
    }

    /// The first block that can hold `key`: its versions may begin in the block before the first one that starts with it.
    pub(crate) fn first_of(&self, key: &Key) -> Result<usize, ReadError> {
        Ok(self.walk_from(key)?.at)
    }

    /// The entries from that block on.
    pub(crate) fn walk_from(&self, key: &Key) -> Result<Walk, ReadError> {
        let (before, part) = self.locate(key)?;
        Ok(Walk {
            at: before.saturating_sub(1),
            part: Some(part),
        })
    }

    /// How many blocks begin before `key`, and the part with the last of them, or else the first part.
    fn locate(&self, key: &Key) -> Result<(usize, Arc<IndexPart>), ReadError> {
        let number = self.part_of(key);
        let part = self.part(number)?;
        Ok((
            number * PART_BLOCKS + part.entries.partition_point(|block| block.first_key < *key),
            part,
        ))
    }

    /// The entries of these blocks, all at once.
    pub(crate) fn range(&self, blocks: Range<usize>) -> Result<Vec<BlockEntry>, ReadError> {
        let mut walk = self.walk(blocks.start);
        let mut entries = Vec::with_capacity(blocks.len());
        while walk.at < blocks.end
            && let Some(block) = walk.next(self)?
        {
            entries.push(block);
        }
        Ok(entries)
    }

    /// The entries from a block on, one after the other.
    pub(crate) fn walk(&self, from: usize) -> Walk {
        Walk { at: from, part: None }
    }

    /// Keys that divide the blocks into parts of about the same size, at most so many.
    pub(crate) fn sample(&self, most: usize) -> Result<Vec<Key>, ReadError> {
        let most = most.max(1);
        if most <= self.parts.len() {
            let step = self.parts.len().div_ceil(most);
            let parts = self.parts.iter().step_by(step);
            return Ok(parts.map(|part| part.first_key.clone()).collect());
        }
        let step = self.count.div_ceil(most).max(1);
        let sampled = (0..self.count).step_by(step);
        sampled
            .map(|at| Ok(self.part(at / PART_BLOCKS)?.entries[at % PART_BLOCKS].first_key.clone()))
            .collect()
    }

    /// Numbers of the blocks of each part, and the range of keys that they may have versions of; `last_key` is the layer's.
    pub(super) fn parts<'a>(&'a self, last_key: &'a Key) -> impl Iterator<Item = (Range<usize>, &'a Key, &'a Key)> {
        self.parts.iter().enumerate().map(move |(number, part)| {
            let first = number * PART_BLOCKS;
            let behind = self.parts.get(number + 1).map_or(last_key, |next| &next.first_key);
            (first..self.count.min(first + PART_BLOCKS), &part.first_key, behind)
        })
    }

    /// The part with the last block that begins before `key`.
    fn part_of(&self, key: &Key) -> usize {
        let before = self.parts.partition_point(|part| part.first_key < *key);
        before.saturating_sub(1)
    }

    /// Entries that are likely to be needed again.
    fn part(&self, number: usize) -> Result<Arc<IndexPart>, ReadError> {
        let key = (self.layer, number as u32);
        if let Some(part) = self.cache.get(&key) {
            return Ok(part);
        }
        let part = Arc::new(self.read_part(number)?);
        let bytes = size_of_val(&*part.entries) + part.filters.len() + size_of_val(&*part.filter_offsets);
        self.cache.insert(key, part.clone(), bytes);
        Ok(part)
    }

    /// Entries that may well not be needed again: what goes through everything does not push out what others look for.
    fn known_part(&self, number: usize) -> Result<Arc<IndexPart>, ReadError> {
        match self.cache.get(&(self.layer, number as u32)) {
            Some(part) => Ok(part),
            None => Ok(self.read_part(number)?.into()),
        }
    }

    fn read_part(&self, number: usize) -> Result<IndexPart, ReadError> {
        let name = file_name(self.layer);
        let Some(part) = self.parts.get(number) else {
            return Ok(IndexPart::default());
        };
        let mut input = Reader::new(part.entries.read(&*self.disk, &name)?);
        let mut entries = Vec::with_capacity(PART_BLOCKS.min(self.count - number * PART_BLOCKS));
        while 0 < input.remaining() {
            let entry = BlockEntry::read(&mut input);
            entries.push(entry.map_err(|error| ReadError::corrupt(&name, &error.to_string()))?);
        }
        let filters = part.filters.read(&*self.disk, &name)?;
        let (mut input, mut filter_offsets) = (Reader::new(filters.clone()), Vec::with_capacity(entries.len()));
        while 0 < input.remaining() {
            filter_offsets.push((filters.len() - input.remaining()) as u32);
            let skipped = input.skip_bytes("filter");
            skipped.map_err(|error| ReadError::corrupt(&name, &error.to_string()))?;
        }
        Ok(IndexPart {
            entries,
            filters,
            filter_offsets,
        })
    }
}

/// Goes through entries.
pub(crate) struct Walk {
    at: usize,
    part: Option<Arc<IndexPart>>,
}

impl Walk {
    /// The number of the block that [`Walk::peek`] gives.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// The entry that [`Walk::next`] gives next. `blocks` are always the same.
    pub(crate) fn peek(&mut self, blocks: &Blocks) -> Result<Option<&BlockEntry>, ReadError> {
        if blocks.count <= self.at {
            return Ok(None);
        }
        let part = match self.part.take() {
            Some(part) => part,
            None => blocks.known_part(self.at / PART_BLOCKS)?,
        };
        Ok(self.part.insert(part).entries.get(self.at % PART_BLOCKS))
    }

    /// The page filter of the block that [`Walk::peek`] has just given.
    pub(super) fn filter(&self) -> Result<Bytes, CodecError> {
        let Some(part) = self.part.as_ref().filter(|part| !part.filters.is_empty()) else {
            return Ok(Bytes::new());
        };
        let offset = part.filter_offsets.get(self.at % PART_BLOCKS);
        let offset = *offset.ok_or(CodecError::Short("filter"))? as usize;
        Reader::new(part.filters.slice(offset..)).bytes("filter")
    }

    /// Goes on to the next entry.
    pub(crate) fn advance(&mut self) {
        self.at += 1;
        if self.at.is_multiple_of(PART_BLOCKS) {
            self.part = None;
        }
    }

    pub(crate) fn next(&mut self, blocks: &Blocks) -> Result<Option<BlockEntry>, ReadError> {
        let block = self.peek(blocks)?.cloned();
        self.advance();
        Ok(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `docs/reference/limits.md` reckons with it.
    #[test]
    fn what_names_a_block_takes_64_bytes_at_most_and_a_part_80() {
        assert!(size_of::<BlockEntry>() <= 64, "{}", size_of::<BlockEntry>());
        assert!(size_of::<Part>() <= 80, "{}", size_of::<Part>());
    }
}
