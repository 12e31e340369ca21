//! Files of any size and name in a bucket, for imports and exports. Unlike the objects of a store, they can be overwritten.

use crate::access::Access;
use crate::patient::{Patience, Patient};
use crate::s3::Bucket;
use crate::store::StoreError;

/// S3's limit on the length of a key.
const KEY_BYTES_MAX: usize = 1024;

/// A bucket whose requests are retried until they succeed, the patience ends or the caller cancels.
pub struct Transfer<'a> {
    bucket: Patient<Bucket>,
    is_cancelled: &'a dyn Fn() -> bool,
    pub(crate) requests_encryption: bool,
}

impl<'a> Transfer<'a> {
    /// Sends no request yet. `is_cancelled` is asked before each attempt.
    pub fn new(
        bucket: &str,
        access: &Access,
        patience: Patience,
        is_cancelled: &'a dyn Fn() -> bool,
    ) -> Result<Transfer<'a>, StoreError> {
        Ok(Transfer {
            bucket: Patient::new(Bucket::new(bucket, "", access)?, patience),
            is_cancelled,
            requests_encryption: access.encryption.is_some(),
        })
    }

    pub(crate) fn retry<T>(&self, mut request: impl FnMut(&Bucket) -> Result<T, StoreError>) -> Result<T, StoreError> {
        self.retry_even_if_cancelled(|bucket| match (self.is_cancelled)() {
            true => Err(StoreError::invalid("the transfer was cancelled")),
            false => request(bucket),
        })
    }

    pub(crate) fn retry_even_if_cancelled<T>(
        &self,
        mut request: impl FnMut(&Bucket) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        self.bucket.retry(|| request(&self.bucket.store))
    }
}

/// The name of a file, which no client, proxy or server normalizes into another one.
#[derive(Clone, Debug)]
pub struct Key(String);

impl Key {
    /// The error states the rule that the name breaks.
    pub fn new(name: &str) -> Result<Key, &'static str> {
        // Some servers also take a backslash for a separator, and trim the parts.
        let is_relative = |part: &str| [".", ".."].contains(&part.trim());
        if !(1..=KEY_BYTES_MAX).contains(&name.len()) {
            Err("it must have 1 to 1024 bytes")
        } else if name.contains(char::is_control) {
            Err("it contains a control character")
        } else if name.split('/').any(str::is_empty) {
            Err("each slash must be between two names")
        } else if name.split(['/', '\\']).any(is_relative) {
            Err("it contains . or .. as a name")
        } else {
            Ok(Key(name.to_owned()))
        }
    }

    /// The name without any encoding.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}
