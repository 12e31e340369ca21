//! What the writer tells a reader that starts: PostgreSQL's part of a [`StartingPoint`].

use bytes::Bytes;
use pg_wal::{Marks, RunningTransactions};
use wire_format::codec::{Reader, Writer};
use wire_format::feed::StartingPoint;
use wire_format::{CodecError, Element, layout};

/// All of it is as of the same record.
pub(crate) struct StartingState {
    pub(crate) marks: Bytes,
    pub(crate) oldest_running: u32,
    /// [`RunningTransactions::records`].
    pub(crate) running: Vec<Bytes>,
}

layout! { struct StartingState { marks, oldest_running, running } }

pub(crate) fn encode(marks: &Marks, running: &RunningTransactions) -> Option<StartingPoint> {
    let (mut encoded, mut out) = (Vec::new(), Writer::default());
    marks.encode(&mut encoded);
    let state = StartingState {
        marks: encoded.into(),
        oldest_running: running.oldest(),
        running: running.records()?.into_iter().map(Bytes::from).collect(),
    };
    state.write(&mut out);
    Some(StartingPoint {
        at: marks.end,
        state: out.finish(),
    })
}

pub(crate) fn decode(point: &StartingPoint) -> Result<StartingState, CodecError> {
    let mut input = Reader::new(point.state.clone());
    let state = StartingState::read(&mut input, "starting point")?;
    input.finish().map(|()| state)
}
