//! Tells whether a commit of an earlier epoch is part of the volume's history.

use units::{Epoch, Lsn, Position};

use crate::config::EPOCH_ENDS_MAX;

/// The file of a writer's data directory that has the recovered end of each recent epoch.
pub const FILE: &str = "borealis_epoch_ends";

/// A position as that file and a session's journal store it.
pub fn encode(position: Position) -> [u8; 16] {
    (u128::from(position.lsn.raw()) << 64 | u128::from(position.epoch.raw())).to_le_bytes()
}

/// The reverse of [`encode`].
pub fn decode(bytes: &[u8]) -> Option<Position> {
    let both = u128::from_le_bytes(bytes.try_into().ok()?);
    Some(Position::new(
        Epoch::from_raw(both as u64),
        Lsn::from_raw((both >> 64) as u64),
    ))
}

/// The content of the file, given the ends of all earlier epochs in ascending order.
pub fn file(ends: impl DoubleEndedIterator<Item = Position>) -> Vec<u8> {
    ends.rev().take(EPOCH_ENDS_MAX).flat_map(encode).collect()
}

/// Whether the file shows that the commit which ends at this position has survived its epoch.
pub fn is_proven(file: &[u8], commit: Position) -> bool {
    let mut ends = file.chunks(size_of::<u128>()).filter_map(decode);
    ends.any(|end| end.epoch == commit.epoch && commit.lsn <= end.lsn)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_of_its_own_epoch_proves_a_commit() {
        let at = |epoch, lsn| Position::new(Epoch::from_raw(epoch), Lsn::from_raw(lsn));
        let file = file([at(1, 100), at(3, 500)].into_iter());
        assert!(is_proven(&file, at(1, 100)) && is_proven(&file, at(3, 101)));
        assert!(!is_proven(&file, at(1, 101)) && !is_proven(&file, at(2, 101)));
    }
}
