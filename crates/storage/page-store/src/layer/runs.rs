//! Checks the runs of blocks that come from a peer or a backup.

use std::borrow::Cow;

use bytes::Bytes;
use wire_format::versions::{Extent, Origin, Outline, Run, Versions};

use crate::cipher::Cipher;
use crate::error::ReadError;
use crate::key::Key;
use crate::layer::BlockEntry;

/// Runs in one answer, at most: each has a layer being written. Compacting keeps them far fewer.
const RUNS_MAX: usize = 1024;

/// Blocks that a peer gave: they have their checksums, and their first keys rise. Offsets are from the first block on.
pub(crate) struct CheckedRun {
    pub(crate) blocks: Vec<BlockEntry>,
    pub(crate) last_key: Key,
    pub(crate) extent: Extent,
}

impl CheckedRun {
    /// `run` if that is what `content` holds.
    pub(crate) fn of(run: &Run, content: &[u8]) -> Result<CheckedRun, ReadError> {
        let run = CheckedRun::without_content(run)?;
        let is_there = |block: &BlockEntry| {
            let packed = content.get(block.offset as usize..block.end() as usize);
            packed.is_some_and(|packed| block.is_of(packed))
        };
        match run.blocks.iter().all(is_there) {
            true => Ok(run),
            false => Err(ReadError::Malformed("a block has another checksum".to_owned())),
        }
    }

    /// Authenticates the blocks in `content`, and encrypts them with the active key. The entries then describe the result.
    pub(super) fn reencrypt<'a>(&mut self, content: &'a [u8], cipher: &Cipher) -> Result<Cow<'a, [u8]>, ReadError> {
        let received = |block: &BlockEntry| &content[block.offset as usize..block.end() as usize];
        if cipher.active().is_none() && !self.blocks.iter().map(received).any(encryption::is_encrypted) {
            return Ok(Cow::Borrowed(content));
        }
        let mut result = Vec::with_capacity(content.len() + self.blocks.len() * encryption::OVERHEAD_BYTES);
        for block in &mut self.blocks {
            let packed = cipher.decrypt_received(&block.first_key, received(block))?;
            let stored = cipher.encrypt_block(&block.first_key, &packed);
            (block.offset, block.bytes) = (result.len() as u64, stored.len() as u32);
            block.checksum = crc32c::crc32c(&stored);
            result.extend_from_slice(&stored);
        }
        Ok(Cow::Owned(result))
    }

    /// `run`, whose blocks are checked when they come.
    fn without_content(run: &Run) -> Result<CheckedRun, ReadError> {
        let malformed = |what: &str| ReadError::Malformed(what.to_owned());
        // A copy of its own: a key must not keep the whole message in memory.
        let key = |bytes: &Bytes| {
            let key = Key::decode(Bytes::copy_from_slice(bytes));
            key.map_err(|error| malformed(&error.to_string()))
        };
        let last_key = key(&run.last_key)?;
        let mut blocks: Vec<BlockEntry> = Vec::with_capacity(run.blocks.len());
        let mut offset = 0;
        for name in &run.blocks {
            let block = BlockEntry {
                first_key: key(&name.first_key)?,
                offset,
                bytes: name.bytes,
                checksum: name.checksum,
            };
            if name.bytes == 0 {
                return Err(malformed("a block is empty"));
            }
            let is_behind = blocks.last().is_none_or(|last| last.first_key <= block.first_key);
            if !is_behind || last_key < block.first_key {
                return Err(malformed("keys do not rise"));
            }
            offset = block.end();
            blocks.push(block);
        }
        let extent = run.extent.clone();
        Ok(CheckedRun {
            blocks,
            last_key,
            extent,
        })
    }
}

/// The runs of an answer, each with the bytes of its blocks.
pub(crate) fn checked_runs(versions: &Versions) -> Result<Vec<(CheckedRun, &[u8])>, ReadError> {
    require_few(&versions.runs)?;
    let mut rest = &versions.content[..];
    let mut runs = Vec::with_capacity(versions.runs.len());
    for run in &versions.runs {
        let split = usize::try_from(run.bytes())
            .ok()
            .and_then(|bytes| rest.split_at_checked(bytes));
        let (content, behind) = split.ok_or_else(|| ReadError::Malformed("a run is cut".to_owned()))?;
        rest = behind;
        runs.push((CheckedRun::of(run, content)?, content));
    }
    Ok(runs)
}

/// The runs of an outline, each with where its blocks begin.
pub(crate) fn outlined_runs(outline: &Outline) -> Result<Vec<(CheckedRun, Origin)>, ReadError> {
    require_few(&outline.runs)?;
    let mut next = outline.origin;
    let runs = outline.runs.iter().map(|run| {
        let (origin, end) = (next, next.offset.checked_add(run.bytes()));
        next.offset = end.ok_or_else(|| ReadError::Malformed("a run lies behind every object".to_owned()))?;
        Ok((CheckedRun::without_content(run)?, origin))
    });
    runs.collect()
}

fn require_few(runs: &[Run]) -> Result<(), ReadError> {
    match runs.len() <= RUNS_MAX {
        true => Ok(()),
        false => Err(ReadError::Malformed("too many runs at once".to_owned())),
    }
}
