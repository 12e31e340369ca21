//! Writes a file of any size, in parts.
//!
//! Invariant: nothing appears under the file's name before [`Upload::complete`].

use bytes::Bytes;
use s3_client::multipart::{MultipartStore, PartId};
use s3_client::{MultipartId, ObjectStoreExt};

use crate::store::StoreError;
use crate::transfer::{Key, Transfer};

/// The size of every part but the last. S3 requires at least 5 MiB, and accepts 10,000 parts.
const PART_BYTES: usize = 8 << 20;

/// A file that is being written. Its parts take space in the bucket until it is completed or aborted.
pub struct Upload<'a> {
    transfer: &'a Transfer<'a>,
    key: Key,
    unsent: Vec<u8>,
    id: Option<MultipartId>,
    parts: Vec<PartId>,
}

impl<'a> Upload<'a> {
    /// Sends no request yet.
    pub fn new(transfer: &'a Transfer<'a>, key: Key) -> Upload<'a> {
        Upload {
            transfer,
            key,
            unsent: Vec::new(),
            id: None,
            parts: Vec::new(),
        }
    }

    /// Appends bytes, and sends each part that they fill.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        while let Some((fitting, rest)) = bytes.split_at_checked(PART_BYTES - self.unsent.len()) {
            self.unsent.extend_from_slice(fitting);
            self.send_part()?;
            bytes = rest;
        }
        self.unsent.extend_from_slice(bytes);
        Ok(())
    }

    /// Sends the last part, which frees its memory. Nothing may be written afterwards.
    pub fn seal(&mut self) -> Result<(), StoreError> {
        if !self.unsent.is_empty() || self.parts.is_empty() {
            self.send_part()?;
        }
        Ok(())
    }

    /// Creates or replaces the file. After an error, that may still have happened.
    pub fn complete(&mut self) -> Result<(), StoreError> {
        // The response to a part shows whether the server encrypts it, before there is a file that it has not encrypted.
        if self.id.is_some() || self.transfer.requests_encryption {
            self.seal()?;
        }
        let content = Bytes::from(std::mem::take(&mut self.unsent));
        self.transfer.retry(|bucket| {
            let (id, parts, content) = (self.id.clone(), self.parts.clone(), content.clone());
            Ok(bucket.request("write", self.key.as_str(), |s3, path| async move {
                match id {
                    Some(id) => s3.complete_multipart(&path, &id, parts).await,
                    None => s3.put(&path, content.into()).await,
                }
            })?)
        })?;
        self.id = None;
        Ok(())
    }

    /// Deletes the parts, unless the file is complete.
    pub fn abort(self) -> Result<(), StoreError> {
        let Some(id) = self.id else { return Ok(()) };
        self.transfer.retry_even_if_cancelled(|bucket| {
            let id = id.clone();
            Ok(
                bucket.request("abort the upload of", self.key.as_str(), |s3, path| async move {
                    s3.abort_multipart(&path, &id).await
                })?,
            )
        })
    }

    fn send_part(&mut self) -> Result<(), StoreError> {
        let name = self.key.as_str();
        let id = match &mut self.id {
            Some(id) => id,
            none => none.insert(self.transfer.retry(|bucket| {
                Ok(bucket.request(
                    "write",
                    name,
                    |s3, path| async move { s3.create_multipart(&path).await },
                )?)
            })?),
        };
        let (index, content) = (self.parts.len(), Bytes::from(std::mem::take(&mut self.unsent)));
        let part = self.transfer.retry(|bucket| {
            let (id, content) = (id.clone(), content.clone());
            Ok(bucket.request("write", name, |s3, path| async move {
                s3.put_part(&path, &id, index, content.into()).await
            })?)
        })?;
        self.parts.push(part);
        Ok(())
    }
}
