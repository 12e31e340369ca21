//! A storage node's files: the journal that acknowledges, and the layers that pages are made from.
//!
//! Log comes in through [`PageStore::append`] and is durable after [`PageStore::sync`]. From then on every record is a
//! version of the pages it touches, first in a memtable, then in sorted, immutable layer files. A page is made when
//! it is asked for: the newest visible image at or below the read point, and the visible records after it, applied by the
//! [`engine::Engine`].
//!
//! Invariants:
//! - Everything received is kept with its position, whatever its timeline; what is *visible* is decided by the path and the
//!   read point of each read.
//! - Records are materialized into images, and superseded versions dropped, only at or below the announced durable position and
//!   the granted floor.
//! - A journal whose sync failed is closed for ever; nothing is read from a file without its checksum.
//! - The batches and blocks of an encrypted volume are encrypted. A missing key is never corruption, and stops no other volume.
//! - Memory is bounded by [`StoreConfig`]: memtables, cached blocks, and one block per file while layers are compacted.

mod activity;
mod archived;
mod block;
mod cache;
mod catalog;
mod cipher;
mod compaction;
mod compression;
mod config;
mod damage;
mod dead_versions;
mod engines;
mod error;
mod fetching;
mod flushing;
mod header;
mod horizon;
mod incoming;
mod index;
mod journal;
mod journal_batch;
mod journal_entry;
mod journal_files;
mod journal_reads;
mod journal_repair;
mod journal_scan;
mod key;
mod layer;
mod layer_change;
mod lock;
mod log;
mod log_index;
mod loss;
mod manifest;
mod marks;
mod materialize;
mod memtable;
mod open_error;
mod opening;
mod read;
mod recovery;
mod reencryption;
mod relocation;
mod repair;
mod reserve;
mod rest;
mod scrub;
mod search;
mod segment_store;
mod settled;
mod sharing;
mod store;
mod tail;
mod unlocking;
mod upkeep;
mod usage;
mod versions;

pub use activity::Activity;
pub use cache::CacheUse;
pub use config::StoreConfig;
pub use engines::EngineChoice;
pub use error::ReadError;
pub use fetching::Fetch;
pub use horizon::Horizon;
pub use incoming::PassPart;
pub use journal::AppendError;
pub use journal_batch::RecoveredBatch;
pub use journal_entry::JournalEntry;
pub use journal_repair::{JournalRepair, LostBatch};
pub use manifest::STORE_VERSION;
pub use open_error::OpenError;
pub use opening::Opened;
pub use read::PageVisitor;
pub use recovery::RecoveredSegment;
pub use reencryption::{EncryptionProgress, Throttle};
pub use repair::Repair;
pub use scrub::Scrubbed;
pub use store::{FlushedHeader, PageStore, StoreStatus};
pub use upkeep::{Amid, Progress};
pub use versions::{Failure, LiveCut, LiveGroup, LivePage, LivePass, ReadBlocks, image_versions};

#[cfg(test)]
mod tests;
