//! Which volume the next increment reads. After a backtrack that is first the rest of each one that was left, so that no time
//! is missing.
//!
//! Invariant: a left volume that does not answer holds the present one up only for some attempts. Then the archive has a gap.

use std::collections::BTreeMap;

use units::{Lsn, VolumeId};

use crate::error::ArchiveError;
use crate::format::Increment;
use crate::source::{Look, Source};

/// Increments of a left volume that may fail while the present one answers.
const ATTEMPTS_MAX: u32 = 10;

/// What the next increment reads.
pub(crate) struct Next {
    pub(crate) look: Look,
    /// Where that volume's own log begins, if the last increment has all of the volume before it.
    pub(crate) seam: Option<Lsn>,
}

/// See the module.
#[derive(Default)]
pub(crate) struct Succession {
    /// The left volume that is being read.
    at_hand: Option<VolumeId>,
    failures: BTreeMap<VolumeId, u32>,
}

impl Succession {
    /// Looks at the volume that goes on from the `last` increment.
    pub(crate) fn next(&mut self, source: &mut dyn Source, last: Option<&Increment>) -> Result<Next, ArchiveError> {
        self.at_hand = None;
        let (present, mut seam) = (source.look()?, None);
        let Some(last) = last.filter(|last| last.volume != present.volume) else {
            self.failures.clear();
            return Ok(Next { look: present, seam });
        };
        let left = source
            .left()?
            .into_iter()
            .take_while(|left| left.volume != present.volume);
        // The archive has each volume's log up to here.
        let mut had = last.through.position.lsn;
        for left in left.skip_while(|left| left.volume != last.volume) {
            if had < left.end && self.failures.get(&left.volume) < Some(&ATTEMPTS_MAX) {
                self.at_hand = Some(left.volume);
                let look = source.look_back(&left)?;
                return Ok(Next { look, seam });
            }
            let is_whole = left.end <= had && (left.volume == last.volume || seam.is_some());
            (had, seam) = (left.next_from, is_whole.then_some(left.next_from));
        }
        Ok(Next { look: present, seam })
    }

    /// Whether the volume of the last look was left: another increment follows its last one at once.
    pub(crate) fn looks_back(&self) -> bool {
        self.at_hand.is_some()
    }

    /// An increment has failed, though the present volume answers.
    pub(crate) fn note_failure(&mut self) {
        if let Some(volume) = self.at_hand.take() {
            *self.failures.entry(volume).or_default() += 1;
        }
    }

    /// The left volume at hand has no further cut.
    pub(crate) fn give_up(&mut self) {
        if let Some(volume) = self.at_hand.take() {
            self.failures.insert(volume, ATTEMPTS_MAX);
        }
    }
}
