//! Goes through the versions of a layer, one block after the other, without the cache.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use wire_format::versions::Extent;

use super::{BlockEntry, Layer, Walk, read_at, unpack};
use crate::block::{Entries, entries};
use crate::compression::Compressed;
use crate::error::ReadError;
use crate::key::{Key, Version};

/// Bytes that are read at once where blocks follow each other.
const READ_BYTES: u64 = 128 << 10;

/// A block, and what lies behind it.
pub(crate) struct ScannedBlock {
    pub(crate) entry: BlockEntry,
    /// Compressed, but not encrypted.
    pub(crate) packed: Bytes,
    pub(super) is_settled: bool,
    pub(super) filter: Bytes,
    /// With which key the next block begins; `None`: it is the last one.
    pub(crate) next_key: Option<Key>,
}

impl ScannedBlock {
    /// Bytes of its versions.
    pub(crate) fn unpacked_bytes(&self) -> usize {
        Compressed::new(&self.packed).map_or(0, |block| block.length)
    }
}

/// Walks a layer from the first to the last version.
pub(crate) struct Scan {
    layer: Arc<Layer>,
    blocks: Walk,
    /// The versions of `block` that come next; `None`: nobody has looked into it yet.
    entries: Option<Entries>,
    block: Option<Arc<ScannedBlock>>,
    /// What was read of the file last, and where it lies.
    read: Bytes,
    read_at: u64,
    from: Option<Key>,
}

impl Layer {
    /// Every version from `from` on, in order, read without the cache.
    pub(crate) fn scan(self: &Arc<Layer>, from: Option<&Key>) -> Result<Scan, ReadError> {
        let first = from.map_or(Ok(0), |key| self.blocks.first_of(key))?;
        Ok(Scan {
            layer: self.clone(),
            blocks: self.blocks.walk(first),
            entries: None,
            block: None,
            read: Bytes::new(),
            read_at: 0,
            from: from.cloned(),
        })
    }
}

impl Scan {
    pub(crate) fn next(&mut self) -> Result<Option<(Key, Version)>, ReadError> {
        loop {
            let next = self.entries.as_mut().map_or(Ok(None), Entries::next);
            if let Some((key, version)) = next.map_err(|error| self.layer.corrupt(&error.to_string()))? {
                if self.from.as_ref().is_some_and(|from| key < *from) {
                    continue;
                }
                return Ok(Some((key, version)));
            }
            if self.entries.is_some() || self.block.is_none() {
                self.go_on()?;
            }
            let Some(block) = &self.block else {
                return Ok(None);
            };
            let unpacked = unpack(&block.packed).map_err(|what| self.layer.corrupt(&what))?;
            self.entries = Some(entries(unpacked));
        }
    }

    /// Goes on to the next block, without looking into it.
    fn go_on(&mut self) -> Result<(), ReadError> {
        (self.block, self.entries) = (None, None);
        let at = self.blocks.at();
        if let Some(entry) = self.blocks.peek(&self.layer.blocks)?.cloned() {
            let filter = self
                .blocks
                .filter()
                .map_err(|error| self.layer.corrupt(&error.to_string()))?;
            self.blocks.advance();
            let packed = self.packed(&entry)?;
            let next_key = self.blocks.peek(&self.layer.blocks)?.map(|next| next.first_key.clone());
            self.block = Some(Arc::new(ScannedBlock {
                entry,
                packed,
                is_settled: self.layer.settled.has(at),
                filter,
                next_key,
            }));
        }
        Ok(())
    }

    /// The next block, which is not decompressed.
    pub(super) fn next_block(&mut self) -> Result<Option<Arc<ScannedBlock>>, ReadError> {
        self.go_on().map(|()| self.block.clone())
    }

    /// Whether the next version is the first one of a block.
    pub(crate) fn is_between_blocks(&self) -> bool {
        self.entries.as_ref().is_none_or(Entries::are_over)
    }

    /// The next block, if no version of it was given yet and it is settled.
    pub(crate) fn settled_block(&mut self) -> Result<Option<Arc<ScannedBlock>>, ReadError> {
        match &self.entries {
            Some(entries) if entries.are_over() => self.go_on()?,
            Some(_) => return Ok(None),
            None if self.block.is_none() => self.go_on()?,
            None => {}
        }
        Ok(self.block.clone().filter(|block| block.is_settled))
    }

    /// Leaves out the block that [`Scan::settled_block`] gave.
    pub(crate) fn skip_block(&mut self) {
        (self.block, self.entries) = (None, None);
    }

    /// Leaves out the blocks that follow and have nothing but versions of `key`, without reading them.
    pub(crate) fn skip_blocks_of(&mut self, key: &Key) -> Result<(), ReadError> {
        let mut ahead = self.layer.blocks.walk(self.blocks.at());
        let mut last = None;
        while ahead
            .next(&self.layer.blocks)?
            .is_some_and(|entry| entry.first_key == *key)
        {
            last = Some(ahead.at() - 1);
        }
        if let Some(last) = last {
            self.blocks = self.layer.blocks.walk(last);
        }
        Ok(())
    }

    /// The block of the version that [`Scan::next`] gave last, or the one that [`Scan::settled_block`] gave.
    pub(crate) fn block(&self) -> Option<&Arc<ScannedBlock>> {
        self.block.as_ref()
    }

    /// The positions of the layer's versions.
    pub(crate) fn extent(&self) -> &Extent {
        &self.layer.extent
    }

    /// No key of the block lies behind this one.
    pub(crate) fn behind<'a>(&'a self, block: &'a ScannedBlock) -> &'a Key {
        block.next_key.as_ref().unwrap_or(&self.layer.last_key)
    }

    /// The compressed bytes of a block.
    fn packed(&mut self, entry: &BlockEntry) -> Result<Bytes, ReadError> {
        let read_end = self.read_at + self.read.len() as u64;
        if entry.offset < self.read_at || read_end < entry.end() {
            // Only who goes through blocks that follow each other will want the next ones, too.
            let follows = !self.read.is_empty() && (self.read_at..=read_end).contains(&entry.offset);
            // What lies behind the block may be fetched before the scan gets there.
            let reads_ahead = follows && !self.layer.is_sparse();
            self.layer.require_fetched(entry.offset..entry.end())?;
            let ahead = if reads_ahead { entry.offset + READ_BYTES } else { 0 };
            let end = entry.end().max(ahead.min(self.layer.index_at));
            let mut bytes = vec![0; (end - entry.offset) as usize];
            let name = &self.layer.file_name;
            let disk = &*self.layer.disk;
            if read_at(disk, name, entry.offset, &mut bytes).is_err() {
                // It may be what lies behind the block that cannot be read.
                bytes.truncate(entry.bytes as usize);
                read_at(disk, name, entry.offset, &mut bytes)?;
            }
            (self.read, self.read_at) = (bytes.into(), entry.offset);
        }
        let at = (entry.offset - self.read_at) as usize;
        let packed = self.read.slice(at..at + entry.bytes as usize);
        if !entry.is_of(&packed) {
            return Err(self.layer.corrupt("a block has another checksum"));
        }
        Ok(match self.layer.decrypt(entry, &packed)? {
            Cow::Owned(decrypted) => decrypted.into(),
            Cow::Borrowed(_) => packed,
        })
    }
}
