//! Reads and writes the objects that hold user data, parts and settings, with or without encryption.
//!
//! Invariants:
//! - An object has one key, which its reference names. The blocks stay separate ciphertexts, so a storage node can fetch any range.
//! - A block is encrypted only after its checksum has matched, so corrupt data never becomes authentic.

use bytes::Bytes;
use encryption::{DataKey, KeyId, Purpose};
use object_store::Store;
use units::GroupId;
use wire_format::codec::{Reader, Writer};
use wire_format::versions::{BlockName, Origin, Outline};
use wire_format::{CodecError, Element};

use crate::envelope::{self, ENCRYPTED_FORMAT_VERSION, Object};
use crate::error::ArchiveError;
use crate::format::{Encrypted, ObjectName, Settings};
use crate::keys::{self, Keys};
use crate::objects::{self, changed, damaged, read_range};
use crate::parts::{Part, Parts};

/// The settings that were stored under this name.
pub fn read_settings(store: &dyn Store, name: &ObjectName, keys: &[DataKey]) -> Result<Settings, ArchiveError> {
    decode_settings(name, objects::content(store, name)?, keys)
}

/// The parts that were stored under this name. Their blocks stay encrypted.
pub fn read_parts(store: &dyn Store, name: &ObjectName, keys: &[DataKey]) -> Result<Parts, ArchiveError> {
    decode_parts(name, objects::content(store, name)?, keys)
}

/// What an object of parts has, without its blocks. Storage nodes know its archive by this number.
pub fn read_outlines(
    store: &dyn Store,
    name: &ObjectName,
    archive: u64,
    keys: &[DataKey],
) -> Result<Vec<(GroupId, Outline)>, ArchiveError> {
    let head = name
        .head
        .ok_or_else(|| damaged(&name.text(), "it is named as one without versions"))?;
    let object = Origin {
        archive,
        list: name.manifest,
        random: name.random,
        offset: 0,
    };
    let content = read_range(store, object, head.bytes)?;
    if crc32c::crc32c(&content) != head.checksum {
        return Err(changed(object));
    }
    let Some(key) = name.key() else {
        return Parts::outlines(content, object).map_err(|error| malformed(name, &error));
    };
    let (entries, _) = decrypt(name, keys::find(keys, key)?, Parts::KIND, content)?;
    Parts::outlines_of_entries(
        entries,
        Origin {
            offset: head.bytes,
            ..object
        },
    )
    .map_err(|error| malformed(name, &error))
}

/// These consecutive blocks, which begin at `origin`, checked and decrypted.
pub fn read_blocks(
    store: &dyn Store,
    origin: Origin,
    blocks: &[BlockName],
    keys: &[DataKey],
) -> Result<Vec<Bytes>, ArchiveError> {
    let mut content = read_range(store, origin, blocks.iter().map(|block| u64::from(block.bytes)).sum())?;
    let next = |block: &BlockName| {
        let stored = content.split_to(content.len().min(block.bytes as usize));
        if crc32c::crc32c(&stored) != block.checksum {
            return Err(changed(origin));
        }
        let Some(key) = encryption::key_of(&stored) else {
            return Ok(stored);
        };
        let decrypted = keys::find(keys, key)?.decrypt(Purpose::Block, &block.first_key, &stored);
        decrypted.map(Bytes::from).map_err(|_| changed(origin))
    };
    blocks.iter().map(next).collect()
}

/// The settings in the content of this object.
pub fn decode_settings(name: &ObjectName, content: Bytes, keys: &[DataKey]) -> Result<Settings, ArchiveError> {
    decode(name, content, keys, |body, _| Settings::read(body, "settings"))
}

/// The parts in the content of this object.
pub fn decode_parts(name: &ObjectName, content: Bytes, keys: &[DataKey]) -> Result<Parts, ArchiveError> {
    decode(name, content, keys, |entries, blocks| {
        Parts::read_entries(entries)?.with_blocks(blocks)
    })
}

/// For an encrypted object, `read` gets the decrypted body and the bytes that follow it.
fn decode<T: Object>(
    name: &ObjectName,
    content: Bytes,
    keys: &[DataKey],
    read: fn(&mut Reader, &mut Reader) -> Result<T, CodecError>,
) -> Result<T, ArchiveError> {
    let Some(key) = name.key() else {
        return objects::decode(&name.text(), content);
    };
    let content = envelope::checked(&content).map_err(|error| malformed(name, &error))?;
    let (mut body, mut rest) = decrypt(name, keys::find(keys, key)?, T::KIND, content)?;
    let value = read(&mut body, &mut rest).and_then(|value| body.finish().and(rest.finish()).map(|()| value));
    value.map_err(|error| malformed(name, &error))
}

fn decrypt(name: &ObjectName, key: &DataKey, kind: u8, content: Bytes) -> Result<(Reader, Reader), ArchiveError> {
    let (_, mut rest) = envelope::body(content, kind, Some(key.id())).map_err(|error| malformed(name, &error))?;
    let ciphertext = rest.bytes("encrypted body").map_err(|error| malformed(name, &error))?;
    match key.decrypt(Purpose::BackupObject, name.text().as_bytes(), &ciphertext) {
        Ok(body) => Ok((Reader::new(body.into()), rest)),
        // The key is the one that the reference names, so a ciphertext that names another one is corrupt, too.
        Err(_) => Err(damaged(&name.text(), "it failed authentication")),
    }
}

