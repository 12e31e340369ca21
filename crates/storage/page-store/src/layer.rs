//! A layer: an immutable file of versions, sorted by key and position. Layout: `docs/internals/formats/layers.md`.

mod authentication;
mod blocks;
mod check;
mod cursor;
mod filter;
pub(crate) mod runs;
mod samples;
mod scan;
mod section;
mod sparse;
pub(crate) mod writer;

use std::borrow::Cow;
use std::cmp::Reverse;
use std::io as std_io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use encryption::{KeyId, Keyring};
use io::Disk;
use units::Position;
use wire_format::Element;
use wire_format::codec::Reader;
use wire_format::versions::Extent;

use crate::block::{Block, Entries, buffer_bytes, entries};
use crate::cache::Cache;
use crate::compression::Compressed;
use crate::error::ReadError;
use crate::key::Key;
use crate::search::{Depth, Search, View};
use crate::settled::SettledBlocks;
use blocks::Index;
use samples::Sample;
use section::{Footer, Section};
use sparse::Unfetched;

pub(crate) use blocks::{BlockEntry, Blocks, IndexCache, Walk};
pub(crate) use check::Lost;
pub(crate) use cursor::Cursor;
pub(crate) use scan::{Scan, ScannedBlock};
pub(crate) use sparse::{Claim, Piece};

pub(crate) const FOLDER: &str = "layers";
pub(crate) const MAGIC: &[u8; 8] = b"BORLAYR2";
const ENCRYPTED_MAGIC: &[u8; 8] = b"BORLAYR3";
/// Blocks of one key that a search reads rather than to choose among them.
const FEW_BLOCKS: usize = 3;

pub(crate) fn file_name(layer: u64) -> String {
    format!("{FOLDER}/{layer:016}")
}

/// Decoded blocks by layer and number.
pub(crate) type BlockCache = Cache<(u64, u32), Block>;

/// A page whose versions lie in so many layers is spread.
const SPREAD_LAYERS_MIN: usize = 3;
/// A compaction reads and writes about so many consecutive blocks with the disk time of one random read.
const SPREAD_WEIGHT: usize = 8;

/// An open layer. Its blocks are read when they are needed.
pub(crate) struct Layer {
    pub(crate) number: u64,
    file_name: String,
    pub(crate) file_bytes: u64,
    /// The positions of its versions.
    pub(crate) extent: Extent,
    disk: Arc<dyn Disk>,
    pub(crate) blocks: Blocks,
    /// No key lies behind this one.
    pub(crate) last_key: Key,
    index_at: u64,
    footer: Footer,
    /// That of the page filters, which end where the index begins.
    filters_footer: Option<Footer>,
    keyring: Keyring,
    /// The data keys that its blocks may have. The first one authenticates the index. An unencrypted layer has none.
    key_ids: Vec<KeyId>,
    /// It is encrypted, its keys are in the keyring, and its index is authentic.
    authenticated: AtomicBool,
    obsolete: AtomicBool,
    corrupted: AtomicBool,
    unfetched: Unfetched,
    /// Blocks that searches for single keys have read from the file. Those of a spread page count [`SPREAD_WEIGHT`] times.
    searched_blocks: AtomicUsize,
    samples: OnceLock<Vec<Sample>>,
    /// An estimate of what rewriting it would free, or zero unless that is due.
    pub(crate) reclaimable_bytes: AtomicU64,
    /// This process wrote it with old versions that a retention window wanted: it is written anew once the floor has passed it.
    pub(crate) keeps_history: bool,
    /// Known of layers that this process wrote. Of others it turns out when they are compacted.
    pub(crate) settled: SettledBlocks,
}

impl Drop for Layer {
    fn drop(&mut self) {
        if self.obsolete.load(Ordering::Relaxed)
            && let Err(error) = self.disk.remove(&self.file_name)
        {
            tracing::warn!(layer = self.number, %error, "layer.remove: the file stays until the next start");
        }
    }
}

