//! Searches one layer for consecutive pages, and decodes each block at most once.
//!
//! The first and the last block of a run are shared with the neighbouring runs, so they go through the block cache. The blocks
//! between them bypass it: several are read with one system call, and they are decompressed into buffers that are used again.

use std::ops::Range;

use bytes::{Bytes, BytesMut};

use super::{BlockCache, BlockEntry, FEW_BLOCKS, Layer, read_at};
use crate::block::{Entries, buffer_bytes, entries};
use crate::compression::Compressed;
use crate::error::ReadError;
use crate::key::{Key, Version};
use crate::search::Search;

/// The most that one system call reads, unless a single block is longer. It is small in tests, whose layers are small.
const READ_BYTES_MAX: u64 = if cfg!(test) { 1 << 10 } else { 128 << 10 };

/// A position in the blocks that a layer has for a range of keys.
pub(crate) struct Cursor<'a> {
    layer: &'a Layer,
    blocks: Vec<(usize, BlockEntry)>,
    /// The index in `blocks` of the first one that was neither opened nor skipped.
    next_index: usize,
    /// The next version of the open block, and those after it.
    head: Option<(Key, Version)>,
    rest: Entries,
    /// Begins with the bytes at `stored_range` of the file.
    stored: Vec<u8>,
    stored_range: Range<u64>,
    /// Memory for decompressed blocks. A buffer is free once no version refers to it.
    buffers: Vec<Bytes>,
}

impl<'a> Cursor<'a> {
    /// A cursor for the `count` keys from `first` through `last`, or `None` if no block can have any of them.
    pub(crate) fn open(layer: &'a Layer, (first, last): (&Key, &Key), count: u32) -> Result<Option<Self>, ReadError> {
        let blocks = layer.blocks_of(first, last)?;
        // Most blocks of a long history are never read, so nothing waits for them.
        if layer.is_sparse() && blocks.len() <= FEW_BLOCKS * (count as usize + 1) {
            let mut required = Ok(());
            for (_, block) in &blocks {
                required = required.and(layer.require_fetched(block.offset..block.end()));
            }
            required?;
        }
        Ok((!blocks.is_empty()).then(|| Cursor {
            layer,
            blocks,
            next_index: 0,
            head: None,
            rest: entries(Bytes::new()),
            stored: Vec::new(),
            stored_range: 0..0,
            buffers: Vec::new(),
        }))
    }

    /// As [`Layer::search`]. Each call has a higher key than the one before.
    pub(crate) fn search(&mut self, search: &mut Search<'_>, cache: &BlockCache) -> Result<(), ReadError> {
        if self.layer.extent.newest() <= search.after {
            return Ok(());
        }
        let key = search.key;
        let ahead = self.blocks[self.next_index..].iter().map(|(_, block)| &block.first_key);
        let before_count = ahead.clone().take_while(|first| *first < key).count();
        let end_index = self.next_index + ahead.take_while(|first| *first <= key).count();
        // Of the blocks that begin before the key, only the last can have versions of it.
        self.next_index += before_count.saturating_sub(1);
        if FEW_BLOCKS < end_index - self.next_index {
            return self.layer.search(search, cache).map(drop);
        }
        loop {
            while let Some((found, version)) = self.head.take_if(|(found, _)| *found <= *key) {
                if found == *key {
                    search.offer_owned(version);
                }
                self.advance()?;
            }
            if self.next_index == end_index {
                return Ok(());
            }
            self.open_next_block(key, cache)?;
            search.blocks_count += 1;
        }
    }

    fn advance(&mut self) -> Result<(), ReadError> {
        self.head = self
            .rest
            .next()
            .map_err(|error| self.layer.corrupt(&error.to_string()))?;
        Ok(())
    }

    fn open_next_block(&mut self, key: &Key, cache: &BlockCache) -> Result<(), ReadError> {
        let index = self.next_index;
        self.next_index += 1;
        self.rest = if index == 0 || self.next_index == self.blocks.len() {
            let (number, block) = &self.blocks[index];
            self.layer.block(*number, block, cache)?.0.entries_from(key)
        } else {
            entries(self.unpack(index)?)
        };
        self.advance()
    }

    fn unpack(&mut self, index: usize) -> Result<Bytes, ReadError> {
        let place = self.read(index)?;
        let packed = self
            .layer
            .check_and_decrypt(&self.blocks[index].1, &self.stored[place])?;
        let corrupt = |what| self.layer.corrupt(what);
        let compressed = Compressed::new(&packed).map_err(corrupt)?;
        let free = self.buffers.iter().position(Bytes::is_unique);
        let mut buffer = free.map_or_else(BytesMut::new, |free| self.buffers.swap_remove(free).into());
        if buffer.len() < compressed.length {
            buffer = BytesMut::zeroed(buffer_bytes(compressed.length));
        }
        let length = compressed.decompress_into(&mut buffer).map_err(corrupt)?;
        let buffer = buffer.freeze();
        let block = buffer.slice(..length);
        self.buffers.push(buffer);
        Ok(block)
    }

    /// The place of an inner block in `stored`. If it is missing, it is read together with those that follow it in the file.
    fn read(&mut self, index: usize) -> Result<Range<usize>, ReadError> {
        let block = &self.blocks[index].1;
        if block.offset < self.stored_range.start || self.stored_range.end < block.end() {
            let mut range = block.offset..block.end();
            for (_, next) in &self.blocks[index + 1..self.blocks.len() - 1] {
                if next.offset != range.end || READ_BYTES_MAX < next.end() - range.start {
                    break;
                }
                range.end = next.end();
            }
            self.layer.require_fetched(range.clone())?;
            let length = (range.end - range.start) as usize;
            if self.stored.len() < length {
                self.stored = vec![0; buffer_bytes(length)];
            }
            let name = &self.layer.file_name;
            read_at(&*self.layer.disk, name, range.start, &mut self.stored[..length])?;
            self.stored_range = range;
        }
        let start = (block.offset - self.stored_range.start) as usize;
        Ok(start..start + block.bytes as usize)
    }
}
