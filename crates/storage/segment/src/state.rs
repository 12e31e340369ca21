//! What of a segment must survive: a small entry in the node's journal, replaced whenever it changes.

use bytes::Bytes;
use timeline::Path;
use units::{EngineId, Epoch, GroupId, Position, SegmentId, SegmentKind, VolumeId};
use wire_format::codec::{Reader, Writer};
use wire_format::message::Member;
use wire_format::{CodecError, Element, layout};

/// Version of its layout.
pub const STATE_VERSION: u8 = 4;
/// The version before it, which names no engine. The segment writes the current one with its next change.
const VERSION_WITHOUT_ENGINE: u8 = 3;

/// Bytes that are no segment's state.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a segment's state cannot be read: {0}")]
pub struct StateError(#[from] CodecError);

/// Everything of a segment that is neither log nor pages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SegmentState {
    /// Whose log it keeps.
    pub volume: VolumeId,
    /// The engine that writes that log.
    pub engine: EngineId,
    /// Which group of the volume.
    pub group: GroupId,
    /// Its identity: random, made at its birth, never reused.
    pub segment: SegmentId,
    /// What it keeps: log and pages, or log only.
    pub kind: SegmentKind,
    /// It refuses every epoch below this one.
    pub promised: Epoch,
    /// The path of timelines that was last installed.
    pub path: Path,
    /// The group's copies, itself among them.
    pub members: Vec<Member>,
    /// Complete up to here even without the batches that the journal holds.
    pub complete: Position,
    /// The highest durable position announced, as of the last time this state was written, or above.
    pub durable: Position,
    /// The announced floor, as of the last time this state was written, or above.
    pub floor: Position,
    /// Where all six were complete.
    pub all_complete: Position,
    /// Where all full copies were.
    pub on_every_full: Position,
    /// It holds nothing at or below this: a tail discards log that every full copy has.
    pub discarded: Position,
    /// It was born as a copy of others and is not whole yet: it neither votes nor acknowledges.
    pub copying: bool,
    /// Whom it copies, while it does: its group's other members, unless it was told otherwise.
    pub copy_from: Vec<Member>,
    /// What it took from its peers' layers may lack versions that reads below this need: it reads nothing before it is
    /// complete up to here.
    pub reads_from: Position,
}

layout! {
    struct SegmentState {
        volume, engine, group, segment, kind, promised, path, members, complete, durable, floor, all_complete,
        on_every_full, discarded, copying, copy_from, reads_from,
    }
}

impl SegmentState {
    /// Its bytes. The journal adds a checksum.
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::with_capacity(512);
        out.u8(STATE_VERSION);
        self.write(&mut out);
        out.finish()
    }

    /// The state in `bytes`.
    pub fn decode(bytes: Bytes) -> Result<SegmentState, StateError> {
        let mut input = Reader::new(bytes);
        match (input.u8("state version")?, STATE_VERSION) {
            (STATE_VERSION, _) => {}
            (VERSION_WITHOUT_ENGINE, _) => input = with_engine(input)?,
            (found, spoken) => return Err(CodecError::Version { found, spoken }.into()),
        }
        let state = SegmentState::read(&mut input, "state")?;
        input.finish()?;
        Ok(state)
    }
}

/// A state that names no engine is PostgreSQL's.
fn with_engine(mut input: Reader) -> Result<Reader, CodecError> {
    let mut out = Writer::default();
    VolumeId::read(&mut input, "volume")?.write(&mut out);
    EngineId::POSTGRESQL_15.write(&mut out);
    out.raw(&input.take(input.remaining(), "state")?);
    Ok(Reader::new(out.finish()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_that_names_no_engine_is_postgresqls() {
        // Volume, group 2, segment, kind, promise 5, a path of one reign; no members, and every position zero.
        let stored = [&[3][..], &[7; 16], &[2], &[9; 16], &[0, 5], &[1, 1, 0, 0], &[0; 17]].concat();
        let state = SegmentState::decode(stored.into()).expect("version 3 is read");
        assert_eq!(state.engine, EngineId::POSTGRESQL_15);
        assert_eq!((state.group.raw(), state.promised.raw()), (2, 5));
        assert_eq!(state.encode()[0], STATE_VERSION);
        assert_eq!(SegmentState::decode(state.encode()), Ok(state));
    }
}
