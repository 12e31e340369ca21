//! The contexts of recent scans, so that a caller sends each part only once.
//!
//! Invariant: a context can be reached only through the connection that sent it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use wire_format::Refusal;
use wire_format::scan::{CONTEXT_BYTES_MAX, CONTEXT_PARTS_MAX, ScanContext};

use super::budget::Budget;
use crate::config::SCAN_CONTEXTS_MAX;

/// The parts of one request. They are charged while it waits, even if the cache has evicted them.
pub(super) struct Parts {
    all: Arc<Vec<Bytes>>,
    count: usize,
}

impl Parts {
    pub(super) fn as_slice(&self) -> &[Bytes] {
        &self.all[..self.count]
    }
}

#[derive(Default)]
struct Context {
    parts: Arc<Vec<Bytes>>,
    bytes: usize,
    last_request: u64,
}

/// Contexts by connection and ID. The least recently used are evicted first.
pub(super) struct Contexts {
    cached: BTreeMap<(u64, u64), Context>,
    budget: Budget,
    requests_count: u64,
}

impl Contexts {
    pub(super) fn new(bytes_max: u32) -> Contexts {
        Contexts {
            cached: BTreeMap::new(),
            budget: Budget::new(bytes_max),
            requests_count: 0,
        }
    }

    /// Keeps the new parts of a request, and returns all of its parts.
    pub(super) fn resolve(&mut self, connection: u64, sent: &ScanContext) -> Result<Parts, Refusal> {
        let (key, known_count) = ((connection, sent.id), sent.known_count as usize);
        let cached_count = self.cached.get(&key).map_or(0, |context| context.parts.len());
        let repeated_count = cached_count.checked_sub(known_count).ok_or(Refusal::ContextForgotten)?;
        let mut context = self.cached.remove(&key).unwrap_or_default();
        let new_parts = sent.parts.get(repeated_count..).unwrap_or_default();
        context.bytes += new_parts.iter().map(Bytes::len).sum::<usize>();
        let count = known_count + sent.parts.len();
        if CONTEXT_PARTS_MAX < count || CONTEXT_BYTES_MAX < context.bytes {
            let what = "the scan's context is too large".to_owned();
            return Err(Refusal::ScanUnsupported { what });
        }
        for part in new_parts {
            Arc::make_mut(&mut context.parts).push(self.keep(part)?);
        }
        if SCAN_CONTEXTS_MAX <= self.cached.len() {
            self.evict();
        }
        self.requests_count += 1;
        context.last_request = self.requests_count;
        let all = context.parts.clone();
        self.cached.insert(key, context);
        Ok(Parts { all, count })
    }

    pub(super) fn forget_connection(&mut self, connection: u64) {
        self.cached.retain(|(owner, _), _| *owner != connection);
    }

    pub(super) fn clear(&mut self) {
        self.cached.clear();
    }

    fn keep(&mut self, part: &[u8]) -> Result<Bytes, Refusal> {
        // A slice would keep the connection's whole buffer.
        let part = Bytes::copy_from_slice(part);
        loop {
            if let Some(charged) = self.budget.charge(&part) {
                return Ok(charged);
            }
            self.evict().ok_or(Refusal::ScanBusy)?;
        }
    }

    /// Evicting a context that requests are using would free nothing.
    fn evict(&mut self) -> Option<Context> {
        let unused = self
            .cached
            .iter()
            .filter(|(_, context)| Arc::strong_count(&context.parts) == 1);
        let key = *unused.min_by_key(|(_, context)| context.last_request)?.0;
        self.cached.remove(&key)
    }
}