impl Layer {
    /// Opens a layer that the manifest names.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        indexes: Arc<IndexCache>,
        keyring: Keyring,
        number: u64,
    ) -> Result<Layer, ReadError> {
        let name = file_name(number);
        let corrupt = |what: &str| ReadError::corrupt(&name, what);
        let mut file_bytes = disk.length(&name).map_err(|error| ReadError::io(&name, &error))?;
        let (mut last, mut pieces) = (Section::read(&*disk, &name, file_bytes)?, Vec::new());
        if last.footer.ends_with(sparse::MAGIC) {
            let listed = Vec::<Piece>::read(&mut Reader::new(last.content), "pieces");
            pieces = listed.map_err(|error| corrupt(&error.to_string()))?;
            file_bytes = last.at;
            last = Section::read(&*disk, &name, file_bytes)?;
        }
        let (index_at, footer) = (last.at, last.footer);
        let is_encrypted = footer.ends_with(ENCRYPTED_MAGIC);
        if !is_encrypted && !footer.ends_with(MAGIC) {
            return Err(corrupt("its footer is not one"));
        }
        let index = Index::read(disk.clone(), indexes, &last, is_encrypted);
        let mut index = index.map_err(|error| corrupt(&error.to_string()))?;
        let mut filters_footer = None;
        if 0 < index.blocks.count() && index.blocks_end < index_at {
            let filters = Section::read(&*disk, &name, index_at)?;
            if filters.at != index.blocks_end || !filters.footer.ends_with(filter::MAGIC) {
                return Err(corrupt("the footer of its page filters is not one"));
            }
            index
                .add_filters(&filters)
                .map_err(|error| corrupt(&error.to_string()))?;
            filters_footer = Some(filters.footer);
        }
        if index.number != number {
            return Err(corrupt("it is another layer"));
        }
        if !Piece::are_sound(&pieces, index.blocks.count(), index_at) {
            return Err(corrupt("its pieces are not those of its blocks"));
        }
        Ok(Layer {
            number,
            file_name: name,
            file_bytes,
            extent: index.extent,
            disk,
            blocks: index.blocks,
            last_key: index.last_key,
            index_at,
            footer,
            filters_footer,
            keyring,
            key_ids: index.key_ids,
            authenticated: AtomicBool::new(false),
            obsolete: AtomicBool::new(false),
            corrupted: AtomicBool::new(false),
            unfetched: Unfetched::new(pieces),
            searched_blocks: AtomicUsize::new(0),
            samples: OnceLock::new(),
            reclaimable_bytes: AtomicU64::new(0),
            keeps_history: false,
            settled: SettledBlocks::default(),
        })
    }

    /// Reads the index and the page filters again. They must be what they were when the layer was opened.
    fn sections(
        &self,
        read: impl Fn(u64, &mut [u8]) -> Result<(), ReadError>,
    ) -> Result<(Section, Option<Section>), ReadError> {
        let section = |end, footer| match Section::read_with(&self.file_name, end, &read)? {
            section if section.footer == footer => Ok(section),
            _ => Err(self.corrupt("its footer is another than it was")),
        };
        let index = section(self.file_bytes, self.footer)?;
        let filters = self.filters_footer.map(|footer| section(self.index_at, footer));
        Ok((index, filters.transpose()?))
    }

    /// The file is removed when the last reader is done.
    pub(crate) fn make_obsolete(&self) {
        self.obsolete.store(true, Ordering::Relaxed);
    }

    /// A part of it was found lost: it is not compacted any more. Answers whether that was known.
    pub(crate) fn mark_corrupted(&self) -> bool {
        self.corrupted.swap(true, Ordering::Relaxed)
    }

    pub(crate) fn is_corrupted(&self) -> bool {
        self.corrupted.load(Ordering::Relaxed)
    }

    /// Whether all of it can be read.
    pub(crate) fn is_whole(&self) -> bool {
        !self.is_corrupted() && !self.is_sparse()
    }

    /// Whether searches for single keys have read more blocks from the file than it has.
    pub(crate) fn is_much_searched(&self) -> bool {
        self.blocks.count() < self.searched_blocks.load(Ordering::Relaxed)
    }

    pub(crate) fn corrupt(&self, what: &str) -> ReadError {
        ReadError::corrupt(&self.file_name, what)
    }

    /// The bytes of a block, from the file.
    fn unpack(&self, entry: &BlockEntry) -> Result<Bytes, ReadError> {
        self.require_fetched(entry.offset..entry.end())?;
        let mut packed = buffer(entry.bytes as usize);
        read_at(&*self.disk, &self.file_name, entry.offset, &mut packed)?;
        unpack(&self.check_and_decrypt(entry, &packed)?).map_err(|what| self.corrupt(&what))
    }

    /// The compressed block in bytes that were just read from the file.
    fn check_and_decrypt<'a>(&self, entry: &BlockEntry, stored: &'a [u8]) -> Result<Cow<'a, [u8]>, ReadError> {
        if !entry.is_of(stored) {
            return Err(self.corrupt("a block has another checksum"));
        }
        self.decrypt(entry, stored)
    }

    /// The versions of a block, read without the cache.
    pub(crate) fn entries(&self, block: &BlockEntry) -> Result<Entries, ReadError> {
        Ok(entries(self.unpack(block)?))
    }

    /// Appends blocks to `into` as they lie in the file, one after the other.
    pub(crate) fn read_packed(&self, blocks: &[BlockEntry], into: &mut Vec<u8>) -> Result<(), ReadError> {
        // Blocks that follow each other are read at once.
        for stretch in blocks.chunk_by(|one, next| one.end() == next.offset) {
            let [first, ..] = stretch else { continue };
            let begin = into.len();
            let bytes: usize = stretch.iter().map(|block| block.bytes as usize).sum();
            self.require_fetched(first.offset..first.offset + bytes as u64)?;
            into.resize(begin + bytes, 0);
            read_at(&*self.disk, &self.file_name, first.offset, &mut into[begin..])?;
            for block in stretch {
                let at = begin + (block.offset - first.offset) as usize;
                self.verify(block, &into[at..at + block.bytes as usize])?;
            }
        }
        Ok(())
    }

    /// A block, and whether it came from the file.
    fn block(&self, at: usize, entry: &BlockEntry, cache: &BlockCache) -> Result<(Block, bool), ReadError> {
        let key = (self.number, at as u32);
        if let Some(block) = cache.get(&key) {
            return Ok((block, false));
        }
        let block = Block::read(self.unpack(entry)?).map_err(|error| self.corrupt(&error.to_string()))?;
        cache.insert(key, block.clone(), block.memory_bytes());
        Ok((block, true))
    }

    /// Offers the search what the layer has of its key. Returns whether it has read the file for that.
    pub(crate) fn search(&self, search: &mut Search<'_>, cache: &BlockCache) -> Result<bool, ReadError> {
        let (key, after) = (search.key, search.after);
        if self.extent.newest() <= after {
            return Ok(false);
        }
        let mut blocks = self.blocks_of(key, key)?;
        if FEW_BLOCKS < blocks.len() {
            self.narrow(&mut blocks, search, cache)?;
        }
        if search.depth != Depth::All {
            // A key that begins a block seldom has versions in the one before, and after a base they are of no use.
            blocks.reverse();
        }
        let (found_before, mut has_read_file) = (search.found.len(), false);
        for (at, entry) in blocks {
            let (block, is_from_file) = self.block(at, &entry, cache)?;
            self.searched_blocks.fetch_add(is_from_file.into(), Ordering::Relaxed);
            has_read_file |= is_from_file;
            search.blocks_count += 1;
            block.collect(key, |version| search.offer_owned(version));
            if after < search.after || (search.depth == Depth::Newest && found_before < search.found.len()) {
                break;
            }
        }
        Ok(has_read_file)
    }

    /// Of the blocks of one key keeps those that may have versions for the search. All but the first begin with that key, at
    /// positions that rise: halving finds both ends.
    fn narrow(
        &self,
        blocks: &mut Vec<(usize, BlockEntry)>,
        search: &Search<'_>,
        cache: &BlockCache,
    ) -> Result<(), ReadError> {
        let beginning_through = |blocks: &[(usize, BlockEntry)], bound: Position| {
            let (mut low, mut high) = (1, blocks.len());
            while low < high {
                let middle = low.midpoint(high);
                let (at, entry) = &blocks[middle];
                match self.block(*at, entry, cache)?.0.first_position() <= Some(bound) {
                    true => low = middle + 1,
                    false => high = middle,
                }
            }
            Ok::<usize, ReadError>(low)
        };
        if let Some(View { path, read_point }) = search.view {
            let last = path.position_of(read_point.min(self.extent.reach(path)));
            if last < self.extent.newest() {
                blocks.truncate(beginning_through(blocks, last)?);
            }
        }
        if search.after != Position::ZERO {
            blocks.drain(..beginning_through(blocks, search.after)? - 1);
        }
        Ok(())
    }

    /// The blocks that may have versions of the keys `first` to `last`, each with its number.
    fn blocks_of(&self, first: &Key, last: &Key) -> Result<Vec<(usize, BlockEntry)>, ReadError> {
        let mut blocks = Vec::new();
        if self.last_key < *first || self.blocks.first_key().is_none_or(|own| last < own) {
            return Ok(blocks);
        }
        let mut walk = self.blocks.walk_from(first)?;
        // Every further block begins with one of these keys.
        if let Some(block_first) = walk.peek(&self.blocks)?.map(|block| block.first_key.clone()) {
            let may_have = walk
                .filter()
                .and_then(|filter| filter::may_have(filter, &block_first, (first, last)));
            if !may_have.map_err(|error| self.corrupt(&error.to_string()))? {
                walk.advance();
            }
        }
        while let Some(entry) = walk.next(&self.blocks)?.filter(|entry| entry.first_key <= *last) {
            blocks.push((walk.at() - 1, entry));
        }
        Ok(blocks)
    }
}

