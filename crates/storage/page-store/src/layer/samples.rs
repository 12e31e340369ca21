//! Samples that represent the content of a layer.

use std::sync::OnceLock;

use units::Position;

use super::{BlockEntry, Layer};
use crate::error::ReadError;
use crate::key::{Key, Version};

/// A relation's keys are adjacent, so the error of its estimated share is at most one sample.
const SAMPLES_MAX: usize = 32;

pub(crate) struct Sample {
    pub(crate) block: BlockEntry,
    position: OnceLock<Position>,
}

impl Layer {
    /// The version at about this offset of the file.
    pub(crate) fn version_near(&self, offset: u64) -> Result<Option<(Key, Version)>, ReadError> {
        let (mut low, mut high, mut found) = (0, self.blocks.count(), None);
        while low < high {
            let middle = low.midpoint(high);
            match self.blocks.walk(middle).next(&self.blocks)? {
                Some(block) if block.offset <= offset => (low, found) = (middle + 1, Some(block)),
                _ => high = middle,
            }
        }
        let Some(block) = found else { return Ok(None) };
        let (mut entries, mut versions) = (self.entries(&block)?, Vec::new());
        while let Some(entry) = entries.next().map_err(|error| self.corrupt(&error.to_string()))? {
            versions.push(entry);
        }
        // An offset in the file's index stands for some place in its last block.
        let (bytes, unpacked) = (
            u64::from(block.bytes).max(1),
            versions.iter().map(|(_, one)| one.bytes() as u64),
        );
        let mut rest = (offset - block.offset) % bytes * unpacked.sum::<u64>() / bytes;
        let is_reached = |(_, version): &(Key, Version)| {
            let is_inside = rest < version.bytes() as u64;
            rest = rest.saturating_sub(version.bytes() as u64);
            is_inside
        };
        Ok(versions.into_iter().find(is_reached))
    }

    /// Evenly spaced blocks. This reads only the index, and each block is read at most once afterwards.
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
