//! Decrypts the blocks of a layer, and authenticates its index.
//!
//! The index lists the keys of the blocks, so an unencrypted block or one with another key is corrupt. It also has the length
//! and the checksum of each ciphertext, so a block cannot be replaced by an older one with the same first key.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use encryption::{DecryptError, KeyId, KeyUnavailable, OVERHEAD_BYTES, Purpose, key_of};
use wire_format::codec::Writer;

use super::{BlockEntry, ENCRYPTED_MAGIC, Layer, MAGIC, Section, read_at};
use crate::cipher::{Cipher, write_key_ids};
use crate::error::ReadError;

/// Appends the list of keys and the authentication tag to the index of an encrypted layer. Returns the magic for the footer.
pub(super) fn finish_index(index: &mut Writer, cipher: &Cipher, is_sparse: bool) -> &'static [u8; 8] {
    let Some(active) = cipher.active() else {
        return MAGIC;
    };
    // The blocks that are still in a backup may have any of the volume's keys.
    let keys = if is_sparse {
        cipher.ids().collect()
    } else {
        vec![active]
    };
    write_key_ids(&keys, index);
    let tag = cipher.encrypt(Purpose::LayerIndex, || index.written(), &[]);
    index.raw(&tag.expect("the volume has an active key"));
    ENCRYPTED_MAGIC
}

/// Appends the authentication tag to the page filters of an encrypted layer with this finished index.
pub(super) fn finish_filters(filters: &mut Writer, index: &[u8], cipher: &Cipher) {
    let context = || filters_context(index, filters.written());
    if let Some(tag) = cipher.encrypt(Purpose::LayerFilters, context, &[]) {
        filters.raw(&tag);
    }
}

/// The index's own tag is unique, and so ties the filters to their layer.
fn filters_context(index: &[u8], filters: &[u8]) -> Vec<u8> {
    [split_tag(index).1, filters].concat()
}

fn split_tag(section: &[u8]) -> (&[u8], &[u8]) {
    section.split_at(section.len().saturating_sub(OVERHEAD_BYTES))
}

impl Layer {
    /// Whether any of its blocks may have a key, or lack one, for which `is_outdated` holds.
    pub(crate) fn has_outdated(&self, is_outdated: impl Fn(Option<KeyId>) -> bool) -> bool {
        match self.key_ids.is_empty() {
            true => is_outdated(None),
            false => self.key_ids.iter().any(|key| is_outdated(Some(*key))),
        }
    }

    /// A key of the layer that the volume does not have.
    pub(crate) fn foreign_key(&self, cipher: &Cipher) -> Option<KeyId> {
        self.key_ids.iter().copied().find(|key| !cipher.has(*key))
    }

    /// Whether the index can be relied on: it is unencrypted, was written by this process, or has been authenticated.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.key_ids.is_empty() || self.authenticated.load(Ordering::Acquire)
    }

    /// Authenticates the index, which was opened without a key.
    pub(crate) fn authenticate(&self, cipher: &Cipher) -> Result<(), ReadError> {
        if self.is_authenticated() {
            return Ok(());
        }
        if let Some(key) = self.foreign_key(cipher) {
            return Err(self.corrupt(&format!("its key {key} does not belong to the volume")));
        }
        let name = &self.file_name;
        let (index, filters) = self.sections(|at, buffer| read_at(&*self.disk, name, at, buffer))?;
        self.verify_sections(&index, filters.as_ref())?;
        self.authenticated.store(true, Ordering::Release);
        Ok(())
    }

    pub(super) fn verify_sections(&self, index: &Section, filters: Option<&Section>) -> Result<(), ReadError> {
        let Some(key) = self.key_ids.first() else {
            return Ok(());
        };
        let key = self.keyring.key(*key).ok_or(KeyUnavailable::MissingKey(*key))?;
        let (content, tag) = split_tag(&index.content);
        let mut verified = key.decrypt(Purpose::LayerIndex, content, tag);
        if let Some(filters) = filters {
            let (content, tag) = split_tag(&filters.content);
            let context = filters_context(&index.content, content);
            verified = verified.and_then(|_| key.decrypt(Purpose::LayerFilters, &context, tag));
        }
        verified
            .map(drop)
            .map_err(|_| self.corrupt("its index failed authentication"))
    }

    /// The compressed block in these stored bytes.
    pub(crate) fn decrypt<'a>(&self, block: &BlockEntry, stored: &'a [u8]) -> Result<Cow<'a, [u8]>, ReadError> {
        // A sparse layer that was created before the node learned of the volume's keys lists none, but may get encrypted blocks.
        match (key_of(stored), self.key_ids.is_empty()) {
            (None, true) => return Ok(Cow::Borrowed(stored)),
            (None, false) => return Err(self.corrupt("a block is not encrypted")),
            (Some(key), false) if !self.key_ids.contains(&key) => return Err(self.corrupt("a block has a foreign key")),
            (Some(_), _) => {}
        }
        match self.keyring.decrypt(Purpose::Block, &block.first_key.encode(), stored) {
            Ok(packed) => Ok(Cow::Owned(packed)),
            Err(DecryptError::MissingKey(key)) => Err(KeyUnavailable::MissingKey(key).into()),
            Err(DecryptError::Corrupt) => Err(self.corrupt("a block failed authentication")),
        }
    }

    /// Checks a block's checksum, and its authenticity if the keys have arrived.
    pub(super) fn verify(&self, block: &BlockEntry, stored: &[u8]) -> Result<(), ReadError> {
        if !block.is_of(stored) {
            return Err(self.corrupt("a block has another checksum"));
        }
        if self.authenticated.load(Ordering::Acquire) {
            self.decrypt(block, stored)?;
        }
        Ok(())
    }
}
