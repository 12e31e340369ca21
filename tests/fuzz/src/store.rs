//! A storage node's files: the store is opened on a disk that holds any bytes, and asked for pages.
//!
//! The files are put together here after `docs/internals/formats/journal.md` and `layers.md`, with the right checksums, so that a
//! mismatch between those pages and the code shows as targets that reach nothing (`tests/replay.rs` insists on it).

pub(crate) mod encrypted;

use std::sync::Arc;

use io::{Disk, MemoryDisk};
use page_store::{Horizon, Opened, PageStore, StoreConfig};
use pg_redo::{Major, PostgreSql};
use timeline::{Branch, Path};
use units::{Epoch, Lsn, PageKey, Position, RelationKey, SegmentId, fork};
use wire_format::SentPage;

use crate::input::Input;
use crate::wire::sealed;

const SEGMENT: SegmentId = SegmentId::from_bytes([7; 16]);
const STATE: u8 = 1;
const BATCH: u8 = 2;
const BEGINNING: u8 = 3;
const JOURNAL: &str = "journal/00000000000000000000";
const LAYER: &str = "layers/0000000000000001";
const LAYER_NUMBER: u64 = 1;
/// A piece that cannot be had is given out again and again.
const FETCHES_MAX: usize = 8;
/// What the page has in sound layers.
static IMAGE: [u8; 8192] = [9; 8192];
/// The page that is read.
const KEY: PageKey = RelationKey {
    tablespace: 1663,
    database: 5,
    relation: 16384,
}
.fork(fork::MAIN)
.page(0);

fn config() -> StoreConfig {
    StoreConfig {
        memtable_bytes_max: 16 << 10,
        cache_bytes_max: 64 << 10,
        index_cache_bytes_max: 64 << 10,
        page_cache_bytes_max: 64 << 10,
        journal_file_bytes: 32 << 10,
        journal_retained_bytes_max: 64 << 10,
        compaction_layers: 2,
        ..StoreConfig::default()
    }
}

/// Writes a file of any bytes.
fn put(disk: &MemoryDisk, file: &str, bytes: &[u8]) {
    disk.write_at(file, 0, bytes).expect("a disk in memory has room");
    disk.sync(file).expect("a disk in memory syncs");
}

/// Opens the store if it can be opened, and asks it for everything.
fn open(disk: &MemoryDisk) -> Option<Opened> {
    open_with(disk, config())
}

fn open_with(disk: &MemoryDisk, config: StoreConfig) -> Option<Opened> {
    let opened = PageStore::open(Arc::new(disk.clone()), config, Arc::new(PostgreSql(Major::V15))).ok()?;
    let path = path();
    let store = &opened.store;
    store.index_arrivals();
    ask(store, &path);
    let top = Position::new(path.epoch(), Lsn::from_raw(1 << 40));
    store.set_horizon(
        SEGMENT,
        Horizon {
            path: path.clone(),
            durable: top,
            floor: top,
            recycle_through: top,
            discarded: None,
        },
    );
    // Tables become layers, folded; what was read must read again.
    let _ = store.write_memtables();
    ask(store, &path);
    Some(opened)
}

fn ask(store: &PageStore, path: &Path) {
    for read_point in [Lsn::from_raw(1 << 20), Lsn::MAX] {
        let _ = store.read_pages(SEGMENT, path, read_point, KEY, 3);
        let _ = store.scan_catalog(SEGMENT, path, read_point, None, 100);
        let _ = store.flush_header(SEGMENT, path, read_point);
    }
}

fn path() -> Path {
    let branch = Branch {
        epoch: Epoch::from_raw(1),
        parent: Position::ZERO,
    };
    Path::new(vec![branch]).expect("one reign from the root")
}

/// One entry of the journal, sealed for its place.
fn entry(journal: &mut Vec<u8>, synced: u64, kind: u8, payload: &[u8]) {
    let offset = journal.len() as u64;
    let mut rest = offset.to_le_bytes().to_vec();
    rest.extend_from_slice(&synced.to_le_bytes());
    rest.push(kind);
    rest.extend_from_slice(&SEGMENT.bytes());
    rest.extend_from_slice(payload);
    let length = (payload.len() as u32).to_le_bytes();
    let mut checksum = crc32c::crc32c(&length);
    checksum = crc32c::crc32c_append(checksum, &rest);
    journal.extend_from_slice(&[0x17, 0xA1, 0x4E, 0xB0]);
    journal.extend_from_slice(&length);
    journal.extend_from_slice(&checksum.to_le_bytes());
    journal.extend_from_slice(&rest);
}

/// A journal of any entries, sealed, between any bytes.
pub(crate) fn journal(data: &[u8]) {
    journal_opens(data);
}

