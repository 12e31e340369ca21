//! The engines that a node can make pages for.

use std::sync::Arc;

use bytes::Bytes;
use engine::Engine;
use page_store::EngineChoice;
use segment::SegmentState;
use units::{EngineId, VolumeId};

/// The engines of this build. Each segment's state names its own.
#[derive(Clone, Default)]
pub struct Engines(pub Vec<Arc<dyn Engine>>);

impl Engines {
    /// The engine of this name, or a sentence that says which ones there are.
    pub(crate) fn find(&self, wanted: &EngineId) -> Result<Arc<dyn Engine>, String> {
        let found = self.0.iter().find(|engine| engine.id() == *wanted);
        found
            .cloned()
            .ok_or_else(|| format!("this build makes no pages for {wanted}, only for {self:?}"))
    }
}

impl EngineChoice for Engines {
    fn owner_of(&self, state: &Bytes) -> Result<(VolumeId, Arc<dyn Engine>), String> {
        let state = SegmentState::decode(state.clone()).map_err(|error| error.to_string())?;
        Ok((state.volume, self.find(&state.engine)?))
    }
}

impl std::fmt::Debug for Engines {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<String> = self.0.iter().map(|engine| engine.id().to_string()).collect();
        f.write_str(&names.join(", "))
    }
}
