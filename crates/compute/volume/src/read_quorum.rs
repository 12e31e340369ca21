//! What a reader without a writer concludes from the answers of a read quorum.
//!
//! Invariant: it starts at a position that a writer has announced as durable, or at which a recorded timeline begins. No volume
//! recovery cuts the log below either (`docs/internals/protocol.md`, hole 12).

use std::collections::BTreeSet;

use quorum::Membership;
use timeline::Path;
use units::{Epoch, Lsn, Position};
use wire_format::message::Standing;

/// Why a reader cannot start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadQuorumError {
    /// Too few segments have answered.
    #[error("no read quorum of storage nodes answers")]
    Missing,
    /// The descriptor may lack members or groups, or its volume may have been abandoned.
    #[error("the storage nodes know epoch {0}, which is later than the volume's descriptor")]
    Outdated(Epoch),
}

/// The highest LSN that these segments of group 0 know to be durable along `path`.
pub fn known_durable(path: &Path, membership: &Membership, standings: &[Standing]) -> Result<Lsn, ReadQuorumError> {
    let voting = standings.iter().filter(|standing| standing.complete != Position::ZERO);
    if let Some(later) = voting.clone().find(|standing| path.epoch() < standing.path.epoch()) {
        return Err(ReadQuorumError::Outdated(later.path.epoch()));
    }
    if !membership.fenced(&BTreeSet::from_iter(voting.clone().map(|standing| standing.segment))) {
        return Err(ReadQuorumError::Missing);
    }
    let visible = voting.filter(|standing| path.sees(standing.durable));
    Ok(visible
        .map(|standing| standing.durable.lsn)
        .fold(path.start().lsn, Lsn::max))
}

/// The end of the timeline that a segment knows, if that is an earlier one of `path`. A group learns of an epoch at its first use.
pub fn earlier_timeline(path: &Path, standing: &Standing) -> Option<Position> {
    let epoch = standing.path.epoch();
    let end = path.visible_end(epoch).filter(|_| epoch < path.epoch())?;
    Some(Position::new(epoch, end))
}

#[cfg(test)]
mod tests {
    use timeline::Branch;
    use units::SegmentId;

    use super::*;

    fn position(epoch: u64, lsn: u64) -> Position {
        Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn))
    }

    /// Each epoch has written 100 bytes before the next one.
    fn path(last: u64) -> Path {
        let branch = |epoch| Branch {
            epoch: Epoch::from_raw(epoch),
            parent: position(epoch - 1, 100 * (epoch - 1)),
        };
        Path::new((1..=last).map(branch).collect()).expect("a path")
    }

    /// A segment that holds more log than it knows to be durable.
    fn standing(number: u8, (epoch, durable): (u64, u64)) -> Standing {
        Standing {
            segment: SegmentId::from_bytes([number; 16]),
            path: path(epoch),
            complete: position(epoch, durable + 30),
            durable: position(epoch, durable),
            floor: Position::ZERO,
            all_complete: Position::ZERO,
            on_every_full: Position::ZERO,
        }
    }

    fn start(announced: &[(u64, u64)]) -> Result<u64, ReadQuorumError> {
        let membership = Membership::new((0..6).map(|number| SegmentId::from_bytes([number; 16])).collect());
        let standings = Vec::from_iter((0..).zip(announced).map(|(number, one)| standing(number, *one)));
        known_durable(&path(2), &membership, &standings).map(Lsn::raw)
    }

    #[test]
    fn a_reader_starts_at_what_was_announced_and_not_at_what_is_held() {
        assert_eq!(start(&[(2, 120), (2, 150), (1, 90)]), Ok(150));
        assert_eq!(start(&[(1, 90); 3]), Ok(100));
        assert_eq!(start(&[(2, 150); 2]), Err(ReadQuorumError::Missing));
        assert_eq!(
            start(&[(2, 120), (2, 150), (3, 210)]),
            Err(ReadQuorumError::Outdated(Epoch::from_raw(3)))
        );
    }

    #[test]
    fn an_unused_group_is_read_only_up_to_the_end_of_its_timeline() {
        assert_eq!(
            earlier_timeline(&path(3), &standing(0, (1, 90))),
            Some(position(1, 100))
        );
        assert_eq!(earlier_timeline(&path(3), &standing(0, (3, 210))), None);
    }
}
