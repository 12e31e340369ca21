//! Converts versions for a volume in another region, which has its own epochs and its own keys.
//!
//! Invariants:
//! - The result mentions no epoch of this volume, neither in a version's position nor in its value.
//! - Of the versions that two epochs have at one LSN, only the later one remains.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::vec;

use bytes::Bytes;
use timeline::Branch;
use units::Position;
use wire_format::message::Versions;
use wire_format::{CatalogKey, CodecError};

use super::runs::RunWriter;
use crate::block::{Entries, entries};
use crate::cipher::Cipher;
use crate::error::ReadError;
use crate::header::KeptHeader;
use crate::key::{Key, Value, Version, order};
use crate::layer::runs::checked_runs;
use crate::layer::{BlockEntry, unpack};

/// Reads one run, and holds one block of it in memory.
struct RunReader<'a> {
    blocks: vec::IntoIter<BlockEntry>,
    content: &'a [u8],
    entries: Entries,
    value: Option<Value>,
}

/// Reads all runs of an answer in the order of their keys and positions.
struct Merge<'a> {
    cipher: &'a Cipher,
    runs: Vec<RunReader<'a>>,
    heads: BinaryHeap<Reverse<(Key, Position, usize)>>,
}

/// The same versions as one unencrypted run on the timeline `label`. One run becomes one layer at the destination.
pub(super) fn relabel(versions: Versions, cipher: &Cipher, label: Branch) -> Result<Versions, ReadError> {
    let (mut merge, plain, mut content) = (Merge::of(&versions, cipher)?, Cipher::default(), Vec::new());
    let (mut run, mut same_lsn) = (RunWriter::new(&plain, &mut content), Vec::new());
    while let Some((key, version)) = merge.pop()? {
        // Each region measures its retention period with its own clock.
        if key == Key::Catalog(CatalogKey::DurableTimes) {
            continue;
        }
        let lsn = version.position.lsn;
        same_lsn.push(relabel_version(version, label).map_err(malformed)?);
        let next = merge
            .heads
            .peek()
            .map(|Reverse((key, position, _))| (key, position.lsn));
        if next != Some((&key, lsn)) {
            order(&mut same_lsn);
            same_lsn.drain(..).for_each(|version| run.push(&key, &version));
        }
    }
    Ok(Versions {
        runs: Vec::from_iter(run.finish()),
        content: content.into(),
        ..versions.without_content()
    })
}

fn relabel_version(Version { position, mut value }: Version, label: Branch) -> Result<Version, CodecError> {
    if let Value::Header(encoded) = &mut value {
        let mut header = KeptHeader::decode(encoded.clone(), position.lsn)?;
        header.previous = match header.previous.lsn <= label.parent.lsn {
            true => label.parent,
            false => Position::new(label.epoch, header.previous.lsn),
        };
        *encoded = header.encode();
    }
    let position = Position::new(label.epoch, position.lsn);
    Ok(Version { position, value })
}

impl<'a> Merge<'a> {
    fn of(versions: &'a Versions, cipher: &'a Cipher) -> Result<Merge<'a>, ReadError> {
        let runs = checked_runs(versions)?.into_iter().map(|(run, content)| RunReader {
            blocks: run.blocks.into_iter(),
            content,
            entries: entries(Bytes::new()),
            value: None,
        });
        let mut merge = Merge {
            cipher,
            runs: runs.collect(),
            heads: BinaryHeap::new(),
        };
        (0..merge.runs.len()).try_for_each(|index| merge.advance(index))?;
        Ok(merge)
    }

    fn pop(&mut self) -> Result<Option<(Key, Version)>, ReadError> {
        let Some(Reverse((key, position, index))) = self.heads.pop() else {
            return Ok(None);
        };
        let value = self.runs[index].value.take().expect("a run with a head has its value");
        self.advance(index)?;
        Ok(Some((key, Version { position, value })))
    }

    fn advance(&mut self, index: usize) -> Result<(), ReadError> {
        let run = &mut self.runs[index];
        while run.entries.are_over()
            && let Some(block) = run.blocks.next()
        {
            let stored = &run.content[block.offset as usize..block.end() as usize];
            let packed = self.cipher.decrypt_received(&block.first_key, stored)?;
            run.entries = entries(unpack(&packed).map_err(ReadError::Malformed)?);
        }
        if let Some((key, version)) = run.entries.next().map_err(malformed)? {
            self.heads.push(Reverse((key, version.position, index)));
            run.value = Some(version.value);
        }
        Ok(())
    }
}

fn malformed(error: CodecError) -> ReadError {
    ReadError::Malformed(error.to_string())
}