/// Offers the search what these layers have of its key. If a reader's page is spread over several and one had to be read from the disk,
/// all but the oldest come nearer to a compaction, after which the page lies in two.
pub(crate) fn search_layers(
    layers: &[Arc<Layer>],
    search: &mut Search<'_>,
    cache: &BlockCache,
) -> Result<(), ReadError> {
    let (mut searched, mut has_read_file) = (Vec::new(), false);
    each_layer(newest_first(layers), |layer| {
        let before = search.blocks_count;
        has_read_file |= layer.search(search, cache)?;
        searched.extend((search.is_readers && before < search.blocks_count).then_some(layer));
        Ok(())
    })?;
    if has_read_file && SPREAD_LAYERS_MIN <= searched.len() {
        for layer in &searched[..searched.len() - 1] {
            layer.searched_blocks.fetch_add(SPREAD_WEIGHT - 1, Ordering::Relaxed);
        }
    }
    Ok(())
}

/// The order for a search: once it has found a base, it skips the layers below.
pub(crate) fn newest_first(layers: &[Arc<Layer>]) -> Vec<&Layer> {
    let mut layers = Vec::from_iter(layers.iter().map(Arc::as_ref));
    layers.sort_by_cached_key(|layer| Reverse(layer.extent.newest()));
    layers
}

