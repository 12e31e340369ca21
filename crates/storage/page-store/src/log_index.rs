//! Where the records of the log are among the versions, by ranges of LSNs.

use bytes::Bytes;
use units::{Lsn, PageKey};
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element, layout};

/// Log under one key, in bytes, as a power of two.
pub(crate) const RANGE_BITS: u32 = 22;

/// Parts below the materialization point that keep their last flush header. There are flushes in every part, but where PostgreSQL went on to
/// another WAL file, which may have a gigabyte.
pub(crate) const RANGES_WITH_A_HEADER: u64 = 512;

/// The name that an error gives for a damaged value.
pub(crate) const VALUE: &str = "a value of the log";

/// A part of the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Range(pub(crate) u64);

impl Range {
    /// The part in which `lsn` is.
    pub(crate) fn of(lsn: Lsn) -> Range {
        Range(lsn.raw() >> RANGE_BITS)
    }
}

/// Where a record is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// Among the versions of this page.
    Page(PageKey),
    /// Nowhere else.
    Here(Bytes),
    /// Divided among several pages, which have excerpts of it. The given bytes follow the last part.
    Divided(Vec<Part>, Bytes),
}

/// Consecutive bytes of a divided record: some that no page has, and then the end of one page's excerpt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Part {
    pub(crate) before: Bytes,
    pub(crate) page: PageKey,
    pub(crate) shared_bytes: u32,
}

layout! { struct Part { before, page, shared_bytes } }

impl Place {
    /// The pages whose versions make up the record.
    pub(crate) fn pages(&self) -> impl Iterator<Item = PageKey> {
        let (page, parts) = match self {
            Place::Page(page) => (Some(*page), &[][..]),
            Place::Here(_) => (None, &[][..]),
            Place::Divided(parts, _) => (None, &parts[..]),
        };
        page.into_iter().chain(parts.iter().map(|part| part.page))
    }

    /// The whole record, from what those pages have of it.
    pub(crate) fn record(&self, mut of_page: impl FnMut(PageKey) -> Option<Bytes>) -> Option<Bytes> {
        match self {
            Place::Page(page) => of_page(*page),
            Place::Here(record) => Some(record.clone()),
            Place::Divided(parts, rest) => {
                let mut pieces = Vec::with_capacity(2 * parts.len() + 1);
                for part in parts {
                    let excerpt = of_page(part.page)?;
                    let start = excerpt.len().checked_sub(part.shared_bytes as usize)?;
                    pieces.extend([part.before.clone(), excerpt.slice(start..)]);
                }
                pieces.push(rest.clone());
                Some(pieces.concat().into())
            }
        }
    }
}

const PAGE: u8 = 0;

const HERE: u8 = 1;

const DIVIDED: u8 = 2;

/// Where the records of a batch are, for each part of the log that one of them ends in, by the last one's end. Older files may have
/// all of them in the part of the batch's last record. Nobody has checked that the records are in order.
pub(crate) fn encode_all(places: &[(Lsn, Place)]) -> impl Iterator<Item = (Lsn, Bytes)> {
    let parts = places.chunk_by(|(one, _), (next, _)| Range::of(*one) == Range::of(*next));
    parts.filter_map(|part| {
        let last = part.iter().map(|(end, _)| *end).max()?;
        Some((last, encode(last, part)))
    })
}

fn encode(last: Lsn, places: &[(Lsn, Place)]) -> Bytes {
    let mut out = Writer::with_capacity(16 * places.len());
    for (end, place) in places {
        out.varint(last.raw() - end.raw());
        match place {
            Place::Page(key) => {
                out.u8(PAGE);
                out.page_key(*key);
            }
            Place::Here(record) => {
                out.u8(HERE);
                out.bytes(record);
            }
            Place::Divided(parts, rest) => {
                out.u8(DIVIDED);
                parts.write(&mut out);
                out.bytes(rest);
            }
        }
    }
    out.finish()
}

pub(crate) fn decode(last: Lsn, bytes: Bytes) -> Result<Vec<(Lsn, Place)>, CodecError> {
    let mut input = Reader::new(bytes);
    let mut places = Vec::new();
    while input.remaining() != 0 {
        let before = input.varint("record")?;
        let end = last.raw().checked_sub(before).ok_or(CodecError::Malformed("record"))?;
        let place = match input.u8("place of a record")? {
            PAGE => Place::Page(input.page_key("page of a record")?),
            HERE => Place::Here(input.bytes("record")?),
            DIVIDED => Place::Divided(Vec::read(&mut input, "parts of a record")?, input.bytes("record")?),
            _ => return Err(CodecError::Malformed("place of a record")),
        };
        places.push((Lsn::from_raw(end), place));
    }
    Ok(places)
}
