//! The GC horizon of one writer epoch: versions below it are no longer needed.
//!
//! Invariants:
//! - The GC horizon is at most what any read under way and any reader's hold needs, what was durable a retention window
//!   ago, and the log that the engine needs for its next start.
//! - It waits for what the backup has not fetched, as long as that is no more than the backlog.
//! - Another window is in the volume's descriptor before it counts, so that the next writer epoch keeps no less.

use std::time::Duration;

use bytes::Bytes;
use metadata_store::message::BackupHold;
use timeline::Path;
use tokio::time::Instant;
use units::{Epoch, Lsn, Position};
use volume::retention::{self, Retention};
use volume::{FlushParts, VolumeDescriptor};
use wire_format::{CatalogEntry, CatalogKey};

use crate::catalog::Catalog;
use crate::system::now_us;

/// Between two looks at the disks. A window has some 32 steps to give.
const DISKS_PAUSE: Duration = Duration::from_secs(2);

/// The value of an upgraded volume's catalog that `log_start` reads: eight bytes, little-endian.
pub const LOG_START: &str = "upgraded-log-start";

/// Where the log of the volume's major version begins. Nothing holds the GC horizon below it.
pub(crate) fn log_start(catalog: &Catalog) -> Lsn {
    let value = catalog.blobs().get(LOG_START).and_then(|value| value.first_chunk());
    value.map_or(Lsn::ZERO, |bytes| Lsn::from_raw(u64::from_le_bytes(*bytes)))
}

/// Above where the backup needs every version of this history. After a backtrack that is where its own history was left.
pub(crate) fn held_for_backup(hold: Option<BackupHold>, path: &Path, durable: Lsn) -> Lsn {
    hold.map_or(Lsn::MAX, |hold| {
        let held = path.reach(Position::new(Epoch::from_raw(hold.epoch), Lsn::from_raw(hold.lsn)));
        held.lsn
            .max(Lsn::from_raw(durable.raw().saturating_sub(hold.backlog_bytes)))
    })
}

/// The GC horizon, and the window that it keeps.
pub(crate) struct GcHorizon {
    retention: Retention,
    began: Instant,
    /// When the disks were last looked at.
    looked_at: Duration,
    /// One of them is nearly full.
    pub(crate) is_short_of_room: bool,
    /// The window gives way because of that.
    pub(crate) gives_way: bool,
    /// How far it has.
    given: Lsn,
}

impl GcHorizon {
    /// Of a writer epoch that begins at `branch`, with the times that its catalog has.
    pub(crate) fn new(descriptor: &VolumeDescriptor, saved: Option<&Bytes>, branch: Lsn) -> GcHorizon {
        let window = Duration::from_secs(descriptor.retention_seconds);
        let marks = saved.map(|saved| retention::decode_marks(saved));
        if marks == Some(None) {
            tracing::warn!(
                "gc_horizon.resume: the times of earlier commits are unknown, so all versions are kept for one retention period"
            );
        }
        let marks = marks.flatten().unwrap_or_default();
        GcHorizon {
            retention: Retention::resume(window, marks, now_us().unsigned_abs(), branch),
            began: Instant::now(),
            looked_at: Duration::ZERO,
            is_short_of_room: false,
            gives_way: false,
            given: Lsn::ZERO,
        }
    }

    /// Where the GC horizon is now. Reads under way and the engine need what lies above `needed`.
    pub(crate) fn tick(&mut self, descriptor: &VolumeDescriptor, durable: Lsn, needed: Lsn) -> Lsn {
        let window = Duration::from_secs(descriptor.retention_seconds);
        if window != self.retention.window() {
            tracing::info!(?window, "retention.change");
            self.retention.set_window(window);
        }
        let elapsed = self.began.elapsed();
        self.retention.observe(elapsed, durable);
        self.retention.floor(elapsed, durable).max(self.given).min(needed)
    }

    /// While a disk `is_short_of_room`, the window gives way step by step.
    pub(crate) fn watch_disks(&mut self, durable: Lsn, is_short_of_room: impl FnOnce() -> bool) {
        if self.began.elapsed() < self.looked_at + DISKS_PAUSE {
            return;
        }
        self.looked_at = self.began.elapsed();
        self.is_short_of_room = is_short_of_room();
        let gives_way = !self.retention.window().is_zero() && self.is_short_of_room;
        if gives_way && !self.gives_way {
            tracing::warn!(
                "retention.give_way: a storage node's disk is nearly full, and old versions go before their time"
            );
        }
        self.gives_way = gives_way;
        if gives_way {
            self.given = self.retention.give_way(self.looked_at, durable);
        }
    }

    /// The window that is kept.
    pub(crate) fn window_seconds(&self) -> u64 {
        self.retention.window().as_secs()
    }

    /// What the next writer epoch has to know of the times goes with this flush, if it is new.
    pub(crate) fn ride_along(&mut self, flush: &mut FlushParts) {
        // A flush in the middle of a record ends at no boundary: an entry has to be one of a record's.
        if flush.boundary != flush.end {
            return;
        }
        if let Some(times) = self.retention.take_unsaved() {
            flush.catalog.push(CatalogEntry {
                key: CatalogKey::DurableTimes,
                lsn: flush.boundary,
                value: Some(times),
            });
        }
    }
}
