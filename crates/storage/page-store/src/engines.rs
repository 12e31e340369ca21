//! Which engine makes a segment's pages.

use std::sync::Arc;

use bytes::Bytes;
use engine::Engine;

/// Knows a segment's engine by its state, which is opaque to the store.
pub trait EngineChoice: Send + Sync + 'static {
    /// The engine of the segment with this state, or why there is none.
    fn engine_of(&self, state: &Bytes) -> Result<Arc<dyn Engine>, String>;
}

/// One engine for all segments.
impl<E: Engine + 'static> EngineChoice for Arc<E> {
    fn engine_of(&self, _: &Bytes) -> Result<Arc<dyn Engine>, String> {
        Ok(self.clone())
    }
}
