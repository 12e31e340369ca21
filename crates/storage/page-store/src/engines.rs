//! Which engine makes a segment's pages, and to which volume they belong.

use std::sync::Arc;

use bytes::Bytes;
use engine::Engine;
use units::VolumeId;

/// Knows a segment's engine by its state, which is opaque to the store.
pub trait EngineChoice: Send + Sync + 'static {
    /// The volume and the engine of the segment with this state, or why there is no engine.
    fn owner_of(&self, state: &Bytes) -> Result<(VolumeId, Arc<dyn Engine>), String>;
}

/// One engine for all segments, which belong to the volume whose ID is zero.
impl<E: Engine + 'static> EngineChoice for Arc<E> {
    fn owner_of(&self, _: &Bytes) -> Result<(VolumeId, Arc<dyn Engine>), String> {
        Ok((VolumeId::from_bytes([0; 16]), self.clone()))
    }
}
