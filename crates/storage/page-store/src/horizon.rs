//! How far a segment's log may be materialized, collected and recycled.

use timeline::Path;
use units::{Lsn, Position};

use crate::journal_files::Held;
use crate::key::Version;
use crate::layer::Layer;

/// A floor that is so much log behind is held by a window.
const WINDOW_BYTES_MIN: u64 = 64 << 20;

/// How far a segment's log may be materialized, collected and recycled.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Horizon {
    /// The path of timelines that reads go along from now on.
    pub path: Path,
    /// The announced durable position: nothing above is materialized.
    pub durable: Position,
    /// The granted floor: versions that only older reads need may go.
    pub floor: Position,
    /// Batches up to here are no longer wanted by anyone: their journal may go once they are in layers. The segment holds
    /// everything that the path sees up to here, synced; nothing above is materialized either, since an image made over a hole
    /// would swallow the record that fills it.
    pub recycle_through: Position,
    /// Of a tail, which keeps log only: nobody wants anything at or below this any more. What lies above stays as it came,
    /// and nothing is materialized. `None`: it is a full segment.
    pub discarded: Option<Position>,
}

impl Horizon {
    /// Up to where records may be materialized into images.
    pub(crate) fn materialization_point(&self) -> Lsn {
        self.floor.lsn.min(self.gapless_point())
    }

    /// Up to where no record comes any more: all that the path sees is here, and stays. Of a tail nothing is materialized.
    pub(crate) fn gapless_point(&self) -> Lsn {
        if self.discarded.is_some() {
            return Lsn::ZERO;
        }
        self.durable.lsn.min(self.recycle_through.lsn)
    }
}

impl Horizon {
    /// Whether the position belongs to an earlier epoch, and lies beyond the point at which the path has left it.
    pub(crate) fn has_abandoned(&self, position: Position) -> bool {
        !self.path.sees(position) && position.epoch < self.path.epoch()
    }

    /// Whether nobody wants what ends here any more.
    pub(crate) fn has_discarded(&self, position: Position) -> bool {
        let through = self.discarded.filter(|_| self.path.sees(position));
        through.is_some_and(|through| position.lsn <= through.lsn)
    }

    /// Of versions of one key those that a reader or peer wants. For a full segment all.
    pub(crate) fn keep_wanted(&self, versions: &mut Vec<Version>) {
        versions.retain(|version| !self.has_discarded(version.position));
    }

    /// Whether the journal may lose what it holds of the segment in one file, although no layer has it. A record that came in
    /// pieces may end above what was discarded: its pieces stay until they are in a layer.
    pub(crate) fn needs_no_journal(&self, held: &Held) -> bool {
        let is_discarded = self.discarded.is_some_and(|through| held.highest_lsn <= through.lsn);
        is_discarded && !held.has_pieces
    }

    /// Notes in a new layer whether a retention window, and not only the lag of the floor, has kept its versions from being materialized.
    pub(crate) fn mark_history(&self, layer: &mut Layer) {
        let materialization_point = self.materialization_point();
        let has_window = materialization_point.advanced_by(WINDOW_BYTES_MIN) <= self.gapless_point();
        layer.keeps_history = has_window && materialization_point < layer.extent.reach(&self.path);
    }

    /// Whether nothing of a layer is wanted.
    pub(crate) fn needs_no_layer(&self, layer: &Layer) -> bool {
        // Along one path positions rise with their LSNs, and what the path does not see of these reigns is over.
        self.discarded.is_some_and(|through| layer.extent.newest() <= through)
    }
}
