//! Batches as bytes: encoded once by the writer, then only passed on: to six segments, to their journals, to peers.
//!
//! The layout is in `docs/internals/formats/wire.md`. Positions of records are written as distances, so that a record costs three to
//! five bytes of framing.

use bytes::Bytes;
use units::{GroupId, Lsn, VolumeId};

use crate::batch_compression::decompress;
use crate::codec::{CodecError, Reader, Writer};
use crate::sent_page::SentPage;
use crate::{Batch, CatalogEntry, CatalogKey, Element, Elsewhere, FlushHeader, Item};

/// Version of the batch format, in flight and in journals.
pub const BATCH_VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;
const RECORD: u64 = 0;
const FRAGMENT: u64 = 1;
const IMAGE: u64 = 2;
const KIND_BITS: u32 = 2;
/// What a batch has beside its items.
const HAS_HEADER: u8 = 1;
const HAS_ELSEWHERE: u8 = 2;

impl Batch {
    /// Its bytes, checksum included.
    pub fn encode(&self) -> Bytes {
        let size: usize = self.items.iter().map(item_bytes).sum();
        let mut out = Writer::with_capacity(size + 256);
        out.u8(BATCH_VERSION);
        out.raw(&self.volume.bytes());
        out.varint(u64::from(self.group.raw()));
        out.epoch(self.epoch);
        out.lsn(self.end);
        out.epoch(self.previous.epoch);
        out.lsn_near(self.previous.lsn, self.end);
        let header = if self.header.is_some() { HAS_HEADER } else { 0 };
        let elsewhere = if self.elsewhere.is_empty() { 0 } else { HAS_ELSEWHERE };
        out.u8(header | elsewhere);
        if let Some(header) = &self.header {
            encode_header(&mut out, header, self.end);
        }
        if !self.elsewhere.is_empty() {
            encode_elsewhere(&mut out, &self.elsewhere, self.end);
        }
        encode_items(&mut out, &self.items, self.end);
        let checksum = crc32c::crc32c(out.written());
        out.raw(&checksum.to_le_bytes());
        out.finish_to_keep()
    }

    /// The batch in `bytes`. Unless they are compressed, its records are slices of them.
    pub fn decode(bytes: Bytes) -> Result<Batch, CodecError> {
        Batch::decode_uncompressed(decompress(bytes)?)
    }

    pub(crate) fn decode_uncompressed(mut body: Bytes) -> Result<Batch, CodecError> {
        let at = body
            .len()
            .checked_sub(CHECKSUM_BYTES)
            .ok_or(CodecError::Short("batch"))?;
        let checksum = body.split_off(at);
        let found = u32::from_le_bytes([checksum[0], checksum[1], checksum[2], checksum[3]]);
        let computed = crc32c::crc32c(&body);
        if found != computed {
            return Err(CodecError::Checksum { found, computed });
        }
        let mut input = Reader::new(body);
        let version = input.u8("batch version")?;
        if version != BATCH_VERSION {
            return Err(CodecError::Version {
                found: version,
                spoken: BATCH_VERSION,
            });
        }
        let volume = VolumeId::from_bytes(input.array("volume")?);
        let group = GroupId::from_raw(input.u32("group")?);
        let epoch = input.epoch("batch epoch")?;
        let end = input.lsn("batch end")?;
        let previous_epoch = input.epoch("previous batch")?;
        let previous = units::Position::new(previous_epoch, input.lsn_near(end, "previous batch")?);
        let has = input.u8("batch flags")?;
        if has & !(HAS_HEADER | HAS_ELSEWHERE) != 0 {
            return Err(CodecError::Malformed("batch flags"));
        }
        let header = if has & HAS_HEADER != 0 {
            Some(decode_header(&mut input, end)?)
        } else {
            None
        };
        let elsewhere = if has & HAS_ELSEWHERE != 0 {
            decode_elsewhere(&mut input, end)?
        } else {
            Vec::new()
        };
        let items = decode_items(&mut input, end)?;
        input.finish()?;
        Ok(Batch {
            volume,
            group,
            epoch,
            end,
            previous,
            header,
            items,
            elsewhere,
        })
    }
}

/// About what an item takes, and rather more.
fn item_bytes(item: &Item) -> usize {
    match item {
        Item::Record { bytes, .. } => bytes.len() + 8,
        Item::Fragment { bytes, .. } => bytes.len() + 24,
        Item::Image { page, .. } => page.len() + 32,
    }
}

fn encode_header(out: &mut Writer, header: &FlushHeader, end: Lsn) {
    header.groups.write(out);
    out.lsn_near(header.boundary, end);
    out.varint(header.written_at_us);
    out.bytes(&header.marks);
    out.list(&header.catalog, |entry, out| encode_entry(out, entry, end));
    encode_page_flags(out, &header.page_flags, end);
}

