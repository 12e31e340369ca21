//! Small stores and batches for the toy engine.

use std::sync::Arc;

use bytes::Bytes;
use encryption::Keyring;
use engine::Engine;
use io::MemoryDisk;
pub(super) use toy_engine::{FORK, PANICKING, TRUNCATE, Toy, UNREADABLE};
use units::{GroupId, Lsn, Position, SegmentId, VolumeId};
use wire_format::{Batch, CatalogEntry, CatalogKey, EncodedBatch, FlushHeader, Item};

use crate::{EngineChoice, Opened, PageStore, StoreConfig};

pub(super) const SEGMENT: SegmentId = SegmentId::from_bytes([7; 16]);

pub(super) const BLOCKS: u32 = 6;

pub(super) fn config() -> StoreConfig {
    StoreConfig {
        memtable_bytes_max: 9 << 10,
        cache_bytes_max: 64 << 10,
        index_cache_bytes_max: 1 << 10,
        page_cache_bytes_max: 40 << 10,
        journal_file_bytes: 8 << 10,
        journal_retained_bytes_max: 64 << 10,
        chain_deltas_max: 4,
        block_bytes: 1 << 10,
        compaction_layers: 3,
        ..StoreConfig::default()
    }
}

/// A segment belongs to the volume that is named after the first byte of its state.
struct ToyVolumes;

impl EngineChoice for ToyVolumes {
    fn owner_of(&self, state: &Bytes) -> Result<(VolumeId, Arc<dyn Engine>), String> {
        Ok((VolumeId::from_bytes([state[0]; 16]), Arc::new(Toy)))
    }
}

pub(super) fn open(disk: &MemoryDisk) -> Opened {
    open_with(disk, Keyring::default())
}

pub(super) fn open_with(disk: &MemoryDisk, keyring: Keyring) -> Opened {
    open_configured(disk, StoreConfig { keyring, ..config() })
}

pub(super) fn open_configured(disk: &MemoryDisk, config: StoreConfig) -> Opened {
    PageStore::open(Arc::new(disk.clone()), config, ToyVolumes).expect("the store opens")
}

pub(super) fn batch(position: Position, previous: Position, records: &[Vec<u8>], catalog: u8) -> EncodedBatch {
    // Records lie close together below the flush's end.
    let count = records.len() as u64;
    let item = |(at, record): (usize, &Vec<u8>)| Item::Record {
        end: Lsn::from_raw(position.lsn.raw() + 1 + at as u64 - count),
        bytes: Bytes::copy_from_slice(record),
    };
    EncodedBatch::new(Batch {
        volume: VolumeId::from_bytes([1; 16]),
        group: GroupId::LEAD,
        epoch: position.epoch,
        end: position.lsn,
        previous,
        header: Some(FlushHeader {
            groups: vec![GroupId::LEAD],
            boundary: position.lsn,
            written_at_us: 0,
            marks: Bytes::copy_from_slice(&position.lsn.raw().to_le_bytes()),
            catalog: vec![CatalogEntry {
                key: CatalogKey::Blob(format!("key/{}", catalog % 5)),
                lsn: position.lsn,
                value: (!catalog.is_multiple_of(7)).then(|| Bytes::copy_from_slice(&[catalog])),
            }],
            page_flags: Vec::new(),
        }),
        items: records.iter().enumerate().map(item).collect(),
        elsewhere: Vec::new(),
    })
}
