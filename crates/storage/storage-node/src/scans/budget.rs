//! A limit on bytes that are shared between threads.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What keeping any bytes costs besides their length, about.
const OVERHEAD_BYTES: usize = 160;

/// Memory that is charged for bytes until their last clone is dropped.
pub(super) struct Budget(Arc<Semaphore>);

struct Charged {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    pub(super) fn new(bytes_max: u32) -> Budget {
        Budget(Arc::new(Semaphore::new(bytes_max as usize)))
    }

    /// The same bytes, or `None` if there is no room for them.
    pub(super) fn charge(&self, bytes: &Bytes) -> Option<Bytes> {
        let cost = u32::try_from(bytes.len() + OVERHEAD_BYTES).ok()?;
        Some(Bytes::from_owner(Charged {
            _permit: self.0.clone().try_acquire_many_owned(cost).ok()?,
            bytes: bytes.clone(),
        }))
    }
}