fn decode_header(input: &mut Reader, end: Lsn) -> Result<FlushHeader, CodecError> {
    Ok(FlushHeader {
        groups: Vec::read(input, "groups")?,
        boundary: input.lsn_near(end, "boundary")?,
        written_at_us: input.varint("time")?,
        marks: input.bytes("marks")?,
        catalog: input.list("catalog entries", |input| decode_entry(input, end))?,
        page_flags: decode_page_flags(input, end)?,
    })
}

pub(crate) fn encode_page_flags(out: &mut Writer, page_flags: &[(Lsn, u16)], end: Lsn) {
    out.list(page_flags, |(page, flags), out| {
        out.lsn_near(*page, end);
        out.varint(u64::from(*flags));
    });
}

pub(crate) fn decode_page_flags(input: &mut Reader, end: Lsn) -> Result<Vec<(Lsn, u16)>, CodecError> {
    let of = "page flags";
    input.list(of, |input| Ok((input.lsn_near(end, of)?, input.u16(of)?)))
}

fn encode_elsewhere(out: &mut Writer, elsewhere: &[Elsewhere], end: Lsn) {
    out.list(elsewhere, |record, out| {
        out.lsn_near(record.end, end);
        record.touches.write(out);
    });
}

/// The writer sends no empty list, neither of records nor of a record's pages.
fn decode_elsewhere(input: &mut Reader, end: Lsn) -> Result<Vec<Elsewhere>, CodecError> {
    let of = "pages of other groups";
    let elsewhere = input.list(of, |input| {
        let (end, touches) = (input.lsn_near(end, of)?, Vec::read(input, of)?);
        Ok(Elsewhere { end, touches })
    })?;
    let rises = |record: &Elsewhere| !record.touches.is_empty() && record.touches.is_sorted_by(|one, next| one < next);
    let is_sound = !elsewhere.is_empty() && elsewhere.iter().all(rises);
    is_sound.then_some(elsewhere).ok_or(CodecError::Malformed(of))
}

/// A catalog entry, its LSN as the distance from `base`.
pub(crate) fn encode_entry(out: &mut Writer, entry: &CatalogEntry, base: Lsn) {
    out.bytes(&entry.key.encode());
    out.lsn_near(entry.lsn, base);
    entry.value.write(out);
}

pub(crate) fn decode_entry(input: &mut Reader, base: Lsn) -> Result<CatalogEntry, CodecError> {
    let key = CatalogKey::decode(&input.bytes("catalog key")?)?;
    let lsn = input.lsn_near(base, "catalog entry")?;
    let value = Option::read(input, "catalog value")?;
    Ok(CatalogEntry { key, lsn, value })
}

/// The end of each item is its distance from the one before, that of the first from `base`.
pub(crate) fn encode_items(out: &mut Writer, items: &[Item], mut base: Lsn) {
    out.list(items, |item, out| base = encode_item(out, item, base));
}

pub(crate) fn decode_items(input: &mut Reader, mut base: Lsn) -> Result<Vec<Item>, CodecError> {
    let count = input.count(2, "items")?;
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        let (item, end) = decode_item(input, base)?;
        items.push(item);
        base = end;
    }
    Ok(items)
}

fn encode_item(out: &mut Writer, item: &Item, base: Lsn) -> Lsn {
    match item {
        Item::Record { end, bytes } => {
            out.varint((bytes.len() as u64) << KIND_BITS | RECORD);
            out.lsn_near(*end, base);
            out.raw(bytes);
            *end
        }
        Item::Fragment {
            end,
            record_bytes,
            offset,
            bytes,
        } => {
            out.varint((bytes.len() as u64) << KIND_BITS | FRAGMENT);
            out.lsn_near(*end, base);
            out.varint(u64::from(*record_bytes));
            out.varint(u64::from(*offset));
            out.raw(bytes);
            *end
        }
        Item::Image { end, key, page } => {
            out.varint((page.len() as u64) << KIND_BITS | IMAGE);
            out.lsn_near(*end, base);
            out.page_key(*key);
            out.raw(page.bytes());
            *end
        }
    }
}

fn decode_item(input: &mut Reader, base: Lsn) -> Result<(Item, Lsn), CodecError> {
    let head = input.varint("item")?;
    let length = usize::try_from(head >> KIND_BITS).map_err(|_| CodecError::Malformed("item"))?;
    let end = input.lsn_near(base, "item")?;
    let item = match head & ((1 << KIND_BITS) - 1) {
        RECORD => Item::Record {
            end,
            bytes: input.take(length, "record")?,
        },
        FRAGMENT => {
            let (record_bytes, offset) = (input.u32("fragment")?, input.u32("fragment")?);
            let fits = u64::from(offset) + length as u64 <= u64::from(record_bytes);
            let bytes = input.take(length, "fragment")?;
            fits.then_some(Item::Fragment {
                end,
                record_bytes,
                offset,
                bytes,
            })
            .ok_or(CodecError::Malformed("fragment"))?
        }
        IMAGE => Item::Image {
            end,
            key: input.page_key("image")?,
            page: SentPage::new(input.take(length, "image")?).ok_or(CodecError::Malformed("item"))?,
        },
        _ => return Err(CodecError::Malformed("item")),
    };
    Ok((item, end))
}
