//! Greetings, requests and answers as bytes. `docs/internals/formats/wire.md` says the same in tables.

use units::{Lsn, Position};

use crate::batch_codec::{decode_entry, encode_entry};
use crate::codec::{CodecError, Reader, Writer};
use crate::element::Element;
use crate::message::{
    HeldFlush, Hello, HelloAnswer, HelloProof, Member, NodeStatus, Promised, Refusal, Request, Response, ScrubStatus,
    SegmentStatus, Standing,
};
use crate::{CatalogEntry, CatalogKey, EncodedBatch, SentPage, layout};

layout! { struct Hello { version, nonce, name } }
layout! { enum HelloAnswer { 0 => Refused { reason }, 1 => Welcome, 2 => Proof { nonce, name, proof } } }
layout! { struct HelloProof { proof } }

layout! {
    enum Request {
        1 => CreateSegment { segment, volume, engine, group, kind, epoch, path, members, copy_from },
        2 => Promise { segment, epoch, path, above },
        3 => Install { segment, epoch, path, members },
        4 => Append { segment, epoch, durable, batch with attached_batch },
        5 => Announce { segment, epoch, durable, floor, all_complete, on_every_full },
        6 => FetchBatches { segment, path, after, through, bytes_max },
        7 => ReadPages { segment, epoch, read_point, needed, first, count },
        8 => ScanCatalog { segment, epoch, read_point, needed, after with key_or_empty, entries_max },
        9 => ReadFlushHeader { segment, epoch, at },
        10 => Status,
        11 => RemoveSegment { segment, epoch },
        12 => FetchVersions { segment, path, after, from, until, bytes_max },
        13 => TellStanding { segment },
        14 => ReadLog { segment, asked },
        16 => Scrub,
        17 => TellReach { segment, path, cut },
        18 => ShareLayers { segment, heir, path, needed },
        19 => BeginSegment { segment, epoch, members, floor },
        20 => VolumeStatus { volume },
        21 => RenewLease { segment, epoch, volume_time_us },
        22 => LeaseStatus { volume },
        23 => ReleaseLease { volume, epoch },
        24 => ListMembers { segment },
        25 => OpenStream { volume },
        26 => ScanPages { segment, epoch, read_point, needed, first, count, context },
        27 => MeasureUsage { asked },
        28 => ReadPageList { segment, epoch, read_point, needed, pages },
        40 => FetchHistory { segment, after, through, from, bytes_max },
        41 => ReadFlushes { segment, after, through },
        42 => FillSegment { segment, from, versions },
        43 => OutlineSegment { segment, outline },
        44 => ExportHistory { segment, after, through, from, bytes_max, label },
    }
}

layout! {
    enum Response {
        1 => SegmentCreated,
        2 => Promised(promised),
        3 => Installed { segment, complete, vouches },
        4 => Appended { segment, epoch, complete },
        5 => Announced { segment, complete, vouches },
        6 => Batches(batches),
        7 => Pages(pages with attached_pages),
        8 => Catalog(entries),
        9 => FlushHeader { end, previous, boundary, written_at_us, marks },
        10 => Status(status),
        11 => Refused(refusal),
        12 => SegmentRemoved,
        13 => Versions(versions),
        14 => Standing(standing),
        15 => Log(part),
        16 => Reach { complete, last },
        17 => LayersShared { floor },
        18 => LeaseGranted(grant),
        19 => LeaseStatus(segments),
        20 => Members(members),
        21 => StreamOpened,
        22 => Scanned { count, answer },
        23 => Usage(usage),
        40 => Flushes(flushes),
        41 => SegmentFilled,
    }
}

layout! {
    enum Refusal {
        1 => StaleEpoch { asked, promised },
        2 => UnknownSegment { segment },
        3 => UnknownTimeline { epoch },
        4 => NotComplete { complete, needed },
        5 => BelowFloor { read_point, floor },
        6 => LogCollected { oldest },
        7 => Damaged { what },
        8 => Stopped { what },
        9 => Redo { what },
        10 => Malformed { what },
        11 => LogOnly,
        12 => NotFetched { what },
        13 => ScanBusy,
        14 => ContextForgotten,
        15 => ScanUnsupported { what },
    }
}