/// Reads one layer after the other. It goes on behind one that lacks a piece or would wait for the disk, so that what all of them lack
/// is on its way at once.
pub(crate) fn each_layer<L>(
    layers: impl IntoIterator<Item = L>,
    mut read: impl FnMut(L) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut all = Ok(());
    for layer in layers {
        match read(layer) {
            lacking @ Err(ReadError::NotFetched { .. } | ReadError::WouldWait) => all = lacking,
            other => other?,
        }
    }
    all
}

/// What two reads give. The second is tried also if the first lacks a piece, for the same reason.
pub(crate) fn both<A, B>(
    first: Result<A, ReadError>,
    second: impl FnOnce() -> Result<B, ReadError>,
) -> Result<(A, B), ReadError> {
    match first {
        Err(lacking @ ReadError::NotFetched { .. }) => second().and(Err(lacking)),
        first => Ok((first?, second()?)),
    }
}

/// The bytes that were packed.
pub(crate) fn unpack(packed: &[u8]) -> Result<Bytes, String> {
    let compressed = Compressed::new(packed)?;
    let mut bytes = buffer(compressed.length);
    let length = compressed.decompress_into(&mut bytes)?;
    bytes.truncate(length);
    Ok(bytes.into())
}

/// Zeros for a block to be read into.
fn buffer(length: usize) -> Vec<u8> {
    let mut zeros = vec![0; buffer_bytes(length)];
    zeros.truncate(length);
    zeros
}

/// The block that these bytes make in a layer. It lies in `buffer`, which can be used for the next one.
pub(crate) fn pack<'a>(block: &[u8], buffer: &'a mut Vec<u8>) -> &'a [u8] {
    let length = (block.len() as u32).to_le_bytes();
    let bytes_max = length.len() + lz4_flex::block::get_maximum_output_size(block.len());
    buffer.resize(bytes_max.max(buffer.len()), 0);
    let (prefix, sequences) = buffer.split_at_mut(length.len());
    prefix.copy_from_slice(&length);
    let bytes = lz4_flex::block::compress_into(block, sequences).expect("there is room for the longest output");
    &buffer[..length.len() + bytes]
}

fn read_at(disk: &dyn Disk, name: &str, at: u64, buffer: &mut [u8]) -> Result<(), ReadError> {
    disk.read_at(name, at, buffer).map_err(|error| read_error(name, &error))
}

fn read_error(name: &str, error: &std_io::Error) -> ReadError {
    match error.kind() {
        // It was as long as that when it was opened.
        std_io::ErrorKind::UnexpectedEof => ReadError::corrupt(name, "it is shorter than it was"),
        _ => ReadError::io(name, error),
    }
}
