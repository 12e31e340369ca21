//! What the writer tells a reader that starts: PostgreSQL's part of a [`StartingPoint`].

use bytes::Bytes;
use compute::catalog::Catalog;
use compute::database::ReaderOrigin;
use pg_wal::{Marks, RunningTransactions};
use wire_format::codec::{Reader, Writer};
use wire_format::feed::StartingPoint;
use wire_format::{CodecError, Element, layout};

use crate::catalog::prepared;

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

/// Without a writer the state is that after a crash: only prepared transactions are running.
pub(crate) fn state_of(origin: &ReaderOrigin, catalog: &Catalog) -> Result<StartingState, CodecError> {
    match origin {
        ReaderOrigin::Writer(point) => decode(point),
        ReaderOrigin::Storage { at, marks } => {
            let marks = Marks::decode(marks).ok().filter(|marks| marks.end == *at);
            let marks = marks.ok_or(CodecError::Malformed("marks"))?;
            let running = RunningTransactions::new(marks.state.next_transaction, prepared(catalog));
            decode(&encode(&marks, &running).ok_or(CodecError::Malformed("prepared transactions"))?)
        }
    }
}

fn decode(point: &StartingPoint) -> Result<StartingState, CodecError> {
    let mut input = Reader::new(point.state.clone());
    let state = StartingState::read(&mut input, "starting point")?;
    input.finish().map(|()| state)
}

/// The transactions that a reader without a writer has treated as aborted: all unfinished ones before this ID.
///
/// Its server has set hint bits accordingly, and lacks their locks. It can therefore replay later log only if none of them goes on.
#[derive(Clone, Copy)]
pub(crate) struct PresumedAborted(Option<u32>);

impl PresumedAborted {
    /// After this many further IDs, the comparison ends before it could wrap around.
    const DISTANCE_MAX: i32 = 1 << 30;

    pub(crate) fn at(origin: &ReaderOrigin, marks: &Marks) -> PresumedAborted {
        let is_without_writer = matches!(origin, ReaderOrigin::Storage { .. });
        PresumedAborted(is_without_writer.then_some(marks.state.next_transaction as u32))
    }

    /// Follows the log over a record of this transaction, or of none if it is zero. `None`: the presumption was wrong.
    pub(crate) fn after(self, transaction: u32) -> Option<PresumedAborted> {
        let next = self.0.filter(|_| transaction != 0);
        match next.map(|next| transaction.wrapping_sub(next).cast_signed()) {
            Some(..0) => None,
            Some(Self::DISTANCE_MAX..) => Some(PresumedAborted(None)),
            _ => Some(self),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_of_an_earlier_transaction_refutes_the_presumption() {
        let presumed = PresumedAborted(Some(5));
        let holds = [u32::MAX, 4, 0, 5].map(|transaction| presumed.after(transaction).is_some());
        assert_eq!(holds, [false, false, true, true]);
        let much_later = presumed.after(3 << 29).expect("it is a later transaction");
        assert!(much_later.after(u32::MAX).is_some());
    }
}
