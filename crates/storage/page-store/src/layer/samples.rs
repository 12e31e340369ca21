//! Evenly spaced blocks of a layer, whose first versions represent its content. Each is read at most once.

use std::sync::OnceLock;

use units::Position;

use super::{BlockEntry, Layer};
use crate::error::ReadError;

/// A relation's keys are adjacent, so the error of its estimated share is at most one sample.
const SAMPLES_MAX: usize = 32;

pub(crate) struct Sample {
    pub(crate) block: BlockEntry,
    position: OnceLock<Position>,
}

impl Layer {
    /// This reads only the index.
    pub(crate) fn samples(&self) -> Result<&[Sample], ReadError> {
        if let Some(samples) = self.samples.get() {
            return Ok(samples);
        }
        let (step, mut samples) = (self.blocks.count().div_ceil(SAMPLES_MAX).max(1), Vec::new());
        for at in (step / 2..self.blocks.count()).step_by(step) {
            let (block, position) = (self.blocks.walk(at).next(&self.blocks)?, OnceLock::new());
            samples.extend(block.map(|block| Sample { block, position }));
        }
        Ok(self.samples.get_or_init(|| samples))
    }
}

impl Sample {
    /// The position of the block's first version.
    pub(crate) fn position(&self, layer: &Layer) -> Result<Position, ReadError> {
        if let Some(position) = self.position.get() {
            return Ok(*position);
        }
        let first = layer
            .entries(&self.block)?
            .next()
            .map_err(|error| layer.corrupt(&error.to_string()))?;
        let (_, version) = first.ok_or_else(|| layer.corrupt("a block is empty"))?;
        Ok(*self.position.get_or_init(|| version.position))
    }
}
