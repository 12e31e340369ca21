//! What comes from an archive into an unborn segment.
//!
//! Invariants:
//! - Its passes have one part, and the number zero: those that the segment makes by itself come later, and count from one.
//! - An empty cursor begins a pass. Any other has to go on with the one under way, which a restart ends.

use std::collections::BTreeMap;

use units::SegmentId;
use wire_format::message::{Outline, VersionCursor, Versions};

use crate::block::entries;
use crate::cipher::Cipher;
use crate::error::ReadError;
use crate::incoming::PassPart;
use crate::key::{Key, Version, order};
use crate::layer::runs::{checked_runs, outlined_runs};
use crate::layer::unpack;
use crate::layer::writer::LayerWriter;
use crate::segment_store::{Incoming, SegmentStore};
use crate::store::PageStore;

const PART: PassPart = PassPart {
    pass: 0,
    part: 0,
    parts: 1,
};
/// Bytes of blocks that are unpacked in memory to make one layer of several runs.
const SORTED_BYTES_MAX: usize = 16 << 20;

impl PageStore {
    /// Takes versions that an archive had. They are durable once the last of their pass is taken.
    pub fn take_archived(&self, id: SegmentId, from: &VersionCursor, versions: &Versions) -> Result<(), ReadError> {
        let segment = self.segment(id)?;
        let begins = *from == VersionCursor::default();
        // Many small rounds come as the runs of one pass. A layer for each would cost three syncs and an open file.
        if begins
            && versions.next.is_none()
            && 1 < versions.runs.len()
            && let Some(sorted) = sorted(versions, &segment.keys.cipher()?)?
        {
            return self.write_sorted(&segment, sorted);
        }
        in_order(&segment, from, || self.take_versions(id, PART, from, versions))
    }

    /// The same for versions whose blocks stay in the archive for now: their layers are sparse.
    pub fn take_outline(&self, id: SegmentId, outline: &Outline) -> Result<(), ReadError> {
        let push = |writer: &mut LayerWriter, run, origin| {
            writer.push_outlined_run(run, origin);
            Ok(())
        };
        let take = || self.take_part(id, PART, (&outline.from, &outline.next), outlined_runs(outline), push);
        in_order(&*self.segment(id)?, &outline.from, take)
    }

    fn write_sorted(&self, segment: &SegmentStore, sorted: BTreeMap<Key, Vec<Version>>) -> Result<(), ReadError> {
        let mut writer = self.layer_writer(segment)?;
        for (key, mut versions) in sorted {
            order(&mut versions);
            let pushed = versions.iter().try_for_each(|version| writer.push(&key, version));
            pushed.map_err(|error| ReadError::io("a new layer", &error))?;
        }
        let taken = self.change_layers(segment, &[], writer.finish()?, 0)?;
        self.counters.rebuilt(taken.as_deref());
        segment.note_late();
        Ok(())
    }
}

/// Has a part taken that begins a pass, or goes on with the one under way.
fn in_order(
    segment: &SegmentStore,
    from: &VersionCursor,
    take: impl FnOnce() -> Result<bool, ReadError>,
) -> Result<(), ReadError> {
    let follows = {
        let (mut incoming, begins) = (segment.incoming.lock(), *from == VersionCursor::default());
        if begins && incoming.pass == PART.pass {
            *incoming = Incoming::default();
        }
        begins || incoming.parts.contains_key(&PART.part)
    };
    match follows && take()? {
        true => Ok(()),
        false => Err(ReadError::Malformed(
            "the versions do not follow those before".to_owned(),
        )),
    }
}

/// The versions of all runs, by their keys; `None`: they are too many.
fn sorted(versions: &Versions, cipher: &Cipher) -> Result<Option<BTreeMap<Key, Vec<Version>>>, ReadError> {
    let (mut sorted, mut bytes) = (BTreeMap::<Key, Vec<Version>>::new(), 0);
    for (run, content) in checked_runs(versions)? {
        for block in &run.blocks {
            let packed =
                cipher.decrypt_received(&block.first_key, &content[block.offset as usize..block.end() as usize])?;
            let block = unpack(&packed).map_err(ReadError::Malformed)?;
            bytes += block.len();
            if SORTED_BYTES_MAX < bytes {
                return Ok(None);
            }
            let mut entries = entries(block);
            while let Some((key, version)) = entries
                .next()
                .map_err(|error| ReadError::Malformed(error.to_string()))?
            {
                sorted.entry(key).or_default().push(version);
            }
        }
    }
    Ok(Some(sorted))
}