layout! { struct Member { segment, node, address, zone, kind } }
layout! { struct Promised { segment, epoch, vouches, path, complete, durable, held } }
layout! { struct Standing { segment, path, complete, durable, floor, all_complete, on_every_full } }
layout! { struct NodeStatus { segments, journal_bytes, memory_table_bytes, pages_read, stopped, scrub, fetch_error } }
layout! { struct ScrubStatus { asked, ended, ended_at, is_under_way, bytes, bytes_expected, damaged, mended, failed } }
layout! {
    struct SegmentStatus {
        segment, volume, group, kind, promised, complete, durable, floor, layer_bytes, vouches, stranded, copying,
        copied_through, copied_bytes, copied_bytes_expected, mending, unfetched_bytes,
    }
}

impl Element for HeldFlush {
    fn write(&self, out: &mut Writer) {
        out.position(self.end);
        out.epoch(self.previous.epoch);
        out.lsn_near(self.previous.lsn, self.end.lsn);
        out.lsn_near(self.boundary, self.end.lsn);
        self.groups.write(out);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        let end = input.position(of)?;
        Ok(HeldFlush {
            end,
            previous: Position::new(input.epoch(of)?, input.lsn_near(end.lsn, of)?),
            boundary: input.lsn_near(end.lsn, of)?,
            groups: Vec::read(input, "groups")?,
        })
    }
}

impl Element for CatalogEntry {
    fn write(&self, out: &mut Writer) {
        encode_entry(out, self, Lsn::ZERO);
    }

    fn read(input: &mut Reader, _: &'static str) -> Result<Self, CodecError> {
        decode_entry(input, Lsn::ZERO)
    }
}

impl Element for EncodedBatch {
    fn write(&self, out: &mut Writer) {
        out.bytes(self.bytes());
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        EncodedBatch::decode(input.bytes(of)?)
    }
}

/// The batch is the frame's attachment, and has its own checksum.
mod attached_batch {
    use super::{CodecError, EncodedBatch, Reader, Writer};

    pub(super) fn write(batch: &EncodedBatch, out: &mut Writer) {
        out.attach(batch.bytes().clone());
    }

    pub(super) fn read(input: &mut Reader, _: &'static str) -> Result<EncodedBatch, CodecError> {
        EncodedBatch::decode(input.take_attachment())
    }
}

/// The pages are the frame's attachment. The head has their number and their checksum.
mod attached_pages {
    use super::{CodecError, Reader, SentPage, Writer};

    pub(super) fn write(pages: &[SentPage], out: &mut Writer) {
        let joined = SentPage::join(pages);
        out.count(pages.len());
        out.raw(&crc32c::crc32c(&joined).to_le_bytes());
        out.attach(joined);
    }

    pub(super) fn read(input: &mut Reader, of: &'static str) -> Result<Vec<SentPage>, CodecError> {
        let (count, found) = (input.u32(of)?, u32::from_le_bytes(input.array(of)?));
        let joined = input.take_attachment();
        match crc32c::crc32c(&joined) {
            computed if computed == found => SentPage::split(joined, count as usize),
            computed => Err(CodecError::Checksum { found, computed }),
        }
    }
}

/// No key has an empty encoding, so that stands for none.
mod key_or_empty {
    use super::{CatalogKey, CodecError, Reader, Writer};

    pub(super) fn write(key: &Option<CatalogKey>, out: &mut Writer) {
        out.bytes(&key.as_ref().map(CatalogKey::encode).unwrap_or_default());
    }

    pub(super) fn read(input: &mut Reader, of: &'static str) -> Result<Option<CatalogKey>, CodecError> {
        let key = input.bytes(of)?;
        (!key.is_empty()).then(|| CatalogKey::decode(&key)).transpose()
    }
}
