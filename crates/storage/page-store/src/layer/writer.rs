//! Writing a layer.
//!
//! Invariant: nobody knows of the file before it is whole and durable; one that is given up is removed. Its name becomes durable
//! when a segment gets it.

use std::io as std_io;
use std::sync::Arc;

use io::Disk;
use wire_format::Element;
use wire_format::codec::Writer;
use wire_format::versions::{Extent, Origin};

use crate::cipher::Cipher;
use crate::config::StoreConfig;
use crate::error::ReadError;
use crate::key::{Key, Version};
use crate::layer::filter::{self, FilterWriter};
use crate::layer::runs::CheckedRun;
use crate::layer::{
    BlockEntry, FOLDER, IndexCache, Layer, Piece, ScannedBlock, Section, authentication, file_name, pack, sparse,
};
use crate::settled::{SettledBlocks, Settling};

/// Bytes that go to the file at once.
const GATHERED_BYTES_MAX: usize = 256 << 10;

/// Writes a layer, of versions or of runs. Versions must come sorted by key, then position.
pub(crate) struct LayerWriter {
    disk: Arc<dyn Disk>,
    /// For the layer that it becomes.
    indexes: Arc<IndexCache>,
    pub(crate) cipher: Cipher,
    pub(crate) number: u64,
    /// Bytes of versions in a block before it is closed: twice as many if one key has them.
    block_bytes: usize,
    block: Writer,
    /// The buffer for compression.
    packed: Vec<u8>,
    block_first_key: Option<Key>,
    last_key: Option<Key>,
    /// That of the last version in the block.
    encoded_key: Writer,
    /// Blocks that were not looked into may have keys up to here.
    last_key_max: Option<Key>,
    extent: Extent,
    /// The encoded entries of the blocks, which take a third of the memory of decoded ones.
    index: Writer,
    indexed_count: usize,
    /// The page filter of the open block.
    filter: FilterWriter,
    /// Those of the indexed blocks. A layer of runs has none.
    filters: Writer,
    /// The blocks of runs, which enter the index once they are sorted.
    blocks: Vec<BlockEntry>,
    settling: Settling,
    settled: SettledBlocks,
    /// First and last key of each run.
    ranges: Vec<(Key, Key)>,
    /// What is left out of the file.
    pieces: Vec<Piece>,
    /// The last of what was written so far: on its way to the file.
    gathered: Vec<u8>,
    written: u64,
    finished: bool,
}

impl Drop for LayerWriter {
    /// A file that nobody will finish goes at once: a full disk must not be filled with them.
    fn drop(&mut self) {
        if !self.finished
            && let Err(error) = self.disk.remove(&file_name(self.number))
        {
            tracing::warn!(layer = self.number, %error, "layer.remove: the unfinished file stays until the next start");
        }
    }
}

