//! Objects that are named with their digests: whatever is read is compared with its own.

use bytes::Bytes;
use object_store::{Creation, Store};
use sha2::{Digest, Sha256};
use wire_format::CodecError;
use wire_format::versions::Origin;

use crate::envelope::Object;
use crate::error::ArchiveError;
use crate::format::ObjectName;

/// Objects that are read at once.
pub(crate) const READS_MAX: usize = 16;

/// SHA-256 of an object.
pub(crate) fn digest(content: &[u8]) -> [u8; 32] {
    Sha256::digest(content).into()
}

/// A number for an object's name that follows from these bytes.
pub(crate) fn number_of(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*digest(bytes).first_chunk().expect("a digest has 32 bytes"))
}

/// The reference to an object with these numbers and this content.
pub(crate) fn reference((manifest, random): (u64, u64), content: &[u8]) -> ObjectName {
    ObjectName {
        manifest,
        random,
        bytes: content.len() as u64,
        digest: digest(content),
        head: None,
        encrypted: None,
    }
}

/// Writes an object before the manifest of this number. After an error it may be there: no manifest names it, and it is swept.
pub(crate) fn write(store: &dyn Store, numbers: (u64, u64), content: &Bytes) -> Result<ObjectName, ArchiveError> {
    let name = reference(numbers, content);
    match is_made(store, &name.text(), content)? {
        true => Ok(name),
        false => Err(damaged(&name.text(), "it has other content than was written")),
    }
}

/// Makes an object. `false`: another one has its name. One that is there may be of an attempt whose answer was lost.
pub fn is_made(store: &dyn Store, name: &str, content: &Bytes) -> Result<bool, ArchiveError> {
    Ok(match store.create(name, content)? {
        Creation::Made => true,
        Creation::Exists => present(store, name)? == *content,
    })
}

/// An object that has to be there.
pub(crate) fn present(store: &dyn Store, name: &str) -> Result<Bytes, ArchiveError> {
    store.get(name)?.ok_or_else(|| ArchiveError::Missing(name.to_owned()))
}

/// The bytes of an object, as they were written.
pub(crate) fn content(store: &dyn Store, name: &ObjectName) -> Result<Bytes, ArchiveError> {
    let content = present(store, &name.text())?;
    match digest(&content) == name.digest {
        true => Ok(content),
        false => Err(damaged(&name.text(), "it has another digest than when it was written")),
    }
}

/// An object, as it was written.
pub fn read<T: Object>(store: &dyn Store, name: &ObjectName) -> Result<T, ArchiveError> {
    decode(&name.text(), content(store, name)?)
}

/// So many bytes of an object that has to be there, or fewer. The caller has their checksums.
pub fn read_range(store: &dyn Store, from: Origin, bytes: u64) -> Result<Bytes, ArchiveError> {
    let name = ObjectName::text_of(from.list, from.random);
    let content = store.get_range(&name, from.offset..from.offset.saturating_add(bytes))?;
    content.ok_or(ArchiveError::Missing(name))
}

/// What [`read_range`] gave has other checksums.
pub fn changed(at: Origin) -> ArchiveError {
    let name = ObjectName::text_of(at.list, at.random);
    damaged(&name, "it has other bytes than when it was written")
}

/// The value in the object of this name.
pub(crate) fn decode<T: Object>(name: &str, content: Bytes) -> Result<T, ArchiveError> {
    T::decode(content).map_err(|error| match error {
        CodecError::Version { found, spoken } => ArchiveError::Version {
            name: name.to_owned(),
            found,
            newest: spoken,
        },
        error => damaged(name, &error.to_string()),
    })
}

/// Separates the loss of an object, which is the inner error, from a failure of the store.
pub(crate) fn tolerate_loss<T>(read: Result<T, ArchiveError>) -> Result<Result<T, ArchiveError>, ArchiveError> {
    match read {
        Ok(_) | Err(ArchiveError::Missing(_) | ArchiveError::Damaged { .. }) => Ok(read),
        Err(error) => Err(error),
    }
}

pub(crate) fn damaged(name: &str, why: &str) -> ArchiveError {
    ArchiveError::Damaged {
        name: name.to_owned(),
        why: why.to_owned(),
    }
}

/// What `read` makes of each object, in their order. It reads several at once: a store takes long to begin an answer.
pub fn read_each<'a, N: Sync, T: Send + 'a>(
    names: &'a [N],
    read: impl Fn(&N) -> T + Sync + 'a,
) -> impl Iterator<Item = (&'a N, T)> {
    names.chunks(READS_MAX).flat_map(move |names| {
        let read = &read;
        if let [name] = names {
            return vec![(name, read(name))];
        }
        std::thread::scope(|scope| {
            let reading: Vec<_> = names
                .iter()
                .map(|name| scope.spawn(move || (name, read(name))))
                .collect();
            let ended = reading.into_iter().map(|thread| thread.join());
            let ended = ended.map(|read| read.unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            ended.collect::<Vec<_>>()
        })
    })
}
