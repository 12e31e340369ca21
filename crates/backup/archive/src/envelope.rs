//! What every object begins and ends with.

use bytes::Bytes;
use encryption::KeyId;
use wire_format::codec::{Reader, Writer};
use wire_format::{CodecError, Element};

use crate::keys;

/// Version of everything in an unencrypted archive.
pub const FORMAT_VERSION: u8 = 1;
/// Version of the objects that are encrypted or name a key. Earlier builds refuse it, instead of taking it for damage.
pub const ENCRYPTED_FORMAT_VERSION: u8 = 2;
pub(crate) const CHECKSUM_BYTES: usize = 4;
const MAGIC: [u8; 7] = *b"BORARCH";

/// A value that is an object of its own.
pub trait Object: Element {
    /// Tells it from the other kinds.
    const KIND: u8;

    /// Whether it needs [`ENCRYPTED_FORMAT_VERSION`].
    fn names_keys(&self) -> bool {
        false
    }

    /// Its bytes.
    fn encode(&self) -> Bytes {
        let version = if self.names_keys() {
            ENCRYPTED_FORMAT_VERSION
        } else {
            FORMAT_VERSION
        };
        let mut out = begin(version, Self::KIND, None);
        self.write(&mut out);
        finish(out)
    }

    /// The inverse.
    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let (version, mut input) = body(checked(&bytes)?, Self::KIND, None)?;
        let value = Self::read(&mut input, "object")?;
        input.finish()?;
        match value.names_keys() == (version == ENCRYPTED_FORMAT_VERSION) {
            true => Ok(value),
            false => Err(CodecError::Malformed("version")),
        }
    }
}

/// Writes what every object begins with. The body is to be encrypted with `key`.
pub(crate) fn begin(version: u8, kind: u8, key: Option<KeyId>) -> Writer {
    let mut out = Writer::default();
    out.raw(&MAGIC);
    out.u8(version);
    out.u8(kind);
    keys::write_name(&key, &mut out);
    out
}

/// Appends the checksum.
pub(crate) fn finish(mut out: Writer) -> Bytes {
    let checksum = crc32c::crc32c(out.written());
    out.raw(&checksum.to_le_bytes());
    out.finish()
}

/// The object without its checksum, if that matches.
pub(crate) fn checked(bytes: &Bytes) -> Result<Bytes, CodecError> {
    let (checked, found) = bytes
        .split_last_chunk::<CHECKSUM_BYTES>()
        .ok_or(CodecError::Short("checksum"))?;
    let (found, computed) = (u32::from_le_bytes(*found), crc32c::crc32c(checked));
    match found == computed {
        true => Ok(bytes.slice(..checked.len())),
        false => Err(CodecError::Checksum { found, computed }),
    }
}

/// Reads what every object begins with, and returns the version and the rest.
pub(crate) fn body(bytes: Bytes, kind: u8, key: Option<KeyId>) -> Result<(u8, Reader), CodecError> {
    let mut input = Reader::new(bytes);
    if input.array("magic")? != MAGIC {
        return Err(CodecError::Malformed("magic"));
    }
    let (found, spoken) = (input.u8("version")?, ENCRYPTED_FORMAT_VERSION);
    if !(FORMAT_VERSION..=spoken).contains(&found) {
        return Err(CodecError::Version { found, spoken });
    }
    if input.u8("kind")? != kind {
        return Err(CodecError::Malformed("kind"));
    }
    if keys::read_name(&mut input)? != key {
        return Err(CodecError::Malformed("name of the key"));
    }
    Ok((found, input))
}