impl LayerWriter {
    /// Bytes of versions in a block, about.
    pub(crate) fn block_bytes(&self) -> usize {
        self.block_bytes
    }

    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        indexes: Arc<IndexCache>,
        cipher: Cipher,
        number: u64,
        config: &StoreConfig,
        page_bytes: usize,
    ) -> LayerWriter {
        LayerWriter {
            disk,
            indexes,
            cipher,
            number,
            block_bytes: config.block_bytes,
            block: Writer::with_capacity(2 * config.block_bytes),
            packed: Vec::new(),
            block_first_key: None,
            last_key: None,
            encoded_key: Writer::default(),
            last_key_max: None,
            extent: Extent::default(),
            index: Writer::default(),
            indexed_count: 0,
            filter: FilterWriter::default(),
            filters: Writer::default(),
            blocks: Vec::new(),
            settling: Settling::new(config, page_bytes),
            settled: SettledBlocks::default(),
            ranges: Vec::new(),
            pieces: Vec::new(),
            gathered: Vec::new(),
            written: 0,
            finished: false,
        }
    }

    pub(crate) fn push(&mut self, key: &Key, version: &Version) -> std_io::Result<()> {
        let is_new = self.last_key.as_ref() != Some(key);
        assert!(!is_new || self.last_key.as_ref() < Some(key), "keys of a layer rise");
        // Where keys end as long as that is near: a block that ends with a key can go over to another layer as it is.
        let bytes_max = if is_new { self.block_bytes } else { 2 * self.block_bytes };
        if bytes_max <= self.block.written().len() {
            self.close_block(!is_new)?;
        }
        if is_new || self.block_first_key.is_none() {
            self.block_first_key.get_or_insert_with(|| key.clone());
            self.encoded_key.clear();
            key.write(&mut self.encoded_key);
            self.filter.add(key);
        }
        self.block.raw(self.encoded_key.written());
        version.write(&mut self.block);
        self.settling.add(key, version, is_new);
        if is_new {
            self.last_key = Some(key.clone());
        }
        self.extent.add(version.position);
        Ok(())
    }

    /// `goes_on`: the next block begins with the key that this one ends with.
    fn close_block(&mut self, goes_on: bool) -> std_io::Result<()> {
        let Some(first_key) = self.block_first_key.take() else {
            return Ok(());
        };
        if self.settling.end_block(goes_on) {
            self.settled.insert(self.indexed_count);
        }
        let mut buffer = std::mem::take(&mut self.packed);
        let packed = pack(self.block.written(), &mut buffer);
        self.block.clear();
        let filter = self.filter.take();
        let written = self.write_block(first_key, packed, &filter);
        self.packed = buffer;
        written
    }

    /// Whether so many bytes of versions may be a block of their own.
    pub(crate) fn is_worth_a_block(&self, bytes: usize) -> bool {
        self.block_bytes / 2 <= bytes
    }

    /// A block of another layer as it is, which has these versions.
    pub(crate) fn push_block(&mut self, block: &ScannedBlock, versions: &[(Key, Vec<Version>)]) -> std_io::Result<()> {
        self.close_block(false)?;
        self.filter.add(&block.entry.first_key);
        for (key, versions) in versions {
            self.filter.add(key);
            for (at, version) in versions.iter().enumerate() {
                self.settling.add(key, version, at == 0);
                self.extent.add(version.position);
            }
        }
        if self.settling.end_block(false) {
            self.settled.insert(self.indexed_count);
        }
        let filter = self.filter.take();
        self.pass_on(block, &filter)?;
        self.last_key = versions.last().map(|(key, _)| key.clone());
        Ok(())
    }

    /// A settled block of another layer, which was not looked into: its keys are below `behind`, or that, and its positions in `extent`.
    pub(crate) fn push_settled(&mut self, block: &ScannedBlock, behind: &Key, extent: &Extent) -> std_io::Result<()> {
        self.close_block(false)?;
        self.settled.insert(self.indexed_count);
        self.pass_on(block, &block.filter)?;
        self.last_key = Some(block.entry.first_key.clone());
        self.last_key_max = self.last_key_max.take().max(Some(behind.clone()));
        self.extent.add_all(extent);
        Ok(())
    }

    fn pass_on(&mut self, block: &ScannedBlock, filter: &[u8]) -> std_io::Result<()> {
        assert!(
            self.last_key.as_ref().is_none_or(|last| *last < block.entry.first_key),
            "keys of a layer rise"
        );
        self.write_block(block.entry.first_key.clone(), &block.packed, filter)
    }

    /// Makes the layer a copy of another, without decompressing. `pace` gets the bytes written so far after each block.
    pub(crate) fn copy(
        mut self,
        source: &Arc<Layer>,
        mut pace: impl FnMut(u64) -> Result<(), ReadError>,
    ) -> Result<Layer, ReadError> {
        let mut scan = source.scan(None)?;
        while let Some(block) = scan.next_block()? {
            if block.is_settled {
                self.settled.insert(self.indexed_count);
            }
            let written = self.write_block(block.entry.first_key.clone(), &block.packed, &block.filter);
            written.map_err(|error| ReadError::io(&file_name(self.number), &error))?;
            pace(self.written)?;
        }
        (self.last_key, self.extent) = (Some(source.last_key.clone()), source.extent.clone());
        let mut copy = self.finish()?.expect("the layer has a last key");
        copy.keeps_history = source.keeps_history;
        Ok(copy)
    }

    /// Blocks are short: many go to the file at once.
    fn write(&mut self, bytes: &[u8]) -> std_io::Result<()> {
        self.gathered.extend_from_slice(bytes);
        self.written += bytes.len() as u64;
        if GATHERED_BYTES_MAX <= self.gathered.len() {
            self.write_gathered()?;
        }
        Ok(())
    }

    fn write_gathered(&mut self) -> std_io::Result<()> {
        if !self.gathered.is_empty() {
            let at = self.written - self.gathered.len() as u64;
            self.disk.write_bulk_at(&file_name(self.number), at, &self.gathered)?;
            self.gathered.clear();
        }
        Ok(())
    }

    /// Blocks as a peer's layer has them, and all of their bytes. Runs may come in any order, if no two of them are of the same
    /// range of keys; runs of one key come in the order of their versions. [`LayerWriter::finish`] looks whether it is so.
    pub(crate) fn push_run(&mut self, mut run: CheckedRun, content: &[u8]) -> Result<(), ReadError> {
        let content = run.reencrypt(content, &self.cipher)?;
        let name = file_name(self.number);
        let begin = self.written;
        let written = self
            .write_gathered()
            .and_then(|()| self.disk.write_bulk_at(&name, begin, &content));
        written.map_err(|error| ReadError::io(&name, &error))?;
        self.name_run(run);
        Ok(())
    }

    /// As [`LayerWriter::push_run`], but the places of the blocks stay empty. The runs of such a layer come in order.
    pub(crate) fn push_outlined_run(&mut self, run: CheckedRun, origin: Origin) {
        let stretch_of = |block: &BlockEntry| block.offset / sparse::PIECE_BYTES;
        let mut first_block = self.blocks.len() as u32;
        for blocks in run.blocks.chunk_by(|one, next| stretch_of(one) == stretch_of(next)) {
            let (begin, blocks_count) = (blocks[0].offset, blocks.len() as u32);
            let offset = origin.offset + begin;
            self.pieces.push(Piece {
                at: self.written + begin,
                bytes: blocks.iter().map(|block| u64::from(block.bytes)).sum(),
                first_block,
                blocks_count,
                origin: Origin { offset, ..origin },
            });
            first_block += blocks_count;
        }
        self.name_run(run);
    }

    /// The index gets the blocks of a run that lies at the file's end.
    fn name_run(&mut self, run: CheckedRun) {
        assert_eq!(self.indexed_count, 0, "a layer is made of versions or of runs");
        let (begin, Some(first), Some(last)) = (self.written, run.blocks.first(), run.blocks.last()) else {
            return;
        };
        self.written += last.end();
        self.ranges.push((first.first_key.clone(), run.last_key.clone()));
        self.last_key = self.last_key.take().max(Some(run.last_key));
        self.blocks.extend(run.blocks.into_iter().map(|mut block| {
            block.offset += begin;
            block
        }));
        self.extent.add_all(&run.extent);
    }

    /// Runs become the blocks of one layer: in the order of their keys.
    fn sort_runs(&mut self) -> Result<(), ReadError> {
        self.ranges.sort();
        if self.ranges.windows(2).any(|two| two[1].0 < two[0].1) {
            return Err(ReadError::Malformed("runs of the same range of keys".to_owned()));
        }
        // Pieces name their blocks by number.
        if !self.pieces.is_empty() && !self.blocks.is_sorted_by_key(|block| &block.first_key) {
            return Err(ReadError::Malformed("outlined runs out of order".to_owned()));
        }
        // Stable: the versions of one key stay in their order.
        self.blocks.sort_by(|one, other| one.first_key.cmp(&other.first_key));
        for block in std::mem::take(&mut self.blocks) {
            self.add_to_index(&block);
        }
        Ok(())
    }

    /// Bytes written so far.
    pub(crate) fn written(&self) -> u64 {
        self.written
    }

    /// The blocks of runs so far, whose index entries are in memory.
    pub(crate) fn run_blocks_count(&self) -> usize {
        self.blocks.len()
    }

    fn write_block(&mut self, first_key: Key, packed: &[u8], filter: &[u8]) -> std_io::Result<()> {
        self.filters.bytes(filter);
        let stored = self.cipher.encrypt_block(&first_key, packed);
        self.add_to_index(&BlockEntry {
            first_key,
            offset: self.written,
            bytes: stored.len() as u32,
            checksum: crc32c::crc32c(&stored),
        });
        self.write(&stored)
    }

    fn add_to_index(&mut self, block: &BlockEntry) {
        block.first_key.write(&mut self.index);
        self.index.varint(block.offset);
        self.index.varint(u64::from(block.bytes));
        self.index.varint(u64::from(block.checksum));
        self.indexed_count += 1;
    }

    fn write_section(&mut self, content: &[u8], magic: &[u8; 8]) -> std_io::Result<()> {
        let footer = Section::footer(self.written, content, magic);
        content
            .chunks(GATHERED_BYTES_MAX)
            .try_for_each(|chunk| self.write(chunk))?;
        self.write(&footer)
    }

    /// Writes the index, makes the file durable and opens it; `None`: nothing was pushed.
    pub(crate) fn finish(self) -> Result<Option<Layer>, ReadError> {
        let disk = self.disk.clone();
        let layer = self.finish_unsynced()?;
        sync_layers(&*disk, &Vec::from_iter(&layer)).map(|()| layer)
    }

    /// The same, but the caller makes it durable, with [`sync_layers`].
    pub(crate) fn finish_unsynced(mut self) -> Result<Option<Layer>, ReadError> {
        let name = file_name(self.number);
        let io = |error: std_io::Error| ReadError::io(&name, &error);
        self.close_block(false).map_err(io)?;
        self.sort_runs()?;
        let Some(last_key) = self.last_key.as_ref().max(self.last_key_max.as_ref()) else {
            return Ok(None);
        };
        let mut index = Writer::default();
        index.varint(self.number);
        index.count(self.indexed_count);
        index.raw(std::mem::take(&mut self.index).written());
        last_key.write(&mut index);
        self.extent.write(&mut index);
        let magic = authentication::finish_index(&mut index, &self.cipher, !self.pieces.is_empty());
        let mut filters = std::mem::take(&mut self.filters);
        if !filters.written().is_empty() {
            authentication::finish_filters(&mut filters, index.written(), &self.cipher);
            self.write_section(filters.written(), filter::MAGIC).map_err(io)?;
        }
        self.write_section(&index.finish(), magic).map_err(io)?;
        if !self.pieces.is_empty() {
            let mut pieces = Writer::default();
            self.pieces.write(&mut pieces);
            self.write_section(&pieces.finish(), sparse::MAGIC).map_err(io)?;
        }
        self.write_gathered().map_err(io)?;
        let mut layer = Layer::open(
            self.disk.clone(),
            self.indexes.clone(),
            self.cipher.keyring.clone(),
            self.number,
        )?;
        layer.authenticated = self.cipher.active().is_some().into();
        layer.settled = std::mem::take(&mut self.settled);
        self.finished = true;
        Ok(Some(layer))
    }
}

/// Makes new layers durable, all together. After an error their files go.
pub(crate) fn sync_layers(disk: &dyn Disk, layers: &[&Layer]) -> Result<(), ReadError> {
    let files = Vec::from_iter(layers.iter().map(|layer| file_name(layer.number)));
    disk.sync_all(&files).map_err(|error| {
        layers.iter().for_each(|layer| layer.make_obsolete());
        ReadError::io(FOLDER, &error)
    })
}