/// Whether the store opened, and with how many batches.
pub(crate) fn journal_opens(data: &[u8]) -> Option<usize> {
    let mut input = Input::new(data);
    let mut journal = Vec::new();
    entry(&mut journal, 0, BEGINNING, &[0; 16]);
    entry(&mut journal, 0, STATE, b"state");
    let mut entries = 0;
    while !input.is_empty() && entries < 64 {
        entries += 1;
        let (kind, synced) = (input.u8(), u64::from(input.u16()));
        let payload = input.part();
        match kind % 8 {
            0 => entry(&mut journal, synced, STATE, payload),
            1 => journal.extend_from_slice(payload),
            2 => entry(&mut journal, synced, kind, payload),
            _ => entry(&mut journal, synced, BATCH, &sealed(payload)),
        }
    }
    let disk = MemoryDisk::new();
    put(&disk, JOURNAL, &journal);
    put(&disk, "manifest", &manifest_bytes(false));
    let opened = open(&disk)?;
    // Once more, on what the store made of it.
    let again = PageStore::open(Arc::new(disk.clone()), config(), Arc::new(PostgreSql(Major::V15)));
    assert!(
        again.is_ok(),
        "a store that was opened once opens again: {:?}",
        again.err().map(|error| error.to_string())
    );
    Some(opened.segments.iter().map(|segment| segment.batches.len()).sum())
}

