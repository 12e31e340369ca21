//! What every object begins and ends with.

use bytes::Bytes;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element};

/// Version of everything in an archive.
pub const FORMAT_VERSION: u8 = 1;
pub(crate) const CHECKSUM_BYTES: usize = 4;
const MAGIC: [u8; 7] = *b"BORARCH";

/// A value that is an object of its own.
pub trait Object: Element {
    /// Tells it from the other kinds.
    const KIND: u8;

    /// Its bytes.
    fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.raw(&MAGIC);
        out.u8(FORMAT_VERSION);
        out.u8(Self::KIND);
        // The name of the key that the rest is encrypted with: none.
        out.bytes(&[]);
        self.write(&mut out);
        let checksum = crc32c::crc32c(out.written());
        out.raw(&checksum.to_le_bytes());
        out.finish()
    }

    /// The inverse.
    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let (checked, found) = bytes
            .split_last_chunk::<CHECKSUM_BYTES>()
            .ok_or(CodecError::Short("checksum"))?;
        let (found, computed) = (u32::from_le_bytes(*found), crc32c::crc32c(checked));
        if found != computed {
            return Err(CodecError::Checksum { found, computed });
        }
        let mut input = body(bytes.slice(..checked.len()), Self::KIND)?;
        let value = Self::read(&mut input, "object")?;
        input.finish()?;
        Ok(value)
    }
}

/// Reads what every object begins with.
pub(crate) fn body(bytes: Bytes, kind: u8) -> Result<Reader, CodecError> {
    let mut input = Reader::new(bytes);
    if input.array("magic")? != MAGIC {
        return Err(CodecError::Malformed("magic"));
    }
    let (found, spoken) = (input.u8("version")?, FORMAT_VERSION);
    if found != spoken {
        return Err(CodecError::Version { found, spoken });
    }
    if input.u8("kind")? != kind {
        return Err(CodecError::Malformed("kind"));
    }
    if !input.bytes("name of the key")?.is_empty() {
        return Err(CodecError::Malformed("name of the key"));
    }
    Ok(input)
}
