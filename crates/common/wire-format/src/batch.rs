//! The log in flight: one flush's part for one group.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use units::{Epoch, GroupId, Lsn, PageKey, Position, VolumeId};

use crate::batch_compression::{compress, decompress};
use crate::sent_page::SentPage;
use crate::{CatalogKey, CodecError};

/// The part of one flush that goes to one group. Once sent, a flush is never cut differently. It is named by the position of
/// its end; the group's previous batch links the chain.
#[derive(Clone, PartialEq, Debug)]
pub struct Batch {
    /// The volume that the log belongs to.
    pub volume: VolumeId,
    /// The group.
    pub group: GroupId,
    /// The reign it was written in; stays the same however often the batch is copied.
    pub epoch: Epoch,
    /// End of the flush.
    pub end: Lsn,
    /// End of the group's previous batch. For the first batch of a timeline: the group's last batch that the timeline
    /// sees on its parent.
    pub previous: Position,
    /// Present in group 0's batches, and only there.
    pub header: Option<FlushHeader>,
    /// The log itself, in LSN order.
    pub items: Vec<Item>,
    /// Records of this batch that change pages of other groups, too, in LSN order.
    pub elsewhere: Vec<Elsewhere>,
}

/// A record that goes whole to several groups: what of it is not for the group whose batch says so. Truncations and dropped
/// databases are for every group that the record goes to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Elsewhere {
    /// The record's LSN.
    pub end: Lsn,
    /// Which of the things that the engine says the record touches are pages of other groups: their places in its list,
    /// rising.
    pub touches: Vec<u32>,
}

impl Batch {
    /// Where the batch ends.
    pub fn position(&self) -> Position {
        Position::new(self.epoch, self.end)
    }
}

/// A batch as bytes: encoded once by the writer, then shared by six sends, journals and peers. Who only passes it on, as the
/// writer does, holds nothing but the bytes; the batch in them is made when it is first asked for.
#[derive(Clone, Debug)]
pub struct EncodedBatch {
    position: Position,
    bytes: Bytes,
    size: usize,
    batch: Arc<OnceLock<Arc<Batch>>>,
}

impl EncodedBatch {
    /// Encodes the batch and drops it.
    pub fn new(batch: Batch) -> EncodedBatch {
        EncodedBatch::of(&batch)
    }

    fn of(batch: &Batch) -> EncodedBatch {
        let bytes = batch.encode();
        EncodedBatch {
            position: batch.position(),
            size: bytes.len(),
            bytes,
            batch: Arc::default(),
        }
    }

    /// The same, and compresses a long batch. It then stays compressed on the network and in all journals.
    pub fn compressed(batch: Batch) -> EncodedBatch {
        let encoded = EncodedBatch::new(batch);
        EncodedBatch {
            bytes: compress(&encoded.bytes).unwrap_or(encoded.bytes),
            ..encoded
        }
    }

    /// The same batch without compression.
    #[must_use]
    pub fn decompressed(self) -> EncodedBatch {
        match self.size == self.bytes.len() {
            true => self,
            false => EncodedBatch::of(self.batch()),
        }
    }

    /// Decodes and checks the bytes of a batch, and keeps them.
    pub fn decode(bytes: Bytes) -> Result<EncodedBatch, CodecError> {
        let encoded = decompress(bytes.clone())?;
        let (size, batch) = (encoded.len(), Arc::new(Batch::decode_uncompressed(encoded)?));
        Ok(EncodedBatch {
            position: batch.position(),
            bytes,
            size,
            batch: Arc::new(OnceLock::from(batch)),
        })
    }

    /// Its bytes before compression. Limits count these, because a storage node holds the decoded batch.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Where the batch ends.
    pub fn position(&self) -> Position {
        self.position
    }

    /// The decoded batch.
    ///
    /// # Panics
    /// Never: the bytes were decoded before, or encoded here.
    pub fn batch(&self) -> &Arc<Batch> {
        let decode = || Batch::decode(self.bytes.clone()).expect("a batch that was encoded can be decoded");
        self.batch.get_or_init(|| Arc::new(decode()))
    }

    /// Its bytes as they are sent and stored.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl PartialEq for EncodedBatch {
    fn eq(&self, other: &EncodedBatch) -> bool {
        self.bytes == other.bytes
    }
}

/// What group 0's batch says about the whole flush.
#[derive(Clone, PartialEq, Debug)]
pub struct FlushHeader {
    /// Every group that has a part in the flush, group 0 first.
    pub groups: Vec<GroupId>,
    /// The last record end at or below the flush's end: how far the durable LSN may go once the flush is complete. Lower
    /// than the end while the flush ends inside a long record.
    pub boundary: Lsn,
    /// Wall clock of the writer, in microseconds since 1970. For reports and restore by time, never for decisions.
    pub written_at_us: u64,
    /// The engine's marks as of `boundary` (next transaction id, start of the last record …), opaque here.
    pub marks: Bytes,
    /// What the flush's records did to the catalog, each with the LSN of its record.
    pub catalog: Vec<CatalogEntry>,
    /// Flags of WAL page headers in the flush that cannot be derived from the records: (page address, flags).
    pub page_flags: Vec<(Lsn, u16)>,
}

/// A change of one catalog value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogEntry {
    /// What is named.
    pub key: CatalogKey,
    /// LSN of the record that changed it.
    pub lsn: Lsn,
    /// Its value from there on; `None`: gone.
    pub value: Option<Bytes>,
}

/// One piece of the log.
#[derive(Clone, PartialEq, Debug)]
pub enum Item {
    /// One whole engine record.
    Record {
        /// The record's LSN.
        end: Lsn,
        /// The record as the engine wrote it, without page headers.
        bytes: Bytes,
    },
    /// A piece of a record too large for one flush. The record is whole once all its fragments are there.
    Fragment {
        /// The record's LSN: its end, far above this flush's.
        end: Lsn,
        /// Length of the whole record.
        record_bytes: u32,
        /// Where in the record this piece stands.
        offset: u32,
        /// The piece.
        bytes: Bytes,
    },
    /// A page as such, not from any record: how a volume is imported.
    Image {
        /// The version's LSN.
        end: Lsn,
        /// Which page.
        key: PageKey,
        /// Its content.
        page: SentPage,
    },
}