fn varint(out: &mut Vec<u8>, mut value: u64) {
    while 0x80 <= value {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn page_key(out: &mut Vec<u8>) {
    const PAGE: u8 = 1;
    out.push(PAGE);
    for number in [1663, 5, 16384] {
        varint(out, number);
    }
    out.push(fork::MAIN);
    varint(out, 0);
}

/// A manifest of version 5, which has no data keys. It names nothing, or one layer.
fn manifest_bytes(has_layer: bool) -> Vec<u8> {
    let mut out = b"BORMANI1".to_vec();
    varint(&mut out, 5);
    varint(&mut out, 2);
    varint(&mut out, u64::from(has_layer));
    if has_layer {
        out.extend_from_slice(&SEGMENT.bytes());
        varint(&mut out, 0);
        out.push(0);
        varint(&mut out, 1);
        varint(&mut out, 1);
    }
    sealed(&out)
}

/// A disk with a segment and a manifest.
fn disk_with(manifest: &[u8]) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut journal = Vec::new();
    entry(&mut journal, 0, BEGINNING, &[0; 16]);
    entry(&mut journal, 0, STATE, b"state");
    put(&disk, JOURNAL, &journal);
    put(&disk, "manifest", manifest);
    disk
}

/// A layer of any bytes: its versions, its compressed block, or its index.
pub(crate) fn layer(data: &[u8]) {
    layer_gives_page(data);
}

/// Whether the page could be made from the layer.
pub(crate) fn layer_gives_page(data: &[u8]) -> bool {
    let mut input = Input::new(data);
    let kind = input.u8();
    let (mut file, mut index) = (Vec::new(), Vec::new());
    if kind.is_multiple_of(4) {
        file.extend_from_slice(input.part());
        index.extend_from_slice(input.rest());
    } else {
        let newest = u64::from(input.u16()) << 8;
        file = match kind % 4 {
            1 => input.rest().to_vec(),
            _ => lz4_flex::block::compress_prepend_size(input.rest()),
        };
        index = index_of(&file, (0, newest));
    }
    page_of(file, &index).is_some_and(|page| !page.is_zeroed())
}

/// Any LZ4 sequences give the same page as `lz4_flex` decodes from them, or none with either. Returns whether they gave one.
pub(crate) fn lz4_gives_page(sequences: &[u8]) -> bool {
    let page_in = |block: Vec<u8>| {
        let index = index_of(&block, (100, 100));
        page_of(block, &index)
    };
    // The store refuses a length that so few bytes cannot have.
    let length = (2 * IMAGE.len()).min(255 * sequences.len());
    let page = page_in([&(length as u32).to_le_bytes(), sequences].concat());
    let expected = lz4_flex::block::decompress(sequences, length).ok();
    assert_eq!(page, expected.and_then(|versions| page_in(as_literals(&versions))));
    page.is_some()
}

/// A block without any match, so that decoding it is a plain copy.
fn as_literals(bytes: &[u8]) -> Vec<u8> {
    let mut block = (bytes.len() as u32).to_le_bytes().to_vec();
    block.push((bytes.len().min(15) as u8) << 4);
    if let Some(more) = bytes.len().checked_sub(15) {
        block.extend(std::iter::repeat_n(255, more / 255).chain([(more % 255) as u8]));
    }
    [&block, bytes].concat()
}

/// What [`lz4_gives_page`] is fed: images with rows of several widths, for matches of many lengths and distances.
pub(crate) fn lz4_seeds() -> Vec<Vec<u8>> {
    let with_rows_of = |row_bytes: usize| {
        let mut version = image_version();
        for (at, byte) in version.iter_mut().rev().take(IMAGE.len()).enumerate() {
            let (row, column) = (at / row_bytes, at % row_bytes);
            *byte = if column.is_power_of_two() && 8 <= column {
                row * (column + 1)
            } else {
                column % 5 * (1 + column / 20)
            } as u8;
        }
        lz4_flex::block::compress(&version)
    };
    [12, 40, 150, 600].map(with_rows_of).into()
}

/// The page in a layer of these blocks and this index.
fn page_of(mut file: Vec<u8>, index: &[u8]) -> Option<SentPage> {
    append_section(&mut file, index, b"BORLAYR2");
    let disk = disk_with(&manifest_bytes(true));
    put(&disk, LAYER, &file);
    open(&disk)?
        .store
        .read_pages(SEGMENT, &path(), Lsn::MAX, KEY, 1)
        .ok()?
        .pop()
}

/// The index of a layer with one block, whose versions lie between these LSNs of the one reign.
fn index_of(block: &[u8], (oldest, newest): (u64, u64)) -> Vec<u8> {
    let mut index = Vec::new();
    varint(&mut index, LAYER_NUMBER);
    varint(&mut index, 1);
    page_key(&mut index);
    varint(&mut index, 0);
    varint(&mut index, block.len() as u64);
    varint(&mut index, u64::from(crc32c::crc32c(block)));
    page_key(&mut index);
    for number in [1, oldest, 1, 1, newest] {
        varint(&mut index, number);
    }
    index
}

/// An index or a list of pieces, with its footer.
fn append_section(file: &mut Vec<u8>, content: &[u8], magic: &[u8; 8]) {
    let at = file.len() as u64;
    file.extend_from_slice(content);
    file.extend_from_slice(&at.to_le_bytes());
    file.extend_from_slice(&(content.len() as u64).to_le_bytes());
    file.extend_from_slice(&crc32c::crc32c(content).to_le_bytes());
    file.extend_from_slice(magic);
}

/// A sparse layer with any bytes for its list of pieces. What that names is fetched from an object that has the layer's one block.
pub(crate) fn pieces(data: &[u8]) {
    pieces_give_page(data);
}

/// Whether the page could be made then. It is never another page.
pub(crate) fn pieces_give_page(data: &[u8]) -> bool {
    let block = image_block();
    let mut file = vec![0; block.len()];
    append_section(&mut file, &index_of(&block, (100, 100)), b"BORLAYR2");
    append_section(&mut file, data, b"BORSPAR1");
    let disk = disk_with(&manifest_bytes(true));
    put(&disk, LAYER, &file);
    let Some(Opened { store, .. }) = open(&disk) else {
        return false;
    };
    let fetches = std::iter::from_fn(|| store.awaited_fetch().or_else(|| store.next_fetch()));
    for mut fetch in fetches.take(FETCHES_MAX) {
        let rest = block.get(fetch.origin().offset as usize..).unwrap_or_default();
        let given = rest.get(..fetch.bytes() as usize).unwrap_or(rest);
        if store.find_fetched(&mut fetch) == Ok(false) {
            let _ = store.take_fetched(&mut fetch, given);
        }
    }
    let pages = store.read_pages(SEGMENT, &path(), Lsn::MAX, KEY, 1).ok();
    let Some(pages) = pages.filter(|_| !store.is_damaged(SEGMENT)) else {
        return false;
    };
    assert!(pages[0].bytes()[..] == IMAGE[..], "a sparse layer gives a wrong page");
    true
}

/// What [`pieces`] is fed: one piece in the place of the block, which says that it has so many.
pub(crate) fn piece_list(blocks_count: u32) -> Vec<u8> {
    let mut list = Vec::new();
    for number in [1, 0, image_block().len() as u64, 0, blocks_count.into(), 9, 1, 2, 0] {
        varint(&mut list, number);
    }
    list
}

/// A manifest of any bytes, as it is and sealed.
pub(crate) fn manifest(data: &[u8]) {
    for bytes in [data.to_vec(), sealed(data), sealed(&[b"BORMANI1", data].concat())] {
        open(&disk_with(&bytes));
    }
}

/// A version of the page: its image.
fn image_version() -> Vec<u8> {
    const IMAGE_KIND: u8 = 3;
    let mut version = Vec::new();
    page_key(&mut version);
    varint(&mut version, 1);
    varint(&mut version, 100);
    version.push(IMAGE_KIND);
    varint(&mut version, 8192);
    version.extend_from_slice(&IMAGE);
    version
}

fn image_block() -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(&image_version())
}

/// What [`layer`] is fed to reach the page by way of a block.
pub(crate) fn layer_with_image() -> Vec<u8> {
    [&[2, 1, 0], &image_version()[..]].concat()
}

/// The same with the index in the input.
pub(crate) fn layer_with_index() -> Vec<u8> {
    let block = image_block();
    [
        &[0],
        &(block.len() as u16).to_le_bytes()[..],
        &block,
        &index_of(&block, (100, 100)),
    ]
    .concat()
}

/// What [`manifest`] is fed: sealed by us, by the target, and without what the target puts before it.
pub(crate) fn manifest_seeds() -> Vec<Vec<u8>> {
    let whole = manifest_bytes(true);
    let body = whole[..whole.len() - 4].to_vec();
    vec![body[8..].to_vec(), body, whole]
}