fn malformed(name: &ObjectName, error: &CodecError) -> ArchiveError {
    damaged(&name.text(), &error.to_string())
}

/// Writes settings under these numbers, encrypted if there are keys.
pub(crate) fn write_settings(
    store: &dyn Store,
    numbers: (u64, u64),
    settings: &Settings,
    keys: Option<&Keys>,
) -> Result<ObjectName, ArchiveError> {
    let content = match keys {
        Some(keys) => encrypt(numbers, keys, Settings::KIND, |body| settings.write(body), &[]),
        None => settings.encode(),
    };
    Ok(with_key(
        objects::write(store, numbers, &content)?,
        keys.map(Keys::active),
    ))
}

/// Writes parts likewise. Their blocks must have the active key already.
pub(crate) fn write_parts(
    store: &dyn Store,
    numbers: (u64, u64),
    parts: &Parts,
    keys: Option<&Keys>,
) -> Result<ObjectName, ArchiveError> {
    let content = match keys {
        Some(keys) => encrypt(
            numbers,
            keys,
            Parts::KIND,
            |body| parts.write_entries(body),
            &parts.parts,
        ),
        None => parts.encode(),
    };
    let name = with_key(objects::write(store, numbers, &content)?, keys.map(Keys::active));
    Ok(ObjectName {
        head: Some(parts.head(&content)),
        ..name
    })
}

fn with_key(name: ObjectName, key: Option<KeyId>) -> ObjectName {
    ObjectName {
        encrypted: key.map(|key| Encrypted {
            key,
            identity: name.random,
        }),
        ..name
    }
}

fn encrypt(
    (manifest, random): (u64, u64),
    keys: &Keys,
    kind: u8,
    write: impl FnOnce(&mut Writer),
    parts: &[Part],
) -> Bytes {
    let (mut body, name) = (Writer::default(), ObjectName::text_of(manifest, random));
    write(&mut body);
    let mut out = envelope::begin(ENCRYPTED_FORMAT_VERSION, kind, Some(keys.active()));
    out.bytes(&keys.encrypt(Purpose::BackupObject, name.as_bytes(), body.written()));
    parts.iter().for_each(|part| out.raw(&part.content));
    envelope::finish(out)
}

/// The part with all blocks checked, and encrypted with the active key. `corrupt` makes the error for a block that fails its check.
pub(crate) fn encrypt_blocks(
    part: &Part,
    readable: &[DataKey],
    keys: &Keys,
    corrupt: impl Fn(&str) -> ArchiveError,
) -> Result<Part, ArchiveError> {
    let mut encrypted = part.clone();
    let blocks = encrypted.runs.iter_mut().flat_map(|run| &mut run.blocks);
    let mut content = Vec::with_capacity(part.content.len() + part.blocks().count() * encryption::OVERHEAD_BYTES);
    for (block, stored) in blocks.zip(part.blocks()) {
        if crc32c::crc32c(stored) != block.checksum {
            return Err(corrupt("a block has a wrong checksum"));
        }
        let key = encryption::key_of(stored)
            .map(|id| keys::find(readable, id))
            .transpose()?;
        let decrypted = key
            .map(|key| key.decrypt(Purpose::Block, &block.first_key, stored))
            .transpose();
        let decrypted = decrypted.map_err(|_| corrupt("a block failed authentication"))?;
        if key.map(DataKey::id) == Some(keys.active()) {
            content.extend_from_slice(stored);
            continue;
        }
        let ciphertext = keys.encrypt(Purpose::Block, &block.first_key, decrypted.as_deref().unwrap_or(stored));
        block.bytes = u32::try_from(ciphertext.len()).map_err(|_| corrupt("a block is too long"))?;
        block.checksum = crc32c::crc32c(&ciphertext);
        content.extend_from_slice(&ciphertext);
    }
    Ok(Part {
        content: content.into(),
        ..encrypted
    })
}

/// Reads an object with the `readable` keys, and writes it under these numbers with the active one of `keys`.
pub(crate) fn reencrypt(
    (from, name, readable): (&dyn Store, &ObjectName, &[DataKey]),
    (to, numbers, keys): (&dyn Store, (u64, u64), &Keys),
) -> Result<ObjectName, ArchiveError> {
    if name.head.is_none() {
        return write_settings(to, numbers, &read_settings(from, name, readable)?, Some(keys));
    }
    let encrypt = |part: Part| encrypt_blocks(&part, readable, keys, |why| damaged(&name.text(), why));
    let parts = read_parts(from, name, readable)?
        .parts
        .into_iter()
        .map(encrypt)
        .collect::<Result<_, _>>()?;
    write_parts(to, numbers, &Parts { parts }, Some(keys))
}

/// The reference to an encrypted object that an earlier attempt has written. The object is read and authenticated.
pub(crate) fn recover_reference(
    has_parts: bool,
    (store, (manifest, random), keys): (&dyn Store, (u64, u64), &Keys),
) -> Result<ObjectName, ArchiveError> {
    let content = objects::present(store, &ObjectName::text_of(manifest, random))?;
    let name = with_key(objects::reference((manifest, random), &content), Some(keys.active()));
    if !has_parts {
        return decode_settings(&name, content, &keys.all).map(|_| name);
    }
    let parts = decode_parts(&name, content.clone(), &keys.all)?;
    for part in &parts.parts {
        encrypt_blocks(part, &keys.all, keys, |why| damaged(&name.text(), why))?;
    }
    Ok(ObjectName {
        head: Some(parts.head(&content)),
        ..name
    })
}
